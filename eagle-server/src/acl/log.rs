//! ACL LOG: the latest denied commands, keys, channels and logins, newest first.
//!
//! If the same thing is denied again within a minute, its entry's count goes up instead.

use parking_lot::Mutex;
use std::collections::VecDeque;

/// How many entries to search for a similar one.
const SIMILAR_SCAN_MAX: usize = 10;
/// After this time, the same denial gets a new entry.
const SIMILAR_WITHIN_MS: u64 = 60_000;

/// What was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    Command,
    Key,
    Channel,
    Auth,
    /// A login by the name in a certificate.
    Certificate,
}

impl Reason {
    pub fn name(self) -> &'static str {
        match self {
            Reason::Command => "command",
            Reason::Key => "key",
            Reason::Channel => "channel",
            Reason::Auth => "auth",
            Reason::Certificate => "tls-cert",
        }
    }
}

/// Where it was denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DenialContext {
    TopLevel,
    Transaction,
    Script,
}

impl DenialContext {
    pub fn name(self) -> &'static str {
        match self {
            DenialContext::TopLevel => "toplevel",
            DenialContext::Transaction => "multi",
            DenialContext::Script => "lua",
        }
    }
}

/// One denial, or several similar ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogEntry {
    pub count: u64,
    pub reason: Reason,
    pub place: DenialContext,
    /// The command, key or channel.
    pub object: Vec<u8>,
    pub username: Vec<u8>,
    /// When it was last denied.
    pub at_ms: u64,
    /// The client, in the format of CLIENT LIST.
    pub client: String,
}

impl LogEntry {
    fn is_like(&self, other: &LogEntry) -> bool {
        self.reason == other.reason
            && self.place == other.place
            && self.at_ms.abs_diff(other.at_ms) <= SIMILAR_WITHIN_MS
            && self.object == other.object
            && self.username == other.username
    }
}

#[derive(Default)]
pub struct Log(Mutex<VecDeque<LogEntry>>);

impl Log {
    /// Adds a denial, with a `count` of 1. Removes the oldest entries above `len_max`.
    pub fn add(&self, entry: LogEntry, len_max: usize) {
        let mut entries = self.0.lock();
        let like = entries
            .iter()
            .take(SIMILAR_SCAN_MAX)
            .position(|known| known.is_like(&entry));
        match like.and_then(|position| entries.remove(position)) {
            Some(known) => entries.push_front(LogEntry {
                count: known.count + 1,
                ..entry
            }),
            None => {
                entries.push_front(entry);
                entries.truncate(len_max);
            }
        }
    }

    /// The newest `count` entries.
    pub fn newest(&self, count: usize) -> Vec<LogEntry> {
        self.0.lock().iter().take(count).cloned().collect()
    }

    /// Forgets all entries.
    pub fn reset(&self) {
        self.0.lock().clear();
    }
}
