//! Tests that cannot run on this machine, for lack of a right, a tool or a reference server.

use std::fmt::Display;
use std::io::Write;

/// Begins the line that names a skipped test. `tests/run.sh` collects these lines.
pub const MARK: &str = "[skipped]";

/// The message of the panic that ends a test in [`skip_rest`].
pub const ENDED: &str =
    "the test lacks a tool; tests/run.sh fetches the reference servers, and skips such tests";

/// The tests that may be skipped in CI.
const ALLOWED: &str = include_str!("../cases/allowed-skips");

/// Says that the calling test leaves out all or a part of its checks. Call it on the test's own thread, which has its name.
///
/// # Panics
///
/// With `CI=true`, unless `tests/cases/allowed-skips` names the test.
#[track_caller]
pub fn skip(reason: impl Display) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a thread without a name");
    let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(
        !is_ci || is_listed(ALLOWED, test),
        "the test cannot run, and tests/cases/allowed-skips does not name it: {reason}"
    );
    let reason = reason.to_string();
    let line = format!("{MARK} {test}: {}\n", reason.trim().replace('\n', " "));
    // The test runner hides the output of `eprintln!` if the test passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Skips the rest of the calling test, from inside the harness. `tests/run.sh` counts the test as skipped, `cargo test` as failed.
#[track_caller]
pub fn skip_rest(reason: impl Display) -> ! {
    skip(reason);
    panic!("{ENDED}")
}

/// Whether a line of `list` has the name of the test and a reason.
fn is_listed(list: &str, test: &str) -> bool {
    let mut entries = list.lines().filter_map(|line| line.trim().split_once(' '));
    entries.any(|(name, _reason)| name == test)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_is_allowed_by_the_whole_name_and_a_reason() {
        let list = "# a::commented why\na::bare \na::listed  the kernel lacks it\n";
        assert!(is_listed(list, "a::listed"));
        for test in ["a::commented", "a::bare", "a::list", "listed"] {
            assert!(!is_listed(list, test), "{test}");
        }
    }
}
