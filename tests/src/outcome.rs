//! Reads the output of `cargo test`: which tests have failed, with which messages, and whether they may run once more.
//!
//! A test may run again only if each of its panics was a [timeout], and none of its servers has crashed.

use std::collections::BTreeMap;

use crate::{crash, timeout};

/// Modules of tests that look for races. A hang is the fault that they look for, so they never run again.
const RACES: [&str; 10] = [
    "hot_slot",
    "kill9",
    "kill9_commands",
    "linearizable",
    "one_order",
    "one_order_cluster",
    "order",
    "order_cluster",
    "script_threads",
    "shutdown_races",
];

/// Parts of the messages of panics that only pass on the panic of another thread.
const ECHOES: [&str; 3] = ["a scoped thread panicked", ": Any { .. }", ": PoisonError"];

/// The beginnings of lines that follow a panic's message.
const MESSAGE_ENDS: [&str; 4] = ["stack backtrace:", "note: run with `", "--- ", crash::MARK];

/// The lines of a summary, which the failures share. CI shows only the end of a run.
const SUMMARY_LINES: usize = 24;
/// The lines that each failure gets in any case.
const FAILURE_LINES_MIN: usize = 4;
/// Of a longer line the middle is left out.
const LINE_CHARS_MAX: usize = 240;

/// A failed test.
#[derive(Debug)]
struct Failure<'a> {
    name: &'a str,
    /// What it has printed, without the logs of its servers.
    output: Vec<&'a str>,
}

/// A panic in a test's output.
struct Panic<'a> {
    /// File, line and column.
    place: &'a str,
    message: &'a [&'a str],
}

impl Panic<'_> {
    fn begins_with_any(&self, parts: &[&str]) -> bool {
        let first = self.message.first().unwrap_or(&"");
        parts.iter().any(|part| first.contains(part))
    }

    fn is_timeout(&self) -> bool {
        self.begins_with_any(&[timeout::MARK])
    }
}

/// The place of the panic that this line announces.
fn place_of_panic(line: &str) -> Option<&str> {
    let (_, place) = line.strip_prefix("thread '")?.split_once(" panicked at ")?;
    Some(place)
}

impl Failure<'_> {
    /// The panics that are no echoes, in their order.
    fn panics(&self) -> impl Iterator<Item = Panic<'_>> {
        let ends_message = |line: &&str| {
            place_of_panic(line).is_some() || MESSAGE_ENDS.iter().any(|end| line.starts_with(end))
        };
        let panics = (self.output.iter().enumerate()).filter_map(move |(at, line)| {
            let place = place_of_panic(line)?;
            let rest = &self.output[at + 1..];
            let len = rest.iter().position(ends_message).unwrap_or(rest.len());
            let message = &rest[..len];
            Some(Panic { place, message })
        });
        panics.filter(|panic| !panic.begins_with_any(&ECHOES))
    }

    fn crashes(&self) -> impl Iterator<Item = &str> {
        let lines = self.output.iter().copied();
        lines.filter(|line| line.starts_with(crash::MARK))
    }

    fn may_repeat(&self) -> bool {
        let (module, _) = self.name.split_once("::").unwrap_or_default();
        !RACES.contains(&module)
            && self.crashes().next().is_none()
            && self.panics().next().is_some()
            && self.panics().all(|panic| panic.is_timeout())
    }

    /// The crashes of its servers, and the panic that says most: the first that is no timeout, or else the first.
    fn cause(&self) -> Vec<&str> {
        let mut lines: Vec<&str> = self.crashes().collect();
        let wrong = self.panics().find(|panic| !panic.is_timeout());
        match wrong.or_else(|| self.panics().next()) {
            Some(panic) => {
                lines.push(panic.place);
                lines.extend(panic.message);
            }
            None => lines.extend(&self.output),
        }
        lines
    }
}

/// The outcome of a call of `cargo test` that has failed.
#[derive(Debug)]
pub struct Outcome<'a> {
    log: &'a str,
    failures: Vec<Failure<'a>>,
    /// Whether every test program that has begun has printed its result.
    is_complete: bool,
}

impl<'a> Outcome<'a> {
    /// Reads standard output and standard error together.
    pub fn read(log: &'a str) -> Outcome<'a> {
        let mut failures = Vec::new();
        let mut outputs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        let (mut printing, mut is_listing) = (None, false);
        let (mut begun, mut ended) = (0, 0);
        for line in log.lines() {
            let head = line.strip_prefix("---- ");
            if let Some(name) = head.and_then(|head| head.strip_suffix(" stdout ----")) {
                printing = Some(name);
            } else if line == "failures:" {
                (printing, is_listing) = (None, true);
            } else if let Some(name) = printing {
                outputs.entry(name).or_default().push(line);
            } else if line.starts_with("running ") {
                begun += 1;
            } else if line.starts_with("test result: ") {
                ended += 1;
                is_listing = false;
            } else if let Some(name) = line.strip_prefix("    ").filter(|_| is_listing) {
                let output = without_logs(outputs.remove(name).unwrap_or_default());
                failures.push(Failure { name, output });
            }
        }
        Outcome {
            log,
            failures,
            is_complete: begun == ended,
        }
    }

    /// The names of the failed tests, if all of them may run once more and nothing else has gone wrong.
    pub fn to_repeat(&self) -> Option<Vec<&'a str>> {
        let may_repeat = self.is_explained() && self.failures.iter().all(Failure::may_repeat);
        may_repeat.then(|| self.failures.iter().map(|failure| failure.name).collect())
    }

    /// Whether failed tests explain the failure: no program has died, and the build has not failed.
    fn is_explained(&self) -> bool {
        self.is_complete && !self.failures.is_empty()
    }

