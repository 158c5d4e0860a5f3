//! Which tests a change can break: by the modules it touches, those that import them, and what each module is for.

use std::collections::BTreeSet;
use std::fmt;

use super::layers::CRATES;
use super::sources::imports_of;
use crate::binary::workspace;

/// The programs of `tests/tests` that start servers.
const PROGRAMS: [&str; 3] = ["commands", "cluster", "durability"];

/// The programs that test a part of the server. The first prefix that fits counts; for other files all are run.
const PARTS: &[(&str, &[&str])] = &[
    ("eagle-core/src/bits/", &["commands"]),
    ("eagle-core/src/resp/", &["commands"]),
    ("eagle-core/src/text/", &["commands"]),
    ("eagle-server/crates/acl/src/", &["commands"]),
    ("eagle-server/crates/admin/src/backup/", &["durability"]),
    ("eagle-server/crates/admin/src/cluster", &["cluster"]),
    ("eagle-server/crates/admin/src/moving/", &["durability"]),
    ("eagle-server/crates/cluster/src/", &["cluster"]),
    ("eagle-server/src/command/family/cluster", &["cluster"]),
    ("eagle-server/src/command/family/", &["commands"]),
    ("eagle-server/src/command/notify/", &["commands"]),
    ("eagle-server/src/command/route/", &["cluster"]),
    ("eagle-server/src/command/service/", &["durability"]),
    ("eagle-server/src/command/source/", &["durability"]),
    (
        "eagle-server/crates/metrics/src/",
        &["commands", "durability"],
    ),
    ("eagle-server/src/opening/", &["durability"]),
    ("eagle-server/crates/persist/src/", &["durability"]),
    ("eagle-server/crates/rdb/src/", &["commands", "durability"]),
    ("eagle-server/src/pubsub/", &["commands"]),
    ("eagle-server/src/repl/", &["durability"]),
    ("eagle-server/crates/script/src/", &["commands"]),
    ("eagle-server/src/tracking/", &["commands"]),
    ("eagle-server/crates/base/src/whole_file/", &["durability"]),
];

/// Files of Redis's suite for folders of `command/family` and `store` that are named otherwise.
const SUITE_FILES: &[(&str, &[&str])] = &[
    ("acl", &["unit/acl", "unit/acl-v2"]),
    ("bitmap", &["unit/bitops", "unit/bitfield"]),
    ("geo", &["unit/geo"]),
    ("hash", &["unit/type/hash"]),
    ("hyperloglog", &["unit/hyperloglog"]),
    ("latency", &["unit/latency-monitor"]),
    ("list", &["unit/type/list"]),
    ("pubsub", &["unit/pubsub", "unit/pubsubshard"]),
    ("scripting", &["unit/scripting", "unit/functions"]),
    ("set", &["unit/type/set"]),
    ("sort", &["unit/sort"]),
    ("stream", &["unit/type/stream", "unit/type/stream-cgroups"]),
    ("string", &["unit/type/string", "unit/type/incr"]),
    ("zset", &["unit/type/zset"]),
];

/// One call of a test runner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    /// Unit tests of a package whose path has the filter; all of them if it is empty.
    Unit(&'static str, String),
    /// A program of `tests/tests`, or tests in it.
    Program(String, String),
    /// The program of `eagle-server/tests/linked`, or tests in it.
    Linked(String),
    /// A file of Redis's own suite.
    Suite(String),
}

/// As `tests/run.sh` reads it.
impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::Unit(package, filter) => write!(f, "unit {package} {filter}"),
            Call::Program(program, filter) => write!(f, "program {program} {filter}"),
            Call::Linked(filter) => write!(f, "linked {filter}"),
            Call::Suite(file) => write!(f, "suite {file}"),
        }
    }
}

/// The tests that a change of these files can break. The paths are relative to the workspace.
pub fn by<'a>(files: impl IntoIterator<Item = &'a str>) -> BTreeSet<Call> {
    let mut calls = BTreeSet::from([program("code", "")]);
    for file in files {
        calls.extend(by_file(file));
    }
    // A whole program includes its parts.
    let wholes = calls.clone();
    calls.retain(|call| match call {
        Call::Unit(package, filter) => {
            filter.is_empty() || !wholes.contains(&Call::Unit(package, String::new()))
        }
        Call::Program(name, filter) => filter.is_empty() || !wholes.contains(&program(name, "")),
        Call::Linked(filter) => filter.is_empty() || !wholes.contains(&Call::Linked(String::new())),
        Call::Suite(_) => true,
    });
    calls
}

fn program(name: &str, filter: &str) -> Call {
    Call::Program(name.to_owned(), filter.to_owned())
}

