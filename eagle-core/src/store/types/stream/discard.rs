//! Frees a stream, group or consumer from the trash in bounded steps.

use super::index::Index;
use super::order::Deliveries;
use super::producers::{self, Sorting};
use super::{PART_AT, Part, TABLE_AT, TABLE_CURSOR_AT, TREE_AT};
use crate::store::blocks::{Blob, PoolWriter};
use crate::store::dash::{WordsMut, walk};
use crate::store::error::StoreError;
use crate::store::trash;

/// Frees some of what a block refers to; whether nothing is left. Groups, consumers and producers go on the trash list
/// whose head is at `head_at`.
pub(in crate::store) fn step(
    writer: &mut PoolWriter<'_, '_>,
    head_at: u64,
    at: u64,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    if let Some(order) = Deliveries::of(writer, at) {
        order.discard(writer)?;
        return Ok(false);
    }
    let part = Part::of(writer, at);
    if part == Part::Producers {
        return producers_step(writer, at, freed);
    }
    if part == Part::Header
        && let Some(block) = producers::block_of(writer, at)
    {
        trash::push(writer, head_at, trash::TrashKind::Marked, block)?;
        writer.store_apart(at + PART_AT, Part::Header.code())?;
        return Ok(false);
    }
    let gone = Index::at(at + TREE_AT).dismantle(
        writer,
        &mut |writer: &mut PoolWriter<'_, '_>, block| {
            // A pending belongs to its group, not to its consumer.
            if part != Part::Consumer {
                *freed += 1;
                writer.free(block)?;
            }
            Ok(())
        },
    )?;
    if !gone || part == Part::Consumer {
        return Ok(gone);
    }
    walk::dismantle(
        writer,
        at + TABLE_AT,
        at + TABLE_CURSOR_AT,
        &mut |writer: &mut PoolWriter<'_, '_>, record| {
            *freed += 1;
            let reader = writer.reader();
            let block = Blob::read(&reader, record.blob()).value_word(&reader);
            trash::push(writer, head_at, trash::TrashKind::Marked, block)?;
            writer.free(record.blob())
        },
    )
}

/// Frees a piece of the trees of a block of producers; whether nothing is left.
fn producers_step(
    writer: &mut PoolWriter<'_, '_>,
    at: u64,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    for sorting in Sorting::ALL {
        let gone = sorting.tree(at).dismantle(writer, &mut |writer, entry| {
            if sorting == Sorting::Id {
                *freed += 1;
                writer.free(entry.b)?;
            }
            Ok(())
        })?;
        if !gone {
            return Ok(false);
        }
    }
    Ok(true)
}
