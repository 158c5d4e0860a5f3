//! Tells the runner which files a test depends on. A test that has passed runs again only if its own program or one of these
//! inputs has changed.
//!
//! A test finds the checkout only through this module, so it cannot read a file that the runner does not know of.

use std::path::{Component, Path, PathBuf};

/// Begins a line of a test's output that names one input.
pub const MARK: &str = "[input]";
/// Stands for the server under test.
pub const SERVER: &str = "<server>";
/// Stands for all files of the checkout.
pub const CHECKOUT: &str = ".";

/// The full path of a file or a folder of the checkout. The test now depends on it. Markdown files count only if they are named
/// themselves.
pub fn input(path: impl AsRef<Path>) -> PathBuf {
    // The runner compares paths as git prints them, without `..`.
    let mut plain = PathBuf::new();
    for part in path.as_ref().components() {
        match part {
            Component::ParentDir => assert!(plain.pop(), "an input is inside the checkout"),
            _ => plain.push(part),
        }
    }
    declare(&plain.to_string_lossy());
    root().join(plain)
}

/// The root of the checkout. The test now depends on every file, so prefer [`input`].
pub fn checkout() -> PathBuf {
    declare(CHECKOUT);
    root()
}

pub(crate) fn declare(input: &str) {
    println!("{MARK} {input}");
}

/// Tests run in the folder of their package. A path from the compiler would be wrong in a build that has moved to another checkout.
pub(crate) fn root() -> PathBuf {
    let here = std::env::current_dir().expect("the working directory exists");
    let root = here
        .ancestors()
        .find(|folder| folder.join("tests/run.sh").exists());
    root.expect("tests run inside the checkout").to_owned()
}
