//! The changes of a stream: adding and removing entries, and setting its ids.

use super::compressed::position_of;
use super::id::StreamId;
use super::index::Index;
use super::node::{self, NodeDraft, NodeHead};
use super::read::StreamRef;
use super::{
    ADDED_AT, FIRST_AT, LAST_AT, LEN_AT, MAX_DELETED_AT, Part, TREE_AT, alloc_part, header_of,
    store_changed, store_id,
};
use crate::pmem::{Offset, Pool};
use crate::store::change::{Change, Contents, Place};
use crate::store::dash::WordsMut;
use crate::store::encoding::compressed::Content;
use crate::store::entry::{Encoding, Ttl, TypeCode};
use crate::store::error::StoreError;
use crate::store::keyspace::compression::ReadKey;
use crate::store::types::chunked::Chunked;
use crate::sync::scratch::ReadScope;

/// A stream that is being changed.
pub struct StreamEdit<'e, 'v, 'a> {
    pub(super) change: &'e mut Change<'v, 'a>,
    pub(super) at: u64,
    pub(super) db: u8,
    pub(super) key: &'e [u8],
    read_key: Option<ReadKey<'a>>,
    /// The stream is new. Creating it was counted as a change, so its first entry or group is not.
    made: bool,
}

impl<'v, 'a> Change<'v, 'a> {
    /// Opens the stream at a place; makes it if `make` says so.
    pub(in crate::store) fn edit_stream<'e>(
        &'e mut self,
        place: &Place<'e>,
        make: bool,
    ) -> Result<Option<StreamEdit<'e, 'v, 'a>>, StoreError> {
        let (at, made) = match place.live() {
            Some(here) => (header_of(&self.writer.reader(), &here.blob)?, false),
            None if make => (self.put_empty_stream(place)?, true),
            None => {
                self.remove(place, Contents::Discard)?;
                return Ok(None);
            }
        };
        let key = place
            .live()
            .map(|here| here.blob.key(&self.writer.reader()));
        let read_key = key.map(|key| self.keyspace.compression.read_key(place.db, key));
        Ok(Some(StreamEdit {
            read_key,
            change: self,
            at,
            db: place.db,
            key: place.key,
            made,
        }))
    }

    fn put_empty_stream(&mut self, place: &Place<'_>) -> Result<u64, StoreError> {
        let header = alloc_part(&mut self.writer, Part::Header, &[])?;
        self.put_header(place, header, Ttl::Clear)?;
        Ok(header)
    }

    /// Puts an entry that names a header at a place.
    pub(super) fn put_header(
        &mut self,
        place: &Place<'_>,
        header: u64,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.put_value(
            place,
            (TypeCode::Stream, Encoding::Stream),
            &header.to_le_bytes(),
            ttl,
        )
    }
}

