//! Runs the Rust tests for `tests/run.sh`, each in a process of its own.
//!
//! Unlike `cargo test`, it measures each test together with its servers, starts the long ones first, repeats only timeouts, and
//! leaves out the tests that have passed on the same inputs.
//!
//! ```text
//! runner quick|all LANES REPORT INPUTS MANUAL <MESSAGES
//! runner repeat LANES REPORT INPUTS MANUAL TIMES PATTERN <MESSAGES
//!   LANES     the number of tests that run at the same time
//!   REPORT    the directory whose files `counts`, `times`, `notes` and `failures` get the results
//!   INPUTS    a digest of all that the tests depend on, apart from their own programs and the manual
//!   MANUAL    a digest of the manual
//!   MESSAGES  the output of `cargo test --no-run --message-format json`
//!   TIMES     how often each test runs. Earlier passes do not count, and a timeout is final
//!   PATTERN   a regular expression for a part of the tests' names
//! ```
#![forbid(unsafe_code)]

mod long;
mod outcome;
mod program;
mod repeatable;

use std::cmp::Reverse;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;

use long::LongTests;
use outcome::Verdict;
use program::Program;
use regex::Regex;
use repeatable::Repeatable;

/// The exit code if no test has passed or failed, but some had passed on the same inputs.
const UNCHANGED: u8 = 76;
/// The exit code if no test has passed or failed, now or earlier.
const SKIPPED: u8 = 77;

/// The tests that a run takes.
enum Set {
    Quick,
    All,
    Repeat { times: usize, pattern: Regex },
}

#[derive(Clone, Copy)]
struct Test<'a> {
    program: &'a Program,
    name: &'a str,
    /// Whether it runs once more after a timeout.
    is_repeatable: bool,
}

/// The results of a run, which several runners add to.
struct Report(PathBuf);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [set, lanes, report, inputs, manual, rest @ ..] = &arguments[..] else {
        panic!(
            "usage: runner quick|all|repeat LANES REPORT INPUTS MANUAL [TIMES PATTERN] <MESSAGES"
        );
    };
    let set = Set::parse(set, rest);
    let lanes = lanes.parse().expect("a number of lanes above 0");
    let report = Report(report.into());
    let messages = std::io::read_to_string(std::io::stdin()).expect("cargo prints UTF-8");
    let programs = Program::all_in(&messages, inputs, manual);
    assert!(!programs.is_empty(), "cargo has built no test program");

    let (long, repeatable) = (LongTests::read(), Repeatable::read());
    let (mut has_failed, mut has_unchanged) = (false, false);
    let mut tests = Vec::new();
    for program in &programs {
        for (list, faults) in [
            (long::PATH, long.faults(&program.name, &program.tests)),
            (
                repeatable::PATH,
                repeatable.faults(&program.name, &program.tests),
            ),
        ] {
            // Only a build with OpenSSL has all listed tests.
            for fault in faults.iter().filter(|_| cfg!(feature = "openssl")) {
                report.add("failures", &format!("FAILED: {list}: {fault}"));
                has_failed = true;
            }
        }
        let quick = long.quick_set(&program.name, &program.tests);
        for name in &program.tests {
            let test = |is_repeatable| Test {
                program,
                name,
                is_repeatable,
            };
            match &set {
                Set::Repeat { pattern, .. } if pattern.is_match(name) => tests.push(test(false)),
                Set::Repeat { .. } => {}
                _ if program.has_passed(name) => {
                    report.add("counts", "unchanged");
                    has_unchanged = true;
                }
                Set::Quick if !quick.contains(name.as_str()) => report.add("counts", "long"),
                _ => tests.push(test(repeatable.contains(&program.name, name))),
            }
        }
    }
    tests.sort_by_key(|test| Reverse(long.seconds(&test.program.name, test.name)));
    if let Set::Repeat { times, .. } = set {
        tests = tests.repeat(times);
    }

    let mut verdicts = in_lanes(lanes, &tests, |test| test.run(&report, test.is_repeatable));
    has_failed |= has_any(&verdicts, Verdict::Failed);
    for (test, verdict) in &mut verdicts {
        if *verdict == Verdict::TimedOut {
            *verdict = test.run_after_timeout(&report, has_failed);
            has_failed |= *verdict == Verdict::Failed;
        }
    }
    if has_failed {
        ExitCode::FAILURE
    } else if has_any(&verdicts, Verdict::Passed) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(if has_unchanged { UNCHANGED } else { SKIPPED })
    }
}

