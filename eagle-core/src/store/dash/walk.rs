//! Walking a table: all records, a SCAN step, a random record, and taking a table apart.

use super::bucket::{BUCKET_BYTES, BUCKET_RECORDS, Group, Shape, Which};
use super::hash::{Hash, POSITION_BITS};
use super::layout::{Form, NodeRef, Record};
use super::table::{Homes, bucket};
use super::{Words, WordsMut, directory};
use crate::store::error::StoreError;

/// Draws before [`random`] falls back to a walk: a table is never so empty that these all fail by chance.
const DRAWS_MAX: u32 = 4096;

/// The groups of a node that is no directory, in hash order.
pub(super) fn groups(node: NodeRef) -> impl Iterator<Item = Group> {
    let (shape, count) = match node.form() {
        Form::Empty | Form::Directory => (Shape::Small, 0),
        Form::Small => (Shape::Small, 1),
        Form::Medium => (Shape::Medium, 1),
        Form::Buckets { log2 } => (Shape::Bucket, 1 << log2),
    };
    (0..count).map(move |i| match shape {
        Shape::Bucket => bucket(node, i),
        _ => Group {
            at: node.at(),
            shape,
        },
    })
}

/// Calls `visit` with the records of a group that `which` selects. It will read the blobs of those that `is_read`.
fn visit_group<W: Words>(
    words: &W,
    group: Group,
    which: Option<Which>,
    is_read: impl Fn(Record) -> bool,
    visit: &mut impl FnMut(Record),
) {
    let ctl = group.ctl(words);
    let set = which.map_or(group.shape.allocated(ctl), |which| {
        which.select(group.shape, ctl)
    });
    let mut found = [Record::from_raw(0); BUCKET_RECORDS as usize];
    let records = group.records(words, set, &mut found).iter().copied();
    words.will_read(records.clone().filter(|record| is_read(*record)));
    records.for_each(visit);
}

/// Prefetches the bucket that is `ahead` buckets behind the one at `at`, if that is still in the node.
#[inline]
fn prefetch_bucket<W: Words>(words: &W, node: NodeRef, at: u64, ahead: u64) {
    let at = at + ahead * BUCKET_BYTES;
    if matches!(node.form(), Form::Buckets { log2 } if at < node.at() + (BUCKET_BYTES << log2)) {
        prefetch_lines(words, at, BUCKET_BYTES);
    }
}

#[inline]
fn prefetch_lines<W: Words>(words: &W, at: u64, bytes: u64) {
    (0..bytes / 64).for_each(|line| words.will_load(at + 64 * line));
}

/// Prefetches what a walk of a table reads first. `root` may be out of date.
#[inline]
pub(crate) fn prefetch_start<W: Words>(words: &W, root: NodeRef) {
    let bytes = match root.form() {
        Form::Empty => 0,
        Form::Small | Form::Directory => 64,
        Form::Medium => 128,
        Form::Buckets { log2 } => BUCKET_BYTES << log2.min(1),
    };
    prefetch_lines(words, root.at(), bytes);
}

/// Calls `visit` with every record, in hash order of the buckets; stops early when it answers `false`.
pub(crate) fn for_each<W: Words>(words: &W, root: NodeRef, visit: &mut impl FnMut(Record) -> bool) {
    for_each_reading(words, root, |_| true, visit);
}

/// The same for a `visit` that reads only the blobs of the records that `is_read`.
pub(crate) fn for_each_reading<W: Words>(
    words: &W,
    root: NodeRef,
    is_read: impl Fn(Record) -> bool,
    visit: &mut impl FnMut(Record) -> bool,
) {
    let mut more = true;
    let mut node_visit = |node: NodeRef| {
        for group in groups(node) {
            if more {
                prefetch_bucket(words, node, group.at, 2);
                visit_group(words, group, None, &is_read, &mut |record| {
                    more = more && visit(record)
                });
            }
        }
        more
    };
    if root.form() != Form::Directory {
        node_visit(root);
        return;
    }
    let mut i = 0;
    while i < 1 << root.depth() {
        let node = NodeRef::from_raw(words.load(root.at() + 8 * i));
        if !node_visit(node) {
            return;
        }
        i += directory::span(root, node);
    }
}

/// Calls `visit` with all records of the bucket that `position` belongs to, and answers the first position of the
/// next bucket, or `None` after the last.
///
/// A walk that starts at zero and goes on where it was told visits every record that stays in the table at least
/// once, even if the table changes its form between the steps: what has been passed is always a range of
/// positions from zero, and a step visits at least all records from `position` up to the answer.
pub(crate) fn scan<W: Words>(
    words: &W,
    root: NodeRef,
    position: u64,
    visit: &mut impl FnMut(Record),
) -> Option<u64> {
    scan_reading(words, root, position, |_| true, visit)
}

