//! The open cursors of aggregations. A cursor stays on the node that ran the query, and its ID names that node.

use crate::node::Node;
use eagle_acl::{AccessRequest, Catalogue, DatabaseUse, Identity};
use eagle_budget::Claim;
use eagle_cluster::NodeId;
use eagle_search::Error;
use eagle_search::command::Cursor;
use eagle_search::info::CursorCounts;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

/// An ID is a hash of the node's ID above a random number. With 46 bits it has at most 14 digits, which Lua prints exactly.
const RANDOM_BITS: u32 = 30;
const NODE_BITS: u32 = 16;
/// The memory that a cursor is charged besides its rows. It bounds the number of cursors.
const OVERHEAD_BYTES: usize = 4096;

/// Only requests that agree in all of these find a cursor.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub user: Vec<u8>,
    pub db: u8,
    pub namespace: Vec<u8>,
}

/// The client that opens a cursor. The cursor ends with the rights of that client's user.
#[derive(Clone)]
pub(crate) struct Opener {
    pub owner: Owner,
    /// The stored name of the index.
    pub index: Vec<u8>,
    pub catalogue: &'static Catalogue,
    pub user: Arc<Identity>,
    pub command: usize,
    /// The names of the command and of the index. Rules see no further words of a query.
    pub words: [Vec<u8>; 2],
    pub databases: SmallVec<DatabaseUse, 2>,
    /// The patterns of the keys that the query could read; `None` for all keys.
    pub patterns: Option<Vec<Vec<u8>>>,
}

impl Opener {
    /// Whether the user still exists, and may run the query with all of its patterns.
    fn has_rights(&self) -> bool {
        if self.user.is_unrestricted() {
            return true;
        }
        let request = AccessRequest {
            command: self.command,
            argv: &[&self.words[0], &self.words[1]],
            keys: SmallVec::new(),
            channels: SmallVec::new(),
            databases: self.databases.clone(),
        };
        let present = eagle_acl::key_patterns(&self.user.user(), self.catalogue, &request, false);
        !self.user.is_gone()
            && present.is_none_or(|present| {
                let former = self.patterns.as_ref();
                former.is_some_and(|former| former.iter().all(|pattern| present.contains(pattern)))
            })
    }
}

struct Open {
    opener: Opener,
    /// `None` while a request reads from it.
    cursor: Option<Cursor>,
    bytes: usize,
    _claim: Claim,
    idle_max: Duration,
    read_at: Instant,
}

#[derive(Default)]
pub(crate) struct Cursors(Mutex<BTreeMap<u64, Open>>);

fn tag_of(node: &NodeId) -> u64 {
    xxh3_64(node.as_bytes()) >> (u64::BITS - NODE_BITS)
}

/// Whether `node` may have the cursor. Rarely, that is true of several nodes.
pub fn may_be_at(id: u64, node: &NodeId) -> bool {
    id >> RANDOM_BITS == tag_of(node)
}

impl Cursors {
    /// Returns the reply with the first rows, and keeps the cursor if it has more.
    pub fn open(
        &self,
        node: &Node,
        opener: Opener,
        cursor: Cursor,
        resp3: bool,
    ) -> Result<Vec<u8>, Error> {
        let id = self.enter(node, opener, &cursor)?;
        Ok(self.next_rows(id, cursor, None, resp3))
    }

    /// Keeps both cursors unread, or neither. Returns their IDs.
    pub fn open_both(
        &self,
        node: &Node,
        opener: &Opener,
        [first, second]: [Cursor; 2],
    ) -> Result<[u64; 2], Error> {
        let first_id = self.enter(node, opener.clone(), &first)?;
        let second_id = self
            .enter(node, opener.clone(), &second)
            .inspect_err(|_| drop(self.0.lock().remove(&first_id)))?;
        self.put_back(first_id, first);
        self.put_back(second_id, second);
        Ok([first_id, second_id])
    }

