//! The keys that one turn of a connection has changed, for clients in broadcast mode. A turn is the batch of requests
//! that were read at once.
//!
//! Which prefixes match is decided when a key changes. Which clients use them, and with which options, is decided at
//! the end of the turn, when they are told. Redis does the same for each turn of its event loop.

use super::prefixes::{Prefix, covering};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The changed keys, each with the client that changed it last; `None` if a script or the server did.
pub(super) type ChangedKeys = BTreeMap<Box<[u8]>, Option<u64>>;

/// What one connection has changed in a turn.
#[derive(Default)]
pub struct TurnChanges {
    by_prefix: BTreeMap<Arc<Prefix>, ChangedKeys>,
    /// All clients were told to drop everything after the last recorded change, so they need no invalidation for it.
    is_stale: bool,
}

/// Who made a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Maker {
    /// A client directly, not through a script. With NOLOOP it is not told of it.
    Client(u64),
    /// A script, or the server itself.
    None,
    /// A blocked client's pop. The push that served it has been recorded already, so in the same turn this change
    /// adds nothing.
    Served,
}

impl TurnChanges {
    /// Whether there is nothing to tell.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_prefix.is_empty()
    }

    /// Records that `key` has changed, for the `prefixes` that match it.
    pub fn note(&mut self, prefixes: &[Arc<Prefix>], key: &[u8], by: Maker) {
        for prefix in covering(prefixes, key) {
            self.is_stale = false;
            let keys = self.by_prefix.entry(prefix.clone()).or_default();
            match by {
                Maker::Client(id) => {
                    keys.insert(key.into(), Some(id));
                }
                Maker::None => {
                    keys.insert(key.into(), None);
                }
                Maker::Served => {
                    keys.entry(key.into()).or_insert(None);
                }
            }
        }
    }

    /// Records that clients were told to drop everything.
    pub fn note_flush(&mut self) {
        self.is_stale = true;
    }

    /// Whether the changes can be sent late without harm.
    pub fn can_wait(&self) -> bool {
        self.is_stale && !self.is_empty()
    }

    /// The changes by prefix, in the order in which clients are told.
    pub(super) fn by_prefix(&self) -> impl Iterator<Item = (&Prefix, &ChangedKeys)> {
        self.by_prefix
            .iter()
            .map(|(prefix, keys)| (&**prefix, keys))
    }
}
