//! Checks streams: nodes, groups and consumers, and that every pending belongs to a group and to one of its
//! consumers.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::index::ById;
use super::node::NodeHead;
use super::order::{ByDelivery, Deliveries};
use super::producers::{self, Message, ProducersRef, Sorted, Sorting};
use super::{
    DELIVERED_AT, LEN_AT, PENDING_BYTES, Part, StreamId, TABLE_AT, TABLE_CURSOR_AT, TABLE_LEN_AT,
    TREE_AT, id_of_block,
};
use crate::store::blocks::Blob;
use crate::store::btree::{self, LeafEntry};
use crate::store::checker::{Checker, Found, TreeWalk};
use crate::store::dash::layout::NodeRef;
use crate::store::dash::{Words, verify};
use crate::store::root::VERSION_ARRAYS;
use crate::sync::scratch::ReadScope;

impl Checker<'_> {
    /// A stream that an entry refers to.
    pub(in crate::store) fn stream(&mut self, blob: &Blob) {
        let header = blob.value_word(&self.reader);
        if !self.part(header, Part::Header) {
            return;
        }
        if let Some(block) = producers::block_of(&self.reader, header)
            && self.part(block, Part::Producers)
        {
            let due = producers::due(&self.reader, header);
            self.producers(block, due);
            self.dues.extend(due.map(|due| (due, blob.at())));
        }
        let mut live = 0;
        let mut last = None;
        for node in self.nodes(header, true) {
            live += u64::from(node.0);
            if last.is_some_and(|last| last >= node.1) {
                self.fault(format!(
                    "stream {header:#x}: node {} does not ascend",
                    node.1
                ));
            }
            last = Some(node.2);
        }
        let len = self.reader.load(header + LEN_AT);
        if live != len {
            self.fault(format!(
                "stream {header:#x}: {len} entries noted, {live} found"
            ));
        }
        for (_, group) in self.names(header, 0, true) {
            self.group(group);
        }
    }

    /// A stream, group or consumer in the trash, which may be half gone.
    pub(in crate::store) fn trashed_stream(&mut self, at: u64) -> bool {
        let part = Part::of(&self.reader, at);
        if !self.part(at, part) {
            return false;
        }
        match part {
            Part::Header => {
                self.nodes(at, false);
                if let Some(block) = producers::block_of(&self.reader, at) {
                    self.trashed_stream(block);
                }
            }
            Part::Producers => {
                for sorting in Sorting::ALL {
                    self.messages(at, sorting, false);
                }
                return true;
            }
            Part::Group => drop(self.pendings(at, false)),
            // The pendings are the group's, and may be gone.
            Part::Consumer => drop(self.tree(at, false)),
        }
        if part != Part::Consumer {
            let cursor = match self.deliveries(at, false) {
                Some(_) => 0,
                None => self.reader.load(at + TABLE_CURSOR_AT),
            };
            for (_, inner) in self.names(at, cursor, false) {
                match part {
                    Part::Header => drop(self.trashed_stream(inner)),
                    // Its tree refers to pendings that are reached, or gone.
                    _ => {
                        self.part(inner, Part::Consumer);
                        self.tree(inner, false);
                    }
                }
            }
        }
        true
    }

    /// A block of producers whose stream is `due`: all trees have the same messages, each tree in its order.
    fn producers(&mut self, at: u64, due: Option<u64>) {
        let reader = self.reader;
        let [by_name, by_producer, by_id] = Sorting::ALL.map(|sorting| {
            let entries = self.messages(at, sorting, true);
            let read = |entry: &LeafEntry| Message::read(&reader, entry.b);
            let place = |entry: &LeafEntry| (entry.a, sorting.rest(&read(entry)));
            let is_filed = |entry: &LeafEntry| entry.a == sorting.first_word(&reader, &read(entry));
            if !entries.iter().all(is_filed) || !entries.is_sorted_by(|a, b| place(a) < place(b)) {
                self.fault(format!(
                    "producers {at:#x}: the order by {sorting:?} is wrong"
                ));
            }
            BTreeSet::from_iter(entries.iter().map(|entry| entry.b))
        });
        if by_name != by_id || by_producer != by_id {
            self.fault(format!(
                "producers {at:#x}: the trees have different messages"
            ));
        }
        let all = ProducersRef { reader, at };
        let names = BTreeSet::from_iter(by_id.iter().map(|b| Message::read(&reader, *b).producer));
        if names.len() as u64 != all.producer_count() {
            self.fault(format!("producers {at:#x}: their number is wrong"));
        }
        let first = all.first_end();
        if due.is_some() != first.is_some() || due > first {
            self.fault(format!(
                "producers {at:#x} are due {due:?}, their first message {first:?}"
            ));
        }
    }

    /// The entries of a tree of messages.
    fn messages(&mut self, at: u64, sorting: Sorting, whole: bool) -> Vec<LeafEntry> {
        let reader = self.reader;
        let mut found = TreeWalk {
            checker: self,
            entries: Vec::new(),
        };
        let root = reader.load(sorting.root_at(at));
        btree::verify::tree::<Sorted, _>(&reader, root, whole, &mut found);
        let entries = found.entries;
        if sorting == Sorting::Id {
            for entry in &entries {
                self.reach(entry.b, Blob::read(&reader, entry.b).len());
            }
        }
        entries
    }

    fn group(&mut self, group: u64) {
        if !self.part(group, Part::Group) {
            return;
        }
        let pendings = self.pendings(group, true);
        if let Some(order) = self.deliveries(group, true) {
            let reader = self.reader;
            let place = |entry: &LeafEntry| (entry.a, id_of_block(&reader, entry.b));
            let is_right = |entry: &LeafEntry| {
                pendings.contains_key(&entry.b) && entry.a == reader.load(entry.b + DELIVERED_AT)
            };
            if order.len() != pendings.len()
                || !order.iter().all(is_right)
                || !order.is_sorted_by(|a, b| place(a) < place(b))
            {
                self.fault(format!(
                    "group {group:#x}: its order of deliveries is wrong"
                ));
            }
        }
        let mut owned: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (&at, &consumer) in &pendings {
            owned.entry(consumer).or_default().push(at);
        }
        for (blob, consumer) in self.names(group, 0, true) {
            if !self.part(consumer, Part::Consumer) {
                continue;
            }
            let own = self.tree(consumer, true);
            self.counted(consumer, &own);
            let mut own: Vec<u64> = own.iter().map(|entry| entry.b).collect();
            own.sort_unstable();
            let mut noted = owned.remove(&blob).unwrap_or_default();
            noted.sort_unstable();
            if noted != own {
                self.fault(format!(
                    "consumer {consumer:#x} and its group disagree on what is pending"
                ));
            }
        }
        if !owned.is_empty() {
            self.fault(format!("group {group:#x} has pendings of nobody"));
        }
    }

    fn part(&mut self, at: u64, part: Part) -> bool {
        if Part::of(&self.reader, at) != part {
            self.fault(format!("block {at:#x} is no {part:?}"));
            return false;
        }
        self.reach(at, part.bytes())
    }

    /// The nodes of a stream: entries that live, and the first and last id.
    fn nodes(&mut self, header: u64, whole: bool) -> Vec<(u32, StreamId, StreamId)> {
        let mut all = Vec::new();
        for entry in self.tree(header, whole) {
            let _scope = ReadScope::begin();
            let head = NodeHead::read(&self.reader, entry.b);
            self.reach(entry.b, head.stored_bytes() as u64);
            if entry.a != head.first.ms {
                self.fault(format!("node {:#x} is filed under {}", entry.b, entry.a));
            }
            if let Some(body) = head.compressed(&self.reader)
                && !self.compressed_chunk(head.at, body, whole)
            {
                continue;
            }
            let node = head.open(&self.reader);
            let (mut live, mut deleted, mut before) = (0, 0, None);
            for entry in node.entries() {
                *if entry.deleted {
                    &mut deleted
                } else {
                    &mut live
                } += 1;
                if before.is_some_and(|before| before >= entry.id) || entry.id < node.first {
                    self.fault(format!("node {:#x}: {} is out of order", node.at, entry.id));
                }
                before = Some(entry.id);
            }
            if (live, deleted) != (node.state.live, node.state.deleted) {
                self.fault(format!(
                    "node {:#x}: {live} live and {deleted} deleted entries found, {:?} noted",
                    node.at, node.state
                ));
            }
            all.push((live, node.first, node.last()));
        }
        all
    }

    /// The pendings of a group, and the blob of each one's consumer.
    fn pendings(&mut self, group: u64, whole: bool) -> HashMap<u64, u64> {
        let mut all = HashMap::new();
        let entries = self.tree(group, whole);
        if whole {
            self.counted(group, &entries);
        }
        for entry in entries {
            self.reach(entry.b, PENDING_BYTES);
            all.insert(entry.b, self.reader.load(entry.b + 32));
        }
        all
    }

    /// The entries of a group's order of deliveries, if the block is a group that has one.
    fn deliveries(&mut self, at: u64, whole: bool) -> Option<Vec<LeafEntry>> {
        let reader = self.reader;
        let Some(order) = Deliveries::of(&reader, at) else {
            // Without the tree, its root word is the cursor at which the reaper will begin.
            if whole && reader.load(at + TABLE_CURSOR_AT) != 0 {
                self.fault(format!("group {at:#x} is in use, but has a trash cursor"));
            }
            return None;
        };
        let root = reader.load(order.root_at());
        self.needs_layout(VERSION_ARRAYS, at);
        let mut found = TreeWalk {
            checker: self,
            entries: Vec::new(),
        };
        btree::verify::tree::<ByDelivery, _>(&reader, root, whole, &mut found);
        Some(found.entries)
    }

    /// The entries of the tree of a stream, group or consumer.
    fn tree(&mut self, owner: u64, whole: bool) -> Vec<LeafEntry> {
        let mut found = TreeWalk {
            checker: self,
            entries: Vec::new(),
        };
        let reader = found.checker.reader;
        btree::verify::tree::<ById, _>(&reader, reader.load(owner + TREE_AT), whole, &mut found);
        found.entries
    }

    /// Compares the number of pendings with the number noted, and checks that their ids ascend.
    fn counted(&mut self, owner: u64, entries: &[LeafEntry]) {
        let len = self.reader.load(owner + LEN_AT);
        if len != entries.len() as u64 {
            self.fault(format!(
                "block {owner:#x}: {len} pendings noted, {} found",
                entries.len()
            ));
        }
        let id = |entry: &LeafEntry| {
            let [ms, seq] = [0, 8].map(|word| self.reader.load(entry.b + word));
            StreamId::new(ms, seq)
        };
        if !entries.is_sorted_by(|a, b| id(a) < id(b)) {
            self.fault(format!("block {owner:#x}: pendings do not ascend"));
        }
    }

    /// The groups of a stream or consumers of a group: blob and block of each.
    fn names(&mut self, owner: u64, cursor: u64, counted: bool) -> Vec<(u64, u64)> {
        let mut found = Found::default();
        let root = NodeRef::from_raw(self.reader.load(owner + TABLE_AT));
        verify::table_from(&self.reader, root, cursor, &mut found);
        self.found(&mut found);
        let len = self.reader.load(owner + TABLE_LEN_AT);
        if counted && len != found.records.len() as u64 {
            self.fault(format!(
                "block {owner:#x}: {len} names noted, {} found",
                found.records.len()
            ));
        }
        let mut all = Vec::new();
        for record in found.records {
            let blob = Blob::read(&self.reader, record.blob());
            self.reach(record.blob(), blob.len());
            all.push((record.blob(), blob.value_word(&self.reader)));
        }
        all
    }
}
