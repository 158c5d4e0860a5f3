//! The files that releases have written, and their replies about them: see `tests/cases/released/README.md`.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::replicas::LONG;
use crate::{Client, Reply, binary, tool};

/// An archive and its facts.
#[derive(Debug)]
pub struct Recording {
    /// The name of both files, without the ending.
    pub name: String,
    facts: String,
}

impl Recording {
    /// All recordings whose names begin with `prefix`. Fails if there is none.
    pub fn all(prefix: &str) -> Vec<Recording> {
        let mut all = Vec::new();
        for entry in fs::read_dir(folder()).expect("the folder is readable") {
            let entry = entry.expect("the folder is readable");
            if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".facts")
                && name.starts_with(prefix)
            {
                all.push(Recording {
                    name: name.to_owned(),
                    facts: fs::read_to_string(entry.path()).expect("facts are text"),
                });
            }
        }
        assert!(
            !all.is_empty(),
            "no {prefix}: run tests/lab/upgrade/record.py"
        );
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// Unpacks the archive into `dir`. The arguments are those of tar(1), such as the names of the wanted files.
    pub fn unpack(&self, dir: &Path, arguments: &[&str]) {
        binary::require("xz");
        let archive = format!("{}/{}.tar.xz", folder().display(), self.name);
        let dir = dir.display().to_string();
        let mut line = vec![
            "-xJf",
            archive.as_str(),
            "--no-same-owner",
            "-C",
            dir.as_str(),
        ];
        line.extend(arguments);
        tool::run("tar", &line, "", LONG).success();
    }

    /// The lines of a section of the facts. Fails if there is none.
    pub fn section(&self, title: &str) -> Vec<&str> {
        let heading = format!("# {title}");
        let rest = self.facts.lines().skip_while(|line| *line != heading);
        let lines: Vec<&str> = rest
            .skip(1)
            .take_while(|line| !line.starts_with('#'))
            .collect();
        assert!(!lines.is_empty(), "{} has no section {title}", self.name);
        lines
    }

    /// Sends the commands of a section, and fails if a reply differs from that of the release.
    #[track_caller]
    pub fn replay(&self, title: &str, client: &mut Client) {
        let mut faults = Vec::new();
        for line in self.section(title) {
            let (command, expected) = line.split_once('\t').expect("a command and its reply");
            let words: Vec<String> = serde_json::from_str(command).expect("a list of words");
            let expected: Value = serde_json::from_str(expected).expect("a reply in JSON");
            let found = as_json(&client.call(&words));
            if found != expected {
                faults.push(format!("{command} gives {found}, not {expected}"));
            }
        }
        assert!(
            faults.is_empty(),
            "{}, {title}:\n{}",
            self.name,
            faults.join("\n")
        );
    }
}

fn folder() -> PathBuf {
    crate::inputs::input("tests/cases/released")
}

fn as_json(reply: &Reply) -> Value {
    match reply {
        Reply::Int(number) => Value::from(*number),
        Reply::Array(items) => Value::Array(items.iter().map(as_json).collect()),
        _ if reply.is_nil() => Value::Null,
        _ => Value::from(reply.text()),
    }
}
