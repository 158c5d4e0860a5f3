//! The servers that EagleDB shares clusters and replication links with. `redis-tests/peers.sh` fetches the later ones.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use crate::inputs::input;
use crate::{Launch, skip};

/// Begins a line in the output of a test whose reference is not the patch release that the dialect imitates.
pub const OTHER_PATCH: &str = "[other patch release]";

/// A reference server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Redis 7.0.
    Redis70,
    /// Redis 8.0.
    Redis80,
    /// Redis 8.8.
    Redis88,
    /// Valkey 9.1.
    Valkey91,
}

impl Peer {
    /// All reference servers.
    pub const ALL: [Peer; 4] = [Peer::Redis70, Peer::Redis80, Peer::Redis88, Peer::Valkey91];

    /// How to start this server. `None` if it cannot be fetched on this machine: that counts as a [`skip()`].
    pub fn launch(self) -> Option<Launch> {
        static PROGRAMS: [OnceLock<Option<PathBuf>>; 4] = [const { OnceLock::new() }; 4];
        let (option, name, version) = match self {
            Peer::Redis70 => return Some(Launch::redis()),
            Peer::Redis80 => ("--redis-8.0", "redis-server", "8.0.6"),
            Peer::Redis88 => ("--redis-8.8", "redis-server", "8.8.0"),
            Peer::Valkey91 => ("--valkey-9.1", "valkey-server", "9.1.2"),
        };
        let find = || {
            let program = fetch(option)?.join(name);
            let said = Command::new(&program).arg("--version").output().ok()?;
            if !String::from_utf8_lossy(&said.stdout).contains(&format!(" v={version} ")) {
                eprintln!("{OTHER_PATCH} {name} is not {version}");
            }
            Some(program)
        };
        let Some(program) = PROGRAMS[self as usize].get_or_init(find) else {
            skip(format_args!("redis-tests/peers.sh cannot fetch {self:?}"));
            return None;
        };
        Some(Launch::redis().program(program.clone()))
    }

    /// A `dialect` in which EagleDB has the digests of this server.
    pub fn dialect(self) -> &'static str {
        match self {
            Peer::Redis70 => "redis-7.0",
            Peer::Redis80 | Peer::Redis88 => "redis-8.0",
            Peer::Valkey91 => "valkey-9.1",
        }
    }
}

/// Runs `peers.sh`, which prints the folder of the programs.
pub fn fetch(option: &str) -> Option<PathBuf> {
    let script = input("redis-tests/peers.sh");
    let output = Command::new(script).arg(option).output().ok()?;
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    let folder = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| folder.trim().into())
}
