//! Tells the runner which files a test depends on. A test that has passed runs again only if its own program or one of these
//! inputs has changed.
//!
//! A test can find the checkout only through this module. So it cannot read a file without telling the runner.

use std::path::{Component, Path, PathBuf};
use std::sync::Once;

/// A test declares an input by printing a line that begins with this prefix.
pub const MARK: &str = "[input]";
/// A test declares this input if it depends on the server under test.
pub const SERVER: &str = "<server>";
/// A test declares this input if it starts other programs. Its result then also depends on the machine and on timing, so a fresh clone
/// runs it again. [`SERVER`] has that effect too.
pub const PROCESSES: &str = "<processes>";
/// A test declares this input if it depends on all files of the checkout.
pub const CHECKOUT: &str = ".";

/// Returns the full path of a file or a folder of the checkout, and declares that the test depends on it. A folder does not include its
/// Markdown files: a test must declare each of those separately.
pub fn input(path: impl AsRef<Path>) -> PathBuf {
    // Remove each `..` from the path, because the runner compares it with the paths that git prints.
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

/// Returns the root of the checkout, and declares that the test depends on every file. Prefer [`input`], which causes fewer reruns.
pub fn checkout() -> PathBuf {
    declare(CHECKOUT);
    root()
}

/// Declares [`PROCESSES`], once.
pub(crate) fn declare_processes() {
    static DECLARED: Once = Once::new();
    DECLARED.call_once(|| declare(PROCESSES));
}

pub(crate) fn declare(input: &str) {
    println!("{MARK} {input}");
}

/// Finds the root of the checkout from the working directory, which is the folder of the test's package. A path that is fixed at compile
/// time would be wrong if the build is reused in another checkout.
pub(crate) fn root() -> PathBuf {
    let here = std::env::current_dir().expect("the working directory exists");
    let root = here
        .ancestors()
        .find(|folder| folder.join("tests/run.sh").exists());
    root.expect("tests run inside the checkout").to_owned()
}
