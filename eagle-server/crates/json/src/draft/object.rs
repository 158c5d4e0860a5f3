//! Changing objects. A member of a [wide](Wide) object stays in its leaf, so the index changes only with the names.

use super::{CHILD_BYTES_MAX, Draft, LEAF_BYTES, PIECE_BYTES_MAX, packed_len};
use crate::document::{Document, Pieces};
use crate::value::{
    self, BRANCH, Items, LINKS_BYTES, OBJECT, PAIR_BYTES, Value, WIDE, Wide, container, word,
};
use std::hash::{BuildHasher, RandomState};

const LEAF_MEMBERS_MAX: usize = 64;
const PAIRS_MAX: usize = 192;

/// The number of a leaf, and the hash of a name in it.
type Pair = [u8; PAIR_BYTES];

fn pair(leaf: u64, hash: u32) -> Pair {
    std::array::from_fn(|at| {
        if at < 8 {
            leaf.to_le_bytes()[at]
        } else {
            hash.to_le_bytes()[at - 8]
        }
    })
}

/// The child of a branch at `level` that has the pair.
fn way(pair: &Pair, level: usize) -> usize {
    usize::from(pair[8 + level / 2] >> (level % 2 * 4) & 15)
}

/// The bytes before a member, its value, and the bytes after it.
fn split<'i>(all: &'i [u8], name: &[u8]) -> Option<(&'i [u8], Value<'i>, &'i [u8])> {
    let mut items = Items::of(all);
    let value = items.named(name)?;
    let before = all.len() - items.rest.len() - packed_len(value) - packed_len(value::string(name));
    Some((&all[..before], value, items.rest))
}

/// The bytes before the last member, and that member.
fn split_last(all: &[u8]) -> (&[u8], &[u8]) {
    let (mut items, mut at) = (Items::of(all), 0);
    while items.member().is_some() && !items.rest.is_empty() {
        at = all.len() - items.rest.len();
    }
    all.split_at(at)
}

