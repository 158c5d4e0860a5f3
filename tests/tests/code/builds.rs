//! The README's two commands share one build, which needs no OpenSSL.

use std::collections::BTreeSet;
use std::process::Command;

use eagledb_tests::binary::workspace;

/// The crates of a build, each with its features.
fn crates(options: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args("tree --locked --prefix none --no-default-features --format {p}:{f}".split(' '))
        .args(options.split(' '))
        .current_dir(workspace())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout).replace(" (*)", "");
    text.lines().map(str::to_owned).collect()
}

#[test]
fn the_quick_server_and_the_tests_have_the_same_features() {
    let of_server = crates("--features testing --edges normal,build");
    let of_tests = crates("--features testing --workspace");
    let built_twice = Vec::from_iter(of_server.difference(&of_tests));
    assert!(
        built_twice.is_empty(),
        "the feature `testing` in Cargo.toml lacks features of {built_twice:#?}"
    );
    assert!(!of_tests.iter().any(|line| line.starts_with("openssl-sys ")));
}
