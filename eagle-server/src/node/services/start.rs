//! The facts about the data with which this process has started.

use eagle_base::position::{Cause, Position};
use std::sync::OnceLock;

#[derive(Default)]
pub(crate) struct Start {
    cause: OnceLock<Cause>,
    position: OnceLock<Position>,
    files_end: OnceLock<FilesEnd>,
}

/// The end of the replication stream in the append-only files.
#[derive(Clone, Copy, Default)]
pub(crate) struct FilesEnd {
    pub offset: Option<u64>,
    /// The files have changes from a server that writes no offsets.
    pub has_changes_without_offset: bool,
}

impl Start {
    /// The cause of the first term, if the node has started with a new pool.
    pub fn cause(&self) -> Option<Cause> {
        self.cause.get().copied()
    }

    pub fn note_cause(&self, cause: Cause) {
        self.cause.get_or_init(|| cause);
    }

    /// The position of the snapshot or the append-only files, if the start has loaded any.
    pub fn loaded_position(&self) -> Option<&Position> {
        self.position.get()
    }

    pub fn note_loaded_position(&self, position: &Position) {
        self.position.get_or_init(|| position.clone());
    }

    /// `None` unless the start has loaded append-only files.
    pub fn files_end(&self) -> Option<FilesEnd> {
        self.files_end.get().copied()
    }

    pub fn note_files_end(&self, end: FilesEnd) {
        self.files_end.get_or_init(|| end);
    }
}
