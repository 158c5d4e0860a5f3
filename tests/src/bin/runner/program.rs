//! A test program that cargo has built.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::digests;

pub struct Program {
    /// The name of the test target, or of the library whose unit tests these are.
    pub name: String,
    /// Without the ignored ones.
    pub tests: Vec<String>,
    /// Tests run in the directory of their package.
    pub package: PathBuf,
    pub digest: u128,
    path: PathBuf,
}

impl Program {
    /// Parses one JSON message of cargo. Returns the test program that it describes, or `None` for any other message.
    pub fn of_message(message: &str) -> Option<Program> {
        let message: Value = serde_json::from_str(message).expect("JSON");
        if message["profile"]["test"] != true {
            return None;
        }
        let text = |value: &Value| value.as_str().expect("a text of cargo").to_owned();
        let path = PathBuf::from(text(&message["executable"]));
        let package = Path::new(&text(&message["manifest_path"])).with_file_name("");
        let ignored = list(&path, &["--ignored"]);
        let mut tests = list(&path, &[]);
        tests.retain(|test| !ignored.contains(test));
        Some(Program {
            name: text(&message["target"]["name"]),
            tests,
            package,
            digest: digests::of_file(&path),
            path,
        })
    }

    /// Returns the command line that runs only the test named `test`.
    pub fn command(&self, test: &str) -> Vec<OsString> {
        let options = ["--exact", "--nocapture", test].map(OsString::from);
        [&[self.path.clone().into()], &options[..]].concat()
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
