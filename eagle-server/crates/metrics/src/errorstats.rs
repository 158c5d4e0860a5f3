//! Counts of error replies, by error code (INFO errorstats).

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The most different codes, because clients can make up codes and these must not fill the memory. The caller limits
/// their length.
const CODES_MAX: usize = 128;

/// The codes of the server's own errors. A script can make any word a code, even the name of a key.
const OWN_CODES: &str = "ASK BUSY BUSYGROUP BUSYKEY CLUSTERDOWN CROSSSLOT DENIED ERR EXECABORT INVALIDOBJ IOERR LOADING \
    MASTERDOWN MISCONF MOVED NOAUTH NOGROUP NOMASTERLINK NOPERM NOPROTO NOREPLICAS NOSCRIPT NOTBUSY OOM READONLY REDIRECT \
    TRYAGAIN UNBLOCKED UNKILLABLE WRONGPASS WRONGTYPE";

#[derive(Default)]
pub struct ErrorStats {
    counts: Mutex<BTreeMap<Box<[u8]>, u64>>,
    /// Errors sent to peers that do not read replies.
    unexpected: AtomicU64,
    /// Errors that were not counted by code, because the limit of codes was reached.
    overflowed: AtomicU64,
}

impl ErrorStats {
    /// Counts one error reply with this `code`, which need not be valid text.
    pub fn record(&self, code: impl AsRef<[u8]>) {
        let code = code.as_ref();
        let mut counts = self.counts.lock();
        if let Some(count) = counts.get_mut(code) {
            *count += 1;
        } else if counts.len() < CODES_MAX {
            counts.insert(code.into(), 1);
        } else {
            self.overflowed.fetch_add(1, Relaxed);
        }
    }

    /// How many errors were not counted by code, because there were too many codes.
    pub fn overflowed(&self) -> u64 {
        self.overflowed.load(Relaxed)
    }

    /// The counts, sorted by code.
    pub fn counts(&self) -> Vec<(Box<[u8]>, u64)> {
        self.counts
            .lock()
            .iter()
            .map(|(code, count)| (code.clone(), *count))
            .collect()
    }

    /// The counts for unauthenticated readers: all codes that are not the server's own count as `other`.
    pub(crate) fn public_counts(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = BTreeMap::new();
        for (code, count) in self.counts() {
            let own = OWN_CODES.split(' ').find(|own| *own.as_bytes() == *code);
            *counts.entry(own.unwrap_or("other")).or_default() += count;
        }
        if self.overflowed() > 0 {
            *counts.entry("other").or_default() += self.overflowed();
        }
        counts
    }

    /// Counts and logs a reply if it is an error for a peer that does not read replies: a primary, a replica, or the
    /// append-only file.
    pub fn note_unexpected(&self, (from, to): (&str, &str), reply: &[u8], command: &str) {
        let Some(error) = reply.strip_prefix(b"-") else {
            return;
        };
        self.unexpected.fetch_add(1, Relaxed);
        let error = error.trim_ascii_end().escape_ascii().to_string();
        tracing::warn!(
            "== CRITICAL == This {from} is sending an error to its {to}: '{}' after processing the command '{command}'",
            error.replace("\\'", "'")
        );
    }

    /// Counts a request from the primary that was not run at all, as an unexpected error.
    pub fn count_unexpected(&self) {
        self.unexpected.fetch_add(1, Relaxed);
    }

    /// The number of errors for peers that do not read replies.
    pub fn unexpected(&self) -> u64 {
        self.unexpected.load(Relaxed)
    }

    pub fn reset(&self) {
        self.counts.lock().clear();
        self.unexpected.store(0, Relaxed);
        self.overflowed.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_codes_is_bounded() {
        let stats = ErrorStats::default();
        for i in 0..2 * CODES_MAX {
            stats.record(format!("E{i}"));
            stats.record("E0");
        }
        assert_eq!(stats.counts().len(), CODES_MAX);
        assert_eq!(stats.counts()[0].1, 2 * CODES_MAX as u64 + 1);
    }
}
