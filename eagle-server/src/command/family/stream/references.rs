//! KEEPREF, DELREF and ACKED: what becomes of entries that are to be removed while groups still refer to them.

use super::effect::{Group, with_ids};
use crate::command::request::args::Args;
use crate::command::request::effect::Effects;
use eagle_core::store::{
    GroupRef, StoreError, StreamEdit, StreamId, StreamNode, StreamRef, Trim, TrimTo,
};

/// How a removal treats the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum References {
    /// KEEPREF: the entry goes, and stays pending where it is.
    Keep,
    /// DELREF: the entry goes, and is no longer pending anywhere.
    Delete,
    /// ACKED: the entry goes only if all groups have read and acknowledged it.
    Acked,
}

impl References {
    /// Takes the next argument if it is one of the three words.
    pub(super) fn accept(args: &mut Args<'_>) -> Option<References> {
        let words = [
            ("keepref", References::Keep),
            ("delref", References::Delete),
            ("acked", References::Acked),
        ];
        let mut words = words.into_iter();
        words.find_map(|(word, references)| args.accept(word).then_some(references))
    }
}

/// Whether a group has not read an entry yet, or has not acknowledged it.
pub(super) fn is_needed(groups: &[GroupRef<'_>], id: StreamId) -> bool {
    let needs = |group: &GroupRef<'_>| group.last_id() < id || group.pending(id).is_some();
    groups.iter().any(needs)
}

/// A removal of entries from the stream at a key. Replicas get XACK, XTRIM and XDEL for it.
#[derive(Clone, Copy)]
pub(super) struct Removal<'k> {
    pub(super) db: u8,
    pub(super) key: &'k [u8],
    pub(super) references: References,
}

impl Removal<'_> {
    /// Trims the stream; returns the number of entries removed.
    pub(super) fn trim(
        &self,
        stream: &mut StreamEdit<'_, '_, '_>,
        trim: &Trim,
        effects: &mut Effects,
    ) -> Result<u64, StoreError> {
        let before = stream.stream();
        if self.references == References::Keep {
            return self.trim_front(stream, trim, effects);
        }
        let groups = before.groups();
        let heeded = match self.references {
            References::Acked => &groups[..],
            _ => &[],
        };
        let (ids, front) = to_remove(&before, trim, heeded);
        if self.references == References::Delete {
            for group in &groups {
                self.acknowledge(stream, group, &pending_among(group, &ids), effects)?;
            }
        }
        let exact = Trim {
            to: TrimTo::Len(before.len() - front as u64),
            approximate: false,
            limit: 0,
        };
        self.trim_front(stream, &exact, effects)?;
        // Entries behind one that stays leave holes, as after XDEL.
        stream.delete(&ids[front..])?;
        self.deleted(effects, &ids[front..]);
        Ok(ids.len() as u64)
    }

    fn trim_front(
        &self,
        stream: &mut StreamEdit<'_, '_, '_>,
        trim: &Trim,
        effects: &mut Effects,
    ) -> Result<u64, StoreError> {
        let removed = stream.trim(trim)?;
        if removed > 0 {
            let mut digits = itoa::Buffer::new();
            let left = digits.format(stream.stream().len()).as_bytes();
            effects.instead(self.db, &[b"XTRIM", self.key, b"MAXLEN", left]);
        }
        Ok(removed)
    }

    /// Makes those of the entries that are pending in a group no longer so.
    pub(super) fn acknowledge<'a>(
        &self,
        stream: &mut StreamEdit<'_, '_, 'a>,
        group: &GroupRef<'a>,
        ids: &[StreamId],
        effects: &mut Effects,
    ) -> Result<(), StoreError> {
        let mut done = Vec::new();
        for &id in ids {
            if let Some(pending) = group.pending(id) {
                stream.remove_pending(group, &pending)?;
                done.push(id);
            }
        }
        let (db, key, name) = (self.db, self.key, group.name());
        Group { db, key, name }.acknowledged(effects, &done);
        stream.note(done.len() as u64);
        Ok(())
    }

    /// Replicates that entries were deleted.
    pub(super) fn deleted(&self, effects: &mut Effects, ids: &[StreamId]) {
        with_ids(effects, self.db, &[b"XDEL", self.key], ids);
    }
}

/// Those of the IDs, which ascend, that are pending in a group.
fn pending_among(group: &GroupRef<'_>, ids: &[StreamId]) -> Vec<StreamId> {
    let (Some(&first), Some(&last)) = (ids.first(), ids.last()) else {
        return Vec::new();
    };
    let pending = group.pending_from(first).map(|pending| pending.id);
    let within = pending.take_while(|id| *id <= last);
    within.filter(|id| ids.binary_search(id).is_ok()).collect()
}

/// The entries that a trim removes if it spares those that one of `groups` needs, and how many of them come before the
/// first one that is spared. As in Redis, it goes node by node, and ends with the first that it may not take whole,
/// even with `~`.
fn to_remove(
    stream: &StreamRef<'_>,
    trim: &Trim,
    groups: &[GroupRef<'_>],
) -> (Vec<StreamId>, usize) {
    let read_by_all = groups.iter().map(GroupRef::last_id).min();
    let (mut ids, mut front) = (Vec::new(), None);
    stream.show_nodes(StreamId::MIN, |node| {
        let (removed, live) = (ids.len() as u64, u64::from(node.counts().0));
        let is_whole = is_taken_whole(node, trim.to, stream.len() - removed);
        if trim.limit > 0 && removed + live > trim.limit {
            return false;
        }
        for entry in node.entries().filter(|entry| !entry.deleted) {
            let is_done = match trim.to {
                TrimTo::Len(len_max) => stream.len() - ids.len() as u64 <= len_max,
                TrimTo::From(id) => entry.id >= id,
            };
            if is_done || read_by_all.is_some_and(|last| entry.id > last) {
                return false;
            }
            if is_needed(groups, entry.id) {
                front.get_or_insert(ids.len());
            } else {
                ids.push(entry.id);
            }
        }
        is_whole
    });
    let front = front.unwrap_or(ids.len());
    (ids, front)
}

/// Whether a trim of a stream of `len` entries asks for all that are in a node.
fn is_taken_whole(node: &StreamNode<'_>, to: TrimTo, len: u64) -> bool {
    match to {
        TrimTo::Len(len_max) => len.saturating_sub(node.counts().0.into()) >= len_max,
        TrimTo::From(id) => node.entries().all(|entry| entry.id < id),
    }
}
