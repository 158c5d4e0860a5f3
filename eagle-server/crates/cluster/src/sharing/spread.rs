//! The state machine that brings a catalogue to all nodes. It uses no clock, file or socket.
//!
//! A transport sends the result of [`Spread::change`] to all nodes, and reports the entries and digests that it receives. It
//! exchanges all entries with a node that [is due](Spread::is_due). So a node that has missed a change gets it from any other.

use super::{Catalogue, Entry, Key, Version, wire};
use crate::NodeId;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

/// The pause before an exchange or a write is tried again.
pub const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long the answer of a node that must be asked counts. The node may lose its files, or be replaced by another server.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(60);
/// The most dropped indexes that are remembered. All nodes forget the same ones: the oldest.
const DROPS_MAX: usize = 10_000;

/// A key with its new value, or with `None` to delete it.
pub type Change = (Key, Option<Bytes>);

#[derive(Clone, Copy, PartialEq, Default)]
pub enum Subject {
    /// Users, libraries and settings. Nodes announce their digests on the bus.
    #[default]
    Values,
    /// Definitions of indexes, which need no bus secret. A node tells its digest only when it is asked.
    Indexes,
}

/// The last news of another node's catalogue.
#[derive(Clone, Copy, PartialEq)]
pub enum Contact {
    /// A command waits for the node's answer.
    Awaited,
    Digest(u64),
    /// The node has no such catalogue.
    Foreign,
    Failed,
}

#[derive(Clone, Default)]
pub struct Spread {
    subject: Subject,
    catalogue: Catalogue,
    /// The digest of indexes: the sum of the hashes of the entries.
    sum: u64,
    /// The digest of other values: the hash of all entries. It is computed when it is needed, and not for each change.
    hash: OnceLock<u64>,
    /// The length of all entries.
    bytes: usize,
    /// The dropped indexes, the oldest first.
    drops: BTreeSet<(Version, Key)>,
    contacts: BTreeMap<NodeId, (Contact, Instant)>,
}

impl Spread {
    pub fn new(subject: Subject) -> Spread {
        Spread {
            subject,
            ..Spread::default()
        }
    }

    pub fn catalogue(&self) -> &Catalogue {
        &self.catalogue
    }

    /// Equal for equal catalogues.
    pub fn digest(&self) -> u64 {
        match self.subject {
            Subject::Values => *self.hash.get_or_init(|| xxh3_64(&self.entries())),
            Subject::Indexes => self.sum,
        }
    }

    /// The entries that `changes` at this node, `origin`, would make, and the length that all entries would then have.
    pub(super) fn draft(
        &self,
        changes: Vec<Change>,
        origin: NodeId,
        now_ms: u64,
    ) -> (Catalogue, usize) {
        let (mut new, mut bytes) = (Catalogue::default(), self.bytes);
        for (key, value) in changes {
            if let Some(present) = self.catalogue.get(&key) {
                new.merge(&key, present);
            }
            bytes -= new.get(&key).map_or(0, |it| wire::entry_bytes(&key, it));
            bytes += wire::entry_bytes(&key, &new.change(key.clone(), value, origin, now_ms));
        }
        (new, bytes)
    }

    /// All entries, encoded.
    pub fn entries(&self) -> Vec<u8> {
        wire::entries(&self.catalogue)
    }

    /// Makes at least one change at this node, `origin`. Returns the new entries.
    pub fn change(&mut self, changes: Vec<Change>, origin: NodeId, now_ms: u64) -> Catalogue {
        let mut new = Catalogue::default();
        for (key, value) in changes {
            let former = self.catalogue.get(&key).cloned();
            let entry = self.catalogue.change(key.clone(), value, origin, now_ms);
            self.count(&key, former.as_ref(), Some(&entry));
            new.merge(&key, &entry);
        }
        self.forget_old_drops();
        new
    }