    /// Each failure with its own message, without backtraces and without the logs of servers.
    pub fn summary(&self) -> String {
        let count = self.failures.len() + usize::from(!self.is_explained());
        let lines_max = (SUMMARY_LINES / count).max(FAILURE_LINES_MIN);
        let mut summary = String::new();
        for failure in &self.failures {
            summary += &format!("FAILED: {}\n", failure.name);
            summary += &excerpt(&failure.cause(), lines_max);
        }
        if !self.is_explained() {
            summary += "FAILED: the tests were not built, or a test program has died\n";
            let is_error = |line: &&str| line.starts_with("error") || line.contains("(signal: ");
            let errors: Vec<&str> = self.log.lines().filter(is_error).collect();
            summary += &excerpt(&errors, lines_max);
        }
        summary
    }
}

/// A test's output without the logs of its processes, which the harness prints between lines of three dashes.
fn without_logs(mut output: Vec<&str>) -> Vec<&str> {
    let mut is_log = false;
    output.retain(|line| {
        let is_own = !is_log;
        is_log = (is_log || line.starts_with("--- ")) && !line.ends_with("---");
        is_own
    });
    output
}

/// The first and the last of the lines that are not empty, indented. A comparison names its difference at the end.
fn excerpt(lines: &[&str], lines_max: usize) -> String {
    let mut lines = lines.to_vec();
    lines.retain(|line| !line.trim().is_empty());
    if lines.len() > lines_max {
        let head = lines_max / 2;
        lines.splice(head..lines.len() - (lines_max - head), ["[...]"]);
    }
    let shown = |line: &str| {
        let mut chars: Vec<char> = line.chars().collect();
        if chars.len() > LINE_CHARS_MAX {
            let half = LINE_CHARS_MAX / 2;
            chars.splice(half..chars.len() - half, "[...]".chars());
        }
        format!("    {}\n", String::from_iter(chars))
    };
    lines.into_iter().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITED: &str = "[timed out] waited 1s in vain for the link";
    const WRONG: &str = "assertion `left == right` failed\n  left: 1\n right: 2";

    fn panic(message: &str) -> String {
        format!("\nthread 'x' (7) panicked at a.rs:1:2:\n{message}\nstack backtrace:\n   0: f\n")
    }

    /// The log of a program in which these tests have failed with this output.
    fn log(failures: &[(&str, &str)]) -> String {
        let mut log = "running 9 tests\ntest a::fine ... ok\n\nfailures:\n\n".to_owned();
        for (name, output) in failures {
            log += &format!("---- {name} stdout ----\n{output}\n");
        }
        log += "\nfailures:\n";
        for (name, _) in failures {
            log += &format!("    {name}\n");
        }
        log + "\ntest result: FAILED. 1 passed\n\nerror: 1 target failed:\n    `--test a`\n"
    }

    fn is_repeated(name: &str, output: &str) -> bool {
        Outcome::read(&log(&[(name, output)])).to_repeat() == Some(vec![name])
    }

    #[test]
    fn only_a_timeout_is_repeated() {
        let waited = panic(WAITED);
        assert!(is_repeated("a::b", &waited));
        let echoed = waited.clone() + &panic("a scoped thread panicked");
        assert!(is_repeated("a::b", &echoed));
        assert!(!is_repeated("hot_slot::b", &waited));
        for output in [
            panic(WRONG),
            waited.clone() + &panic(WRONG),
            panic(WRONG) + &waited,
            panic(&format!("replies differ\n{WAITED}")),
            format!("{waited}{} a server has panicked", crash::MARK),
            panic("a scoped thread panicked"),
            format!("Error: {WAITED}"),
        ] {
            assert!(!is_repeated("a::b", &output), "{output}");
        }
    }

    #[test]
    fn nothing_is_repeated_if_anything_else_has_failed() {
        let waited = log(&[("a::b", &panic(WAITED))]);
        for log in [
            waited.clone() + &log(&[("c::d", &panic(WRONG))]),
            waited.clone() + "running 3 tests\nerror: test failed\n",
            waited + "running 1 test\n\nfailures:\n\nfailures:\n    c::d\n\ntest result: FAILED.\n",
            "error: could not compile `eagledb`\n".to_owned(),
        ] {
            assert_eq!(Outcome::read(&log).to_repeat(), None, "{log}");
        }
    }

    #[test]
    fn a_summary_has_the_message_and_no_log() {
        let server = format!("--- log of EagleDb on port 1:{}---", panic("its own"));
        let output = panic(WAITED) + &server + &panic(WRONG);
        assert_eq!(
            Outcome::read(&log(&[("a::b", &output)])).summary(),
            "FAILED: a::b\n    a.rs:1:2:\n    assertion `left == right` failed\n      left: 1\n     right: 2\n"
        );
    }

    #[test]
    fn a_summary_keeps_both_ends_of_a_long_message() {
        let steps = format!("{}\n", "step ".repeat(999)).repeat(99);
        let log = log(&[("a::b", &panic(&format!("differ\n{steps}ours 1\ntheirs 2")))]);
        let summary = Outcome::read(&log).summary();
        assert!(summary.contains("differ\n") && summary.ends_with("ours 1\n    theirs 2\n"));
        assert!(summary.len() < SUMMARY_LINES * LINE_CHARS_MAX, "{summary}");
    }

    #[test]
    fn a_summary_names_the_signal_that_has_ended_a_program() {
        let log = "running 3 tests\n  process didn't exit successfully: `a` (signal: 6, SIGABRT)\n";
        assert!(Outcome::read(log).summary().contains("SIGABRT"));
    }
}
