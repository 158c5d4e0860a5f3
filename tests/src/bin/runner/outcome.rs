//! Reads the output of one test: whether it has passed, and why it has failed.
//!
//! A test has timed out only if each of its panics was a [timeout], and none of its servers has crashed.

use std::process::ExitStatus;

use eagledb_tests::{crash, peers, preset, skip, timeout};

/// The exit code of a test program in which a test has panicked.
const PANICKED: i32 = 101;

/// Parts of the messages of panics that only pass on the panic of another thread.
const ECHOES: [&str; 3] = ["a scoped thread panicked", ": Any { .. }", ": PoisonError"];

/// The beginnings of lines that follow a panic's message.
const MESSAGE_ENDS: [&str; 5] = [
    "failures:",
    "stack backtrace:",
    "note: run with `",
    "--- ",
    crash::MARK,
];

/// The lines that the end of a run shows of each failure.
const SUMMARY_LINES_MAX: usize = 10;
/// Of a longer line the middle is left out.
const LINE_CHARS_MAX: usize = 240;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    /// The test has left out some or all of its checks.
    Skipped,
    /// Replies differ from those of a patch release that no dialect imitates.
    OtherPatch,
    /// The test has failed only by timeouts.
    TimedOut,
    Failed,
}

/// A test that has ended.
pub struct Outcome<'a> {
    name: &'a str,
    status: ExitStatus,
    /// Whether the program has counted the test as passed. A test that calls `exit` is not counted.
    is_counted: bool,
    /// The output, without the logs of its servers.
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

