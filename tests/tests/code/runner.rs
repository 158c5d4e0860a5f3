//! End-to-end tests of the runner that `tests/run.sh` uses. The jobs are small scripts that the tests write.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use eagledb_tests::inputs::checkout;
use eagledb_tests::tool::{self, Finished};
use eagledb_tests::wait_until;
use tempfile::TempDir;

/// A folder with scripts, and with the report of the runner.
struct Folder(TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(TempDir::new().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Starts the runner with one job for each text in `scripts`. A script finds the path of this folder in `$here`.
    fn run(&self, scripts: &[&str]) -> Finished {
        self.run_for(std::process::id(), scripts)
    }

    /// Like `run`, but the runner ends as soon as the process with the ID `owner` ends.
    fn run_for(&self, owner: u32, scripts: &[&str]) -> Finished {
        let here = self.0.path().to_str().unwrap();
        let mut jobs = String::new();
        for (number, text) in scripts.iter().enumerate() {
            fs::write(
                self.path(&number.to_string()),
                format!("here={here}; {text}"),
            )
            .unwrap();
            jobs += &format!("redis\tsh {here}/{number}\n");
        }
        let chdir = format!("--chdir={}", checkout().display());
        let line = [
            &chdir,
            &format!("RUNNER_OWNER={owner}"),
            env!("CARGO_BIN_EXE_runner"),
            "all",
            "4",
            here,
            "settings",
            "checkout",
        ];
        tool::run("env", &line, &jobs, Duration::from_secs(120))
    }
}

#[test]
fn no_process_outlasts_its_job() {
    let folder = Folder::new();
    folder.run(&["sleep 1000 & echo $! >$here/pid"]).success();
    assert!(!Path::new("/proc").join(folder.read("pid").trim()).exists());
}

#[test]
fn the_queue_ends_with_its_owner() {
    let folder = Folder::new();
    let mut owner = Command::new("sleep").arg("1000").spawn().unwrap();
    let pid = owner.id();
    let reaper = std::thread::spawn(move || owner.wait());
    let script = format!("echo $$ >$here/pid; kill {pid}; exec sleep 1000");
    folder.run_for(pid, &[&script]).failure();
    reaper.join().unwrap().unwrap();
    let job = Path::new("/proc").join(folder.read("pid").trim());
    wait_until("the job to end", Duration::from_secs(60), || !job.exists());
}

#[test]
fn only_a_timeout_is_repeated_and_only_once() {
    for (first, second, runs, has_passed) in
        [(75, 0, 2, true), (75, 75, 2, false), (1, 0, 1, false)]
    {
        let folder = Folder::new();
        let script = format!("echo >>$here/runs; mkdir $here/ran && exit {first}; exit {second}");
        let finished = folder.run(&[&script]);
        assert_eq!(finished.code == 0, has_passed, "{}", finished.text);
        assert_eq!(folder.read("runs").len(), runs);
        let notes = folder.read("notes");
        assert_eq!(notes.contains("[passed only by itself]"), has_passed);
    }
}

#[test]
fn a_second_run_repeats_the_failed_and_the_skipped_jobs() {
    let folder = Folder::new();
    let scripts = ["true", "echo the cause; exit 1", "exit 77", "kill -9 $$"];
    for _ in 0..2 {
        folder.run(&scripts).failure();
    }
    // Each run writes one line. The columns count the passed, failed, skipped, unchanged and left-out jobs.
    assert_eq!(folder.read("counts"), "1 2 1 0 0\n0 2 1 1 0\n");
    assert!(folder.read("failures").contains("\n    the cause"));
}
