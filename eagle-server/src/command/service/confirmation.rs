//! What WAIT and WAITAOF wait for, and how far this node and its replicas have come.

use crate::command::request::args::parse_integer;
use crate::command::request::errors::{self, CommandError};
use crate::node::Node;
use eagle_core::text::integer::parse_i64;
use std::time::Duration;

const WAIT_ON_REPLICA_SHORT: CommandError = CommandError::new(
    "ERR WAIT cannot be used with replica instances. Please also note that if a replica is configured to be writable \
     (which is not the default) writes to replicas are just local and are not propagated.",
);
const WAITAOF_ON_REPLICA: CommandError = CommandError::new(
    "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and \
     are not propagated.",
);
const NO_APPEND_LOG: CommandError = CommandError::new(
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
);

/// Where a client wants its writes to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// WAIT: applied by so many replicas.
    Applied { replicas: i64 },
    /// WAITAOF: in the synced append-only files of so many replicas, and of the primary if `local`.
    Synced { local: bool, replicas: i64 },
}

/// Where they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reached {
    /// In the synced files of the primary.
    pub local: bool,
    pub replicas: i64,
}

impl Reached {
    /// What holds for no writes at all.
    pub const ALL: Reached = Reached {
        local: true,
        replicas: i64::MAX,
    };

    /// What holds for the writes of both.
    pub fn least(self, other: Reached) -> Reached {
        Reached {
            local: self.local && other.local,
            replicas: self.replicas.min(other.replicas),
        }
    }
}

impl Wanted {
    /// Parses the two arguments of WAIT or the three of WAITAOF. The second result is the timeout, if there is one.
    pub fn parse(words: &[&[u8]], now_ms: u64) -> Result<(Wanted, Option<Duration>), CommandError> {
        let (wanted, timeout) = match *words {
            [replicas, timeout] => {
                let replicas = parse_integer(replicas)?;
                (Wanted::Applied { replicas }, timeout)
            }
            [local, replicas, timeout] => {
                let local = match parse_integer(local)? {
                    local @ (0 | 1) => local == 1,
                    _ => {
                        return Err(CommandError::new(
                            "ERR value is out of range, value must between 0 and 1",
                        ));
                    }
                };
                let replicas = parse_i64(replicas).filter(|replicas| *replicas >= 0);
                let replicas = replicas.ok_or(errors::NOT_POSITIVE)?;
                (Wanted::Synced { local, replicas }, timeout)
            }
            _ => return Err(errors::SYNTAX),
        };
        Ok((wanted, parse_timeout(timeout, now_ms)?))
    }

    /// Why it cannot be waited for at this node, if it cannot.
    pub fn refusal(self, node: &Node) -> Option<CommandError> {
        match self {
            Wanted::Applied { .. } => node
                .replication
                .following
                .is_replica()
                .then(|| wait_on_replica(node)),
            Wanted::Synced { .. } if node.replication.following.is_replica() => {
                Some(WAITAOF_ON_REPLICA)
            }
            Wanted::Synced { .. } => self.lack_of_files(node),
        }
    }

    /// The error if it needs this node's append-only files, and they are off.
    pub fn lack_of_files(self, node: &Node) -> Option<CommandError> {
        let needs_files = matches!(self, Wanted::Synced { local: true, .. });
        (needs_files && !node.files.append_log.is_on()).then_some(NO_APPEND_LOG)
    }

    /// Whether another node has replied this because it has no such files, or no such command. It may answer a later WAIT.
    pub fn is_beyond(self, error: &[u8]) -> bool {
        let says = |text: &[u8]| error.get(1..).is_some_and(|error| error.starts_with(text));
        matches!(self, Wanted::Synced { .. })
            && (says(NO_APPEND_LOG.as_bytes()) || says(b"ERR unknown command"))
    }

    /// How many replicas it needs.
    pub fn replicas(self) -> i64 {
        let (Wanted::Applied { replicas } | Wanted::Synced { replicas, .. }) = self;
        replicas
    }

    /// Where this node's stream is, as far as `position`.
    pub fn reached(self, node: &Node, position: u64) -> Reached {
        let (local, replicas) = match self {
            Wanted::Applied { .. } => (false, node.replication.replicas.count_acked(position)),
            Wanted::Synced { .. } => (
                node.files.append_log.on_disk.position() >= Some(position),
                node.replication.replicas.count_synced(position),
            ),
        };
        Reached {
            local,
            replicas: replicas as i64,
        }
    }

    pub fn is_met_by(self, reached: Reached) -> bool {
        let lacks_local = matches!(self, Wanted::Synced { local: true, .. }) && !reached.local;
        !lacks_local && reached.replicas >= self.replicas()
    }

    /// The command that waits for it at another node.
    pub fn words(self, timeout: Duration) -> Vec<String> {
        let mut words = match self {
            Wanted::Applied { .. } => vec!["WAIT".to_owned()],
            Wanted::Synced { local, .. } => vec!["WAITAOF".to_owned(), u8::from(local).to_string()],
        };
        // 0 would be for ever.
        words.extend([
            self.replicas().to_string(),
            timeout.as_millis().max(1).to_string(),
        ]);
        words
    }

    /// The command's reply, which is the same in both versions of the protocol.
    pub fn reply(self, Reached { local, replicas }: Reached) -> Vec<u8> {
        match self {
            Wanted::Applied { .. } => format!(":{replicas}\r\n"),
            Wanted::Synced { .. } => format!("*2\r\n:{}\r\n:{replicas}\r\n", u8::from(local)),
        }
        .into_bytes()
    }

    /// Parses such a reply; `None` if it is an error.
    pub fn read_reply(self, reply: &[u8]) -> Option<Reached> {
        let (local, rest) = match self {
            Wanted::Applied { .. } => (false, reply),
            Wanted::Synced { .. } => {
                let (local, rest) = reply.strip_prefix(b"*2\r\n:")?.split_first()?;
                (*local == b'1', rest.strip_prefix(b"\r\n")?)
            }
        };
        let replicas = parse_i64(rest.strip_prefix(b":")?.trim_ascii_end())?;
        Some(Reached { local, replicas })
    }
}

/// The refusal of WAIT at a replica.
pub fn wait_on_replica(node: &Node) -> CommandError {
    match node.dialect().wait_refusal_cites_redis {
        true => errors::WAIT_ON_REPLICA,
        false => WAIT_ON_REPLICA_SHORT,
    }
}

/// Parses a timeout in milliseconds. 0 means no timeout.
fn parse_timeout(word: &[u8], now_ms: u64) -> Result<Option<Duration>, CommandError> {
    let timeout_ms = parse_integer(word)
        .map_err(|_| CommandError::new("ERR timeout is not an integer or out of range"))?;
    let timeout_ms =
        u64::try_from(timeout_ms).map_err(|_| CommandError::new("ERR timeout is negative"))?;
    if timeout_ms > i64::MAX as u64 - now_ms {
        return Err(CommandError::new("ERR timeout is out of range"));
    }
    Ok((timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)))
}