    /// Gives a cursor its ID, within the limits. It counts as being read.
    fn enter(&self, node: &Node, opener: Opener, cursor: &Cursor) -> Result<u64, Error> {
        let topology = node.cluster.as_ref().map(|cluster| cluster.topology());
        let tag = topology.map_or(0, |topology| tag_of(&topology.node(topology.myself()).id));
        let limits = node.config.load().search.clone();
        let bytes = cursor.bytes() + OVERHEAD_BYTES;
        let claim = Claim::default();
        claim.add(bytes)?;
        let idle_ms = cursor.idle_ms().min(limits.search_cursor_max_idle);
        let mut open = self.0.lock();
        let of_index = open
            .values()
            .filter(|open| open.is_of(opener.owner.db, &opener.index));
        let limit = limits.search_index_cursor_limit;
        if of_index.count() as u64 >= limit {
            return Err(format!(
                "SEARCH_LIMIT_OVER INDEX_CURSOR_LIMIT of {limit} has been reached for an index"
            )
            .into());
        }
        let id = loop {
            let id = tag << RANDOM_BITS | rand::random_range(1..1 << RANDOM_BITS);
            if !open.contains_key(&id) {
                break id;
            }
        };
        let entry = Open {
            opener,
            cursor: None,
            bytes,
            _claim: claim,
            idle_max: Duration::from_millis(idle_ms),
            read_at: Instant::now(),
        };
        let used: usize = open.values().map(|open| open.bytes).sum();
        if (used + entry.bytes) as u64 > limits.search_cursor_max_memory {
            return Err(
                "ERR The open cursors would need more than search-cursor-max-memory".into(),
            );
        }
        open.insert(id, entry);
        Ok(id)
    }

    /// Returns the reply with the next rows; `None` if this owner has no such cursor here.
    pub fn read(
        &self,
        id: u64,
        owner: &Owner,
        count: Option<usize>,
        resp3: bool,
    ) -> Option<Vec<u8>> {
        let mut all = self.0.lock();
        let open = all.get_mut(&id).filter(|open| open.is_for(owner))?;
        let cursor = open.cursor.take()?;
        drop(all);
        Some(self.next_rows(id, cursor, count, resp3))
    }

    fn next_rows(&self, id: u64, mut cursor: Cursor, count: Option<usize>, resp3: bool) -> Vec<u8> {
        let (reply, is_done) = cursor.read(count, id, resp3);
        let bytes = eagle_search::written(reply, resp3);
        match is_done {
            true => drop(self.0.lock().remove(&id)),
            false => self.put_back(id, cursor),
        }
        bytes
    }

    fn put_back(&self, id: u64, cursor: Cursor) {
        if let Some(open) = self.0.lock().get_mut(&id) {
            (open.cursor, open.read_at) = (Some(cursor), Instant::now());
        }
    }

    /// Returns whether this owner had such a cursor here.
    pub fn delete(&self, id: u64, owner: &Owner) -> bool {
        let mut all = self.0.lock();
        let removed = all.extract_if(id..=id, |_, open| open.is_for(owner)).next();
        drop(all);
        removed.is_some()
    }

    /// The number of open cursors, and their bytes.
    pub fn usage(&self) -> (usize, usize) {
        let open = self.0.lock();
        (open.len(), open.values().map(|open| open.bytes).sum())
    }

    /// The cursors of this node, for FT.INFO of one index.
    pub fn counts(&self, db: u8, index: &[u8]) -> CursorCounts {
        let all = self.0.lock();
        CursorCounts {
            idle: all.values().filter(|open| open.cursor.is_some()).count(),
            total: all.len(),
            of_index: all.values().filter(|open| open.is_of(db, index)).count(),
        }
    }

    /// Removes the cursors that have been idle for too long, or whose rights were revoked.
    pub fn expire(&self) {
        let mut all = self.0.lock();
        let expired: Vec<_> = all.extract_if(.., |_, open| open.has_expired()).collect();
        // Their rows are freed without the lock.
        drop(all);
        drop(expired);
    }
}

impl Open {
    fn is_of(&self, db: u8, index: &[u8]) -> bool {
        self.opener.owner.db == db && self.opener.index == index
    }

    fn has_expired(&self) -> bool {
        self.cursor.is_some()
            && (self.read_at.elapsed() > self.idle_max || !self.opener.has_rights())
    }

    fn is_for(&self, owner: &Owner) -> bool {
        self.opener.owner == *owner && !self.has_expired()
    }
}