fn by_file(file: &str) -> Vec<Call> {
    let parts: Vec<&str> = file.split('/').collect();
    let stem = |name: &str| name.trim_end_matches(".rs").to_owned();
    match parts[..] {
        ["tests", "tests", name, module, ..] => match stem(module).as_str() {
            "main" => vec![program(name, "")],
            module => vec![program(name, &format!("{module}::"))],
        },
        ["eagle-server", "tests", "linked", module, ..] => {
            vec![Call::Linked(format!("{}::", stem(module)))]
        }
        ["tests", "cases", "replies", ..] => vec![Call::Linked("scripts::".to_owned())],
        ["redis-tests", "skip", ..] => {
            let path = file.trim_start_matches("redis-tests/skip/");
            vec![Call::Suite(path.trim_end_matches(".txt").to_owned())]
        }
        ["eagle-server", "docs", "moving.md"] => vec![program("durability", "moving::")],
        ["eagle-server", "docs", "backups.md" | "applications.md"] => {
            vec![program("durability", "backups::")]
        }
        ["eagle-server", "docs", "clusters.md"] => vec![program("cluster", "local_cluster::")],
        ["eagle-server", "docs", "tutorial.md"] => vec![program("cluster", "tutorial::")],
        [.., last] if last.ends_with(".md") => Vec::new(),
        ["eagle-core" | "eagle-server", "src", ..] => by_source(file, &parts),
        ["eagle-server", "crates", _, "src", ..] => {
            // The unit tests of an inner crate have no common prefix, and the server's use that crate.
            let programs = programs_for(file).map(|name| program(name, ""));
            programs
                .chain([Call::Unit("eagle-server", String::new())])
                .collect()
        }
        ["tests", "src", ..] => {
            let everything = PROGRAMS.map(|name| program(name, ""));
            [Call::Unit("eagledb-tests", String::new())]
                .into_iter()
                .chain(everything)
                .collect()
        }
        ["Cargo.toml" | "Cargo.lock"] | ["src", ..] => {
            let packages = ["eagle-core", "eagle-server"];
            let units = packages.map(|package| Call::Unit(package, String::new()));
            let everything = PROGRAMS.map(|name| program(name, ""));
            units.into_iter().chain(everything).collect()
        }
        _ => Vec::new(),
    }
}

/// For a source file of the crates: unit tests of its module and of those that import it, the programs that test this
/// part, and the files of Redis's suite about its family of commands.
fn by_source(file: &str, parts: &[&str]) -> Vec<Call> {
    let Some(layers) = CRATES.iter().find(|layers| layers.crate_dir == parts[0]) else {
        return Vec::new();
    };
    let module = parts[2].trim_end_matches(".rs");
    let imports = imports_of(&workspace().join(layers.crate_dir).join("src"));
    let importers = imports
        .iter()
        .filter(|(_, targets)| targets.contains_key(module))
        .map(|(name, _)| name.as_str());
    let mut calls: Vec<Call> = importers
        .chain([module])
        .map(|name| Call::Unit(layers.crate_dir, format!("{name}::")))
        .collect();
    calls.extend(programs_for(file).map(|name| program(name, "")));
    if let ["command", "family", family, ..] | ["store", family, ..] = parts[2..] {
        let family = family.trim_end_matches(".rs");
        let files = SUITE_FILES.iter().find(|(name, _)| *name == family);
        let files = files.map_or(&[][..], |(_, files)| files);
        calls.extend(files.iter().map(|file| Call::Suite((*file).to_owned())));
        calls.push(Call::Linked("scripts::".to_owned()));
    }
    calls
}

fn programs_for(file: &str) -> impl Iterator<Item = &'static str> {
    let part = PARTS.iter().find(|(prefix, _)| file.starts_with(prefix));
    let programs = part.map_or(&PROGRAMS[..], |(_, programs)| programs);
    programs.iter().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(files: &[&str]) -> Vec<String> {
        by(files.iter().copied())
            .iter()
            .map(|call| call.to_string().trim_end().to_owned())
            .collect()
    }

    #[test]
    fn a_change_runs_the_tests_of_its_part() {
        let geo = lines(&["eagle-server/src/command/family/geo/search.rs"]);
        for call in [
            "program code",
            "program commands",
            "unit eagle-server command::",
            "unit eagle-server net::",
            "suite unit/geo",
            "linked scripts::",
        ] {
            assert!(geo.iter().any(|line| line == call), "{call}: {geo:?}");
        }
        assert!(!geo.iter().any(|line| line == "program cluster"), "{geo:?}");

        assert_eq!(lines(&["README.md"]), ["program code"]);
        let pool = lines(&["eagle-core/src/pmem/pool.rs"]);
        for program in PROGRAMS {
            assert!(pool.contains(&format!("program {program}")), "{pool:?}");
        }
    }

    #[test]
    fn parts_of_a_program_that_runs_whole_are_left_out() {
        let files = [
            "tests/tests/cluster/proxy.rs",
            "eagle-server/crates/cluster/src/route.rs",
        ];
        let both = lines(&files);
        assert!(both.contains(&"program cluster".to_owned()));
        assert!(!both.contains(&"program cluster proxy::".to_owned()));
        let one = lines(&files[..1]);
        assert_eq!(one, ["program cluster proxy::", "program code"]);
    }

    #[test]
    fn every_part_exists() {
        for (prefix, _) in PARTS {
            let path = workspace().join(prefix.trim_end_matches('/'));
            assert!(path.exists(), "{prefix}");
        }
    }
}
