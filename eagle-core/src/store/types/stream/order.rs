//! The pendings of a group by the time of their last delivery, to find those that have waited longest.
//!
//! A group gets this tree when it is first asked for, and keeps it up to date from then on; other groups do not pay for
//! it. Its root word stands where the trash has its cursor, so the trash takes the tree apart first.

use super::edit::StreamEdit;
use super::read::{GroupRef, Pending};
use super::{DELIVERED_AT, PART_AT, Part, StreamId, TABLE_CURSOR_AT, id_of_block};
use crate::store::blocks::PoolWriter;
use crate::store::btree::{Build, Cursor, LeafEntry, Order, Tree};
use crate::store::dash::{Words, WordsMut};
use crate::store::error::StoreError;
use crate::store::root::VERSION_ARRAYS;

/// In the part word of a group: it has the tree.
const IS_ORDERED: u64 = 1 << 8;

/// Sorted by `a`, the time of the last delivery, and then by the id of the pending `b`.
pub(in crate::store) struct ByDelivery;

impl Order for ByDelivery {
    const KEYED: bool = true;
    const UNIT: bool = true;

    fn weight(_: u64) -> u64 {
        1
    }
}

/// The tree of a group.
#[derive(Clone, Copy)]
pub(in crate::store) struct Deliveries {
    group: u64,
}

impl Deliveries {
    /// The tree of the block at `at`, if that is a group that has one.
    pub(in crate::store) fn of<W: Words>(words: &W, at: u64) -> Option<Deliveries> {
        let is_ordered = words.load(at + PART_AT) == Part::Group.code() | IS_ORDERED;
        is_ordered.then_some(Deliveries { group: at })
    }

    /// Byte offset of the root word.
    pub(super) fn root_at(self) -> u64 {
        self.group + TABLE_CURSOR_AT
    }

    pub(in crate::store) fn tree(self) -> Tree<ByDelivery> {
        Tree::new(self.root_at())
    }

    /// Where a pending stands or belongs, and its entry.
    fn place<W: Words>(self, words: &W, pending: u64) -> (Cursor<ByDelivery>, LeafEntry) {
        let (a, id) = (
            words.load(pending + DELIVERED_AT),
            id_of_block(words, pending),
        );
        let place = self
            .tree()
            .seek_key(words, a, |b| id_of_block(words, b) < id);
        (place, LeafEntry { a, b: pending })
    }

    /// Adds a pending, by the time that it has now.
    pub(super) fn insert(self, writer: &mut PoolWriter<'_, '_>, at: u64) -> Result<(), StoreError> {
        let (place, entry) = self.place(&*writer, at);
        self.tree().insert(writer, &place, entry)
    }

    /// Takes a pending out, before its time changes.
    pub(super) fn remove(self, writer: &mut PoolWriter<'_, '_>, at: u64) -> Result<(), StoreError> {
        let (place, _) = self.place(&*writer, at);
        self.tree().remove(writer, &place).map(drop)
    }

    /// Puts a copy of a pending in its place.
    pub(in crate::store) fn replace(
        self,
        writer: &mut PoolWriter<'_, '_>,
        copy: u64,
    ) -> Result<(), StoreError> {
        let (place, entry) = self.place(&*writer, copy);
        self.tree().replace(writer, &place, entry)
    }

    /// Frees a piece of the tree of a group in the trash. With the last one the group is like any other.
    pub(super) fn discard(self, writer: &mut PoolWriter<'_, '_>) -> Result<(), StoreError> {
        if self.tree().dismantle(writer, &mut |_, _| Ok(()))? {
            writer.store_apart(self.group + PART_AT, Part::Group.code())?;
        }
        Ok(())
    }
}

/// The pendings of a group by the time of their last delivery. Valid until the stream changes.
#[derive(Clone, Copy)]
pub struct DeliveryOrder<'a> {
    group: GroupRef<'a>,
    tree: Tree<ByDelivery>,
}

impl<'a> DeliveryOrder<'a> {
    /// All of them, beginning with the one that has waited longest.
    pub fn iter(&self) -> impl Iterator<Item = Pending<'a>> + use<'a> {
        let reader = self.group.reader;
        let mut cursor = self.tree.first(&reader);
        std::iter::from_fn(move || Some(Pending::read(&reader, cursor.take(&reader)?.b)))
    }

    /// The latest time of a delivery that is before `at_ms`.
    pub fn latest_before(&self, at_ms: u64) -> Option<u64> {
        let reader = &self.group.reader;
        let mut cursor = self.tree.seek(reader, |entry| entry.a < at_ms);
        let entry = cursor.prev(reader).then(|| cursor.entry(reader))??;
        Some(entry.a)
    }
}

impl<'a> GroupRef<'a> {
    /// The pendings by the time of their last delivery, if the group keeps that order
    /// ([`StreamEdit::order_by_delivery`]).
    pub fn delivery_order(&self) -> Option<DeliveryOrder<'a>> {
        let tree = Deliveries::of(&self.reader, self.at)?.tree();
        Some(DeliveryOrder { group: *self, tree })
    }
}

impl<'a> StreamEdit<'_, '_, 'a> {
    /// The pendings of a group by the time of their last delivery. The first call for a group sorts all of them. Counts
    /// no change.
    pub fn order_by_delivery(
        &mut self,
        group: &GroupRef<'a>,
    ) -> Result<DeliveryOrder<'a>, StoreError> {
        self.settle();
        if let Some(order) = group.delivery_order() {
            return Ok(order);
        }
        let writer = &mut self.change.writer;
        self.change
            .keyspace
            .raise_layout(writer.guard, VERSION_ARRAYS)?;
        let entry = |pending: Pending<'_>| LeafEntry {
            a: pending.delivered_ms,
            b: pending.at,
        };
        let mut entries: Vec<LeafEntry> = group.pending_from(StreamId::MIN).map(entry).collect();
        // The sort is stable, so those of one time stay in the order of their ids.
        entries.sort_by_key(|entry| entry.a);
        let mut build = Build::<ByDelivery>::default();
        for entry in entries {
            build.push(writer, entry)?;
        }
        let (root, deliveries) = (build.finish(writer)?, Deliveries { group: group.at });
        writer.store_apart(deliveries.root_at(), root)?;
        writer.store_apart(group.at + PART_AT, Part::Group.code() | IS_ORDERED)?;
        Ok(DeliveryOrder {
            group: *group,
            tree: deliveries.tree(),
        })
    }
}