impl<'a> StreamEdit<'_, '_, 'a> {
    /// The stream as it is now; valid until the next change.
    pub fn stream(&mut self) -> StreamRef<'a> {
        self.settle();
        StreamRef::new(self.change.writer.reader(), self.at).of_key(self.read_key)
    }

    /// Counts changes (Redis's `dirty`).
    pub fn note(&mut self, changes: u64) {
        let counted = u64::from(std::mem::take(&mut self.made));
        self.change.notes.dirty += changes.saturating_sub(counted);
    }

    /// Notes the change for clients that watch the key.
    pub(super) fn touch(&mut self) {
        let dirty = self.change.notes.dirty;
        self.change.note_change(self.db, self.key);
        self.change.notes.dirty = dirty;
    }

    pub(super) fn settle(&mut self) {
        self.change.writer.settle();
    }

    /// Tells the compressor that a node's entries are read.
    pub(super) fn note_read(&mut self, node: &NodeHead) {
        ReadKey::note_once(&mut self.read_key, node.is_compressed());
    }

    /// Compresses the nodes from `first` to `last`, as far as written values are compressed at once.
    fn compress_nodes(&mut self, first: StreamId, last: StreamId) -> Result<(), StoreError> {
        let nodes = Chunked::Stream(self.nodes());
        self.change
            .compress_written_chunks(nodes, position_of(first)..=position_of(last))
    }

    pub(super) fn nodes(&self) -> Index {
        Index::at(self.at + TREE_AT)
    }

    /// Appends an entry, whose id is higher than the last one's; `fields` are names and values in turn.
    pub fn add(&mut self, id: StreamId, fields: &[&[u8]]) -> Result<(), StoreError> {
        let stream = self.stream();
        debug_assert!(id > stream.last_id());
        let len = stream.len();
        let before = self.append(id, fields)?;
        if self.change.compresses_closed(Content::Packed) {
            self.compress_nodes(before, id)?;
        }
        let added = stream.entries_added().wrapping_add(1);
        let (at, writer) = (self.at, &mut self.change.writer);
        store_id(writer, at + LAST_AT, id)?;
        store_changed(writer, at + ADDED_AT, added)?;
        if len == 0 {
            store_id(writer, at + FIRST_AT, id)?;
        }
        writer.publish(at + LEN_AT, len + 1)?;
        self.note(1);
        self.touch();
        self.change
            .note_readied(self.db, self.key, TypeCode::Stream);
        Ok(())
    }

    /// Puts an entry behind all others: in the last node, or in a new one. Returns the id of the first node that it has changed or closed.
    fn append(&mut self, id: StreamId, fields: &[&[u8]]) -> Result<StreamId, StoreError> {
        let limits = self.change.keyspace.settings().stream_limits();
        let reader = self.change.writer.reader();
        let nodes = self.nodes();
        let writer = &mut self.change.writer;
        let last = nodes.last(&reader).map(|at| NodeHead::read(&reader, at));
        if let Some(head @ NodeHead { at, first, .. }) = last {
            let value_bytes: u64 = fields.iter().map(|field| field.len() as u64).sum();
            let room = match head.is_compressed() {
                true => 0,
                false => writer.pool.usable_size(Offset::from_raw(at)),
            };
            if !head.is_full(limits, value_bytes) {
                let node = head.open(&reader);
                let mut bytes = Vec::with_capacity(value_bytes as usize + 4 * fields.len() + 16);
                let state = node.appended(id, fields, &mut bytes);
                if state.used <= room {
                    writer.append(at + node.state.used as u64, &bytes);
                    return node::store_state(writer, at, &node.state, &state).map(|()| first);
                }
                let expected = match limits.bytes_max {
                    0 => 2 * state.used,
                    bytes_max => (2 * state.used).min(bytes_max as usize),
                };
                let grown = NodeHead { state, ..head }.write(
                    writer,
                    (&[node.body, &bytes], false),
                    expected,
                )?;
                return self.replace_by_plain(&head, grown).map(|()| first);
            }
            // The node stays as it is now: give back what it has no use for.
            if Pool::size_class(head.state.used) < room {
                let cut = head.copy(writer)?;
                nodes.replace(writer, first, cut)?;
                writer.free(at)?;
            }
        }
        let mut draft = NodeDraft::new(id, fields.iter().step_by(2).copied());
        draft.push(id, fields, true, false);
        // The node is likely to become as large as the one before.
        let block = draft.write(writer, last.map_or(0, |last| last.state.used), None)?;
        nodes.insert(writer, id, block)?;
        Ok(last.map_or(id, |last| last.first))
    }

    /// Puts a changed copy, which is not compressed, in the place of a node.
    fn replace_by_plain(&mut self, node: &NodeHead, copy: u64) -> Result<(), StoreError> {
        if node.is_compressed() && self.change.compressing(Content::Packed, false).is_none() {
            self.change.writer.state.expanded_bytes += node.state.used as u64;
        }
        self.nodes()
            .replace(&mut self.change.writer, node.first, copy)?;
        self.change.writer.free(node.at)
    }

    /// Deletes entries; their number.
    pub fn delete(&mut self, ids: &[StreamId]) -> Result<u64, StoreError> {
        let stream = self.stream();
        let (mut len, first) = (stream.len(), stream.first_id());
        let mut max_deleted = stream.max_deleted_id();
        let (mut deleted, mut first_deleted) = (0, false);
        for &id in ids {
            if self.delete_one(id)? {
                deleted += 1;
                len = len.saturating_sub(1);
                first_deleted |= id == first;
                max_deleted = max_deleted.max(id);
            }
        }
        if deleted > 0 {
            store_id(
                &mut self.change.writer,
                self.at + MAX_DELETED_AT,
                max_deleted,
            )?;
            self.store_len(len, first_deleted || len == 0)?;
            self.note(deleted);
            self.touch();
        }
        Ok(deleted)
    }

    fn delete_one(&mut self, id: StreamId) -> Result<bool, StoreError> {
        let _scope = ReadScope::begin();
        let reader = self.change.writer.reader();
        let nodes = self.nodes();
        let writer = &mut self.change.writer;
        let Some(head) = nodes
            .floor(&reader, id)
            .map(|at| NodeHead::read(&reader, at))
        else {
            return Ok(false);
        };
        let node = head.open(&reader);
        let Some(entry) = node.find(id) else {
            return Ok(false);
        };
        if node.state.live == 1 {
            nodes.remove(writer, node.first)?;
            writer.free(node.at)?;
            return Ok(true);
        }
        let mut entries = node.untrimmed();
        if entries.find(|entry| !entry.deleted).map(|first| first.at) == Some(entry.at) {
            // The first one that lives: as if it had been trimmed.
            let mut state = node.state;
            state.delete(1);
            state.head = entries.at();
            node.note_trimmed(writer, state.head);
            node::store_state(writer, node.at, &node.state, &state)?;
            self.note_read(&head);
            return Ok(true);
        }
        let room = writer.pool.usable_size(Offset::from_raw(node.at));
        let (state, body) = node.without(&entry);
        let compressing = self
            .change
            .compressing_changed(Content::Packed, head.is_compressed());
        let stored =
            compressing.and_then(|_| self.change.compress((&body, Content::Packed), body.len()));
        let (new, writer) = (NodeHead { state, ..head }, &mut self.change.writer);
        let Some(stored) = stored else {
            let copy = new.write(writer, (&[&body], false), room)?;
            return self.replace_by_plain(&head, copy).map(|()| true);
        };
        // In a full pool, only blocks of the old size may be free: earlier deletions have freed them.
        let body = (&[&stored[..]][..], true);
        let copy = new
            .write(writer, body, 0)
            .or_else(|_| new.write(writer, body, room))?;
        nodes.replace(writer, head.first, copy)?;
        writer.free(head.at)?;
        Ok(true)
    }

    /// Stores the number of entries after some were removed, and the first id if it may have changed.
    pub(super) fn store_len(&mut self, len: u64, first_changed: bool) -> Result<(), StoreError> {
        if first_changed {
            let stream = StreamRef::new(self.change.writer.reader(), self.at);
            let first = match len {
                0 => StreamId::MIN,
                _ => stream.first_entry_id().unwrap_or_default(),
            };
            store_id(&mut self.change.writer, self.at + FIRST_AT, first)?;
        }
        self.change.writer.publish(self.at + LEN_AT, len)
    }

    /// Sets the last id, and what else is given.
    pub fn set_ids(
        &mut self,
        last: StreamId,
        added: Option<u64>,
        max_deleted: Option<StreamId>,
    ) -> Result<(), StoreError> {
        self.settle();
        let (at, writer) = (self.at, &mut self.change.writer);
        store_id(writer, at + LAST_AT, last)?;
        if let Some(added) = added {
            store_changed(writer, at + ADDED_AT, added)?;
        }
        if let Some(max_deleted) = max_deleted {
            store_id(writer, at + MAX_DELETED_AT, max_deleted)?;
        }
        self.note(1);
        Ok(())
    }
}
