//! Reads the workspace's own source files: which modules import which, and where something stands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::inputs::checkout;

/// The other modules that each top-level module of a crate imports, with the first file that does so.
pub fn imports_of(src: &Path) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut imports: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for file in rust_files(src) {
        let relative = file.strip_prefix(src).expect("found below src");
        let first = relative
            .components()
            .next()
            .expect("a file has a name")
            .as_os_str()
            .to_string_lossy();
        let module = first.trim_end_matches(".rs").to_owned();
        // `lib.rs` and `main.rs` only connect the modules.
        if module == "lib" || module == "main" {
            continue;
        }
        let targets = imports.entry(module.clone()).or_default();
        for target in crate_paths(&code_of(&file))
            .into_iter()
            .filter(|target| *target != module)
        {
            targets
                .entry(target)
                .or_insert_with(|| file.display().to_string());
        }
    }
    imports
}

/// The same for the files and folders inside a module: what they import from each other, by absolute or relative
/// paths. The imports in `except`, each a file in `dir` and a target, are left out.
pub fn inner_imports_of(
    dir: &Path,
    module: &str,
    except: &[(&str, &str)],
) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut imports: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for file in rust_files(dir) {
        let relative = file.strip_prefix(dir).expect("found below it");
        let mut path: Vec<String> = relative
            .with_extension("")
            .iter()
            .map(|part| part.to_string_lossy().into_owned())
            .collect();
        // The module's own file only connects the others, and so does `mod.rs` of a folder.
        path.pop_if(|last| last == "mod");
        let Some(name) = path.first().filter(|name| *name != "tests").cloned() else {
            continue;
        };
        let code = code_of(&file);
        let up = "super::".repeat(path.len());
        let is_excepted = |target: &str| {
            except
                .iter()
                .any(|(from, to)| relative == Path::new(from) && *to == target)
        };
        let relative = paths_behind(&code, &up).into_iter();
        let absolute = paths_behind(&code, &format!("crate::{module}::"));
        let targets = imports.entry(name.clone()).or_default();
        for target in relative
            .chain(absolute)
            .filter(|target| *target != name && is_module(dir, target) && !is_excepted(target))
        {
            targets
                .entry(target)
                .or_insert_with(|| file.display().to_string());
        }
    }
    imports
}

fn is_module(dir: &Path, name: &str) -> bool {
    dir.join(name).is_dir() || dir.join(name).with_extension("rs").is_file()
}

/// The first segment of every path that starts with `crate::`, groups in braces included.
pub fn crate_paths(code: &str) -> BTreeSet<String> {
    paths_behind(code, "crate::")
}

/// The same for paths that start with `beginning`.
pub fn paths_behind(code: &str, beginning: &str) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    let mut pieces = code.split(beginning);
    let mut before = pieces.next().unwrap_or_default();
    for rest in pieces {
        // Here `beginning` is inside a longer path, which starts elsewhere.
        let is_part = before.ends_with("::");
        before = rest;
        if is_part {
            continue;
        }
        if let Some(group) = rest.strip_prefix('{') {
            let mut depth = 0;
            let top = group.chars().take_while(|c| {
                depth += i32::from(*c == '{') - i32::from(*c == '}');
                depth >= 0
            });
            let mut depth = 0;
            let flat: String = top
                .filter(|c| {
                    depth += i32::from(*c == '{') - i32::from(*c == '}');
                    depth == 0
                })
                .collect();
            paths.extend(
                flat.split(',')
                    .filter_map(|item| words(item).next())
                    .map(str::to_owned),
            );
        } else {
            paths.extend(words(rest).next().map(str::to_owned));
        }
    }
    // Items of the crate root (macros, types) are no modules.
    paths.retain(|path| path.starts_with(|c: char| c.is_ascii_lowercase()));
    paths
}

/// A cycle among modules, if there is one, as text.
pub fn cycle(imports: &BTreeMap<String, BTreeMap<String, String>>) -> Option<String> {
    let mut left: BTreeMap<&str, BTreeSet<&str>> = imports
        .iter()
        .map(|(module, targets)| {
            (
                module.as_str(),
                targets.keys().map(String::as_str).collect(),
            )
        })
        .collect();
    // Repeatedly remove the modules that import no remaining module. What is left at the end is in a cycle, or
    // imports one.
    loop {
        let free: Vec<&str> = left
            .iter()
            .filter(|(_, targets)| targets.iter().all(|target| !left.contains_key(target)))
            .map(|(module, _)| *module)
            .collect();
        if free.is_empty() {
            break;
        }
        free.iter().for_each(|module| {
            left.remove(module);
        });
    }
    (!left.is_empty()).then(|| left.into_keys().collect::<Vec<_>>().join(", "))
}

/// Every Rust file of the workspace.
pub fn sources() -> Vec<PathBuf> {
    ["src", "eagle-core", "eagle-server", "tests"]
        .iter()
        .flat_map(|dir| rust_files(&checkout().join(dir)))
        .collect()
}

fn rust_files(dir: &Path) -> Vec<PathBuf> {
    files_with_ending(dir, "rs")
}

/// Every file below a folder whose name ends so, but for what is built or installed there.
pub fn files_with_ending(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).expect("a folder of the workspace") {
        let path = entry.expect("readable").path();
        let name = path.file_name().unwrap_or_default();
        if path.is_dir() {
            if name != "target" && !name.as_encoded_bytes().starts_with(b".") {
                files.extend(files_with_ending(&path, ending));
            }
        } else if path.extension().is_some_and(|found| found == ending) {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// The lines of a file's code for which `matches` holds, as `file:line`.
pub fn places_of(file: &Path, matches: impl Fn(&str) -> bool) -> Vec<String> {
    let code = code_of(file);
    let lines = code.lines().enumerate().filter(|(_, line)| matches(line));
    lines
        .map(|(index, _)| format!("{}:{}", file.display(), index + 1))
        .collect()
}

/// The code of a file without comments, string contents, and the unit tests at its end.
fn code_of(file: &Path) -> String {
    let text = std::fs::read_to_string(file).expect("readable");
    let code = text
        .split("\n#[cfg(test)]\nmod ")
        .next()
        .unwrap_or_default();
    code.lines()
        .map(code_of_line)
        .collect::<Vec<_>>()
        .join("\n")
}

pub fn code_of_line(line: &str) -> String {
    let mut code = String::new();
    let mut in_string = false;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' if in_string => drop(chars.next()),
            '"' => in_string = !in_string,
            '/' if !in_string && chars.peek() == Some(&'/') => break,
            _ if in_string => {}
            _ => code.push(c),
        }
    }
    code
}

/// The identifiers and keywords of a piece of code.
pub fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
}
