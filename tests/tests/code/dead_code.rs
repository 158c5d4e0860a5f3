//! Finds public items that the program never uses. The compiler finds only the private ones, since it sees one crate at a time.
//!
//! The check goes by names. So it misses an item whose name another item shares.

use eagledb_tests::code::sources::{code_of_line, sources, words};
use eagledb_tests::inputs::checkout;
use regex::Regex;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// The code of a file that the program has.
#[derive(Default)]
struct Shipped {
    /// Without imports, and without the items that only tests have.
    lines: Vec<String>,
    /// The names of the modules that only tests have.
    test_modules: Vec<String>,
}

impl Shipped {
    fn of(text: &str) -> Shipped {
        const FOR_TESTS: [&str; 4] = [
            "cfg(test)",
            "cfg(any(test",
            "cfg(all(test",
            "cfg(feature = \"t",
        ];
        let (mut shipped, mut lines) = (Shipped::default(), text.lines());
        while let Some(line) = lines.next() {
            let is_for_tests = line.trim_start().starts_with("#[")
                && (FOR_TESTS.iter().any(|mark| line.contains(mark))
                    || line.contains("\"fuzzing\""));
            if is_for_tests {
                let Some(first) = lines.find(|line| !line.trim_start().starts_with(['#', '/']))
                else {
                    break;
                };
                let module = first
                    .split_once("mod ")
                    .and_then(|(_, name)| name.strip_suffix(';'));
                shipped.test_modules.extend(module.map(str::to_owned));
                skip_item(first, &mut lines);
            } else if is_import(line) {
                skip_item(line, &mut lines);
            } else if !line.trim_start().starts_with("//") {
                // A constant may stand only in a format string.
                let code = code_of_line(line);
                shipped
                    .lines
                    .push(if line.contains('{') && line.contains('"') {
                        line.to_owned()
                    } else {
                        code
                    });
            }
        }
        shipped
    }
}

/// An import under another name counts as a use.
fn is_import(line: &str) -> bool {
    let line = line.trim_start();
    (line.starts_with("use ") || line.starts_with("pub") && line.contains(" use "))
        && !line.contains(" as ")
}

/// Passes the lines of an item after its `first` one. The code is formatted, so the last line has the indent of the first.
fn skip_item<'t>(first: &'t str, lines: &mut impl Iterator<Item = &'t str>) {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let is_last = |line: &str| indent(line) == indent(first) && line.ends_with([';', '}', ',']);
    if !is_last(first) && !first.contains(" = ") || first.ends_with(['{', '[', '(']) {
        lines.find(|line| is_last(line));
    }
}

fn unused_names(files: &[Shipped]) -> Vec<&str> {
    let item =
        r"^\s*pub (?:(?:const|async|unsafe) )*(?:fn|const|static|struct|enum|type|trait) (\w+)";
    let (item, lines) = (
        Regex::new(item).unwrap(),
        files.iter().flat_map(|file| &file.lines),
    );
    let mut uses: HashMap<&str, i64> = HashMap::new();
    let mut names = Vec::new();
    for line in lines {
        words(line).for_each(|word| *uses.entry(word).or_default() += 1);
        if let Some(name) = item.captures(line).and_then(|found| found.get(1)) {
            *uses.entry(name.as_str()).or_default() -= 1;
            names.push(name.as_str());
        }
    }
    // Clippy demands `is_empty` beside `len`.
    names.retain(|name| uses[name] == 0 && *name != "is_empty");
    names
}

/// The path of a module's folder, if it has one or not.
fn module_path(file: &Path) -> PathBuf {
    match file
        .file_stem()
        .is_some_and(|name| name == "mod" || name == "lib")
    {
        true => file.with_file_name(""),
        false => file.with_extension(""),
    }
}

#[test]
fn the_program_uses_every_public_item() {
    let mut files = sources();
    files.retain(|file| {
        let path = file.strip_prefix(checkout()).unwrap();
        !path.starts_with("tests") && path.iter().any(|part| part == "src")
    });
    let read = |file: &PathBuf| Shipped::of(&std::fs::read_to_string(file).unwrap());
    let all = Vec::from_iter(files.iter().map(|file| (module_path(file), read(file))));
    let for_tests = all
        .iter()
        .flat_map(|(path, file)| file.test_modules.iter().map(|name| path.join(name)));
    let for_tests = Vec::from_iter(for_tests);
    let is_shipped = |path: &Path| !for_tests.iter().any(|module| path.starts_with(module));
    let shipped = Vec::from_iter(
        all.into_iter()
            .filter(|(path, _)| is_shipped(path))
            .map(|(_, file)| file),
    );
    let unused = unused_names(&shipped);
    assert!(
        unused.is_empty(),
        "delete these, or put them behind `cfg(test)` or the feature `testing`: {unused:?}"
    );
}

#[test]
fn imports_and_tests_are_no_uses() {
    let text = "\
pub use a::{
    imported,
};
pub fn called() {}
pub fn imported() {}
pub const fn tested() {}
pub const PRINTED: u8 = 1;
#[cfg(test)]
pub fn for_tests() {}
fn main() {
    // tested
    called();
    println!(\"{PRINTED}\");
}
#[cfg(test)]
mod tests {
    fn test() {
        tested();
    }
}
";
    assert_eq!(unused_names(&[Shipped::of(text)]), ["imported", "tested"]);
}