/// The same for a `visit` that reads only the blobs of the records that `is_read`.
pub(crate) fn scan_reading<W: Words>(
    words: &W,
    root: NodeRef,
    position: u64,
    is_read: impl Fn(Record) -> bool,
    visit: &mut impl FnMut(Record),
) -> Option<u64> {
    let node = node_at(words, root, position);
    if node.form() == Form::Empty {
        return None;
    }
    let homes = Homes::of(node, position);
    prefetch_bucket(words, node, homes.native.at, 2);
    let native = homes.foreign.map(|_| Which::Native);
    visit_group(words, homes.native, native, &is_read, visit);
    if let Some(next) = homes.foreign {
        visit_group(words, next, Some(Which::Foreign), &is_read, visit);
    }
    after_bucket(node, position)
}

/// Scans members that are in no table, as if they were in one with `bucket_bits` bits for the bucket. So the scan can go on in a table.
/// Visits at least `count` members from `position` on, unless the end comes first. Returns the next position, or 0 after the last.
pub(crate) fn scan_flat<T>(
    mut left: Vec<(Hash, T)>,
    bucket_bits: u32,
    (position, count): (u64, usize),
    visit: impl FnMut(T),
) -> u64 {
    let shift = POSITION_BITS - bucket_bits;
    left.retain(|(hash, _)| hash.position() >= position);
    let mut buckets = Vec::from_iter(left.iter().map(|(hash, _)| hash.position() >> shift));
    let last = count.saturating_sub(1);
    let end = match last < buckets.len() {
        true => (*buckets.select_nth_unstable(last).1 + 1) << shift,
        false => 1 << POSITION_BITS,
    };
    left.retain(|(hash, _)| hash.position() < end);
    left.sort_by_key(|(hash, _)| hash.position() >> shift);
    left.into_iter().map(|(_, member)| member).for_each(visit);
    end % (1 << POSITION_BITS)
}

/// A cheaper step than [`scan`], for samples: it visits the records that lie in the bucket, whatever their home, and may leave out
/// those without the `meta` bits. So a walk can miss records if the table changes its form.
pub(crate) fn skim<W: Words>(
    words: &W,
    root: NodeRef,
    position: u64,
    meta: u8,
    visit: impl FnMut(Record),
) -> Option<u64> {
    let node = node_at(words, root, position);
    if node.form() == Form::Empty {
        return None;
    }
    let group = Homes::of(node, position).native;
    prefetch_bucket(words, node, group.at, 2);
    let set = group.shape.allocated(group.ctl(words)) & group.marked(words, meta);
    records(words, group, set).for_each(visit);
    after_bucket(node, position)
}

/// The first position of the next bucket; `None` after the last.
#[inline]
fn after_bucket(node: NodeRef, position: u64) -> Option<u64> {
    let shift = POSITION_BITS - bucket_bits(node);
    let next = ((position >> shift) + 1) << shift;
    (next >> POSITION_BITS == 0).then_some(next)
}

/// Whether a step of [`scan`] at `position` may visit records from before it: the table has shrunk, and `position` lies
/// inside a bucket.
pub(crate) fn may_repeat<W: Words>(words: &W, root: NodeRef, position: u64) -> bool {
    position.trailing_zeros() < POSITION_BITS - bucket_bits(node_at(words, root, position))
}

/// The node of records that `position` belongs to.
fn node_at<W: Words>(words: &W, root: NodeRef, position: u64) -> NodeRef {
    match root.form() {
        Form::Directory => NodeRef::from_raw(
            words.load(root.word_at(Hash::from_raw(position << (64 - POSITION_BITS)))),
        ),
        _ => root,
    }
}

/// The number of upper bits that the positions of one bucket of a node share.
fn bucket_bits(node: NodeRef) -> u32 {
    match node.form() {
        Form::Buckets { log2 } => node.depth() + log2,
        _ => 0,
    }
}

/// A place in a node that is no directory: the number of a group, and of a record in it.
#[derive(Clone, Copy)]
pub(crate) struct Spot {
    node: NodeRef,
    group: u32,
    index: u32,
}

impl Spot {
    /// The first place of a node.
    pub(crate) fn first(node: NodeRef) -> Spot {
        Spot {
            node,
            group: 0,
            index: 0,
        }
    }

