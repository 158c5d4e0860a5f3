//! The reaper: frees what is in the [trash](super::trash), in transactions of bounded size.
//!
//! Large values found in a root array are pushed on the same list, so that each is freed in bounded steps of its own.

use super::blocks::{Blob, PoolWriter, WriterState};
use super::btree::Tree;
use super::change::Change;
use super::dash::layout::Record;
use super::dash::{Words, WordsMut, walk};
use super::error::StoreError;
use super::field_index::{Dues, index_of, tree_at};
use super::keyspace::{Keyspace, Worker};
use super::locks::Access;
use super::root::{self, TRASH_LISTS};
use super::trash::{TrashKind, Trashed, follow, push};
use super::view::View;
use super::{SLOTS, Steps, types};
use crate::pmem::Offset;

/// About how many blocks one transaction of the reaper frees.
const REAP_BLOCKS: usize = 256;

/// What is left of the trash after a step of the reaper.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrashLeft {
    /// Nothing that can be freed now. Writers or snapshots may still hold something.
    Nothing,
    /// Another reaper is freeing the rest.
    ToOthers,
    More,
    /// More, but there is no room for the log of a step.
    NoRoom,
}

impl Keyspace {
    /// Frees some of what large removals (FLUSHDB, DEL of a large hash) have left behind, about `budget` blocks at
    /// most; whether there is more to do.
    pub fn reap_step(&self, worker: &mut Worker, budget: usize) -> bool {
        matches!(
            self.reap(worker, budget),
            TrashLeft::More | TrashLeft::NoRoom
        )
    }

    /// Like [`Keyspace::reap_step`], and returns what is left.
    pub fn reap(&self, worker: &mut Worker, budget: usize) -> TrashLeft {
        // Eviction asks before each key, and mostly there is none.
        if !self.has_trash() {
            return TrashLeft::Nothing;
        }
        let first = worker.trash_list;
        let (mut freed, mut left) = (0, TrashLeft::Nothing);
        for list in (0..TRASH_LISTS).map(|i| (first + i) % TRASH_LISTS) {
            let head_at = root::trash_at(self.root(), list);
            loop {
                let guard = self.pin();
                if self.reader(&guard).load(head_at) == 0 {
                    break;
                }
                if freed >= budget {
                    return TrashLeft::More;
                }
                // Skip a list that a writer or another reaper has locked.
                let _lock = match self.try_lock_trash(list) {
                    Ok(lock) => lock,
                    Err(is_reaped) => {
                        if is_reaped {
                            left = TrashLeft::ToOthers;
                        }
                        break;
                    }
                };
                let locks = self.slots().lock(Access::LockFree);
                let mut state = WriterState::new(self.pool().begin(&mut worker.lane, &guard));
                state.tx.use_reserve(true);
                let mut writer = PoolWriter {
                    state: &mut state,
                    locks: &locks,
                    pool: self.pool(),
                    guard: &guard,
                    hasher: self.hasher(),
                    dictionaries: &self.compression.dictionaries,
                    shrinker: None,
                };
                let is_held = |array| self.is_in_snapshot(array);
                let blocks_min = REAP_BLOCKS.min(budget - freed);
                let Ok((blocks, keys)) = step(&mut writer, head_at, blocks_min, &is_held) else {
                    // The log has no room; dropping the transaction undoes the step. Try again later.
                    return TrashLeft::NoRoom;
                };
                state.tx.commit();
                self.note_reaped(keys);
                freed += blocks;
                if blocks == 0 {
                    break;
                }
            }
        }
        left
    }
}

impl View<'_> {
    /// Ends a command of a [series](View::begin_steps). The caller must not roll back to a savepoint inside the series afterwards, and must
    /// not use a value that it has read since the series began: the value's block may be reused.
    #[inline]
    pub fn end_step(&mut self, steps: &mut Steps) {
        self.end_step_with(steps, free_own);
    }
}

/// Frees a piece of the value on top of a trash list, if the change's own transaction has created that value. Returns whether it has freed
/// anything. The work is at most that of creating the value, and a long transaction can then reuse the blocks.
fn free_own(change: &mut Change<'_, '_>, list: usize) -> Result<bool, StoreError> {
    let (writer, head_at) = (
        &mut change.writer,
        root::trash_at(change.keyspace.root(), list),
    );
    let is_own = follow(writer, writer.load(head_at)).is_some_and(|(kind, node, _)| {
        kind.value_type(writer, node).is_some()
            && writer.state.tx.has_allocated(Offset::from_raw(node))
    });
    Ok(is_own && step(writer, head_at, 1, &|_| true)?.0 > 0)
}