    /// Takes the entries that win, and returns their keys.
    pub fn merge(&mut self, theirs: &Catalogue) -> Vec<Key> {
        let mut taken = Vec::new();
        for (key, entry) in theirs.iter() {
            let former = self.catalogue.get(key).cloned();
            if self.catalogue.merge(key, entry) {
                self.count(key, former.as_ref(), Some(entry));
                taken.push(key.clone());
            }
        }
        if !taken.is_empty() {
            self.forget_old_drops();
        }
        taken
    }

    /// Keeps the length, the digest and the drops of indexes up to date, when an entry is replaced.
    fn count(&mut self, key: &Key, former: Option<&Entry>, new: Option<&Entry>) {
        let bytes = |entry: Option<&Entry>| entry.map_or(0, |it| wire::entry_bytes(key, it));
        self.bytes = self.bytes + bytes(new) - bytes(former);
        if self.subject != Subject::Indexes {
            self.hash.take();
            return;
        }
        let hash = |entry: &Entry| {
            let mut bytes = Vec::new();
            wire::put_entry(&mut bytes, key, entry);
            xxh3_64(&bytes)
        };
        let as_drop = |entry: &Entry| entry.value.is_none().then(|| (entry.version, key.clone()));
        if let Some(drop) = former.and_then(as_drop) {
            self.drops.remove(&drop);
        }
        self.drops.extend(new.and_then(as_drop));
        let others = self.sum.wrapping_sub(former.map_or(0, hash));
        self.sum = others.wrapping_add(new.map_or(0, hash));
    }

    fn forget_old_drops(&mut self) {
        while self.drops.len() > DROPS_MAX
            && let Some((_, key)) = self.drops.pop_first()
        {
            let former = self.catalogue.forget(&key);
            self.count(&key, former.as_ref(), None);
        }
    }

    pub fn note(&mut self, id: NodeId, contact: Contact, now: Instant) {
        self.contacts.insert(id, (contact, now));
    }

    pub fn contact(&self, id: &NodeId) -> Option<(Contact, Instant)> {
        self.contacts.get(id).copied()
    }

    /// Keeps the contacts for whose node and time `is_kept` holds.
    pub fn retain(&mut self, is_kept: impl Fn(&NodeId, Instant) -> bool) {
        self.contacts.retain(|id, (_, at)| is_kept(id, *at));
    }

    /// Whether a node has reported the entries that this one has.
    pub fn agrees(&self, id: &NodeId) -> bool {
        matches!(self.contact(id), Some((Contact::Digest(digest), _)) if digest == self.digest())
    }

    /// Whether to exchange entries with a node. In a cluster that has never had an index, no node asks for indexes.
    pub fn is_due(&self, id: &NodeId, now: Instant) -> bool {
        match self.contact(id) {
            contact if self.subject == Subject::Values => contact.is_some() && !self.agrees(id),
            _ if self.sum == 0 => false,
            None => true,
            Some((Contact::Foreign, at)) => now >= at + ANSWER_AGE_MAX,
            Some((_, at)) if self.agrees(id) => now >= at + ANSWER_AGE_MAX,
            Some((_, at)) => now >= at + RETRY_PAUSE,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sharing::Kind;

    #[test]
    fn nodes_forget_the_same_drops() {
        let origin = NodeId::parse(&[b'a'; 40]).unwrap();
        let key = |number: usize| (Kind::Index, Bytes::from(number.to_string()));
        let [mut one, mut other] = [Subject::Indexes; 2].map(Spread::new);
        let early = vec![(key(0), None), (key(1), Some(Bytes::new()))];
        other.merge(&one.change(early, origin, 1));
        let drops = (2..2 + DROPS_MAX).map(|number| (key(number), None));
        one.change(drops.collect(), origin, 2);
        one.merge(other.catalogue());
        other.merge(one.catalogue());
        assert_eq!(one.digest(), other.digest());
        assert!(other.catalogue.get(&key(0)).is_none() && other.catalogue.get(&key(1)).is_some());
    }
}
