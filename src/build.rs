//! Tells `main.rs` the commit and the profile of this build, and gives the linker the list of the most used functions.

use std::env::{var, var_os};
use std::path::Path;
use std::process::Command;

const COMMIT_DIGITS: usize = 8;

/// The linker script that groups the most used functions.
const HOT_FUNCTIONS: &str = "src/hot_functions.ld";

fn main() {
    // For sources without their repository, as in an image's build.
    println!("cargo::rerun-if-env-changed=EAGLEDB_COMMIT");
    let given = var("EAGLEDB_COMMIT").ok();
    let commit = given.filter(|text| !text.is_empty()).or_else(checked_out);
    if let Some(commit) = commit {
        let is_hex = commit.bytes().all(|byte| byte.is_ascii_hexdigit());
        assert!(is_hex, "EAGLEDB_COMMIT is not a commit's hash: {commit}");
        println!("cargo::rustc-env=BUILD_COMMIT={commit:.COMMIT_DIGITS$}");
    }
    // Cargo names only the profile that the present one inherits from.
    if var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-env=BUILD_SLOW_PROFILE=debug");
    } else if var("OPT_LEVEL").is_ok_and(|level| level != "3") {
        println!("cargo::rustc-env=BUILD_SLOW_PROFILE=quick");
    } else if let Some(argument) = linker_script_argument() {
        println!("cargo::rustc-link-arg-bins={argument}");
    }
}

/// Returns the argument that passes [`HOT_FUNCTIONS`] to the linker, if an empty program links with it. Some linkers, such as gold, do not
/// understand the script.
fn linker_script_argument() -> Option<String> {
    println!("cargo::rerun-if-changed={HOT_FUNCTIONS}");
    let flags = var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    // A profile-guided build groups its functions by its own profile.
    if flags.contains("profile-use") || flags.contains("profile-generate") {
        return None;
    }
    let script = std::fs::canonicalize(HOT_FUNCTIONS).ok()?;
    let argument = format!("-T{}", script.to_str()?);
    let source = Path::new(&var_os("OUT_DIR")?).join("empty.rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(var_os("RUSTC")?);
    rustc.arg(&source).arg("-o").arg(source.with_extension(""));
    rustc.args(["--target", &var("TARGET").ok()?]);
    rustc.args(var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    let output = rustc.arg(format!("-Clink-arg={argument}")).output().ok()?;
    output.status.success().then_some(argument)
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
