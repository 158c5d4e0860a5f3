//! The preset under which a test runs: none, `durable` or `cache`.
//!
//! Most tests simply start their servers with [`eagledb`], which chooses a preset. A test uses a [`Rotation`] first if it has several
//! rounds, or if it needs to prefer or exclude a preset.
//!
//! The choice depends on the test's name, its round and `EAGLEDB_PRESET_SEED`. Three consecutive seeds give a test all three presets. Set
//! `EAGLEDB_PRESET` to force one preset.
//!
//! The file `tests/cases/preset-faults` lists the presets under which a test is known to fail, and these are normally avoided. If such a
//! preset is forced, the test first runs with it in a child process, where it must fail with the listed message. Then the test runs without
//! a preset.

use std::cell::Cell;
use std::io::Write;
use std::process::Command;

use xxhash_rust::xxh3::xxh3_64;

use crate::{Launch, number_from_env, skip};

/// The prefix of the output line that says which preset a test uses.
pub const MARK: &str = "[preset]";
/// The prefix of the output line that reports a known failure from `tests/cases/preset-faults`.
pub const FAULT_MARK: &str = "[known fault]";

const FAULTS: &str = include_str!("../cases/preset-faults");
/// If this environment variable is set, the known failures in `tests/cases/preset-faults` are reported as ordinary test failures.
const SHOW_FAULTS: &str = "EAGLEDB_PRESET_SHOW_FAULTS";

thread_local! {
    /// The preset that the test on this thread has chosen most recently.
    static CHOSEN: Cell<Option<Preset>> = const { Cell::new(None) };
}

/// Prepares a launch of the server under test, with the test's preset. Call it only on the test's own thread. Other threads must use
/// [`Preset::launch`].
pub fn eagledb() -> Launch {
    chosen().launch()
}

/// Returns the preset that the test has chosen most recently. If no [`Rotation`] has chosen one yet, this call chooses it.
pub fn chosen() -> Preset {
    CHOSEN.get().unwrap_or_else(|| Rotation::of_test().choose())
}

/// A value of the directive `preset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    None,
    Durable,
    Cache,
}

impl Preset {
    pub const ALL: [Preset; 3] = [Preset::None, Preset::Durable, Preset::Cache];

    pub fn name(self) -> &'static str {
        match self {
            Preset::None => "none",
            Preset::Durable => "durable",
            Preset::Cache => "cache",
        }
    }

    /// Prepares a launch of the server under test, with this preset. An option that the test adds overrides the preset's value.
    pub fn launch(self) -> Launch {
        let launch = (Launch::eagledb().with_default_snapshots()).with_default_failover();
        match self {
            // Pass no `preset` option at all, because Redis and early releases of EagleDB do not know that directive.
            Preset::None => launch,
            _ => launch.option("preset", self.name()),
        }
    }

    fn named(name: &str) -> Preset {
        let found = Preset::ALL.into_iter().find(|it| it.name() == name);
        found.unwrap_or_else(|| panic!("{name:?} is not none, durable or cache"))
    }
}

/// The list of presets that one test uses, one for each of its rounds.
#[derive(Debug)]
pub struct Rotation {
    test: String,
    presets: Vec<Preset>,
    /// The preset to use in round 0 with the default seed. If it is `None`, that preset is derived from the test's name.
    first: Option<Preset>,
    forced: Option<Preset>,
}

impl Rotation {
    /// Creates a rotation over all presets, except those with which this test is known to fail. Call it on the test's own thread, because
    /// it takes the test's name from the thread.
    ///
    /// # Panics
    ///
    /// Panics if `EAGLEDB_PRESET` forces a preset with which the test is known to fail, and the test does not fail in the listed way.
    pub fn of_test() -> Rotation {
        let thread = std::thread::current();
        let test = thread.name().expect("this is the test's own thread");
        let forced = std::env::var("EAGLEDB_PRESET")
            .ok()
            .filter(|name| !name.is_empty());
        let mut rotation = Rotation {
            test: test.to_owned(),
            presets: Preset::ALL.to_vec(),
            first: None,
            forced: forced.as_deref().map(Preset::named),
        };
        if std::env::var_os(SHOW_FAULTS).is_none() {
            for fault in Fault::all().filter(|fault| fault.test == test) {
                if rotation.forced == Some(fault.preset) {
                    fault.confirm();
                }
                rotation.presets.retain(|preset| *preset != fault.preset);
            }
        }
        rotation
    }

    /// Makes `preset` the choice for round 0, if `EAGLEDB_PRESET_SEED` has its default value. Another seed shifts the order of the presets.
    pub fn first(self, preset: Preset) -> Rotation {
        Rotation {
            first: Some(preset),
            ..self
        }
    }

    /// Excludes a preset that makes no sense for this test. If `EAGLEDB_PRESET` forces that preset, the test runs without a preset.
    pub fn without(mut self, preset: Preset, reason: &str) -> Rotation {
        assert_ne!(preset, Preset::None, "each test runs without a preset");
        if self.forced == Some(preset) {
            println!("`preset {}` is left out: {reason}", preset.name());
        }
        self.presets.retain(|other| *other != preset);
        self
    }

