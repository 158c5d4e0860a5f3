//! Running the administrative commands of the binary, to their end or beside a test.

use std::fs::File;
use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use crate::tool::{self, Finished};
use crate::{binary, crash, wait_for};

const LIMIT: Duration = Duration::from_secs(180);

/// Runs `eagledb ARGS` with nothing on its standard input.
pub fn run(args: &[&str]) -> Finished {
    tool::run(binary::eagledb(), args, "", LIMIT)
}

/// A command that runs. It gets SIGTERM when it is dropped or its thread ends, so that it ends what it has started.
pub struct Running {
    child: Child,
    /// Standard output and standard error.
    output: NamedTempFile,
    /// How much of that has been waited for.
    passed: usize,
}

impl Running {
    /// Starts `eagledb ARGS`.
    pub fn start(args: &[&str]) -> Running {
        let output = NamedTempFile::new().expect("the temporary directory is writable");
        let open = || {
            File::options()
                .append(true)
                .open(output.path())
                .expect("own file")
        };
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "TERM", "--"])
            // The process that runs the tests may ignore SIGHUP, which its children would inherit.
            .args(["env", "--default-signal=HUP"])
            .arg(binary::eagledb())
            .args(args)
            .stdin(Stdio::piped())
            .stdout(open())
            .stderr(open())
            .spawn()
            .expect("setpriv(1) runs");
        Running {
            child,
            output,
            passed: 0,
        }
    }

    /// Waits until it has printed these words, after those that were waited for before.
    #[track_caller]
    pub fn wait_said(&mut self, words: &str) {
        self.passed += wait_for(&format!("the words {words:?}"), LIMIT, || {
            let has_ended = self.child.try_wait().expect("own child").is_some();
            let found = self.said()[self.passed..].find(words);
            assert!(
                found.is_some() || !has_ended,
                "it ended without a word of {words:?}"
            );
            found.map(|at| at + words.len())
        });
    }

    /// Types a line.
    pub fn answer(&mut self, line: &str) {
        let input = self.child.stdin.as_mut().expect("piped");
        writeln!(input, "{line}").expect("it reads");
    }

    /// The ID of its process.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("own child");
    }

    /// Waits for its end.
    pub fn finish(mut self) -> Finished {
        let status = wait_for("the command to end", LIMIT, || {
            self.child.try_wait().expect("own child")
        });
        Finished {
            code: status.code().unwrap_or(-1),
            text: self.said(),
        }
    }

    fn said(&self) -> String {
        std::fs::read_to_string(self.output.path()).expect("it prints text")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            self.signal(Signal::TERM);
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- the command has said:\n{}---", self.said());
        }
        if let Some(panic) = crash::panic_in(self.said().as_bytes()) {
            crash::report("the command", &panic);
        }
    }
}
