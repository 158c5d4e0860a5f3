//! Records which jobs have passed, and which inputs each of them declared in its output.
//!
//! Each line of the file has a job's title, a digest and the inputs, separated by tabs. A line with only a title cancels an earlier pass of
//! that job. If several lines have the same title, the last one counts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use eagledb_tests::inputs::MARK;

use crate::digests::Digests;
use crate::report::append;

pub struct Passed {
    path: PathBuf,
    digests: Digests,
    /// The lines that earlier runs recorded. The key is the job's title, and the value is the rest of the line.
    earlier: BTreeMap<String, String>,
}

impl Passed {
    pub fn open(path: PathBuf, digests: Digests) -> Passed {
        let mut earlier = BTreeMap::new();
        for line in fs::read_to_string(&path).unwrap_or_default().lines() {
            match line.split_once('\t') {
                Some((title, rest)) => earlier.insert(title.to_owned(), rest.to_owned()),
                None => earlier.remove(line),
            };
        }
        let lines = earlier
            .iter()
            .map(|(title, rest)| format!("{title}\t{rest}\n"));
        fs::write(&path, String::from_iter(lines)).expect("the build directory is writable");
        Passed {
            path,
            digests,
            earlier,
        }
    }

    /// Whether the job has passed in an earlier run, with the same program and the same inputs.
    pub fn has(&self, title: &str, program: u128) -> bool {
        self.earlier.get(title).is_some_and(|rest| {
            let inputs = rest.split('\t').skip(1).collect();
            *rest == self.line_after_title(program, &inputs)
        })
    }

    pub fn add(&self, title: &str, program: u128, inputs: &BTreeSet<&str>) {
        let rest = self.line_after_title(program, inputs);
        append(&self.path, &format!("{title}\t{rest}"));
    }

    pub fn remove(&self, title: &str) {
        append(&self.path, title);
    }

    fn line_after_title(&self, program: u128, inputs: &BTreeSet<&str>) -> String {
        let digest = self.digests.of_job(program, inputs.iter().copied());
        let line = format!("{digest:x}");
        inputs.iter().fold(line, |line, input| line + "\t" + input)
    }
}

/// Returns the inputs that a job has declared in its output.
pub fn inputs_in(output: &str) -> BTreeSet<&str> {
    // Search the whole line for the mark, because the test harness may print the test's name in front of the first line.
    let marked = output.lines().filter_map(|line| line.split_once(MARK));
    marked.map(|(_, input)| input.trim()).collect()
}

#[cfg(test)]
mod tests {
    use eagledb_tests::inputs::{CHECKOUT, PROCESSES, SERVER};

    use super::*;

    const FILES: [&str; 5] = [
        "bench/a.py",
        "cases/a",
        "cases/README.md",
        "cases-2/a",
        "docs/a.md",
    ];
    /// The jobs of these tests. Each pair has a job's title and the one input that the job depends on.
    const JOBS: [(&str, &str); 6] = [
        ("all", CHECKOUT),
        ("cases", "cases"),
        ("page", "docs/a.md"),
        ("redis", PROCESSES),
        ("server", SERVER),
        ("unit", ""),
    ];

    /// Returns the jobs that must run again after a change. `changed` names a file, the server, the test program, the settings or the clone.
    fn repeated_after(changed: &str) -> Vec<&'static str> {
        let folder = tempfile::tempdir().unwrap();
        let open = |changed: &str| {
            let digest = |name| u128::from(name == changed);
            let mut files = BTreeMap::from(FILES.map(|file| (file.into(), digest(file))));
            files.extend((changed == "cases/new").then(|| (changed.into(), 0)));
            let [settings, clone] = ["settings", "clone"].map(|name| digest(name).to_string());
            let digests = Digests::new(&settings, &clone, vec![digest(SERVER)], files);
            Passed::open(folder.path().join("passed"), digests)
        };
        let first = open("");
        for (title, input) in JOBS {
            let mark = if input.is_empty() { "" } else { MARK };
            let output = format!("test a ... {mark} {input}\nok\n");
            first.add(title, 0, &inputs_in(&output));
        }
        let (second, program) = (open(changed), u128::from(changed == "program"));
        let titles = JOBS.iter().map(|(title, _)| *title);
        titles.filter(|title| !second.has(title, program)).collect()
    }

    #[test]
    fn a_change_repeats_only_the_jobs_that_depend_on_it() {
        assert_eq!(repeated_after("nothing"), [""; 0]);
        assert_eq!(repeated_after(SERVER), ["server"]);
        assert_eq!(repeated_after("docs/a.md"), ["all", "page"]);
        for file in ["cases/a", "cases/new"] {
            assert_eq!(repeated_after(file), ["all", "cases"]);
        }
        for file in ["bench/a.py", "cases/README.md", "cases-2/a"] {
            assert_eq!(repeated_after(file), ["all"]);
        }
        for all in ["program", "settings"] {
            assert_eq!(repeated_after(all).len(), JOBS.len());
        }
    }

    #[test]
    fn a_fresh_clone_repeats_only_the_jobs_with_real_processes() {
        assert_eq!(repeated_after("clone"), ["redis", "server"]);
    }

    #[test]
    fn a_failure_withdraws_a_pass() {
        let folder = tempfile::tempdir().unwrap();
        let digests = || Digests::new("", "", Vec::new(), BTreeMap::new());
        let open = || Passed::open(folder.path().join("passed"), digests());
        open().add("a", 0, &BTreeSet::new());
        assert!(open().has("a", 0));
        open().remove("a");
        assert!(!open().has("a", 0));
    }
}
