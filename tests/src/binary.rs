//! The programs under test.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::inputs;
use crate::skip::skip_rest;

/// The path of the `eagledb` binary: `EAGLEDB_BIN`, or the workspace's own, which is built first so that it is never
/// out of date.
pub fn eagledb() -> &'static Path {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| {
        inputs::declare(inputs::SERVER);
        std::env::var_os("EAGLEDB_BIN").map_or_else(build, PathBuf::from)
    })
}

/// The reference server, which `tests/run.sh` puts on the `PATH`. Without it the rest of the test is skipped.
pub fn redis_server() -> &'static Path {
    if !has_redis_server() {
        skip_rest("redis-server 7.0 is not on the PATH");
    }
    Path::new("redis-server")
}

/// Whether `redis-server` is the reference. Other versions reply differently.
pub fn has_redis_server() -> bool {
    static FOUND: OnceLock<bool> = OnceLock::new();
    inputs::declare_processes();
    *FOUND.get_or_init(|| {
        let output = Command::new("redis-server").arg("--version").output();
        output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("v=7.0."))
    })
}

/// Skips the rest of the test if `program` is a bare name that is not on the `PATH`.
pub fn require(program: impl AsRef<OsStr>) {
    inputs::declare_processes();
    let program = Path::new(&program);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_found = std::env::split_paths(&path).any(|folder| folder.join(program).exists());
    // A test that is ending may call the same program to clean up.
    if !is_found && program.components().count() == 1 && !std::thread::panicking() {
        skip_rest(format_args!("{} is not installed", program.display()));
    }
}

/// Skips the rest of the test if the server was built without OpenSSL. Such a build supports neither TLS nor S3 buckets.
pub fn require_openssl() {
    if cfg!(not(feature = "openssl")) {
        skip_rest("the build lacks OpenSSL; EAGLEDB_OPENSSL=yes adds it");
    }
}

/// Builds `eagledb` with the profile this test binary was built with.
///
/// The test binary is in `target/<profile>/build/<package>/<hash>/out`, the result in `target/<profile>`.
fn build() -> PathBuf {
    let exe = std::env::current_exe().expect("a test binary has a path");
    let profile_dir = exe
        .ancestors()
        .nth(5)
        .expect("a test binary is below its profile's folder");
    let profile = match profile_dir.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev",
        Some(name) => name,
    };
    let status = Command::new(env!("CARGO"))
        .args(["build", "--quiet", "--profile", profile])
        // As `tests/run.sh` does it: with a test, the dependencies get the features that they have for all others.
        .args(["--workspace", "--bin", "eagledb", "--test", "code"])
        .args(cfg!(not(feature = "openssl")).then_some("--no-default-features"))
        .current_dir(inputs::root())
        .status()
        .expect("cargo runs");
    assert!(status.success(), "cargo could not build eagledb");
    profile_dir.join("eagledb")
}
