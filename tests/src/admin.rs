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

/// The same with these variables (`NAME=VALUE`), and without those of AWS that this process may have.
pub fn run_with(variables: &[String], args: &[&str]) -> Finished {
    tool::run("env", &env_line(variables, args)[1..], "", LIMIT)
}

fn env_line(variables: &[String], args: &[&str]) -> Vec<String> {
    let mut line = vec!["env".to_owned()];
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let inherited =
        names.filter(|name| name.starts_with("AWS_") || name.to_uppercase().ends_with("_PROXY"));
    line.extend(inherited.map(|name| format!("--unset={name}")));
    line.extend_from_slice(variables);
    line.push(binary::eagledb().to_string_lossy().into_owned());
    line.extend(args.iter().map(|word| (*word).to_owned()));
    line
}

/// A command that runs. It gets SIGTERM when it is dropped or its thread ends, so that it ends what it has started.
#[derive(Debug)]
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
        Running::start_with(&[], args)
    }

    /// The same with variables, as for [`run_with`].
    pub fn start_with(variables: &[String], args: &[&str]) -> Running {
        Running::of(&env_line(variables, args))
    }

    /// Starts a whole command line.
    pub(crate) fn of(line: &[String]) -> Running {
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
            .args(line)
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

    /// Returns whether the command has printed `words`. Only the output after the last text that the test waited for is searched.
    pub fn has_said(&self, words: &str) -> bool {
        self.said()[self.passed..].contains(words)
    }

    /// Types a line.
    pub fn answer(&mut self, line: &str) {
        let input = self.child.stdin.as_mut().expect("piped");
        writeln!(input, "{line}").expect("it reads");
    }

    /// Sends a line to the command's standard input. It is not an error if the command has already exited.
    pub fn answer_unless_ended(&mut self, line: &str) {
        let _ = writeln!(self.child.stdin.as_mut().expect("piped"), "{line}");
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
            // A test may have stopped it.
            let _ = kill_process(self.pid(), Signal::CONT);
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
