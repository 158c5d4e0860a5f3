//! Tells `main.rs` the commit and the profile of this build.

use std::path::Path;
use std::process::Command;

const COMMIT_DIGITS: usize = 8;

fn main() {
    // For sources without their repository, as in an image's build.
    println!("cargo::rerun-if-env-changed=EAGLEDB_COMMIT");
    let given = std::env::var("EAGLEDB_COMMIT").ok();
    let commit = given.filter(|text| !text.is_empty()).or_else(checked_out);
    if let Some(commit) = commit {
        let is_hex = commit.bytes().all(|byte| byte.is_ascii_hexdigit());
        assert!(is_hex, "EAGLEDB_COMMIT is not a commit's hash: {commit}");
        println!("cargo::rustc-env=BUILD_COMMIT={commit:.COMMIT_DIGITS$}");
    }
    // Cargo names only the profile that the present one inherits from.
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-env=BUILD_SLOW_PROFILE=debug");
    } else if std::env::var("OPT_LEVEL").is_ok_and(|level| level != "3") {
        println!("cargo::rustc-env=BUILD_SLOW_PROFILE=quick");
    }
}

fn checked_out() -> Option<String> {
    // Unpacked sources may lie inside another project's repository.
    if !Path::new(".git").exists() {
        return None;
    }
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", &branch] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo takes a missing file for changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
