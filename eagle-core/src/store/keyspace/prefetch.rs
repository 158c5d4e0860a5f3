//! Prefetching: brings into the cache what the next commands will read, for several keys at once.
//!
//! A look-up is a chain of loads, and each of them misses the cache once the table is larger than it: the slot's
//! words, the control word of a bucket, the record, the blob. One after the other they cost most of the time of a
//! GET. Chains of different keys do not depend on each other, so all advance together: each step asks for the memory
//! of the next step for all keys, and when the last key has asked, the memory of the first has arrived.
//!
//! ```text
//!   1  hash, slot        -> slot words, slot lock
//!   2  root word         -> directory word
//!   3  node              -> control words and fingerprints of both home buckets
//!   4  fingerprints      -> records
//!   5  record            -> blob; for a key that will be changed, also the allocation bit of the blob's block
//!   6  blob's header     -> the rest of the blob, up to a limit
//! ```
//!
//! A large hash, set or sorted set has a table of its own. Its members are prefetched the same way from step 2 on,
//! once the key's blob has said where the root word is.
//!
//! If the same key comes several times in a row (a queue, a counter), only the first is prefetched; the others take
//! over its slot and hash.
//!
//! Prefetching decides nothing and keeps nothing of what it reads, so it needs neither lock nor validation. The idea
//! for a server of this kind is that of DLHT (HPDC'24) and of Valkey 8.

use smallvec::SmallVec;

use super::{Guard, Keyspace};
use crate::pmem::try_undamaged;
use crate::store::blocks::{Blob, Reader};
use crate::store::dash::bucket::{Group, Shape};
use crate::store::dash::hash::Hash;
use crate::store::dash::layout::{Form, NodeRef, Record};
use crate::store::dash::{Words, table};
use crate::store::entry::Encoding;
use crate::store::hashed_key::{HashedKey, HashedKeys};
use crate::store::{key_slot, root};
use crate::text::same::is_same;

/// Keys that are prefetched together. More would evict each other from the first-level cache.
pub const PREFETCH_MAX: usize = 16;

/// Members are not prefetched if all keys together would have fewer: those are mostly in the cache anyway.
const MEMBERS_MIN: u64 = 2048;

/// The most bytes of a blob that are prefetched. The processor notices by itself that a longer one is read in order.
const BLOB_BYTES_MAX: u64 = 512;

const CACHE_LINE_BYTES: u64 = 64;

/// What the keys are prefetched for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Intent {
    Read,
    /// Also prefetches what is needed to free the keys' present blobs.
    Change,
}

/// The look-up of a key, or of a member of a collection, as far as it has come.
#[derive(Clone, Copy)]
struct Chain {
    hash: Hash,
    /// Where the word is that names the node: the root word of a table, or a word of its directory.
    at: u64,
    node: NodeRef,
    /// Where the first candidate records are, or zero.
    records: [u64; 2],
}

type Chains = SmallVec<Chain, PREFETCH_MAX>;

impl Chain {
    fn new(hash: Hash, at: u64) -> Chain {
        Chain {
            hash,
            at,
            node: NodeRef::EMPTY,
            records: [0; 2],
        }
    }

    /// Prefetches the rest of the first candidate's blob, whose first cache line has been prefetched.
    fn prefetch_rest(&self, reader: &Reader<'_>) {
        if self.records[0] == 0 {
            return;
        }
        let at = Record::from_raw(reader.load(self.records[0])).blob();
        let end = at + Blob::bytes_by_header(reader.load(at & !7)).min(BLOB_BYTES_MAX);
        let mut line = (at | (CACHE_LINE_BYTES - 1)) + 1;
        while line < end {
            reader.prefetch(line);
            line += CACHE_LINE_BYTES;
        }
    }

    /// The header of the large collection that the key probably holds. The first two words of every such header are
    /// the root word and the number of members.
    fn collection(&self, reader: &Reader<'_>) -> Option<u64> {
        let records = self.records.into_iter().filter(|at| *at != 0);
        let mut blobs = records.map(|at| Record::from_raw(reader.load(at)).blob());
        blobs.find_map(|at| {
            let blob = Blob::read(reader, at);
            let has_table = matches!(
                blob.encoding(),
                Encoding::Hashtable | Encoding::HashtableEx | Encoding::Skiplist
            );
            has_table.then(|| blob.value_word(reader))
        })
    }
}

