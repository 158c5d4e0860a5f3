//! One job of the queue: a Rust test or a script.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Instant;

use eagledb_tests::inputs;

use crate::costs::Cost;
use crate::outcome::{self, Outcome, Verdict};
use crate::supervisor;

/// A job that hangs is ended after this time, and fails.
const SECONDS_MAX: u64 = 1800;
/// The same with all cases, of which `extremes` has about 70 times as many. Also for jobs with low priority, which may have to wait
/// for all others.
const LONG_SECONDS_MAX: u64 = 10800;

/// The exit code of a script that has failed only by timeouts.
const TIMED_OUT: i32 = 75;
/// The exit code of a script that lacks a tool.
const SKIPPED: i32 = 77;
/// Begins a line of a script that the end of the run repeats.
const NOTE_MARK: &str = "[note] ";
/// How many of a failed script's last lines the end of the run repeats.
const SCRIPT_LINES_MAX: usize = 20;

#[derive(Clone)]
pub struct Job {
    pub phase: String,
    /// The program and the name of a test, or the command of a script.
    pub title: String,
    pub kind: Kind,
    /// The program and its arguments.
    pub words: Vec<OsString>,
    /// The working directory.
    pub folder: PathBuf,
    /// The digest of a test's program. A script names its own files as inputs.
    pub digest: u128,
    pub priority: Priority,
    pub cost: Cost,
    /// Whether it runs once more after a timeout.
    pub is_repeatable: bool,
}

#[derive(Clone)]
pub enum Kind {
    /// A Rust test with this name.
    Test(String),
    /// A command that reports by its exit code. `TEST_LANE` gives it a number that no other running job has.
    Script,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// For jobs that a slow machine could fail.
    Normal,
    /// For jobs that only compute. They get the processor time that the others leave.
    Low,
}

/// One run of one job.
pub struct Ended {
    pub status: ExitStatus,
    /// Standard output and standard error together.
    pub output: String,
    /// Includes all servers and tools that the job has started.
    pub cost: Cost,
}

/// The result of a run.
pub struct Judged {
    pub verdict: Verdict,
    /// Lines for the end of the run, such as the reasons of skips.
    pub notes: Vec<String>,
    /// The cause of a failure. Each line begins with a line break.
    pub summary: String,
}

impl Job {
    pub fn run(&self, lane: usize) -> Ended {
        // Not a pipe: nobody would read it while the job runs.
        let log = tempfile::NamedTempFile::new().expect("the temporary directory is writable");
        let to_log = || {
            log.as_file()
                .try_clone()
                .expect("a file descriptor is free")
        };
        let seconds_max = match eagledb_tests::wants_all() || self.priority == Priority::Low {
            true => LONG_SECONDS_MAX,
            false => SECONDS_MAX,
        };
        let started = Instant::now();
        let child = supervisor::command(self.priority, seconds_max, &self.words)
            .env("TEST_LANE", lane.to_string())
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .stdout(to_log())
            .stderr(to_log())
            .spawn();
        let (status, cpu_s) = supervisor::wait(child.expect("the runner can start itself"));
        let output = fs::read(log.path()).expect("own file");
        let wall_s = started.elapsed().as_secs_f64();
        Ended {
            status,
            output: String::from_utf8_lossy(&output).into_owned(),
            cost: Cost { wall_s, cpu_s },
        }
    }

    pub fn judge(&self, ended: &Ended) -> Judged {
        let Kind::Test(name) = &self.kind else {
            return judge_script(ended);
        };
        let outcome = Outcome::read(name, &ended.output, ended.status);
        Judged {
            verdict: outcome.verdict(),
            notes: outcome.notes().map(str::to_owned).collect(),
            summary: outcome.summary(),
        }
    }
}

impl Ended {
    /// The output without the lines that name inputs.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        let lines = self.output.lines();
        lines.filter(|line| !line.starts_with(inputs::MARK))
    }
}

fn judge_script(ended: &Ended) -> Judged {
    let lines: Vec<&str> = ended.lines().collect();
    let notes = lines.iter().filter_map(|line| line.strip_prefix(NOTE_MARK));
    let last = &lines[lines.len().saturating_sub(SCRIPT_LINES_MAX)..];
    Judged {
        verdict: match ended.status.code() {
            Some(0) => Verdict::Passed,
            Some(TIMED_OUT) => Verdict::TimedOut,
            Some(SKIPPED) => Verdict::Skipped,
            _ => Verdict::Failed,
        },
        notes: notes.map(str::to_owned).collect(),
        summary: outcome::excerpt(last, SCRIPT_LINES_MAX),
    }
}
