//! Divides the process's file descriptors between clients, the cluster bus and files.
//!
//! Linux always gives out the lowest free descriptor. A connection that gets a descriptor in a reserved range is closed at once. So the
//! highest descriptors stay free for the server's own needs:
//!
//! ```text
//!   0                                                          limit of open files
//!   | clients, and connections to other servers | the bus | files |
//! ```

use crate::clock::steady_ms;
use rustix::process::{Resource, getrlimit};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const FOR_FILES: u64 = 12;

static FOR_BUS: AtomicU64 = AtomicU64::new(0);

/// The cached limit of open files. The limit is read again before a socket is refused, because it may have been raised.
static LIMIT: AtomicU64 = AtomicU64::new(0);

static REFUSED_AT_MS: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Use {
    Client,
    /// A connection that the server itself needs: a link of the cluster bus, the connection to the primary, or a monitoring connection.
    Server,
}

/// Reserves file descriptors for the bus links of `count` nodes. Each node needs one incoming and one outgoing link.
pub fn reserve_for_nodes(count: usize) {
    FOR_BUS.store(2 * count as u64, Relaxed);
}

/// Fails if the new `socket` has got a file descriptor in a range that `purpose` may not use. The caller must then close the socket.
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
            REFUSED_AT_MS.store(steady_ms(), Relaxed);
            return Err(rustix::io::Errno::MFILE.into());
        }
    }
    Ok(())
}

/// When [`check`] last failed, by [`steady_ms`]; 0 if it never did.
pub fn refused_at_ms() -> u64 {
    REFUSED_AT_MS.load(Relaxed)
}