impl Keyspace {
    /// Brings into the cache what a look-up of each of `keys` reads. Only the first [`PREFETCH_MAX`] keys count.
    pub fn prefetch(&self, guard: &Guard, db: u8, keys: &[&[u8]]) {
        let keys = keys.iter().map(|key| (*key, None));
        self.prefetch_known(guard, db, keys, &mut HashedKeys::default());
    }

    /// Like [`Keyspace::prefetch`], also for one member of each key's collection. Adds the slots and hashes of the
    /// keys to `known`.
    pub fn prefetch_known<'k>(
        &self,
        guard: &Guard,
        db: u8,
        keys: impl Iterator<Item = (&'k [u8], Option<&'k [u8]>)>,
        known: &mut HashedKeys,
    ) {
        self.prefetch_for(Intent::Read, guard, db, keys, known);
    }

    /// Like [`Keyspace::prefetch_known`], for reading or for changing.
    pub fn prefetch_for<'k>(
        &self,
        intent: Intent,
        guard: &Guard,
        db: u8,
        keys: impl Iterator<Item = (&'k [u8], Option<&'k [u8]>)>,
        known: &mut HashedKeys,
    ) {
        let reader = self.reader(guard);
        let Some(array) = self.array(&reader, db) else {
            return;
        };
        let mut chains = Chains::new();
        // Each with the index of its key's chain.
        let mut members: SmallVec<(usize, &[u8]), PREFETCH_MAX> = SmallVec::new();
        let mut last: Option<HashedKey<'_>> = None;
        for (key, member) in keys.take(PREFETCH_MAX) {
            if let Some(last) = last.filter(|last| is_same(last.key(), key)) {
                known.push(key, last.slot(), last.hash());
            } else {
                let slot = key_slot(key);
                let at = root::slot_at(array, slot);
                reader.prefetch(at);
                self.slots().prefetch(slot);
                let hash = self.hasher().hash(key);
                known.push(key, slot, hash);
                last = Some(HashedKey::new(key, slot, hash));
                chains.push(Chain::new(hash, at));
            }
            if let Some(member) = member {
                members.push((chains.len() - 1, member));
            }
        }
        // It would wait for the disk, for one key after the other.
        if self.is_paging() {
            return;
        }
        // Damage must fail only the request that needs it.
        let _ = try_undamaged(|| {
            // A small collection is replaced as a whole when a member changes.
            follow(&reader, &mut chains, intent);
            if intent == Intent::Read || !members.is_empty() {
                chains.iter().for_each(|chain| chain.prefetch_rest(&reader));
            }
            if !members.is_empty() {
                self.prefetch_members(&reader, db, &chains, &members, intent);
            }
        });
    }

    /// Prefetches these keys, at most [`PREFETCH_MAX`], whose hashes are known.
    #[inline(never)]
    fn prefetch_wave(&self, intent: Intent, guard: &Guard, db: u8, keys: &[HashedKey<'_>]) {
        let reader = self.reader(guard);
        let Some(array) = self.array(&reader, db).filter(|_| !self.is_paging()) else {
            return;
        };
        let mut chains = Chains::new();
        for key in keys {
            let at = root::slot_at(array, key.slot());
            reader.prefetch(at);
            self.slots().prefetch(key.slot());
            chains.push(Chain::new(key.hash(), at));
        }
        let _ = try_undamaged(|| {
            follow(&reader, &mut chains, intent);
            if intent == Intent::Read {
                chains.iter().for_each(|chain| chain.prefetch_rest(&reader));
            }
        });
    }

    /// Prefetches the next keys of a row whenever all that were prefetched have been looked up.
    #[inline]
    pub(in crate::store) fn look_ahead(
        &self,
        intent: Intent,
        guard: &Guard,
        db: u8,
        row: &[HashedKey<'_>],
    ) {
        if !row.is_empty() && row.len().is_multiple_of(PREFETCH_MAX) {
            self.prefetch_wave(intent, guard, db, &row[..PREFETCH_MAX]);
        }
    }

    /// Prefetches the first keys of a row: as many as leave a multiple of [`PREFETCH_MAX`].
    pub(in crate::store) fn begin_row(
        &self,
        intent: Intent,
        guard: &Guard,
        db: u8,
        row: &[HashedKey<'_>],
    ) {
        match row.len() % PREFETCH_MAX {
            0 => self.look_ahead(intent, guard, db, row),
            first => self.prefetch_wave(intent, guard, db, &row[..first]),
        }
    }

    /// Computes the slot and hash of a key, and prefetches the slot's lock: a command takes the locks of all its keys
    /// at once.
    #[inline]
    pub fn know_in_row<'k>(&self, key: &'k [u8]) -> HashedKey<'k> {
        let known = self.know(key);
        self.slots().prefetch(known.slot());
        known
    }

    #[inline(never)]
    fn prefetch_members(
        &self,
        reader: &Reader<'_>,
        db: u8,
        keys: &Chains,
        members: &[(usize, &[u8])],
        intent: Intent,
    ) {
        let mut tables: SmallVec<(u64, &[u8]), PREFETCH_MAX> = SmallVec::new();
        let (mut of, mut header) = (usize::MAX, None);
        for (key, member) in members {
            if of != *key {
                (of, header) = (*key, keys[*key].collection(reader));
            }
            if let Some(header) = header {
                reader.prefetch(header);
                tables.push((header, member));
            }
        }
        if tables.is_empty() {
            return;
        }
        let members_min = MEMBERS_MIN / self.len(db).max(1);
        let mut chains = Chains::new();
        let mut small: SmallVec<Group, PREFETCH_MAX> = SmallVec::new();
        for (header, member) in tables {
            let root = NodeRef::from_raw(reader.load(header));
            match root.form() {
                _ if reader.load(header + 8) < members_min => {}
                // A request mostly names several of so few members.
                Form::Small => {
                    reader.prefetch(root.at());
                    let (at, shape) = (root.at(), Shape::Small);
                    small.push(Group { at, shape });
                }
                _ => chains.push(Chain::new(self.hasher().hash(member), header)),
            }
        }
        for group in small {
            let mut used = group.shape.allocated(group.ctl(reader));
            while used != 0 {
                prefetch_blob(reader, group.record_at(used.trailing_zeros()), intent);
                used &= used - 1;
            }
        }
        follow(reader, &mut chains, intent);
    }
}

