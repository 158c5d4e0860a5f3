//! The requests that wait to be sent to the target.

use eagle_base::propagation::request;
use eagle_persist::aof::requests::select;
use eagle_rdb::Lack;

/// Bytes that were sent are removed from the buffer when there are so many, or no others.
const SENT_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(in crate::command) struct Outgoing {
    bytes: Vec<u8>,
    /// How many of them were sent.
    sent: usize,
    /// The database that is selected after them.
    db: u8,
    /// The highest database that was selected.
    pub db_max: u8,
    /// The first type among the requests that Valkey does not have.
    pub valkey_lacks: Option<Lack>,
}

impl Outgoing {
    /// Where to append whole requests that run in `db`.
    pub fn of(&mut self, db: u8) -> &mut Vec<u8> {
        if std::mem::replace(&mut self.db, db) != db {
            select(&mut self.bytes, db);
            self.db_max = self.db_max.max(db);
        }
        &mut self.bytes
    }

    /// Appends a subcommand of CLUSTER SYNCSLOTS.
    pub fn say(&mut self, words: &[&str]) {
        let words = ["CLUSTER", "SYNCSLOTS"].iter().chain(words);
        let words: Vec<&[u8]> = words.map(|word| word.as_bytes()).collect();
        request(&mut self.bytes, &words);
    }

    pub fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    /// Removes `count` bytes that were sent.
    pub fn advance(&mut self, count: usize) {
        self.sent += count;
        let left = self.bytes.len() - self.sent;
        if left == 0 || self.sent >= SENT_BYTES_MAX.max(left) {
            self.bytes.drain(..self.sent);
            self.sent = 0;
        }
    }
}
