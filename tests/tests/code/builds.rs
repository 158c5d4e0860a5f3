//! Checks that compiled code can be reused: between the two build commands of the README, and between different checkouts.

use std::collections::BTreeSet;
use std::process::Command;

use eagledb_tests::code::sources::sources;
use eagledb_tests::inputs::checkout;

/// Returns the crates that cargo builds with `options`, each with its enabled features.
fn crates(options: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args("tree --locked --prefix none --no-default-features --format {p}:{f}".split(' '))
        .args(options.split(' '))
        .current_dir(checkout())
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

/// No program may have the path of its checkout compiled in. With such a path, a test could read a file without declaring it to the runner.
/// The path would also be wrong in a build that `.ci/build_cache.py` has restored.
#[test]
fn no_program_has_the_path_of_its_checkout() {
    let variable = ["CARGO_MANIFEST", "DIR"].join("_");
    let mut files = sources();
    files.retain(|file| std::fs::read_to_string(file).unwrap().contains(&variable));
    assert!(
        files.is_empty(),
        "use `eagledb_tests::inputs` in place of {variable}: {files:?}"
    );
}
