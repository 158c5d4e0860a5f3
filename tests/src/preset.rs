//! The preset under which a test runs: none, `durable` or `cache`.
//!
//! Most tests only start their servers with [`eagledb`]. A test that has rounds, or wishes about its preset, first asks a [`Rotation`].
//!
//! The choice depends on the test's name, its round and `EAGLEDB_PRESET_SEED`; three consecutive seeds give a test all presets.
//! `EAGLEDB_PRESET` forces one. The rotation avoids the combinations in `tests/cases/preset-faults`. If such a one is forced, the test
//! runs in a child process, where it must fail with the listed words, and then goes on without a preset.

use std::cell::Cell;
use std::io::Write;
use std::process::Command;

use xxhash_rust::xxh3::xxh3_64;

use crate::{Launch, number_from_env, skip};

/// Begins the line that names a test's preset.
pub const MARK: &str = "[preset]";
/// Begins the line that names a test which has failed as listed.
pub const FAULT_MARK: &str = "[known fault]";

const FAULTS: &str = include_str!("../cases/preset-faults");
/// If this variable is set, a listed combination fails like any other test.
const SHOW_FAULTS: &str = "EAGLEDB_PRESET_SHOW_FAULTS";

thread_local! {
    /// The last choice of the test on this thread.
    static CHOSEN: Cell<Option<Preset>> = const { Cell::new(None) };
}

/// The server under test, with the test's preset. Other threads than the test's own use [`Preset::launch`].
pub fn eagledb() -> Launch {
    chosen().launch()
}

/// The preset that the test has chosen last. The first call chooses, if no [`Rotation`] has.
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

    /// The server under test, with this preset. Any option that the test adds wins over it.
    pub fn launch(self) -> Launch {
        match self {
            // Redis and early releases lack the directive.
            Preset::None => Launch::eagledb(),
            _ => (Launch::eagledb().with_default_snapshots()).option("preset", self.name()),
        }
    }

    fn named(name: &str) -> Preset {
        let found = Preset::ALL.into_iter().find(|it| it.name() == name);
        found.unwrap_or_else(|| panic!("{name:?} is not none, durable or cache"))
    }
}

/// The presets that one test takes in turn.
#[derive(Debug)]
pub struct Rotation {
    test: String,
    presets: Vec<Preset>,
    /// The preset of round 0 with the default seed. Without it the test's name decides.
    first: Option<Preset>,
    forced: Option<Preset>,
}

impl Rotation {
    /// All presets but those with a known fault. Call it on the test's own thread, which has its name.
    ///
    /// # Panics
    ///
    /// If `EAGLEDB_PRESET` forces a known fault, and the test does not fail as listed.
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

    /// Begins with this preset, unless there is another seed.
    pub fn first(self, preset: Preset) -> Rotation {
        Rotation {
            first: Some(preset),
            ..self
        }
    }

    /// Leaves out a preset that makes no sense for the test. If it is forced, the test runs without a preset.
    pub fn without(mut self, preset: Preset, reason: &str) -> Rotation {
        assert_ne!(preset, Preset::None, "each test runs without a preset");
        if self.forced == Some(preset) {
            println!("`preset {}` is left out: {reason}", preset.name());
        }
        self.presets.retain(|other| *other != preset);
        self
    }

    /// Chooses for a test without rounds.
    pub fn choose(&self) -> Preset {
        self.choose_for(0)
    }

    /// Chooses for a round.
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

/// A line of `tests/cases/preset-faults`.
#[derive(Debug)]
pub struct Fault {
    pub test: &'static str,
    preset: Preset,
    /// A part of the output of the failed test.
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

    /// Runs the test in a child process, where it must fail as listed.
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
                // The test runner hides the output of `eprintln!` if the test passes.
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
