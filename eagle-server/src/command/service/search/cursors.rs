//! The open cursors of aggregations. A cursor stays on the node that ran the query, and its ID names that node.

use super::grant::Grant;
use crate::command::request::errors::CommandError;
use crate::node::Node;
use eagle_budget::Claim;
use eagle_cluster::NodeId;
use eagle_search::command::Cursor;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

/// An ID is a hash of the node's ID above a random number. With 46 bits it has at most 14 digits, which Lua prints exactly.
const RANDOM_BITS: u32 = 30;
const NODE_BITS: u32 = 16;
/// The memory that a cursor is charged besides its rows. It bounds the number of cursors.
const OVERHEAD_BYTES: usize = 4096;

/// Only requests that agree in all of these find a cursor.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::command) struct Owner {
    pub user: Vec<u8>,
    pub db: u8,
    pub namespace: Vec<u8>,
}

/// The client that opens a cursor. The cursor ends with the rights of that client's user.
#[derive(Clone)]
pub(in crate::command) struct Opener {
    pub owner: Owner,
    pub grant: Grant,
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

static OPEN: Mutex<BTreeMap<u64, Open>> = Mutex::new(BTreeMap::new());

fn tag_of(node: &NodeId) -> u64 {
    xxh3_64(node.as_bytes()) >> (u64::BITS - NODE_BITS)
}

/// Whether `node` may have the cursor. Rarely, that is true of several nodes.
pub(in crate::command) fn may_be_at(id: u64, node: &NodeId) -> bool {
    id >> RANDOM_BITS == tag_of(node)
}

/// Returns the reply with the first rows, and keeps the cursor if it has more.
pub(in crate::command) fn open(
    node: &Node,
    opener: Opener,
    cursor: Cursor,
    resp3: bool,
) -> Result<Vec<u8>, CommandError> {
    let topology = node.cluster.as_ref().map(|cluster| cluster.topology());
    let tag = topology.map_or(0, |topology| tag_of(&topology.node(topology.myself()).id));
    let limits = node.config.added().load().search.clone();
    let bytes = cursor.bytes() + OVERHEAD_BYTES;
    let claim = Claim::default();
    claim
        .add(bytes)
        .map_err(|text| CommandError::owned(text.into_owned()))?;
    let id = {
        let mut open = OPEN.lock();
        let mut ids =
            std::iter::repeat_with(|| tag << RANDOM_BITS | rand::random_range(1..1 << RANDOM_BITS));
        let id = ids
            .find(|id| !open.contains_key(id))
            .expect("the IDs never end");
        let entry = Open {
            opener,
            cursor: None,
            bytes,
            _claim: claim,
            idle_max: Duration::from_millis(cursor.idle_ms().min(limits.search_cursor_max_idle)),
            read_at: Instant::now(),
        };
        let used: usize = open.values().map(|open| open.bytes).sum();
        if (used + entry.bytes) as u64 > limits.search_cursor_max_memory {
            return Err(CommandError::new(
                "ERR The open cursors would need more than search-cursor-max-memory",
            ));
        }
        open.insert(id, entry);
        id
    };
    Ok(next_rows(id, cursor, None, resp3))
}

/// Returns the reply with the next rows; `None` if this owner has no such cursor here.
pub(in crate::command) fn read(
    id: u64,
    owner: &Owner,
    count: Option<usize>,
    resp3: bool,
) -> Option<Vec<u8>> {
    let cursor = OPEN
        .lock()
        .get_mut(&id)
        .filter(|open| open.is_for(owner))?
        .cursor
        .take()?;
    Some(next_rows(id, cursor, count, resp3))
}

fn next_rows(id: u64, mut cursor: Cursor, count: Option<usize>, resp3: bool) -> Vec<u8> {
    let (reply, is_done) = cursor.read(count, id, resp3);
    let bytes = eagle_search::written(reply, resp3);
    let mut open = OPEN.lock();
    if is_done {
        open.remove(&id);
    } else if let Some(open) = open.get_mut(&id) {
        (open.cursor, open.read_at) = (Some(cursor), Instant::now());
    }
    bytes
}

/// Returns whether this owner had such a cursor here.
pub(in crate::command) fn delete(id: u64, owner: &Owner) -> bool {
    let removed = OPEN
        .lock()
        .extract_if(id..=id, |_, open| open.is_for(owner))
        .next();
    removed.is_some()
}

/// The number of open cursors, and their bytes.
pub(in crate::command) fn usage() -> (usize, usize) {
    let open = OPEN.lock();
    (open.len(), open.values().map(|open| open.bytes).sum())
}

/// Removes the cursors that have been idle for too long, or whose rights were revoked.
pub(super) fn expire() {
    let expired: Vec<_> = OPEN
        .lock()
        .extract_if(.., |_, open| open.has_expired())
        .collect();
    // Their rows are freed without the lock.
    drop(expired);
}

impl Open {
    fn has_expired(&self) -> bool {
        self.cursor.is_some()
            && (self.read_at.elapsed() > self.idle_max || !self.opener.grant.holds())
    }

    fn is_for(&self, owner: &Owner) -> bool {
        self.opener.owner == *owner && !self.has_expired()
    }
}
