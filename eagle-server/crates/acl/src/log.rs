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
    Database,
}

/// How many variants [`Reason`] has.
const REASONS: usize = Reason::Database as usize + 1;

impl Reason {
    pub fn name(self) -> &'static str {
        match self {
            Reason::Command => "command",
            Reason::Key => "key",
            Reason::Channel => "channel",
            Reason::Auth => "auth",
            Reason::Certificate => "tls-cert",
            Reason::Database => "database",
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

/// A log entry with its ID and the time of its first denial.
#[derive(Clone, Debug)]
pub struct Numbered {
    /// Entries are numbered from 0, and no number is used again.
    pub id: u64,
    /// When it was first denied.
    pub first_at_ms: u64,
    pub entry: LogEntry,
}

#[derive(Default)]
struct Records {
    entries: VecDeque<Numbered>,
    next_id: u64,
    /// All denials by reason, also those whose entries are gone.
    counts: [u64; REASONS],
}

#[derive(Default)]
pub struct Log(Mutex<Records>);

impl Log {
    /// Adds a denial, with a `count` of 1. Removes the oldest entries above `len_max`.
    pub fn add(&self, entry: LogEntry, len_max: usize) {
        let Records {
            entries,
            next_id,
            counts,
        } = &mut *self.0.lock();
        counts[entry.reason as usize] += 1;
        let mut scanned = entries
            .iter()
            .take(if len_max == 0 { 0 } else { SIMILAR_SCAN_MAX });
        let like = scanned.position(|known| known.entry.is_like(&entry));
        match like.and_then(|position| entries.remove(position)) {
            Some(known) => {
                let count = known.entry.count + 1;
                entries.push_front(Numbered {
                    entry: LogEntry { count, ..entry },
                    ..known
                });
            }
            None => {
                entries.push_front(Numbered {
                    id: *next_id,
                    first_at_ms: entry.at_ms,
                    entry,
                });
                entries.truncate(len_max);
                *next_id += 1;
            }
        }
    }

    /// The newest `count` entries.
    #[cfg(test)]
    pub fn newest(&self, count: usize) -> Vec<LogEntry> {
        self.newest_numbered(count)
            .into_iter()
            .map(|known| known.entry)
            .collect()
    }

    /// The newest `count` entries, with their IDs.
    pub fn newest_numbered(&self, count: usize) -> Vec<Numbered> {
        self.0.lock().entries.iter().take(count).cloned().collect()
    }

    /// Forgets all entries.
    pub fn reset(&self) {
        self.0.lock().entries.clear();
    }

    /// How many denials there were for this reason.
    pub fn count(&self, reason: Reason) -> u64 {
        self.0.lock().counts[reason as usize]
    }

    /// CONFIG RESETSTAT: the counts start at zero again.
    pub fn reset_counts(&self) {
        self.0.lock().counts = [0; REASONS];
    }
}
