//! A test program that cargo has built, and the record of its tests that have passed.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Instant;

use eagledb_tests::pages::READ_MARK;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_128;

/// A test that hangs is ended after this time, and fails.
const TEST_SECONDS_MAX: &str = "1800";
/// The same with all cases, of which `extremes` has about 70 times as many.
const ALL_CASES_SECONDS_MAX: &str = "10800";

pub struct Program {
    /// The name of the test target, or of the library whose unit tests these are.
    pub name: String,
    /// Without the ignored ones.
    pub tests: Vec<String>,
    path: PathBuf,
    /// Tests run in the directory of their package.
    package: PathBuf,
    passed: Passed,
}

/// One run of one test.
pub struct Run {
    pub status: ExitStatus,
    /// Standard output and standard error together.
    pub output: String,
    pub wall_s: f64,
    /// Includes the servers and tools that the test has waited for.
    pub cpu_s: f64,
}

impl Program {
    /// The test programs that cargo's messages name.
    pub fn all_in(messages: &str, inputs: &str, manual: &str) -> Vec<Program> {
        let messages = messages
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"));
        let tests = messages.filter(|message: &Value| message["profile"]["test"] == true);
        tests
            .map(|message| Program::of(&message, inputs, manual))
            .collect()
    }

    fn of(message: &Value, inputs: &str, manual: &str) -> Program {
        let text = |value: &Value| value.as_str().expect("a text of cargo").to_owned();
        let path = PathBuf::from(text(&message["executable"]));
        let ignored = list(&path, &["--ignored"]);
        let mut tests = list(&path, &[]);
        tests.retain(|test| !ignored.contains(test));
        let digest = xxh3_128(&fs::read(&path).expect("cargo has built it"));
        Program {
            name: text(&message["target"]["name"]),
            tests,
            package: Path::new(&text(&message["manifest_path"])).with_file_name(""),
            passed: Passed::open(
                path.with_extension("passed"),
                &format!("{inputs} {digest:x}"),
                manual,
            ),
            path,
        }
    }

    /// Whether the test has passed in an earlier run of the same program on the same inputs.
    pub fn has_passed(&self, test: &str) -> bool {
        self.passed.earlier.contains(test)
    }

    pub fn note_passed(&self, test: &str, output: &str) {
        self.passed.add(test, output);
    }

    pub fn run(&self, test: &str) -> Run {
        // Not a pipe: a process that outlives the test would keep it open.
        let log = tempfile::NamedTempFile::new().expect("the temporary directory is writable");
        let to_log = || {
            log.as_file()
                .try_clone()
                .expect("a file descriptor is free")
        };
        let started = Instant::now();
        let mut child = Command::new("timeout")
            .args([
                "--foreground",
                "--verbose",
                "--signal=KILL",
                match eagledb_tests::wants_all() {
                    true => ALL_CASES_SECONDS_MAX,
                    false => TEST_SECONDS_MAX,
                },
            ])
            .arg(&self.path)
            .args(["--exact", "--nocapture", test])
            .current_dir(&self.package)
            .stdin(Stdio::null())
            .stdout(to_log())
            .stderr(to_log())
            .spawn()
            .expect("timeout(1) runs");
        let cpu_s = cpu_s_at_exit(Pid::from_child(&child)).unwrap_or_default();
        let status = child.wait().expect("own child");
        let output = fs::read(log.path()).expect("own file");
        Run {
            status,
            output: String::from_utf8_lossy(&output).into_owned(),
            wall_s: started.elapsed().as_secs_f64(),
            cpu_s,
        }
    }
}

fn list(program: &Path, options: &[&str]) -> Vec<String> {
    let output = Command::new(program).arg("--list").args(options).output();
    let output = output.expect("a test program runs");
    assert!(
        output.status.success(),
        "{program:?} lists no tests: {output:?}"
    );
    let text = String::from_utf8_lossy(&output.stdout);
    let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
    names.map(str::to_owned).collect()
}

/// Waits for a child to end without reaping it, and returns the processor time of the child and its descendants.
fn cpu_s_at_exit(child: Pid) -> Option<f64> {
    waitid(
        WaitId::Pid(child),
        WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
    )
    .ok()?;
    let stat = fs::read_to_string(format!("/proc/{child}/stat")).ok()?;
    // The fields utime, stime, cutime and cstime of proc_pid_stat(5).
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    let ticks: Option<f64> = fields.map(|field| field.parse::<f64>().ok()).sum();
    Some(ticks? / rustix::param::clock_ticks_per_second() as f64)
}

/// A file with the inputs in its first line, and a test that has passed on them in each further line. A test that has read
/// the manual has the manual's digest after its name.
struct Passed {
    path: PathBuf,
    manual: String,
    earlier: HashSet<String>,
}

impl Passed {
    fn open(path: PathBuf, inputs: &str, manual: &str) -> Passed {
        let head = format!("{inputs}\n");
        let text = fs::read_to_string(&path).unwrap_or_default();
        let names = text.strip_prefix(&head).unwrap_or_else(|| {
            fs::write(&path, &head).expect("the build directory is writable");
            ""
        });
        let earlier = names.lines().filter_map(|line| match line.split_once(' ') {
            Some((test, digest)) => (digest == manual).then_some(test),
            None => Some(line),
        });
        Passed {
            path,
            manual: manual.to_owned(),
            earlier: earlier.map(str::to_owned).collect(),
        }
    }

    fn add(&self, test: &str, output: &str) {
        match output.contains(READ_MARK) {
            true => crate::append(&self.path, &format!("{test} {}", self.manual)),
            false => crate::append(&self.path, test),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_of_the_manual_repeats_only_its_readers() {
        let folder = tempfile::tempdir().unwrap();
        let open = |manual| Passed::open(folder.path().join("passed"), "inputs", manual);
        open("old").add("a::reader", READ_MARK);
        open("old").add("a::other", "");
        assert_eq!(open("old").earlier.len(), 2);
        assert_eq!(open("new").earlier, HashSet::from(["a::other".to_owned()]));
    }

    #[test]
    fn a_pass_counts_only_for_its_inputs() {
        let folder = tempfile::tempdir().unwrap();
        let open = |inputs| Passed::open(folder.path().join("passed"), inputs, "manual");
        crate::append(&open("old").path, "a::b");
        assert!(open("old").earlier.contains("a::b"));
        assert!(open("new").earlier.is_empty());
        crate::append(&open("new").path, "a::c");
        assert_eq!(open("new").earlier, HashSet::from(["a::c".to_owned()]));
    }
}
