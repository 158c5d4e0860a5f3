//! Queries just after a start. Opening thousands of indexes takes a while, so until then a query opens a private copy of its own.

use super::source::Source;
use super::state::{Goal, Need, State};
use eagle_core::store::{SLOTS, View};
use eagle_persist::indexes::definition;

/// With fewer indexes, opening all takes less time than each query would need to catch up by itself.
pub(super) const INDEXES_MIN: usize = 256;

impl State {
    /// If no index is open yet: a state with only the needed one, ready for a query. It must not be published.
    /// `None` if more is to be done than reading the keys that were noted since the checkpoint.
    pub fn with_only(&self, source: Source<'_>, need: Need<'_>) -> Option<State> {
        if self.version.is_some() || self.saved.len() < INDEXES_MIN {
            return None;
        }
        let keyspace = source.keyspace;
        let mut state = self.clone();
        // The lock of any slot keeps definitions from changing.
        let read = |view: &View<'_>| {
            (state.version, state.defined_until) = (
                Some(keyspace.definitions_version()),
                keyspace.journal_head(),
            );
            Some((
                Goal::present(keyspace),
                view.index_scope(need.db),
                definition(view, need.db, need.name)?,
            ))
        };
        let (goal, scope, definition) = source
            .look(rand::random_range(0..SLOTS as u16), read)
            .ok()??;
        state.follow(keyspace, (need.db, scope), &definition);
        while !state.has_reached(goal) {
            let has_notes = keyspace.journal_entries(state.position, 0).is_some();
            let is_same = state.version == Some(keyspace.definitions_version());
            if !has_notes
                || !is_same
                || !state.builds.is_empty()
                || source.deadline.check().is_err()
            {
                return None;
            }
            state.read_notes(source).ok()?;
        }
        (state.builds.is_empty() && state.is_ready(goal, need, source.now_ms)).then_some(state)
    }
}