impl<'a> Outcome<'a> {
    pub fn read(name: &'a str, output: &'a str, status: ExitStatus) -> Outcome<'a> {
        Outcome {
            name,
            status,
            is_counted: output.contains("test result: ok. 1 passed"),
            output: without_logs(output.lines().collect()),
        }
    }

    pub fn verdict(&self) -> Verdict {
        let (module, _) = self.name.split_once("::").unwrap_or_default();
        if self.status.success() && self.is_counted {
            self.skips()
                .next()
                .map_or(Verdict::Passed, |_| Verdict::Skipped)
        } else if self.has_failed_only_by(skip::ENDED) {
            Verdict::Skipped
        } else if self.has_failed_only_by(timeout::MARK) {
            Verdict::TimedOut
        } else if self.compares_with_other_patch(module) {
            Verdict::OtherPatch
        } else {
            Verdict::Failed
        }
    }

    /// Only comparisons of replies may fail for that reason. Replication and clusters must work with any patch release.
    fn compares_with_other_patch(&self, module: &str) -> bool {
        (module == "differential" || module.contains("dialect"))
            && self.status.code() == Some(PANICKED)
            && self.crashes().next().is_none()
            && self
                .output
                .iter()
                .any(|line| line.contains(peers::OTHER_PATCH))
    }

    /// The lines that name skipped checks.
    fn skips(&self) -> impl Iterator<Item = &str> {
        self.output
            .iter()
            .filter_map(|line| Some(&line[line.find(skip::MARK)?..]))
    }

    /// Returns the output lines to print again in the final summary. They report skipped checks, and known faults under a preset.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        let lines = self.output.iter();
        let faults = lines.filter_map(|line| Some(&line[line.find(preset::FAULT_MARK)?..]));
        self.skips().chain(faults)
    }

    /// The cause of a failure, without backtraces and the logs of servers. Each line begins with a line break.
    pub fn summary(&self) -> String {
        let end = format!("the program ended with {}", self.status);
        let mut lines = self.cause();
        if self.status.code() != Some(PANICKED) {
            lines.push(&end);
        }
        excerpt(&lines, SUMMARY_LINES_MAX)
    }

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

    fn has_failed_only_by(&self, mark: &str) -> bool {
        self.status.code() == Some(PANICKED)
            && self.crashes().next().is_none()
            && self.panics().next().is_some()
            && self.panics().all(|panic| panic.begins_with_any(&[mark]))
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
pub fn excerpt(lines: &[&str], lines_max: usize) -> String {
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
        format!("\n    {}", String::from_iter(chars))
    };
    lines.into_iter().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    const WAITED: &str = "[timed out] waited 1s in vain for the link";
    const WRONG: &str = "assertion `left == right` failed\n  left: 1\n right: 2";

    fn panic(message: &str) -> String {
        format!("\nthread 'x' (7) panicked at a.rs:1:2:\n{message}\nstack backtrace:\n   0: f\n")
    }

    fn failed<'a>(name: &'a str, output: &'a str) -> Outcome<'a> {
        Outcome::read(name, output, ExitStatus::from_raw(PANICKED << 8))
    }

    fn has_timed_out(output: &str) -> bool {
        failed("a::b", output).verdict() == Verdict::TimedOut
    }

    #[test]
    fn a_timeout_beside_another_failure_is_no_timeout() {
        let waited = panic(WAITED);
        assert!(has_timed_out(&waited));
        let echoed = waited.clone() + &panic("a scoped thread panicked");
        assert!(has_timed_out(&echoed));
        for output in [
            panic(WRONG),
            waited.clone() + &panic(WRONG),
            panic(WRONG) + &waited,
            panic(&format!("replies differ\n{WAITED}")),
            format!("{waited}{} a server has panicked", crash::MARK),
            panic("a scoped thread panicked"),
            format!("Error: {WAITED}"),
        ] {
            assert!(!has_timed_out(&output), "{output}");
        }
    }

    #[test]
    fn a_test_passes_only_if_it_has_run_whole() {
        let verdict = |output: &str| Outcome::read("a::b", output, ExitStatus::default()).verdict();
        let counted = "test result: ok. 1 passed";
        assert_eq!(verdict(counted), Verdict::Passed);
        assert_eq!(verdict("test result: ok. 0 passed"), Verdict::Failed);
        assert_eq!(
            verdict(&format!("{} why\n{counted}", skip::MARK)),
            Verdict::Skipped
        );
        let ended = panic(skip::ENDED);
        assert_eq!(failed("a::b", &ended).verdict(), Verdict::Skipped);
        assert_eq!(
            failed("a::b", &(ended + &panic(WRONG))).verdict(),
            Verdict::Failed
        );
    }

    #[test]
    fn another_patch_release_excuses_only_different_replies() {
        let output = format!("{}{}", peers::OTHER_PATCH, panic(WRONG));
        assert_eq!(
            failed("differential::b", &output).verdict(),
            Verdict::OtherPatch
        );
        assert_eq!(failed("replication::b", &output).verdict(), Verdict::Failed);
        for output in [panic(WRONG), output + crash::MARK] {
            assert_eq!(
                failed("differential::b", &output).verdict(),
                Verdict::Failed
            );
        }
    }

    #[test]
    fn a_summary_has_the_message_and_no_log() {
        let server = format!("--- log of EagleDb on port 1:{}---", panic("its own"));
        let output = panic(WAITED) + &server + &panic(WRONG);
        assert_eq!(
            failed("a::b", &output).summary(),
            "\n    a.rs:1:2:\n    assertion `left == right` failed\n      left: 1\n     right: 2"
        );
    }

    #[test]
    fn a_summary_keeps_both_ends_of_a_long_message() {
        let steps = format!("{}\n", "step ".repeat(999)).repeat(99);
        let output = panic(&format!("differ\n{steps}ours 1\ntheirs 2"));
        let summary = failed("a::b", &output).summary();
        assert!(summary.contains("differ\n") && summary.ends_with("ours 1\n    theirs 2"));
        assert!(
            summary.len() < SUMMARY_LINES_MAX * LINE_CHARS_MAX,
            "{summary}"
        );
    }

    #[test]
    fn a_signal_is_final_and_is_named() {
        let output = panic(WAITED);
        let outcome = Outcome::read("a::b", &output, ExitStatus::from_raw(6));
        assert_eq!(outcome.verdict(), Verdict::Failed);
        assert!(outcome.summary().contains("SIGABRT"));
    }
}