    /// Chooses the preset for a test that has only one round.
    pub fn choose(&self) -> Preset {
        self.choose_for(0)
    }

    /// Chooses the preset for the round with this number.
    pub fn choose_for(&self, round: u64) -> Preset {
        let seed = number_from_env("EAGLEDB_PRESET_SEED").unwrap_or(0);
        let preset = self.after(seed.wrapping_add(round));
        println!("{MARK} {}", preset.name());
        CHOSEN.set(Some(preset));
        preset
    }

    fn after(&self, steps: u64) -> Preset {
        if let Some(forced) = self.forced {
            let is_possible = self.presets.contains(&forced);
            return if is_possible { forced } else { Preset::None };
        }
        let count = self.presets.len() as u64;
        let first = self.presets.iter().position(|it| Some(*it) == self.first);
        let first = first.map_or_else(|| xxh3_64(self.test.as_bytes()), |at| at as u64);
        self.presets[((first % count + steps % count) % count) as usize]
    }
}

/// A known failure of one test under one preset. It is one line of `tests/cases/preset-faults`.
#[derive(Debug)]
pub struct Fault {
    pub test: &'static str,
    preset: Preset,
    /// A text that the output of the failed test must contain.
    words: &'static str,
    description: &'static str,
}

impl Fault {
    pub fn all() -> impl Iterator<Item = Fault> {
        let is_entry = |line: &&str| !line.is_empty() && !line.starts_with('#');
        FAULTS.lines().filter(is_entry).map(|line| {
            let [test, preset, words, description] = Vec::from_iter(line.split(" | "))[..] else {
                panic!("a line of tests/cases/preset-faults has four fields: {line}");
            };
            Fault {
                test,
                preset: Preset::named(preset),
                words,
                description,
            }
        })
    }

    /// Runs the test in a child process, and checks that it fails with the listed message.
    fn confirm(&self) {
        let output = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .arg(std::env::current_exe().expect("a test program has a path"))
            .args([self.test, "--exact", "--include-ignored", "--nocapture"])
            .env(SHOW_FAULTS, "1")
            .output()
            .expect("setpriv(1) runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let (test, preset) = (self.test, self.preset.name());
        match self.judge(output.status.success(), &text) {
            Ok(said) => {
                // Write to standard error directly, because the test harness hides the output of `eprintln!` when a test passes.
                let line = format!("{FAULT_MARK} {test} with `preset {preset}`: {said}\n");
                let _ = std::io::stderr().write_all(line.as_bytes());
            }
            Err(wrong) => panic!("with `preset {preset}` {wrong}:\n{text}"),
        }
    }

    fn judge(&self, has_passed: bool, output: &str) -> Result<&'static str, &'static str> {
        if !has_passed && output.contains(self.words) && !output.contains(crate::crash::MARK) {
            Ok(self.description)
        } else if output.contains(skip::MARK) && (has_passed || output.contains(skip::ENDED)) {
            Ok("not confirmed, because the test was skipped")
        } else if has_passed {
            Err("the test passes, so its line in tests/cases/preset-faults is stale")
        } else {
            Err("the test fails, but not as tests/cases/preset-faults says")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rotation(forced: Option<Preset>) -> Rotation {
        Rotation {
            test: "a::b".to_owned(),
            presets: Preset::ALL.to_vec(),
            first: None,
            forced,
        }
    }

    #[test]
    fn consecutive_steps_give_each_possible_preset() {
        for start in [0, 7, u64::MAX - 2] {
            let taken = [0, 1, 2].map(|step| rotation(None).after(start + step));
            assert!(Preset::ALL.iter().all(|preset| taken.contains(preset)));
        }
        let two = (rotation(None).first(Preset::Durable)).without(Preset::Cache, "it evicts");
        assert_eq!(
            [0, 1, 2].map(|steps| two.after(steps)),
            [Preset::Durable, Preset::None, Preset::Durable]
        );
    }

    #[test]
    fn a_forced_preset_wins_where_it_is_possible() {
        let forced = rotation(Some(Preset::Cache)).first(Preset::Durable);
        assert!((0..3).all(|steps| forced.after(steps) == Preset::Cache));
        let impossible = forced.without(Preset::Cache, "it evicts");
        assert_eq!(impossible.after(0), Preset::None);
    }

    #[test]
    fn a_known_fault_excuses_only_its_own_failure() {
        let fault = Fault {
            test: "a::b",
            preset: Preset::Durable,
            words: "no key",
            description: "Keys are lost.",
        };
        assert_eq!(fault.judge(false, "it has no key"), Ok("Keys are lost."));
        assert!(fault.judge(true, "no key").unwrap_err().contains("stale"));
        assert!(fault.judge(false, "another failure").is_err());
        assert!(fault.judge(false, "no key\n[crashed] a server").is_err());
        assert!(fault.judge(true, "[skipped] a::b: no Redis").is_ok());
    }
}
