//! Preparing the change of a large key while snapshots are in progress.

use super::FoundEntry;
use crate::store::blocks::{Reader, entry_of};
use crate::store::keyspace::Keyspace;
use crate::store::root;

/// Hands a piece of `key` to the snapshots that lack some of it, if it may be large. Returns whether it can be changed
/// now without a long wait. The caller has locked `slot` exclusively.
pub(in crate::store) fn hand_over_piece(
    keyspace: &Keyspace,
    reader: &Reader<'_>,
    db: u8,
    slot: u16,
    key: &[u8],
) -> bool {
    if !keyspace.snapshot_is_on() {
        return true;
    }
    let Some(array) = keyspace.array(reader, db) else {
        return true;
    };
    let hash = reader.hasher.hash(key);
    let may_be_large = FoundEntry::find(reader, root::slot_at(array, slot), hash, key)
        .is_some_and(|here| entry_of(reader, here.found.record, &here.blob).may_be_large());
    !may_be_large
        || keyspace.save_piece_for_snapshot(reader.guard, slot, array, (key, hash), reader.pending)
}
