//! The label of the log ring: the first words, which several parts of the server read. `repl/history.rs` describes
//! all of it.

use eagle_core::store::RING_LABEL_BYTES;

/// Length of a replication ID.
pub const ID_BYTES: usize = 40;

/// Offset of the word with the database that the primary's stream has selected.
pub const SELECTED_AT: usize = 88;

/// Offset of the byte that is 1 if the data lack a write of the primary.
pub(crate) const INCOMPLETE_AT: usize = 116;

/// Whether this node has left out a write of its primary since its last full synchronisation.
pub(crate) fn is_incomplete(label: &[u8; RING_LABEL_BYTES]) -> bool {
    label[INCOMPLETE_AT] != 0
}

/// The replication ID of the stream.
pub fn history(label: &[u8; RING_LABEL_BYTES]) -> String {
    String::from_utf8_lossy(&label[..ID_BYTES]).into_owned()
}

/// The database selected in the stream, if the stream is copied from this node's primary.
pub fn selected(label: &[u8; RING_LABEL_BYTES]) -> Option<u8> {
    let word = label[SELECTED_AT..SELECTED_AT + 8].try_into();
    let word = u64::from_le_bytes(word.expect("it has eight bytes"));
    word.checked_sub(1).and_then(|db| u8::try_from(db).ok())
}
