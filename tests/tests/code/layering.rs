//! Rules for the structure of the code: imports point down, `unsafe` stays in its folders, files stay short, and the
//! top-level folder has only known entries. The layers are those of `eagledb_tests::code::layers`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use eagledb_tests::code::layers::{CRATES, FLOORS, Floors, Layers};
use eagledb_tests::code::sources::{
    code_of_line, crate_paths, cycle, imports_of, inner_imports_of, paths_behind, places_of,
    sources, words,
};
use eagledb_tests::inputs::checkout;
use regex::bytes::Regex;

const UNSAFE_FOLDERS: [&str; 5] = [
    "eagle-core/src/pmem",
    "eagle-core/src/process",
    "eagle-core/src/sync",
    "eagle-core/src/store/dash",
    "eagle-server/crates/script/src/stack",
];

/// Names that begin with a dot are allowed too.
const TOP_LEVEL: [&str; 10] = [
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "docker",
    "eagle-core",
    "eagle-server",
    "redis-tests",
    "src",
    "tests",
];

const FILE_LINES_MAX: usize = 800;

/// The fuzzers are built seldom. As examples of their crates, they are compiled with every change.
#[test]
fn every_fuzz_target_is_an_example() {
    for crate_dir in ["eagle-core", "eagle-server"].map(|name| checkout().join(name)) {
        let manifest = std::fs::read_to_string(crate_dir.join("Cargo.toml")).unwrap();
        for target in std::fs::read_dir(crate_dir.join("fuzz/fuzz_targets")).unwrap() {
            let name = target.unwrap().file_name();
            let path = format!("\"fuzz/fuzz_targets/{}\"", name.display());
            assert!(manifest.contains(&path), "{path} is not in Cargo.toml");
        }
    }
}