/// Prefetches the header and the name in the blob of the record at `at`. Returns the blob's offset.
#[inline(always)]
fn prefetch_blob(reader: &Reader<'_>, at: u64, intent: Intent) -> u64 {
    let blob = Record::from_raw(reader.load(at)).blob();
    reader.prefetch(blob);
    reader.prefetch(blob + CACHE_LINE_BYTES / 2);
    if intent == Intent::Change {
        reader.prefetch_state(blob);
    }
    blob
}

/// Advances all chains to their ends. The words that name their nodes have been prefetched.
fn follow(reader: &Reader<'_>, chains: &mut Chains, intent: Intent) {
    for chain in chains.iter_mut() {
        chain.node = NodeRef::from_raw(reader.load(chain.at));
        if chain.node.form() == Form::Directory {
            chain.at = chain.node.word_at(chain.hash);
            reader.prefetch(chain.at);
        }
    }
    for chain in chains.iter_mut() {
        if chain.node.form() == Form::Directory {
            chain.node = NodeRef::from_raw(reader.load(chain.at));
        }
        table::headers_of(chain.node, chain.hash, &mut |at| reader.prefetch(at));
    }
    for chain in chains.iter_mut() {
        let (mut count, records) = (0, &mut chain.records);
        table::records_of(reader, chain.node, chain.hash, &mut |at| {
            reader.prefetch(at);
            if let Some(place) = records.get_mut(count) {
                *place = at;
                count += 1;
            }
        });
    }
    for at in chains.iter().flat_map(|chain| chain.records) {
        if at != 0 {
            reader.prefetch_clock(prefetch_blob(reader, at, intent));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::PoolOptions;

    #[test]
    fn a_key_that_follows_itself_is_known_each_time() {
        let (keyspace, _) = Keyspace::open(&PoolOptions::in_memory(16 << 20)).expect("it opens");
        let guard = keyspace.pin();
        keyspace.prepare(0).expect("there is room");
        let bytes = b"queue:1queue:1queue:2queue:1";
        let keys: Vec<&[u8]> = bytes.chunks(7).collect();
        let mut known = HashedKeys::default();
        let named = keys.iter().map(|key| (*key, None));
        keyspace.prefetch_known(&guard, 0, named, &mut known);
        for key in keys {
            let (found, computed) = (known.take(key).expect("it is known"), keyspace.know(key));
            assert_eq!(
                (found.slot(), found.hash()),
                (computed.slot(), computed.hash())
            );
            assert!(found.is(key), "it is this very one");
        }
    }
}
