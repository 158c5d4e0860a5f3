//! Tests that need a process of their own.

use std::process::Command;

/// Runs the test `name` in a process of its own. All pools of a process share one epoch, so pins of other tests would delay the
/// reuse of freed blocks, and some errors show only when blocks are reused.
pub(crate) fn alone(name: &str, test: fn()) {
    const ALONE: &str = "EAGLE_TEST_ALONE";
    if std::env::var_os(ALONE).is_some() {
        return test();
    }
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture"])
        .env(ALONE, "1")
        // These tests must reach each step of the plain forms.
        .env_remove("EAGLEDB_COMPRESSED")
        .output()
        .unwrap();
    print!("{}", String::from_utf8_lossy(&output.stdout));
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success());
    let has_run = String::from_utf8_lossy(&output.stdout).contains("1 passed");
    assert!(has_run, "the test has another name now");
}
