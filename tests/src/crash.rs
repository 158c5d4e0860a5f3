//! Noticing that a process under test has panicked or crashed. That fails its test, whatever the test has seen.

use memchr::memmem;

/// Begins the line that reports a crash in the output of a test.
pub const MARK: &str = "[crashed]";

/// The place and the message of the first panic in the output of a Rust program, in one line.
pub(crate) fn panic_in(output: &[u8]) -> Option<String> {
    let rest = &output[memmem::find(output, b" panicked at ")? + 1..];
    let lines = rest.split(|byte| *byte == b'\n').take(2);
    let lines: Vec<_> = lines.map(String::from_utf8_lossy).collect();
    Some(lines.join(" "))
}

/// Fails the test, unless it is failing already. Either way it is not run again.
pub(crate) fn report(process: &str, crash: &str) {
    eprintln!("{MARK} {process} {crash}");
    assert!(std::thread::panicking(), "{process} has crashed");
}
