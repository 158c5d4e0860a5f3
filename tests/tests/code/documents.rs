//! Documents and comments name only files, headings and modules that exist, and the manual is complete.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use eagledb_tests::code::sources::{files_with_ending, sources};
use eagledb_tests::inputs::checkout;
use eagledb_tests::pages::{Mark, Page};

/// Folders in which a path of a document may begin: crates and their sources are left out where the context names them.
const BASES: [&str; 13] = [
    "",
    "eagle-core",
    "eagle-core/src",
    "eagle-core/src/store",
    "eagle-server",
    "eagle-server/crates",
    "eagle-server/crates/base/src",
    "eagle-server/crates/cluster",
    "eagle-server/crates/cluster/src",
    "eagle-server/crates/persist/src",
    "eagle-server/src",
    "eagle-server/src/command",
    "tests",
];

/// The table of contents of the manual's site.
const SUMMARY: &str = "eagle-server/docs/SUMMARY.md";

#[test]
fn links_between_documents_lead_somewhere() {
    let mut faults = Vec::new();
    for document in files_with_ending(&checkout(), "md") {
        for (file, anchor) in links(&document) {
            let fault = if !file.exists() {
                "no such file"
            } else if !anchor.is_empty() && !anchors(&read(&file)).contains(&anchor) {
                "no such heading"
            } else {
                continue;
            };
            let (from, to) = (document.display(), file.display());
            faults.push(format!("{from}: {to}#{anchor}: {fault}"));
        }
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

/// The site has only the pages that its summary lists, so a link to any other document would break there.
#[test]
fn the_summary_lists_every_page_and_what_they_link_to() {
    let summary = real(checkout().join(SUMMARY));
    let listed: BTreeSet<PathBuf> = links(&summary).into_iter().map(|link| link.0).collect();
    let pages = files_with_ending(summary.parent().expect("it is in a folder"), "md");
    let missing: BTreeSet<PathBuf> = listed
        .iter()
        .flat_map(|page| links(page))
        .map(|link| link.0)
        .chain(pages)
        .filter(|file| file.extension().is_some_and(|ending| ending == "md"))
        .filter(|file| *file != summary && !listed.contains(file))
        .collect();
    assert!(missing.is_empty(), "{SUMMARY} lacks {missing:#?}");
}

fn read(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// The path without `..`, if the file exists.
fn real(file: PathBuf) -> PathBuf {
    file.canonicalize().unwrap_or(file)
}

/// The links of a document into the workspace: each file, and the anchor in it, which may be empty.
fn links(document: &Path) -> Vec<(PathBuf, String)> {
    let mut links = Vec::new();
    for piece in read(document).split("](").skip(1) {
        let target = piece.split([')', ' ']).next().unwrap_or_default();
        let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
        if path.is_empty() {
            links.push((document.to_owned(), anchor.to_owned()));
        } else if !path.contains("://") {
            links.push((real(document.with_file_name(path)), anchor.to_owned()));
        }
    }
    links
}

/// The anchors that GitHub and mdBook give to the headings of a document. A repeated one gets a number.
fn anchors(text: &str) -> BTreeSet<String> {
    let (mut anchors, mut is_code) = (BTreeSet::new(), false);
    for line in text.lines() {
        is_code ^= line.starts_with("```");
        if is_code || !line.starts_with('#') {
            continue;
        }
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let plain = heading
            .replace(' ', "-")
            .replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "");
        let (mut anchor, mut number) = (plain.clone(), 0);
        while !anchors.insert(anchor) {
            number += 1;
            anchor = format!("{plain}-{number}");
        }
    }
    anchors
}

#[test]
fn documents_and_comments_name_files_that_exist() {
    let documents = files_with_ending(&checkout(), "md");
    let mut faults = BTreeSet::new();
    for file in documents.into_iter().chain(sources()) {
        let text = read(&file);
        let is_code = file.extension().is_some_and(|ending| ending == "rs");
        let lines = text
            .lines()
            .filter(|line| !is_code || line.trim_start().starts_with("//"));
        for line in lines {
            let files = named_files(line).filter(|name| !exists(&file, name));
            let modules = named_modules(line).filter(|name| is_lost_module(name));
            for name in files.chain(modules) {
                faults.insert(format!("{}: {name}", file.display()));
            }
        }
    }
    let faults: Vec<String> = faults.into_iter().collect();
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

/// Paths in backquotes that have a folder and are those of source files or scripts.
fn named_files(line: &str) -> impl Iterator<Item = &str> {
    let quoted = line.split('`').skip(1).step_by(2);
    quoted.filter(|text| {
        let path = Path::new(text);
        let is_source = path.extension().is_some_and(|ending| {
            ["rs", "sh", "py", "md"]
                .iter()
                .any(|known| ending == *known)
        });
        let is_plain = text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
        is_source && is_plain && path.components().count() > 1
    })
}

/// Paths in backquotes that may be those of modules: `command/service/health`, `pmem/`, `command::run::bulk`.
fn named_modules(line: &str) -> impl Iterator<Item = &str> {
    let quoted = line.split('`').skip(1).step_by(2);
    quoted.filter(|text| {
        let is_plain = text
            .chars()
            .all(|c| c.is_ascii_lowercase() || "/:_".contains(c));
        is_plain && (text.contains('/') || text.contains("::")) && !text.starts_with('/')
    })
}

/// Whether a path begins with a folder of the sources, and leads to no module from there. One with `::` may end with an
/// item of the module.
fn is_lost_module(name: &str) -> bool {
    let path = name
        .rsplit_once("::")
        .map_or(name, |(module, _)| module)
        .replace("::", "/");
    let first = path.split('/').next().unwrap_or_default();
    let bases = BASES.iter().filter(|base| base.contains("/src"));
    let bases = bases.map(|base| checkout().join(base));
    let bases: Vec<PathBuf> = bases.filter(|base| base.join(first).is_dir()).collect();
    let is_module = |path: PathBuf| path.is_dir() || path.with_extension("rs").is_file();
    // Several folders are called `tests`, in the sources and outside.
    first != "tests" && !bases.is_empty() && !bases.iter().any(|base| is_module(base.join(&path)))
}

fn exists(file: &Path, name: &str) -> bool {
    let beside: Vec<PathBuf> = file
        .ancestors()
        .skip(1)
        .take(4)
        .map(Path::to_owned)
        .collect();
    let bases = BASES.iter().map(|base| checkout().join(base));
    bases.chain(beside).any(|base| base.join(name).exists())
}

#[test]
fn each_command_of_the_manual_is_run_or_marked() {
    let tests: String = files_with_ending(&checkout().join("tests/tests"), "rs")
        .iter()
        .map(|file| read(file))
        .collect();
    let mut faults = Vec::new();
    let summary = include_str!("../../../eagle-server/docs/SUMMARY.md");
    let links = summary.lines().filter_map(|line| line.split_once("]("));
    for page in links.map(|(_, path)| Page(path.trim_end_matches(')'))) {
        for block in page.blocks() {
            let fault = match &block.mark {
                Mark::RunAs(name) if !tests.contains(&format!(".block({name:?})")) => {
                    "no test runs it"
                }
                Mark::None => {
                    "it needs `<!-- run as: NAME -->` or `<!-- not run: WHY -->` before it"
                }
                _ => continue,
            };
            faults.push(format!("{}: {}: {fault}", page.0, block.lines.join("; ")));
        }
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn headings_become_anchors() {
    let text =
        "# Moving in, and `back`\n```sh\n# a comment\n```\n## kill -9\n## Limits\n### Limits\n";
    let expected = ["kill--9", "limits", "limits-1", "moving-in-and-back"];
    assert_eq!(Vec::from_iter(anchors(text)), expected);
}

#[test]
fn names_of_files_are_found() {
    let found: Vec<&str> =
        named_files("see `a/b.rs`, `b.rs`, `x/*.rs` and `tests/run.sh`, not a/c.rs").collect();
    assert_eq!(found, ["a/b.rs", "tests/run.sh"]);
}

#[test]
fn modules_that_have_moved_are_noticed() {
    let line = "`command/run`, `pmem/`, `run/gone`, `command::run::bulk`, `command::gone::item`, `and/or`, `a/b.rs`";
    let lost: Vec<&str> = named_modules(line)
        .filter(|name| is_lost_module(name))
        .collect();
    assert_eq!(lost, ["run/gone", "command::gone::item"]);
}
