//! How the running program was built.
//!
//! The binary's own crate passes these facts in. If a library read them, each commit would compile all crates above it again.

use std::sync::OnceLock;

static RECORDED: OnceLock<Build> = OnceLock::new();

/// The origin of a binary.
#[derive(Clone, Copy, Debug)]
pub struct Build {
    /// The first eight digits of the git commit, if the sources came from git.
    pub commit: Option<&'static str>,
    /// The name of cargo's profile, if that profile gives up speed for a shorter build.
    pub slow_profile: Option<&'static str>,
}

impl Build {
    /// Call it before the server starts. Only the first call counts.
    pub fn record(self) {
        RECORDED.get_or_init(|| self);
    }
}

/// The commit, or zeros as in Redis if it is not known.
pub fn commit() -> &'static str {
    let known = RECORDED.get().and_then(|build| build.commit);
    known.unwrap_or("00000000")
}

/// For a build that is not meant for production, a sentence that names the right one.
pub fn advice() -> Option<String> {
    let profile = RECORDED.get()?.slow_profile?;
    Some(format!(
        "This is a {profile} build, which is slower. For production and benchmarks, use `cargo build --release` or a package."
    ))
}
