//! Storing a large value of a file piece by piece, with one transaction per piece.
//!
//! No client sees the key before it is complete: commands are refused while a file is loaded, or the file is loaded into
//! staged databases. The key gets its expiry last.

use eagle_core::store::{
    ConsumerRef, GroupRef, RELEASED, StoreError, StreamEdit, StreamId, StreamImage, StringForm,
    Ttl, View,
};
use eagle_rdb::keyspace::{extend_value, store_value};
use eagle_rdb::piece_reader::Piece;
use eagle_rdb::stream_reader::StreamPiece;

/// A string is stored in parts of this length. Parts that are all zeros, as in a sparse bitmap, are skipped.
const ZEROS_BYTES: usize = 16 << 10;

/// The result of storing a piece. The inner error says how the piece contradicts earlier ones.
pub(super) type Stored = Result<Result<(), &'static str>, StoreError>;

/// A value that is being stored.
pub(super) struct LargeValue<'k> {
    db: u8,
    key: &'k [u8],
    /// The key has been given its first piece.
    pub is_begun: bool,
    /// The length of a string so far.
    string_bytes: u64,
    groups: Groups,
}

/// The group and consumer names under which the next pieces of a stream are stored.
#[derive(Default)]
struct Groups {
    /// The last group, and its last consumer.
    group: Vec<u8>,
    consumer: Vec<u8>,
    /// A file lists the pending entries of a group before their consumers. Until their consumer is read, the entries
    /// belong to a consumer with this random name, which is removed at the end of the group.
    holder: [u8; 32],
}

impl<'k> LargeValue<'k> {
    pub fn new(db: u8, key: &'k [u8]) -> LargeValue<'k> {
        LargeValue {
            db,
            key,
            is_begun: false,
            string_bytes: 0,
            groups: Groups::default(),
        }
    }

    /// Stores the next piece. The first one replaces whatever the key holds.
    pub fn store(&mut self, view: &mut View<'_>, piece: Piece<'_>) -> Stored {
        let (db, key, is_first) = (self.db, self.key, !self.is_begun);
        match piece {
            Piece::Elements(elements) if is_first => {
                store_value(view, db, key, &elements, Ttl::Clear).map(Ok)
            }
            Piece::Elements(elements) => {
                let are_new = extend_value(view, db, key, &elements)?;
                Ok(require(are_new, "collection with a field or member twice"))
            }
            Piece::Bytes(bytes) => {
                if is_first {
                    view.set_string(db, key, b"", StringForm::Raw, Ttl::Clear)?;
                }
                self.extend_string(view, bytes).map(Ok)
            }
            Piece::Module(store) => {
                if is_first {
                    view.remove(db, key)?;
                }
                store(view, db, key).map(Ok)
            }
            Piece::Stream(piece) => {
                if is_first {
                    view.set_stream(db, key, &StreamImage::default(), Ttl::Clear)?;
                }
                let stored =
                    view.edit_stream(db, key, false, |stream| self.groups.store(stream, piece))?;
                Ok(stored.expect("nobody removes a key that is being loaded"))
            }
        }
    }

    fn extend_string(&mut self, view: &mut View<'_>, bytes: &[u8]) -> Result<(), StoreError> {
        for part in bytes.chunks(ZEROS_BYTES) {
            let at = self.string_bytes;
            self.string_bytes += part.len() as u64;
            // Writing nothing after the end extends the string with zeros.
            match part.iter().all(|byte| *byte == 0) {
                true => view.write_string(self.db, self.key, self.string_bytes, &[])?,
                false => view.write_string(self.db, self.key, at, part)?,
            };
        }
        Ok(())
    }
}

fn require(is_right: bool, contradiction: &'static str) -> Result<(), &'static str> {
    is_right.then_some(()).ok_or(contradiction)
}

impl Groups {
    fn store(&mut self, stream: &mut StreamEdit<'_, '_, '_>, piece: StreamPiece<'_>) -> Stored {
        const MADE: &str = "an earlier piece has created it";
        let group = stream.stream().group(&self.group);
        match piece {
            StreamPiece::Nodes(nodes) => nodes
                .into_iter()
                .try_for_each(|node| stream.push_node(node))?,
            StreamPiece::Ids(ids) => {
                stream.set_ids(
                    ids.last_id,
                    Some(ids.entries_added),
                    Some(ids.max_deleted_id),
                )?;
                stream.set_first_id(ids.first_id)?;
            }
            StreamPiece::Group(new) => {
                self.group.clone_from(&new.name);
                self.holder = rand::random();
                let is_new = stream.create_group(&new.name, new.last_id, new.entries_read)?;
                return Ok(require(is_new, "stream with a group twice"));
            }
            StreamPiece::Pendings(pendings) => {
                let group = group.expect(MADE);
                let holder = consumer(stream, &group, &self.holder)?;
                for one in pendings {
                    stream.set_pending(
                        &group,
                        &holder,
                        one.id,
                        one.delivered_ms,
                        one.deliveries,
                    )?;
                }
            }
            StreamPiece::Consumer(new) => {
                let group = group.expect(MADE);
                if group.consumer(&new.name).is_some() {
                    return Ok(Err("Duplicate stream consumer detected"));
                }
                self.consumer.clone_from(&new.name);
                let made = stream.create_consumer(&group, &new.name, new.seen_ms)?;
                stream.note_active(&made, new.active_ms)?;
            }
            StreamPiece::Owned(ids) => return self.assign(stream, &self.consumer, &ids),
            StreamPiece::GivenBack(ids) => return self.assign(stream, RELEASED, &ids),
            StreamPiece::Retention(retention) => {
                stream.set_retention(retention)?;
            }
            // At time 0 none has expired. The expiry cycle removes them later.
            StreamPiece::Messages(messages) => messages
                .iter()
                .try_for_each(|message| stream.remember(&message.as_message(), 0))?,
            StreamPiece::MessageCounters([added, duplicates]) => {
                stream.set_message_counters(added, duplicates)?
            }
            StreamPiece::GroupEnd => {
                let group = group.expect(MADE);
                if let Some(holder) = group.consumer(&self.holder) {
                    if holder.pending_len() > 0 {
                        return Ok(Err("pending of no consumer"));
                    }
                    stream.delete_consumer(&group, &holder)?;
                }
            }
        }
        Ok(Ok(()))
    }

    /// Gives pending entries of the last group to the consumer `name`.
    fn assign(&self, stream: &mut StreamEdit<'_, '_, '_>, name: &[u8], ids: &[StreamId]) -> Stored {
        let group = stream
            .stream()
            .group(&self.group)
            .expect("an earlier piece has created it");
        let owner = consumer(stream, &group, name)?;
        for id in ids {
            let Some(pending) = group.pending(*id) else {
                return Ok(Err("pending that its group does not have"));
            };
            if pending.consumer != self.holder {
                return Ok(Err("pending of two consumers"));
            }
            stream.set_pending(
                &group,
                &owner,
                *id,
                pending.delivered_ms,
                pending.deliveries,
            )?;
        }
        Ok(Ok(()))
    }
}

/// The consumer `name` of a group. It is created if it is missing.
fn consumer<'a>(
    stream: &mut StreamEdit<'_, '_, 'a>,
    group: &GroupRef<'a>,
    name: &[u8],
) -> Result<ConsumerRef<'a>, StoreError> {
    match group.consumer(name) {
        Some(found) => Ok(found),
        None => stream.create_consumer(group, name, 0),
    }
}
