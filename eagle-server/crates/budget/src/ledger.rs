//! The one count of temporary memory: that of running commands, and that of search queries and cursors.
//!
//! Both first use the room below `maxmemory`. Beyond that room, they share the limit of the commands.

use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// With their replies, rows and terms take up to this many times their size.
const QUERY_FACTOR: i64 = 3;
/// More than a machine has, and too little for a sum to overflow.
const CLAIM_BYTES_MAX: usize = 1 << 48;

pub(crate) static LEDGER: Mutex<Ledger> = Mutex::new(Ledger::EMPTY);
static QUERY_BYTES_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);

/// All fields are bytes. A refused addition adds nothing, so it does not make others fail.
pub(crate) struct Ledger {
    commands: i64,
    /// The limit and the room of the command that has grown last.
    commands_max: u64,
    commands_room: u64,
    queries: i64,
    room: u64,
}

impl Ledger {
    const EMPTY: Ledger = Ledger {
        commands: 0,
        commands_max: 0,
        commands_room: 0,
        queries: 0,
        room: u64::MAX,
    };

    /// The bytes beyond the room, after these additions.
    pub(crate) fn total_with(&self, commands: i64, queries: i64, commands_room: u64) -> u64 {
        let queries = (self.queries + queries).saturating_mul(QUERY_FACTOR) as u64;
        let commands = (self.commands + commands) as u64;
        commands.saturating_sub(commands_room.saturating_sub(queries))
            + queries.saturating_sub(self.room)
    }

    /// Returns whether the bytes fit. A negative number always does.
    pub(crate) fn add_to_commands(&mut self, bytes: i64, bytes_max: u64, room: u64) -> bool {
        if bytes > 0 {
            if self.total_with(bytes, 0, room) > bytes_max {
                return false;
            }
            (self.commands_max, self.commands_room) = (bytes_max, room);
        }
        self.commands += bytes;
        true
    }

    fn add_to_queries(&mut self, bytes: i64, bytes_max: usize) -> bool {
        let fits = (self.queries + bytes) as usize <= bytes_max
            && (self.commands == 0
                || self.total_with(0, bytes, self.commands_room) <= self.commands_max);
        self.queries += if fits { bytes } else { 0 };
        fits
    }
}

/// The rows and terms that all running queries and cursors may hold together.
#[inline]
pub fn query_bytes_max() -> usize {
    QUERY_BYTES_MAX.load(Relaxed)
}

/// Lets queries fill the `room` below `maxmemory`, and hold `beyond` more bytes of rows and terms.
pub fn limit_queries(room: u64, beyond: u64) {
    LEDGER.lock().room = room;
    let bytes = beyond.saturating_add(room / QUERY_FACTOR as u64);
    QUERY_BYTES_MAX.store(bytes as usize, Relaxed);
}

/// The bytes of a query or a cursor in the ledger. They only grow, until the claim is dropped.
#[derive(Default)]
pub struct Claim(Cell<usize>);

/// The text of an error reply.
type Error = std::borrow::Cow<'static, str>;

impl Claim {
    /// Claims in large steps, so a small query claims nothing.
    #[inline]
    pub fn raise_to(&self, bytes: usize) -> Result<(), Error> {
        let more = bytes.saturating_sub(self.0.get());
        if more < crate::REVIEW_BYTES as usize {
            return Ok(());
        }
        self.add(more)
    }

    pub fn add(&self, more: usize) -> Result<(), Error> {
        let most = query_bytes_max();
        if more > CLAIM_BYTES_MAX || !LEDGER.lock().add_to_queries(more as i64, most) {
            return Err(format!("SEARCH_OOM Queries and cursors need more than the {most} bytes that maxmemory leaves them").into());
        }
        self.0.set(self.0.get() + more);
        Ok(())
    }
}

impl Drop for Claim {
    #[inline]
    fn drop(&mut self) {
        if self.0.get() > 0 {
            LEDGER.lock().queries -= self.0.get() as i64;
        }
    }
}

#[test]
fn commands_and_queries_share_one_limit_beyond_the_room() {
    let mut ledger = Ledger::EMPTY;
    ledger.room = 300;
    assert!(ledger.add_to_commands(100, 100, 0) && ledger.add_to_queries(100, 120));
    assert!(!ledger.add_to_queries(1, 120));
    assert!(ledger.add_to_commands(-100, 100, 0) && ledger.add_to_queries(20, 120));
    assert!(!ledger.add_to_queries(1, 120) && !ledger.add_to_commands(41, 100, 0));
    assert!(ledger.add_to_commands(40, 100, 0));
}

#[test]
fn commands_and_queries_use_the_room_once() {
    let mut ledger = Ledger::EMPTY;
    ledger.room = 300;
    assert!(ledger.add_to_queries(50, 120) && !ledger.add_to_commands(251, 100, 300));
    assert!(ledger.add_to_commands(250, 100, 300) && !ledger.add_to_queries(1, 120));
}