/// Frees about `blocks_min` blocks of the list at `head_at`, or all if there are fewer; at most a segment's worth
/// more. Stops at a root array that `is_held` by a snapshot. Returns the number of blocks freed, where zero means
/// that nothing can be freed now, and the number of keys of flushed databases among them.
fn step(
    writer: &mut PoolWriter<'_, '_>,
    head_at: u64,
    blocks_min: usize,
    is_held: &dyn Fn(u64) -> bool,
) -> Result<(usize, u64), StoreError> {
    let (mut freed, mut keys) = (0, 0);
    while freed < blocks_min {
        let Some((kind, node, next)) = follow(writer, writer.load(head_at)) else {
            break;
        };
        if kind == TrashKind::Database && is_held(node) {
            break;
        }
        let gone = match kind.value_type(writer, node) {
            Some(value_type) => {
                // Only damage leaves a node of an unknown type. The node stays, and the checker reports it.
                let Some(of_type) = types::find(value_type) else {
                    break;
                };
                (of_type.discard)(writer, Trashed { at: node, head_at }, &mut freed)?
            }
            None if kind == TrashKind::Slot => {
                dues(writer, node + 8, &mut freed)?
                    && walk::dismantle(writer, node, node + 24, &mut |writer, record| {
                        (freed, keys) = (freed + 1, keys + 1);
                        drop_entry(writer, head_at, record)
                    })?
            }
            None => array(writer, head_at, node, blocks_min, (&mut freed, &mut keys))?,
        };
        freed += 1;
        // If the node has pushed a collection found inside it, that is on top now and is freed first. The node is
        // unlinked later.
        if gone && writer.load(head_at) == node | kind.code() {
            writer.store_apart(head_at, next)?;
            writer.free(node)?;
        }
    }
    Ok((freed, keys))
}

/// Frees a piece of a tree of due times; whether all is gone. What it refers to is freed elsewhere.
fn dues(
    writer: &mut PoolWriter<'_, '_>,
    tree_at: u64,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    let tree = Tree::<Dues>::new(tree_at);
    if tree.is_empty(writer) {
        return Ok(true);
    }
    *freed += 1;
    tree.dismantle(writer, &mut |_, _| Ok(()))
}

/// Frees a piece of the index of expiring fields that belongs to a root array; whether it is gone.
fn index(
    writer: &mut PoolWriter<'_, '_>,
    node: u64,
    blocks_min: usize,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    let Some(index) = index_of(writer, node) else {
        return Ok(true);
    };
    let mut slot = writer.load(index);
    while slot < SLOTS as u64 && *freed < blocks_min {
        if dues(writer, tree_at(index, slot as u16), freed)? {
            slot += 1;
        }
    }
    writer.store_apart(index, slot)?;
    if slot < SLOTS as u64 {
        return Ok(false);
    }
    writer.store_apart(root::index_at(node), 0)?;
    writer.free(index)?;
    *freed += 1;
    Ok(true)
}

/// Frees some slots of a root array; whether all are gone.
fn array(
    writer: &mut PoolWriter<'_, '_>,
    head_at: u64,
    node: u64,
    blocks_min: usize,
    (freed, keys): (&mut usize, &mut u64),
) -> Result<bool, StoreError> {
    if !index(writer, node, blocks_min, freed)? {
        return Ok(false);
    }
    let definitions = writer.load(root::definitions_at(node));
    if definitions != 0 {
        writer.store_apart(root::definitions_at(node), 0)?;
        writer.free(definitions)?;
    }
    for word_at in root::index_tables_at(node) {
        let header = writer.load(word_at);
        if header != 0 {
            writer.store_apart(word_at, 0)?;
            push(writer, head_at, TrashKind::Collection, header)?;
        }
    }
    let (slot_cursor_at, directory_cursor_at) = (node + 8, node + 16);
    let mut slot = writer.load(slot_cursor_at);
    while slot < SLOTS as u64 && *freed < blocks_min {
        let slot_at = root::slot_at(node, slot as u16);
        if writer.load(slot_at) != 0 {
            let gone = walk::dismantle(
                writer,
                slot_at,
                directory_cursor_at,
                &mut |writer, record| {
                    *freed += 1;
                    *keys += 1;
                    drop_entry(writer, head_at, record)
                },
            )?;
            *freed += 1;
            if !gone {
                break;
            }
        }
        slot += 1;
    }
    writer.store_apart(slot_cursor_at, slot)?;
    Ok(slot == SLOTS as u64)
}

fn drop_entry(
    writer: &mut PoolWriter<'_, '_>,
    head_at: u64,
    record: Record,
) -> Result<(), StoreError> {
    let reader = writer.reader();
    let blob = Blob::read(&reader, record.blob());
    if let Some(kind) = TrashKind::of(&blob) {
        push(writer, head_at, kind, blob.value_word(&reader))?;
    }
    writer.free(record.blob())
}