impl Draft<'_> {
    pub(super) fn seal_object(&mut self, count: usize, items: &[u8]) -> Vec<u8> {
        if items.len() <= PIECE_BYTES_MAX {
            return container(OBJECT, count, items);
        }
        let all = self.move_out(items, true, CHILD_BYTES_MAX);
        if all.len() <= PIECE_BYTES_MAX {
            return container(OBJECT, count, &all);
        }
        // The seed is random, so that no client can choose names with equal hashes.
        let mut wide = Wide {
            count: count as u64,
            seed: RandomState::new().hash_one(0),
            ..Wide::default()
        };
        let (mut items, mut pairs) = (Items::of(&all), Vec::with_capacity(count));
        while !items.rest.is_empty() {
            let (start, known, leaf) = (items.rest, pairs.len(), self.add_leaf(&mut wide));
            while pairs.len() - known < LEAF_MEMBERS_MAX
                && start.len() - items.rest.len() < LEAF_BYTES
                && let Some((name, _)) = items.member()
            {
                pairs.push(pair(leaf, wide.hash(name.body)));
            }
            self.put_leaf(
                leaf,
                &self.load(leaf),
                pairs.len() - known,
                &start[..start.len() - items.rest.len()],
            );
        }
        wide.index = self.add_index(&mut pairs, 0);
        wide.to_vec()
    }

    /// Appends an empty leaf.
    fn add_leaf(&mut self, wide: &mut Wide) -> u64 {
        let leaf = self.add(
            [
                &wide.last.to_le_bytes()[..],
                &[0; 8],
                &container(OBJECT, 0, &[]),
            ]
            .concat(),
        );
        match wide.last {
            0 => wide.first = leaf,
            last => self.put_word(last, 8, leaf),
        }
        wide.last = leaf;
        leaf
    }

    fn put_word(&mut self, number: u64, at: usize, word: u64) {
        let mut piece = self.piece(number).to_vec();
        piece[at..at + 8].copy_from_slice(&word.to_le_bytes());
        self.put(number, piece);
    }

    /// Stores a leaf with the links of `old` and these members.
    pub(super) fn put_leaf(&mut self, leaf: u64, old: &[u8], count: usize, items: &[u8]) {
        let mut items = std::borrow::Cow::from(items);
        for bytes_max in [CHILD_BYTES_MAX, 256, 32] {
            if items.len() > PIECE_BYTES_MAX {
                items = self.move_out(&items, true, bytes_max).into();
            }
        }
        self.put(
            leaf,
            [&old[..LINKS_BYTES], &container(OBJECT, count, &items)].concat(),
        );
    }

    fn add_index(&mut self, pairs: &mut [Pair], level: usize) -> u64 {
        if pairs.len() <= PAIRS_MAX || level == 8 {
            return self.add([&[0], pairs.as_flattened()].concat());
        }
        let mut children = [[0; 8]; 16];
        pairs.sort_unstable_by_key(|pair| way(pair, level));
        for group in pairs.chunk_by_mut(|one, next| way(one, level) == way(next, level)) {
            let at = way(&group[0], level);
            children[at] = self.add_index(group, level + 1).to_le_bytes();
        }
        self.add([&[BRANCH], children.as_flattened()].concat())
    }

    /// Adds a pair to a node of the index, or removes it. Returns the node's number afterwards; zero stands for an empty node.
    fn edit_index(&mut self, number: u64, level: usize, pair: Pair, adds: bool) -> u64 {
        if number == 0 {
            return self.add_index(&mut [pair], level);
        }
        let node = self.load(number);
        let mut pairs = Vec::new();
        if node[0] == BRANCH {
            let old = word(&node[1..], way(&pair, level));
            let new = self.edit_index(old, level + 1, pair, adds);
            if new != old {
                self.put_word(number, 1 + 8 * way(&pair, level), new);
            }
            if self.piece(number)[1..].iter().any(|byte| *byte != 0) {
                return number;
            }
        } else {
            pairs = node[1..].as_chunks().0.to_vec();
            match pairs.iter().position(|own| !adds && *own == pair) {
                Some(at) => _ = pairs.swap_remove(at),
                None => pairs.push(pair),
            }
        }
        if (1..=PAIRS_MAX).contains(&pairs.len()) {
            self.put(number, [&[0], pairs.as_flattened()].concat());
            return number;
        }
        self.changes.insert(number, None);
        if pairs.is_empty() {
            0
        } else {
            self.add_index(&mut pairs, level)
        }
    }

    fn free_index(&mut self, number: u64) {
        if let Some(node) = (number != 0)
            .then(|| self.take(number))
            .filter(|node| node[0] == BRANCH)
        {
            (0..16).for_each(|at| self.free_index(word(&node[1..], at)));
        }
    }

    pub(super) fn free_wide(&mut self, wide: Wide) {
        self.free_index(wide.index);
        let mut leaf = wide.first;
        while leaf != 0 {
            let piece = self.take(leaf);
            self.free(Value::of(&piece[LINKS_BYTES..]));
            leaf = word(&piece, 1);
        }
    }

    /// Appends a member with a new name and an imported value.
    pub fn add_member(&mut self, object: Value<'_>, name: &[u8], new: &[u8]) -> Vec<u8> {
        let member = [&value::string(name).to_vec(), new].concat();
        if object.tag != WIDE {
            return self.seal_object(object.count() + 1, &[object.items().rest, &member].concat());
        }
        let mut wide = Wide::of(object);
        let last = Value::of(&self.piece(wide.last)[LINKS_BYTES..]);
        if last.count() >= LEAF_MEMBERS_MAX || last.body.len() >= LEAF_BYTES {
            self.add_leaf(&mut wide);
        }
        let piece = self.load(wide.last);
        let last = Value::of(&piece[LINKS_BYTES..]);
        self.put_leaf(
            wide.last,
            &piece,
            last.count() + 1,
            &[last.items().rest, &member].concat(),
        );
        wide.index = self.edit_index(wide.index, 0, pair(wide.last, wide.hash(name)), true);
        wide.count += 1;
        wide.to_vec()
    }

    /// Removes a member, if there is one. With `swaps`, the last member takes its place.
    pub fn remove_member(
        &mut self,
        object: Value<'_>,
        name: &[u8],
        swaps: bool,
    ) -> Option<Vec<u8>> {
        if object.tag == OBJECT {
            let (before, old, after) = split(object.items().rest, name)?;
            let (middle, last) = if swaps {
                split_last(after)
            } else {
                (after, &[][..])
            };
            self.free(old);
            return Some(container(
                OBJECT,
                object.count() - 1,
                &[before, last, middle].concat(),
            ));
        }
        let mut wide = (object.tag == WIDE).then(|| Wide::of(object))?;
        let (leaf, _) = Document(self).find(wide, name)?;
        wide.index = self.edit_index(wide.index, 0, pair(leaf, wide.hash(name)), false);
        wide.count -= 1;
        // The leaf that ends up with one member less.
        let shorter = if swaps { wide.last } else { leaf };
        let (own, piece) = (self.load(leaf), self.load(shorter));
        let (members, shortened) = (
            Value::of(&own[LINKS_BYTES..]),
            Value::of(&piece[LINKS_BYTES..]),
        );
        let left = if shorter == leaf {
            Value::of(&self.remove_member(members, name, swaps)?)
                .items()
                .rest
                .to_vec()
        } else {
            let ((before, old, after), (left, last)) = (
                split(members.items().rest, name)?,
                split_last(shortened.items().rest),
            );
            let hash = wide.hash(Value::of(last).body);
            wide.index = self.edit_index(wide.index, 0, pair(shorter, hash), false);
            wide.index = self.edit_index(wide.index, 0, pair(leaf, hash), true);
            self.free(old);
            self.put_leaf(leaf, &own, members.count(), &[before, last, after].concat());
            left.to_vec()
        };
        match left.is_empty() {
            true => self.remove_leaf(&mut wide, shorter),
            false => self.put_leaf(shorter, &piece, shortened.count() - 1, &left),
        }
        if wide.first != wide.last {
            return Some(wide.to_vec());
        }
        self.free_index(wide.index);
        Some(match wide.first {
            0 => container(OBJECT, 0, &[]),
            only => self.take(only)[LINKS_BYTES..].to_vec(),
        })
    }

    fn remove_leaf(&mut self, wide: &mut Wide, leaf: u64) {
        let piece = self.take(leaf);
        let (previous, next) = (word(&piece, 0), word(&piece, 1));
        match previous {
            0 => wide.first = next,
            _ => self.put_word(previous, 8, next),
        }
        match next {
            0 => wide.last = previous,
            _ => self.put_word(next, 0, previous),
        }
    }
}