fn has_any(verdicts: &[(&Test<'_>, Verdict)], wanted: Verdict) -> bool {
    verdicts.iter().any(|(_, verdict)| *verdict == wanted)
}

impl Set {
    fn parse(name: &str, arguments: &[String]) -> Set {
        match (name, arguments) {
            ("quick", []) => Set::Quick,
            ("all", []) => Set::All,
            ("repeat", [times, pattern]) => Set::Repeat {
                times: times.parse().expect("a number of runs"),
                pattern: Regex::new(pattern).expect("a regular expression"),
            },
            _ => panic!("no set of tests: {name} {arguments:?}"),
        }
    }
}

/// Starts the tests in their order, `lanes` at a time.
fn in_lanes<'a>(
    lanes: std::num::NonZeroUsize,
    tests: &'a [Test<'a>],
    run: impl Fn(&Test<'_>) -> Verdict + Sync,
) -> Vec<(&'a Test<'a>, Verdict)> {
    let waiting = Mutex::new(tests.iter());
    let lane = || -> Vec<_> {
        let taken = std::iter::from_fn(|| waiting.lock().expect("no lane panics").next());
        taken.map(|test| (test, run(test))).collect()
    };
    std::thread::scope(|scope| {
        let lanes: Vec<_> = (0..lanes.get()).map(|_| scope.spawn(lane)).collect();
        let ended = lanes
            .into_iter()
            .map(|lane| lane.join().expect("no lane panics"));
        ended.flatten().collect()
    })
}

impl Test<'_> {
    /// Runs the test once more, unless the run has failed anyway.
    fn run_after_timeout(&self, report: &Report, has_run_failed: bool) -> Verdict {
        if has_run_failed {
            report.add(
                "notes",
                &format!("[timed out, and not repeated] {}", self.name),
            );
            report.add("counts", "failed");
            return Verdict::Failed;
        }
        let verdict = self.run(report, false);
        if verdict != Verdict::Failed {
            report.add("notes", &format!("[passed only by itself] {}", self.name));
        }
        verdict
    }

    /// Runs the test once, and reports the result.
    fn run(&self, report: &Report, may_repeat: bool) -> Verdict {
        let run = self.program.run(self.name);
        let outcome = outcome::Outcome::read(self.name, &run.output, run.status);
        let title = format!("{} {}", self.program.name, self.name);
        report.add(
            "times",
            &format!("{:7.1} {:7.1}  {title}", run.wall_s, run.cpu_s),
        );
        for line in outcome.skips() {
            report.add("notes", line);
        }
        let verdict = match outcome.verdict() {
            Verdict::TimedOut if !may_repeat => Verdict::Failed,
            verdict => verdict,
        };
        match verdict {
            Verdict::Passed => {
                println!("ok {:5.1} s  {title}", run.wall_s);
                self.program.note_passed(self.name, &run.output);
                report.add("counts", "passed");
            }
            Verdict::Skipped => report.add("counts", "skipped"),
            Verdict::OtherPatch => {
                println!("DIFFERS    {title}\n{}", run.output);
                report.add(
                    "notes",
                    &format!("[differs from another patch release] {title}"),
                );
                report.add("counts", "skipped");
            }
            Verdict::TimedOut => println!("TIMED OUT  {title}\n{}", run.output),
            Verdict::Failed => {
                println!("FAILED     {title}\n{}", run.output);
                report.add("failures", &format!("FAILED: {title}{}", outcome.summary()));
                report.add("counts", "failed");
            }
        }
        verdict
    }
}

impl Report {
    fn add(&self, file: &str, line: &str) {
        append(&self.0.join(file), line);
    }
}

/// Appends a line by one write, so that the lines of other threads and processes stay apart.
fn append(path: &Path, line: &str) {
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
        .unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
}