#[test]
fn imports_point_down() {
    let mut faults = Vec::new();
    for Layers {
        crate_dir,
        layers,
        leaves,
    } in CRATES
    {
        let rank: BTreeMap<&str, usize> = layers
            .iter()
            .enumerate()
            .flat_map(|(rank, modules)| modules.iter().map(move |module| (*module, rank)))
            .collect();
        let imports = imports_of(&checkout().join(crate_dir).join("src"));
        for (module, targets) in &imports {
            let Some(from) = rank.get(module.as_str()) else {
                faults.push(format!("{crate_dir}: module {module} has no layer"));
                continue;
            };
            for (target, place) in targets {
                let allowed = rank.get(target.as_str()).is_some_and(|to| from <= to);
                if !allowed || leaves.contains(&module.as_str()) {
                    faults.push(format!("{place}: {module} must not import {target}"));
                }
            }
        }
        faults.extend(
            cycle(&imports).map(|modules| format!("{crate_dir}: a cycle of imports, {modules}")),
        );
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn floors_import_those_below() {
    let mut faults = Vec::new();
    for Floors {
        module,
        crate_dir,
        floors,
        upward,
    } in FLOORS
    {
        let rank = |name: &str| floors.iter().position(|floor| floor.contains(&name));
        let dir = checkout().join(crate_dir).join("src").join(module);
        let imports = inner_imports_of(&dir, module, upward);
        for (name, targets) in &imports {
            let Some(from) = rank(name) else {
                faults.push(format!("{module}: {name} has no floor"));
                continue;
            };
            for (target, place) in targets {
                // Items of the module's own file may be used on all floors.
                if rank(target).is_some_and(|to| to < from) {
                    faults.push(format!("{place}: {name} must not import {target}"));
                }
            }
        }
        faults
            .extend(cycle(&imports).map(|names| format!("{module}: a cycle of imports, {names}")));
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn unsafe_code_stays_in_its_folders() {
    let allowed = UNSAFE_FOLDERS.map(|folder| checkout().join(folder));
    let faults: Vec<String> = sources()
        .iter()
        .filter(|file| !allowed.iter().any(|folder| file.starts_with(folder)))
        .flat_map(|file| places_of(file, |code| words(code).any(|word| word == "unsafe")))
        .collect();
    assert!(
        faults.is_empty(),
        "unsafe outside {UNSAFE_FOLDERS:?}:\n{}",
        faults.join("\n")
    );
}

/// The lines of the product that match, outside the files whose paths match `exempt`.
fn places_in_product(pattern: &str, exempt: &str) -> Vec<String> {
    let [pattern, exempt] = [pattern, exempt].map(|text| Regex::new(text).unwrap());
    let mut files = sources();
    files.retain(|file| {
        let path = file.strip_prefix(checkout()).unwrap().to_string_lossy();
        !path.contains("tests") && !exempt.is_match(path.as_bytes())
    });
    let places = |file: &PathBuf| places_of(file, |code| pattern.is_match(code.as_bytes()));
    files.iter().flat_map(places).collect()
}

/// The administrative commands are exempt: they ask which product another server is.
#[test]
fn only_the_tables_tell_dialects_apart() {
    let by_name = r"(?x-u) (is|like)_(redis|valkey)\b | product(\(\))?(\.\w+)?\s[!=]=
        | ([!=]=\s | matches!.* | let\s) (Dialect|Family)::[RV] | (Dialect|Family)::[RV]\w+\)?\s(=>|\||if)";
    let faults = places_in_product(by_name, r"/dialect\.rs|crates/admin/");
    assert!(faults.is_empty(), "add a row to dialect.rs: {faults:#?}");
}

/// Tests and replicas can repeat the core's work only if its inputs are arguments.
#[test]
fn the_core_reads_no_clock_randomness_or_environment() {
    let waits = r"sync/waiting|ring/reader|store/locks/|keyspace/(locking|section)";
    let rules = [
        (r"Instant::now|\.elapsed\(", waits),
        ("SystemTime|clock_gettime|rdtsc", "process/usage"),
        // The index of time series labels is on the heap, and clients choose its keys.
        (r"(?-u)RandomState|getrandom|\brand::", "keyspace/tags"),
        ("std::env|env::|getenv", "process/title"),
    ];
    let core = checkout().join("eagle-core/src");
    for (pattern, exempt) in rules {
        let mut faults = places_in_product(pattern, exempt);
        faults.retain(|place| Path::new(place).starts_with(&core));
        assert!(faults.is_empty(), "pass it as an argument: {faults:#?}");
    }
}

/// A handler that is called elsewhere would miss the statistics and the budget.
#[test]
fn one_file_calls_handlers() {
    let calls = places_in_product(r"(?-u)\.handler\b", "^eagle-core/|/crates/");
    let is_allowed = |place: &String| place.contains("command/run/invoke.rs");
    assert!(!calls.is_empty(), "the field has another name now");
    assert!(calls.iter().all(is_allowed), "{calls:#?}");
}

#[test]
fn the_top_level_holds_only_what_the_map_names() {
    let listed = Command::new("git")
        .args(["ls-files", "-z"])
        .current_dir(checkout())
        .output();
    let tracked = listed.map(|output| output.stdout).unwrap_or_default();
    if tracked.is_empty() {
        return eagledb_tests::skip("git does not know this directory");
    }
    let tracked = String::from_utf8_lossy(&tracked);
    let mut strangers: Vec<&str> = tracked
        .split_terminator('\0')
        .filter_map(|path| path.split('/').next())
        .filter(|name| !name.starts_with('.') && !TOP_LEVEL.contains(name))
        .collect();
    strangers.dedup();
    assert!(strangers.is_empty(), "not on the map: {strangers:?}");
}

#[test]
fn files_stay_short() {
    let long: Vec<String> = sources()
        .iter()
        .map(|file| {
            (
                file,
                std::fs::read_to_string(file)
                    .expect("readable")
                    .lines()
                    .count(),
            )
        })
        .filter(|(_, lines)| *lines > FILE_LINES_MAX)
        .map(|(file, lines)| format!("{}: {lines} lines", file.display()))
        .collect();
    assert!(
        long.is_empty(),
        "over {FILE_LINES_MAX} lines:\n{}",
        long.join("\n")
    );
}

/// A connection that is opened elsewhere would ignore `bind-source-addr`.
#[test]
fn one_file_opens_connections() {
    const CALLS: [&str; 4] = [
        "TcpStream::connect",
        "TcpSocket",
        "connect_timeout(",
        "Domain::",
    ];
    let server = checkout().join("eagle-server");
    let opens = |code: &str| CALLS.iter().any(|call| code.contains(call));
    let files = sources();
    let found: Vec<&str> = files
        .iter()
        .filter_map(|file| file.strip_prefix(&server).ok()?.to_str())
        .filter(|name| !name.contains("tests") && !places_of(&server.join(name), opens).is_empty())
        .collect();
    let listening = "crates/base/src/process/socket.rs";
    assert_eq!(found, [listening, "crates/cluster/src/outbound/dial.rs"]);
}

#[test]
fn the_rules_see_what_they_should() {
    let code = "use crate::{a, b::{c, d}};\nuse crate::pmem::Pool; fn f() { crate::sync::y() }";
    let found: Vec<String> = crate_paths(code).into_iter().collect();
    assert_eq!(found, ["a", "b", "pmem", "sync"]);
    let code = "use super::super::a::X; use super::b; fn f() { super::super::{c::y(), d} }";
    let found: Vec<String> = paths_behind(code, "super::super::").into_iter().collect();
    assert_eq!(found, ["a", "c", "d"]);
    assert_eq!(
        code_of_line("let x = \"unsafe // \\\" {\"; // unsafe"),
        "let x = ; "
    );
    let import = |from: &str, to: &str| {
        (
            from.to_owned(),
            BTreeMap::from([(to.to_owned(), String::new())]),
        )
    };
    assert_eq!(
        cycle(&BTreeMap::from([import("a", "b"), import("b", "c")])),
        None
    );
    assert_eq!(
        cycle(&BTreeMap::from([import("a", "b"), import("b", "a")])).as_deref(),
        Some("a, b")
    );
}
