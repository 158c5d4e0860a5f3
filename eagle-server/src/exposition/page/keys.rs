//! Hot keys and large keys, by sampling. This runs only while the status page is being viewed.
//!
//! Hot keys come from the node's samples of requests.
//! Large keys: in each tick a cursor scans the keyspace for a millisecond, so a small keyspace is seen whole and a
//! large one in part. Keys are stored in the order of their hashes, so the part is a fair sample.

use crate::command::family::key_bytes;
use crate::node::Node;
use crate::session::HotKey;
use eagle_base::clock::{steady_ms, unix_ms};
use eagle_core::store::{Access, DATABASES_MAX, Encoding, KeyInfo, SlotHeld, ValueType, View};
use eagle_metrics::tap::KeyName;
use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

/// Keys in the ranking by size.
const RANKED_MAX: usize = 8;
/// How long requests are still sampled after a tick.
const SAMPLING_MS: u64 = 5000;
/// The time for the cursor in one tick, and the longest wait for a slot.
const STEP: Duration = Duration::from_millis(1);
/// Keys between two looks at the clock.
const KEYS_AT_ONCE: usize = 32;
/// Clients wait while a large key is measured. So its slot is locked for at most 1/`LOCKED_SHARE` of the time.
const LOCKED_SHARE: u32 = 1000;
/// The time between two passes through the keyspace.
const REST: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct LargeKey {
    pub name: KeyName,
    pub kind: ValueType,
    pub bytes: u64,
    /// When its slot may be locked to measure it again.
    due: Instant,
}

impl LargeKey {
    fn new(db: u8, entry: &KeyInfo<'_>, bytes: u64, due: Instant) -> LargeKey {
        LargeKey {
            name: KeyName::new(db, entry.key()),
            kind: entry.value_type(),
            bytes,
            due,
        }
    }
}

#[derive(Clone, Default, Debug)]
pub(super) struct Ranking {
    pub hot: Vec<HotKey>,
    pub samples: usize,
    pub largest: Vec<LargeKey>,
    /// How many keys the cursor has seen in its first pass; `None` once it has seen all.
    pub seen: Option<u64>,
    /// A survey has run, so the ranking is valid.
    pub is_known: bool,
}

#[derive(Default)]
pub(super) struct Survey {
    /// Largest first.
    largest: Vec<LargeKey>,
    db: u8,
    cursor: u64,
    seen: u64,
    /// When the last pass ended.
    passed_at: Option<Instant>,
}

impl Survey {
    /// The work of one tick.
    pub(super) fn step(&mut self, node: &Node) {
        let began = Instant::now();
        node.clients
            .monitors
            .key_samples
            .want(steady_ms() + SAMPLING_MS);
        // At least one step, however busy the machine is.
        while self.passed_at.is_none_or(|at| at.elapsed() >= REST) {
            if self.scan(node).is_none() || began.elapsed() >= STEP {
                break;
            }
        }
    }

    /// Measures the largest keys again, as they may have changed or gone, and the hot ones, as they may have grown.
    pub(super) fn rank(&mut self, node: &Node) -> Ranking {
        let (hot, samples) = node.clients.monitors.key_samples.ranking();
        let names = self
            .largest
            .iter()
            .map(|key| &key.name)
            .chain(hot.iter().map(|key| &key.name));
        let names: Vec<KeyName> = names.filter(|name| !name.is_cut).cloned().collect();
        for name in names {
            self.measure(node, name.db, &name.head);
        }
        Ranking {
            hot,
            samples,
            largest: self.largest.clone(),
            seen: self.passed_at.is_none().then_some(self.seen),
            is_known: true,
        }
    }

    /// Moves the cursor over a few keys. `None` if a slot is held for long.
    fn scan(&mut self, node: &Node) -> Option<()> {
        let db = self.db;
        if (db, self.cursor) == (0, 0) {
            // Keys with truncated names cannot be looked up; the new pass finds them again if they still exist.
            self.largest.retain(|key| !key.name.is_cut);
        }
        let mut tables: Vec<Box<[u8]>> = Vec::new();
        self.cursor = look(node, Access::LockFree, |view| {
            view.scan(db, self.cursor, KEYS_AT_ONCE, &mut |entry, is_live| {
                self.seen += 1;
                if is_live && needs_lock(view, db, entry) {
                    tables.push(entry.key().into());
                } else if is_live {
                    self.offer(LargeKey::new(db, entry, entry.bytes(), Instant::now()));
                }
            })
        })?;
        for key in tables {
            self.measure(node, db, &key);
        }
        if self.cursor == 0 {
            let next = (db + 1..DATABASES_MAX as u8).find(|db| node.keyspace.len(*db) > 0);
            self.db = next.unwrap_or(0);
            if next.is_none() {
                self.passed_at = Some(Instant::now());
            }
        }
        Some(())
    }

    /// Measures a key again and updates its place in the list of the largest keys, or removes it from the list if the key is gone. Returns
    /// `None` if the key's slot stays locked for too long.
    fn measure(&mut self, node: &Node, db: u8, key: &[u8]) -> Option<()> {
        let (name, now) = (KeyName::new(db, key), Instant::now());
        let found = look(node, Access::LockFree, |view| {
            let entry = view.find(db, key)?;
            Some((
                LargeKey::new(db, &entry, entry.bytes(), now),
                needs_lock(view, db, &entry),
            ))
        })?;
        match found {
            None => self.largest.retain(|other| other.name != name),
            Some((whole, false)) => self.offer(whole),
            _ if self
                .largest
                .iter()
                .any(|other| other.name == name && other.due > now) => {}
            _ => self.offer(look(node, Access::Slots(&[name.slot]), |view| {
                let (began, entry) = (Instant::now(), view.find(db, key)?);
                let bytes = key_bytes(view, db, &entry)?;
                Some(LargeKey::new(
                    db,
                    &entry,
                    bytes,
                    began + began.elapsed() * LOCKED_SHARE,
                ))
            })??),
        }
        Some(())
    }

    fn offer(&mut self, key: LargeKey) {
        self.largest.retain(|other| other.name != key.name);
        let place = self.largest.partition_point(|other| {
            (Reverse(other.bytes), &other.name) < (Reverse(key.bytes), &key.name)
        });
        self.largest.insert(place, key);
        self.largest.truncate(RANKED_MAX);
    }
}

/// Whether the value has parts outside its entry, which can be read only under the slot's lock.
fn needs_lock(view: &View<'_>, db: u8, entry: &KeyInfo<'_>) -> bool {
    use Encoding::{Embstr, Int, Intset, Listpack, ListpackEx, Raw};
    match entry.encoding() {
        // The encoding of an extended type does not tell.
        _ if entry.value_type().kind().is_none() => entry.may_be_large(),
        Int | Embstr | Listpack | ListpackEx | Intset => false,
        // A chunked string also has the encoding `raw`.
        Raw => matches!(view.string_len(db, entry.key()), Ok(Some(len)) if len > entry.bytes()),
        _ => true,
    }
}

/// Reads the keyspace. `None` if a slot stays locked for longer than `STEP`.
fn look<T>(node: &Node, access: Access<'_>, read: impl FnOnce(&View<'_>) -> T) -> Option<T> {
    let keyspace = &node.keyspace;
    let guard = keyspace.pin();
    let view = keyspace.look_with(keyspace.try_lock(access, STEP)?, &guard, unix_ms(), STEP);
    match catch_unwind(AssertUnwindSafe(|| read(&view))) {
        Ok(found) => Some(found),
        Err(payload) if payload.is::<SlotHeld>() => None,
        Err(payload) => resume_unwind(payload),
    }
}
