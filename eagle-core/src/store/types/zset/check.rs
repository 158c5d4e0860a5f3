//! Checks large sorted sets: their members, and the tree of their order.

use std::borrow::Cow;
use std::collections::HashSet;

use super::dense;
use super::sorted::{Member, Ranks, Sorted, ZSET_HEADER_BYTES};
use crate::store::blocks::Blob;
use crate::store::btree::{LeafEntry, verify as tree};
use crate::store::checker::{Checker, Found, TreeWalk};
use crate::store::dash::{Words, verify};
use crate::store::encoding::score::order_key;
use crate::store::root::VERSION_COLLECTIONS;

impl Checker<'_> {
    /// Checks the dense sorted set in an entry's blob.
    pub(super) fn dense(&mut self, blob: &Blob) {
        self.needs_layout(VERSION_COLLECTIONS, blob.at());
        let set = dense::members(&self.reader, blob);
        let places = Vec::from_iter(set.iter().map(|(name, score)| (order_key(score), name)));
        if places.is_empty() || places.len() != set.len() || !places.is_sorted_by(|a, b| a < b) {
            self.fault(format!(
                "blob {:#x} is no proper dense sorted set",
                blob.at()
            ));
        }
    }

    /// Checks a large sorted set. `len` is the number of members that its entry implies; `None` for one in the trash,
    /// whose tree is freed first.
    pub(in crate::store) fn sorted(
        &mut self,
        header: u64,
        cursor_at: u64,
        len: Option<u64>,
    ) -> bool {
        if !self.reach(header, ZSET_HEADER_BYTES as u64) {
            return false;
        }
        let set = Sorted { header };
        let (root, whole) = (set.root(&self.reader), len.is_some());
        let mut order = TreeWalk {
            checker: self,
            entries: Vec::new(),
        };
        let tree = order.checker.reader.load(header + 32);
        let reader = order.checker.reader;
        tree::tree::<Ranks, _>(&reader, tree, whole, &mut order);
        let entries = order.entries;
        let Some(len) = len else {
            self.members_left(root, self.reader.load(cursor_at));
            return true;
        };
        let mut found = Found::default();
        verify::table(&self.reader, root, &mut found);
        let members: HashSet<u64> = found.records.iter().map(|record| record.blob()).collect();
        if entries.len() as u64 != len || entries.iter().any(|entry| !members.contains(&entry.b)) {
            self.fault(format!(
                "sorted set {header:#x}: {len} members noted, {} of other ones in order",
                entries.len()
            ));
            return true;
        }
        let found = self.members(root);
        if found != len {
            self.fault(format!(
                "sorted set {header:#x}: {len} members noted, {found} found"
            ));
        }
        let name = |entry: &LeafEntry| {
            let blob = Blob::read(&reader, entry.b);
            let plain = blob
                .compressed_name(&reader)
                .and_then(|name| reader.try_expand(name));
            plain.map_or(Cow::Borrowed(blob.key(&reader)), Cow::Owned)
        };
        let score = |entry: &LeafEntry| Member::read(&reader, entry.b).score(&reader);
        if !entries.is_sorted_by(|a, b| a.a < b.a || a.a == b.a && name(a) < name(b))
            || entries
                .iter()
                .any(|entry| entry.a != order_key(score(entry)))
        {
            self.fault(format!("sorted set {header:#x} is not in order"));
        }
        true
    }
}
