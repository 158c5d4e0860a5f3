//! One job of the queue: a Rust test or a script.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Instant;

use eagledb_tests::inputs;

use crate::costs::Cost;
use crate::outcome::{self, Outcome, Verdict};
use crate::{plan, supervisor};

/// A job that hangs is ended after this time, and fails.
const SECONDS_MAX: u64 = 1800;
/// The time limit for slow jobs. It applies when all test cases are run, because the test `extremes` then has about 70 times as many. It
/// also applies to jobs with low priority, which may have to wait for all other jobs.
const LONG_SECONDS_MAX: u64 = 10800;

/// A script exits with this code if all its failures were timeouts.
const TIMED_OUT: i32 = 75;
/// A script exits with this code if it was skipped because a tool is not installed.
const SKIPPED: i32 = 77;
/// If a script prints a line with this prefix, the runner prints that line again in the summary at the end of the run.
const NOTE_MARK: &str = "[note] ";
/// The summary at the end of the run shows at most this many of the last output lines of a failed script.
const SCRIPT_LINES_MAX: usize = 20;

#[derive(Clone)]
pub struct Job {
    pub phase: String,
    /// For a Rust test, the title is its program and its name. For a script, it is the command line.
    pub title: String,
    pub kind: Kind,
    /// The program and its arguments.
    pub words: Vec<OsString>,
    /// The working directory.
    pub folder: PathBuf,
    /// The digest of the test program, if the job is a Rust test. A script declares its own files as inputs instead.
    pub digest: u128,
    pub priority: Priority,
    pub cost: Cost,
    /// Whether the job is run a second time if it fails by a timeout.
    pub is_repeatable: bool,
}

#[derive(Clone)]
pub enum Kind {
    /// A Rust test with this name.
    Test(String),
    /// A command whose exit code gives its result. The variable `TEST_LANE` gives it a number that no other running job has.
    Script,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// The priority of jobs that have deadlines, and so could fail if they got too little processor time.
    Normal,
    /// The priority of jobs that only compute. They get the processor time that the other jobs do not use.
    Low,
}

/// The exit status, the output and the cost of a job that has ended.
pub struct Ended {
    pub status: ExitStatus,
    /// Standard output and standard error together.
    pub output: String,
    /// The time that the job took. The processor time includes all servers and tools that the job started.
    pub cost: Cost,
}

/// The runner's verdict on a job that has ended, with the texts to report.
pub struct Judged {
    pub verdict: Verdict,
    /// Lines to print in the summary at the end of the run, such as the reason why a test was skipped.
    pub notes: Vec<String>,
    /// The cause of a failure. Each line begins with a line break.
    pub summary: String,
}

impl Job {
    pub fn starts_servers(&self) -> bool {
        plan::WAITING_PHASES.contains(&self.phase.as_str())
    }

    pub fn run(&self, lane: usize) -> Ended {
        // The output goes to a file. A pipe could fill up, because the runner does not read the output while the job runs.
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
    /// Returns the lines of the job's output, except the lines that declare the job's inputs.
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
