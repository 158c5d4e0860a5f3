//! An index as one query sees it, and the way from its hits to their keys.

use super::live::Live;
use super::source::Source;
use super::state::State;
use eagle_core::store::View;
use eagle_persist::indexes::definition;
use eagle_search::index::Index;
use eagle_search::{Error, Keys, Record};
use std::cell::Cell;
use std::sync::Arc;

/// An index that has caught up. Later writes do not change it.
pub(crate) struct Opened<'s> {
    source: Source<'s>,
    live: Arc<Live>,
    position: u64,
    /// The last version of the definitions in which the index was seen; `None` once it was missed.
    version: Cell<Option<u64>>,
}

impl<'s> Opened<'s> {
    pub(super) fn new(source: Source<'s>, state: &State, live: &Arc<Live>) -> Opened<'s> {
        Opened {
            source,
            live: live.clone(),
            position: state.position,
            version: Cell::new(state.version),
        }
    }

    /// Sets how long reads may wait for a locked slot. Until then, the deadline for opening the index counts.
    pub(crate) fn until(mut self, deadline: eagle_search::Deadline) -> Opened<'s> {
        self.source.deadline = deadline;
        self
    }

    pub(crate) fn index(&self) -> &Index {
        &self.live.index
    }

    /// The time by which keys and fields expire for this query.
    pub(crate) fn now_ms(&self) -> u64 {
        self.source.now_ms
    }

    /// Whether a key could not be read, because the index has been dropped or replaced.
    pub(crate) fn is_gone(&self) -> bool {
        self.version.get().is_none()
    }

    /// Whether the index still belongs to its database.
    fn is_defined(&self, view: &View<'_>) -> bool {
        let version = Some(self.source.keyspace.definitions_version());
        if self.version.get() != version {
            let stored = definition(view, self.live.db, &self.index().schema().name);
            let is_there = stored.is_some_and(|stored| stored.id == self.live.id());
            self.version.set(version.filter(|_| is_there));
        }
        self.version.get() == version
    }
}

impl Keys for Opened<'_> {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Record<'_>, bool)) -> Result<(), Error> {
        let mut if_alive = |record: Record<'_>| {
            if record.expiry.is_none_or(|at| at >= self.now_ms()) {
                visit(record, self.source.keyspace.journal_head() != self.position);
            }
        };
        let is_defined = |view: &View<'_>| self.is_defined(view);
        Ok(self
            .source
            .read((self.live.db, key), is_defined, &mut if_alive)?)
    }
}
