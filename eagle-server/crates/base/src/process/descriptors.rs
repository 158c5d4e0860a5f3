//! Divides the process's file descriptors between clients, the cluster bus and files.
//!
//! Linux always gives out the lowest free descriptor. A connection that gets a descriptor in a reserved range is closed at once. So the
//! highest descriptors stay free for the server's own needs:
//!
//! ```text
//!   0                                                          limit of open files
//!   | clients, and connections to other servers | the bus | files |
//! ```

use crate::clock::unix_ms;
use rustix::process::{Resource, getrlimit};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const FOR_FILES: u64 = 12;

static FOR_BUS: AtomicU64 = AtomicU64::new(0);

/// The limit when it was last read. It is read again before each refusal.
static LIMIT: AtomicU64 = AtomicU64::new(0);

static REFUSED_AT_MS: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Use {
    Client,
    /// A link of the bus, a connection to the primary, or one for monitoring.
    Server,
}

/// Keeps descriptors for the links to so many nodes, in both directions.
pub fn reserve_for_nodes(count: usize) {
    FOR_BUS.store(2 * count as u64, Relaxed);
}

/// Fails if a new socket has a descriptor that is reserved. The caller must then close it.
pub fn check(socket: &impl AsFd, purpose: Use) -> io::Result<()> {
    let reserved = match purpose {
        Use::Client => FOR_FILES + FOR_BUS.load(Relaxed),
        Use::Server => FOR_FILES,
    };
    let needed = socket.as_fd().as_raw_fd() as u64 + reserved;
    if needed >= LIMIT.load(Relaxed) {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        LIMIT.store(limit, Relaxed);
        if needed >= limit {
            REFUSED_AT_MS.store(unix_ms(), Relaxed);
            return Err(rustix::io::Errno::MFILE.into());
        }
    }
    Ok(())
}

/// When [`check`] last failed, in Unix milliseconds; 0 if it never did.
pub fn refused_at_ms() -> u64 {
    REFUSED_AT_MS.load(Relaxed)
}
