//! The servers that EagleDB shares clusters and replication links with. `redis-tests/peers.sh` fetches the later ones.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use crate::{Launch, binary, skip};

/// A reference server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Debian's redis-server 7.0.15.
    Redis70,
    /// Redis 8.0, from Debian's unstable suite.
    Redis80,
    /// Redis 8.8, from conda-forge.
    Redis88,
    /// Valkey 9.1, from Debian's unstable suite.
    Valkey91,
}

impl Peer {
    /// All reference servers.
    pub const ALL: [Peer; 4] = [Peer::Redis70, Peer::Redis80, Peer::Redis88, Peer::Valkey91];

    /// How to start this server. `None` if it cannot be fetched on this machine: that counts as a [`skip()`].
    pub fn launch(self) -> Option<Launch> {
        static DEBIAN: OnceLock<Option<PathBuf>> = OnceLock::new();
        static CONDA: OnceLock<Option<PathBuf>> = OnceLock::new();
        let (folder, program) = match self {
            Peer::Redis70 => return Some(Launch::redis()),
            Peer::Redis80 => (DEBIAN.get_or_init(|| fetch(&[])), "redis-server"),
            Peer::Valkey91 => (DEBIAN.get_or_init(|| fetch(&[])), "valkey-server"),
            Peer::Redis88 => (
                CONDA.get_or_init(|| fetch(&["--redis-8.8"])),
                "redis-server",
            ),
        };
        let Some(folder) = folder else {
            skip(format_args!("redis-tests/peers.sh cannot fetch {self:?}"));
            return None;
        };
        Some(Launch::redis().program(folder.join(program)))
    }

    /// The `dialect` in which EagleDB is closest to this server.
    pub fn dialect(self) -> &'static str {
        match self {
            Peer::Redis70 => "redis-7.0",
            Peer::Redis80 | Peer::Redis88 => "redis-8.0",
            Peer::Valkey91 => "valkey-9.1",
        }
    }
}

/// Runs `peers.sh`, which prints the folder of the programs.
fn fetch(arguments: &[&str]) -> Option<PathBuf> {
    let script = binary::workspace().join("redis-tests/peers.sh");
    let output = Command::new(script).args(arguments).output().ok()?;
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    let folder = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| folder.trim().into())
}
