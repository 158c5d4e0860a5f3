//! The definitions of a cluster's search indexes. They merge like the other shared values, but have their own catalogue and file,
//! and the server exchanges them over client connections, which need no bus secret.
//!
//! The name of an entry is the number of the database in one byte, followed by the name of the index.

use super::catalogue::{Catalogue, Entry, Key, Kind};
use super::wire;
use crate::NodeId;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// The most dropped indexes that are remembered. All nodes forget the same ones: the oldest.
const DROPS_MAX: usize = 10_000;

/// The last change of each index.
#[derive(Default)]
pub struct IndexCatalogue {
    catalogue: Catalogue,
    digest: u64,
}

fn key_of(db: u8, name: &[u8]) -> Key {
    (Kind::Index, [&[db], name].concat().into())
}

impl IndexCatalogue {
    /// Equal for equal catalogues, and 0 for an empty one.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The last change of an index. After a drop it has no value.
    pub fn get(&self, db: u8, name: &[u8]) -> Option<&Entry> {
        self.catalogue.get(&key_of(db, name))
    }

    /// Defines or drops indexes at the node `origin`. Returns the new entries, for [`merge`](Self::merge) at other nodes.
    pub fn change<'n>(
        &mut self,
        changes: impl Iterator<Item = (u8, &'n [u8], Option<Bytes>)>,
        origin: NodeId,
        now_ms: u64,
    ) -> Vec<u8> {
        let mut new = Catalogue::default();
        for (db, name, value) in changes {
            let key = key_of(db, name);
            new.merge(
                &key,
                &self.catalogue.change(key.clone(), value, origin, now_ms),
            );
        }
        self.settle();
        wire::entries(&new)
    }

    /// Takes the entries that win. Returns the database and name of each, or `None` if the bytes are malformed.
    pub fn merge(&mut self, entries: &[u8]) -> Option<Vec<(u8, Vec<u8>)>> {
        let mut taken = Vec::new();
        for (key, entry) in wire::read_entries(entries)?.iter() {
            if let (Kind::Index, [db, name @ ..]) = (key.0, &key.1[..])
                && self.catalogue.merge(key, entry)
            {
                taken.push((*db, name.to_vec()));
            }
        }
        if !taken.is_empty() {
            self.settle();
        }
        Some(taken)
    }

    fn settle(&mut self) {
        self.catalogue.limit_deletions(DROPS_MAX);
        let entries = self.entries();
        self.digest = if entries.is_empty() {
            0
        } else {
            xxh3_64(&entries)
        };
    }

    /// All entries, for [`merge`](Self::merge) at another node.
    pub fn entries(&self) -> Vec<u8> {
        wire::entries(&self.catalogue)
    }

    /// The content of the catalogue's file.
    pub fn file(&self) -> Vec<u8> {
        wire::file(&self.entries())
    }

    /// The entries in a file; `None` if the file is damaged.
    pub fn entries_in(file: &[u8]) -> Option<Vec<u8>> {
        wire::read_file(file).map(|catalogue| wire::entries(&catalogue))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_forget_the_same_drops() {
        let origin = NodeId::parse(&[b'a'; 40]).unwrap();
        let (mut one, mut other) = (IndexCatalogue::default(), IndexCatalogue::default());
        let early = [(0, &b"dropped"[..], None), (0, b"kept", Some(Bytes::new()))];
        other.merge(&one.change(early.into_iter(), origin, 1));
        let names: Vec<_> = (0..DROPS_MAX).map(usize::to_be_bytes).collect();
        one.change(names.iter().map(|name| (0, &name[..], None)), origin, 2);
        one.merge(&other.entries());
        other.merge(&IndexCatalogue::entries_in(&one.file()).unwrap());
        assert_eq!(one.digest(), other.digest());
        assert!(other.get(0, b"dropped").is_none() && other.get(0, b"kept").is_some());
    }
}
