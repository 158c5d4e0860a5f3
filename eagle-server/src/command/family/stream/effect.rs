//! What replicas and the append-only file get for changes of streams: commands that Redis 7.0 knows.

use super::reply::IdText;
use crate::command::request::effect::Effects;
use eagle_core::store::StreamId;

/// Names a consumer group in replicated commands.
#[derive(Clone, Copy)]
pub(super) struct Group<'k> {
    pub(super) db: u8,
    pub(super) key: &'k [u8],
    pub(super) name: &'k [u8],
}

impl Group<'_> {
    /// Replicates the delivery of an entry, as an XCLAIM that works whatever state the replica's group is in.
    pub(super) fn delivered(
        &self,
        effects: &mut Effects,
        id: StreamId,
        consumer: &[u8],
        delivered_ms: u64,
        deliveries: u64,
        last_id: StreamId,
    ) {
        if !effects.are_wanted() {
            return;
        }
        let (id, last_id) = (IdText::of(id), IdText::of(last_id));
        let (mut time, mut count) = (itoa::Buffer::new(), itoa::Buffer::new());
        let words: [&[u8]; 14] = [
            b"XCLAIM",
            self.key,
            self.name,
            consumer,
            b"0",
            id.as_bytes(),
            b"TIME",
            time.format(delivered_ms as i64).as_bytes(),
            b"RETRYCOUNT",
            count.format(deliveries as i64).as_bytes(),
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            last_id.as_bytes(),
        ];
        effects.instead(self.db, &words);
    }

    /// Replicates the group's last delivered ID and its count of read entries.
    pub(super) fn moved(&self, effects: &mut Effects, last_id: StreamId, read: Option<u64>) {
        let read = read.map_or(-1, |read| read as i64);
        let (last_id, mut digits) = (IdText::of(last_id), itoa::Buffer::new());
        let words: [&[u8]; 7] = [
            b"XGROUP",
            b"SETID",
            self.key,
            self.name,
            last_id.as_bytes(),
            b"ENTRIESREAD",
            digits.format(read).as_bytes(),
        ];
        effects.instead(self.db, &words);
    }

    /// Replicates that entries are no longer pending.
    pub(super) fn acknowledged(&self, effects: &mut Effects, ids: &[StreamId]) {
        with_ids(effects, self.db, &[b"XACK", self.key, self.name], ids);
    }

    /// Replicates the creation of a consumer.
    pub(super) fn joined(&self, effects: &mut Effects, consumer: &[u8]) {
        let words: [&[u8]; 5] = [b"XGROUP", b"CREATECONSUMER", self.key, self.name, consumer];
        effects.instead(self.db, &words);
    }
}

/// Replicates a command that ends with IDs, unless there are none.
pub(super) fn with_ids(effects: &mut Effects, db: u8, head: &[&[u8]], ids: &[StreamId]) {
    if effects.are_wanted() && !ids.is_empty() {
        let texts: Vec<IdText> = ids.iter().map(|id| IdText::of(*id)).collect();
        let mut words = head.to_vec();
        words.extend(texts.iter().map(IdText::as_bytes));
        effects.instead(db, &words);
    }
}
