//! A replica that could not run a write of its primary.
//!
//! Its copy is marked as incomplete in the pool, so a restart does not forget it. With the mark, the replica acknowledges
//! no offset, stands in no election, and says so in the health report. Only a full synchronisation removes the mark.
//!
//! | `replica-skip-unknown-commands` | the write, and the rest of its transaction | then |
//! |---|---|---|
//! | `no` | are taken back | the link ends, and the replica asks for a snapshot |
//! | `yes` | the write is left out | the replica goes on, until the directive is set to `no` |
//!
//! A writable replica leaves a failed write out too, as Redis does: its own keys may be the cause, and a snapshot would delete them.

use crate::command::source::primary::{obstacle, while_followed};
use crate::node::Node;
use crate::repl::{History, Link};
use std::time::Duration;
use std::{fmt, io};

/// After a connection has lasted so long, earlier failures no longer lengthen the pause.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// Ends a connection: a write of the primary has replied an error here. Holds the name of the write.
#[derive(Debug)]
pub(super) struct FailedWrite(pub(super) String);

impl FailedWrite {
    pub(super) fn is_cause_of(error: &io::Error) -> bool {
        error
            .get_ref()
            .is_some_and(|cause| cause.is::<FailedWrite>())
    }
}

impl fmt::Display for FailedWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its stream has {}, which failed here", self.0)
    }
}

impl std::error::Error for FailedWrite {}

/// Marks the copy as incomplete, unless the link has ended.
pub(super) fn mark(node: &Node, link: &Link) -> io::Result<()> {
    while_followed(node, link, |guard| {
        let marked = node
            .replication
            .history
            .mark_incomplete(&node.keyspace, guard);
        marked.map_err(io::Error::other)
    })
}

/// Whether the replica must ask for a snapshot instead of continuing the stream.
pub(super) fn needs_snapshot(node: &Node) -> bool {
    !skips(node) && History::is_incomplete(&node.keyspace)
}

/// Whether the operator wants the replica to go on without the writes that fail here.
pub(super) fn skips(node: &Node) -> bool {
    skips_unknown(node) || !node.config.load().replication.replica_read_only
}

/// Whether the operator wants the replica to skip commands that this server does not have.
pub(super) fn skips_unknown(node: &Node) -> bool {
    node.config.load().replication.replica_skip_unknown_commands
}

/// Counts the connections in a row that a failed write has ended. If clients keep sending such a write, the primary must
/// not write one snapshot after the other.
#[derive(Default)]
pub(super) struct Failures(u32);

impl Failures {
    /// Notes a failure on a connection that had lasted for `age`. Returns the pause before the next one.
    pub(super) fn note(&mut self, age: Duration) -> Duration {
        if age >= FORGOTTEN_AFTER {
            self.0 = 0;
        }
        let rest = obstacle::rest(self.0);
        self.0 = self.0.saturating_add(1);
        rest
    }
}