    /// The records from this place to the end of the node.
    pub(crate) fn onward<W: Words>(self, words: &W) -> impl Iterator<Item = Record> {
        let mut passed = (1 << self.index) - 1;
        groups(self.node)
            .skip(self.group as usize)
            .flat_map(move |group| {
                let set = group.shape.allocated(group.ctl(words));
                records(words, group, set & !std::mem::take(&mut passed))
            })
    }

    /// The first place of the same node.
    pub(crate) fn rewound(self) -> Spot {
        Spot::first(self.node)
    }
}

/// The records of a group whose bits are in `set`, as far as they are still in use.
#[inline]
fn records<W: Words>(words: &W, group: Group, mut set: u32) -> impl Iterator<Item = Record> {
    let numbers = std::iter::from_fn(move || {
        let i = (set != 0).then(|| set.trailing_zeros())?;
        set &= set - 1;
        Some(i)
    });
    numbers.filter_map(move |i| group.record(words, i))
}

/// Byte offsets of the control words of a node; none if it is a directory.
pub(crate) fn controls(node: NodeRef) -> impl Iterator<Item = u64> {
    groups(node).map(|group| group.at)
}

/// A record drawn uniformly; `None` if the table is empty.
pub(crate) fn random<W: Words>(
    words: &W,
    root: NodeRef,
    rng: &mut dyn FnMut() -> u64,
) -> Option<Record> {
    if let Some((_, record)) = random_spot(words, root, rng) {
        return Some(record);
    }
    let mut first = None;
    for_each_reading(words, root, |_| false, &mut |record| {
        first = Some(record);
        false
    });
    first
}

/// A record drawn uniformly, and its place; `None` if the table is empty, or nearly so.
pub(crate) fn random_spot<W: Words>(
    words: &W,
    root: NodeRef,
    rng: &mut dyn FnMut() -> u64,
) -> Option<(Spot, Record)> {
    if root.form() == Form::Empty {
        return None;
    }
    for _ in 0..DRAWS_MAX {
        // A place is drawn uniformly among all places of all segments and refused if it is unused. A segment
        // that several directory words name counts only under the first.
        let draw = rng();
        let mut node = root;
        if root.form() == Form::Directory {
            let i = draw >> 32 & ((1 << root.depth()) - 1);
            node = NodeRef::from_raw(words.load(root.at() + 8 * i));
            if i & (directory::span(root, node) - 1) != 0 {
                continue;
            }
        }
        let number = match node.form() {
            Form::Buckets { log2 } => (draw as u32 >> 16) & ((1 << log2) - 1),
            _ => 0,
        };
        let Some(group) = (match node.form() {
            Form::Buckets { .. } => Some(bucket(node, number)),
            _ => groups(node).next(),
        }) else {
            continue;
        };
        let index = (draw as u32 & 0xffff) % group.shape.records();
        if group.shape.allocated(group.ctl(words)) & 1 << index != 0
            && let Some(record) = group.record(words, index)
        {
            let spot = Spot {
                node,
                group: number,
                index,
            };
            return Some((spot, record));
        }
    }
    None
}

/// Takes a table apart that nobody can reach any more, one node at a time: hands its records to `drop_record` and
/// frees the node. `cursor_at` is a word for the position in a directory, zero at first. Answers whether the
/// table is gone.
pub(crate) fn dismantle<M: WordsMut>(
    words: &mut M,
    root_at: u64,
    cursor_at: u64,
    drop_record: &mut impl FnMut(&mut M, Record) -> Result<(), StoreError>,
) -> Result<bool, StoreError> {
    let root = NodeRef::from_raw(words.load(root_at));
    if root.form() != Form::Directory {
        drop_node(words, root, drop_record)?;
        words.store(root_at, NodeRef::EMPTY.raw())?;
        return Ok(true);
    }
    let i = words.load(cursor_at);
    let node = NodeRef::from_raw(words.load(root.at() + 8 * i));
    drop_node(words, node, drop_record)?;
    let next = i + directory::span(root, node);
    if next >> root.depth() == 0 {
        words.store(cursor_at, next)?;
        return Ok(false);
    }
    words.free(root.at())?;
    words.store(root_at, NodeRef::EMPTY.raw())?;
    words.store(cursor_at, 0)?;
    Ok(true)
}

fn drop_node<M: WordsMut>(
    words: &mut M,
    node: NodeRef,
    drop_record: &mut impl FnMut(&mut M, Record) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    if node.form() == Form::Empty {
        return Ok(());
    }
    let mut records = Vec::new();
    for group in groups(node) {
        visit_group(words, group, None, |_| true, &mut |record| {
            records.push(record)
        });
    }
    for record in records {
        drop_record(words, record)?;
    }
    words.free(node.at())
}
