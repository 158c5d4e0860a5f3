//! Cluster clients of public libraries. Each runs the same job, that of `tests/cases/clients/rounds.py`: it writes keys of
//! all nodes and reads them back until the key `stop` exists.

use std::path::PathBuf;
use std::time::Duration;

use crate::inputs::{input, root};
use crate::tool;

const TIME_MAX: Duration = Duration::from_secs(300);

/// A library, and the command that runs the job with it.
#[derive(Debug)]
pub struct Library {
    name: &'static str,
    command: Vec<String>,
}

impl Library {
    /// redis-py; also ioredis and redis-rs if `tests/lab/libraries/run.sh` runs the test.
    pub fn all() -> Vec<Library> {
        let library = |name, command: &[PathBuf]| Library {
            name,
            command: command
                .iter()
                .map(|word| word.display().to_string())
                .collect(),
        };
        let python = [python(), script("rounds.py")];
        let mut all = vec![library("redis-py", &python)];
        if let Some(folder) = std::env::var_os("EAGLEDB_LIBRARIES").map(PathBuf::from) {
            all.push(library(
                "ioredis",
                &["node".into(), folder.join("rounds.cjs")],
            ));
            all.push(library("redis-rs", &[folder.join("rounds")]));
        }
        all
    }

    /// The key in which it counts its rounds.
    pub fn counter(&self) -> String {
        format!("rounds:{}", self.name)
    }

    /// Runs the job to its end. `under` is a command to run it by, if any. `tls` is empty, or the files of the
    /// authority, the client's certificate and its key.
    #[track_caller]
    pub fn run(&self, under: &[String], (host, port): (&str, u16), tls: &[String]) {
        let address = [host.to_owned(), port.to_string()];
        let line = [under, &self.command, &address, tls].concat();
        let text = tool::run(&line[0], &line[1..], "", TIME_MAX).success();
        assert_eq!(text.trim(), "ok", "{}", self.name);
    }
}

/// A Python that has redis-py. If none can be set up, the rest of the test is skipped.
pub fn python() -> PathBuf {
    let made = tool::run(script("venv.sh"), &[""; 0], "", TIME_MAX);
    if made.code != 0 {
        eprintln!("{}", made.text);
        crate::skip::skip_rest("redis-py cannot be installed: that needs python3-venv and PyPI");
    }
    root().join("tests/.venv/bin/python")
}

/// The path of a script in `tests/cases/clients`.
pub fn script(name: &str) -> PathBuf {
    // Declare the whole folder as an input, because the scripts import each other.
    input("tests/cases/clients").join(name)
}
