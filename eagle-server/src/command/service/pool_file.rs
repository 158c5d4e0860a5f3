//! The pool's file, as the next start will find it.
//!
//! The server uses its pool through the open file, and notices nothing if that loses its name: a folder is cleaned up,
//! or another file is put in its place. Then all is there until the server ends, and nothing afterwards. It is the same
//! while the system cannot write the file to the disk.

use crate::command::request::errors::CommandError;
use crate::node::Node;
use eagle_core::pmem::{Damaged, MediumKind};
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time between two looks.
const PERIOD: Duration = Duration::from_secs(1);

/// Why the next start will not find all data in the pool.
#[derive(Debug)]
pub enum Loss {
    /// The system could not write all of it to the disk.
    Unstored(io::Error),
    /// It has another name now, which the next start does not know.
    Renamed { from: PathBuf, to: PathBuf },
    /// It was deleted, or replaced by another file.
    Removed(PathBuf),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Unstored(error) => write!(
                f,
                "the system could not write all of the pool to the disk ({error})"
            ),
            Loss::Renamed { from, to } => write!(
                f,
                "the pool {} has been renamed to {}",
                from.display(),
                to.display()
            ),
            Loss::Removed(from) => {
                write!(
                    f,
                    "the pool {} has been removed or replaced",
                    from.display()
                )
            }
        }
    }
}

/// What is known of the pool's file. `None` if the next start will find all there, or if there is no file.
pub fn loss(node: &Node) -> Option<Loss> {
    let from = node.storage.opened.0.path.as_ref()?;
    if !node.keyspace.is_at(from) {
        let from = from.clone();
        return Some(match node.keyspace.present_path() {
            Some(to) => Loss::Renamed { from, to },
            None => Loss::Removed(from),
        });
    }
    if let Some(shm) = node.storage.shm_pool.get() {
        let from = shm.home().to_owned();
        match shm.present_home() {
            None => return Some(Loss::Removed(from)),
            Some(to) if to != from => return Some(Loss::Renamed { from, to }),
            Some(_) => {}
        }
    }
    node.keyspace.sync_error().map(Loss::Unstored)
}

/// The same after writing the pool to the disk, which may take minutes. A pool in shared memory is written only when it is closed, so
/// its disk must have room.
pub fn loss_after_sync(node: &Node) -> Option<Loss> {
    loss(node).or_else(|| {
        let stored = match node.storage.shm_pool.get() {
            Some(shm) => shm.check_room(),
            None => node.keyspace.sync(),
        };
        stored.err().map(Loss::Unstored)
    })
}

/// The reply to a write while the pool's disk fails, or has no room for changes.
#[cold]
pub(crate) fn refusal(node: &Node) -> Option<CommandError> {
    if let Some(error) = write_error(node) {
        return Some(CommandError::owned(format!(
            "MISCONF Errors writing the pool to its disk: {error}"
        )));
    }
    node.keyspace.disk().lacks_room().then(|| {
        CommandError::new(
            "MISCONF The disk of the pool is nearly full, and each change needs new blocks",
        )
    })
}

/// The error for a write, a search or PING while the pool is damaged. Searches are refused because an index may lack some keys.
#[cold]
pub(crate) fn refusal_for_damage(node: &Node) -> Option<CommandError> {
    let damaged = node.keyspace.seals().damage()?;
    Some(CommandError::owned(format!(
        "MISCONF Only keys can be read: {damaged}"
    )))
}

/// The reply to a request whose data are damaged.
#[cold]
pub(crate) fn damaged(node: &Node, damaged: Damaged) -> CommandError {
    node.files.saving.note_damage();
    CommandError::owned(format!("IOERR The data cannot be read: {damaged}"))
}

/// The reply to a request whose data the disk cannot read.
pub(crate) fn unreadable(error: &io::Error) -> CommandError {
    CommandError::owned(format!("IOERR The disk cannot read the data: {error}"))
}

/// The error of a disk that the pool is written to again and again, until that succeeds.
pub(crate) fn write_error(node: &Node) -> Option<io::Error> {
    let is_on_disk = node.storage.opened.0.medium == MediumKind::File;
    node.keyspace.sync_error().filter(|_| is_on_disk)
}

/// Logs a loss when it is first noticed.
#[derive(Default)]
pub struct Watch {
    looked_at: Option<Instant>,
    told: Option<String>,
}

impl Watch {
    /// Looks at the file, once a second. Call it periodically.
    pub fn follow(&mut self, node: &Node) {
        if self.looked_at.is_some_and(|at| at.elapsed() < PERIOD) {
            return;
        }
        self.looked_at = Some(Instant::now());
        // The thread that watches a disk logs its failures.
        let is_on_disk = node.storage.opened.0.medium == MediumKind::File;
        let found = loss(node).filter(|loss| !(is_on_disk && matches!(loss, Loss::Unstored(_))));
        let found = found.map(|loss| loss.to_string());
        if found == self.told {
            return;
        }
        match &found {
            Some(loss) => tracing::warn!(
                "The next start may not find the data: {loss}. BGSAVE writes a snapshot, and so does the server before it \
                 ends"
            ),
            None => tracing::warn!("The pool is where it was"),
        }
        self.told = found;
    }
}
