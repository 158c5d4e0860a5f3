//! The report in which a replica tells its primary its settings: `REPLCONF ACK offset SETUP name=number,...`. Redis and Valkey ignore the
//! last two arguments.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const BYTES_MAX: usize = 4096;

/// The name of a reported value that is 1 if the replica can write to its disk and may be elected, and 0 otherwise.
pub(crate) const CAN_TAKE_OVER: &str = "can-take-over";

/// A replica's settings as a list of `name=number` pairs. A replica of another release may report more or fewer names.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Setup(String);

impl Setup {
    pub fn new(figures: impl Iterator<Item = (&'static str, u64)>) -> Setup {
        Setup(
            figures
                .map(|(name, number)| format!("{name}={number},"))
                .collect(),
        )
    }

    pub fn parse(text: &[u8]) -> Setup {
        let text = str::from_utf8(text)
            .ok()
            .filter(|text| text.len() <= BYTES_MAX);
        Setup(text.unwrap_or_default().to_owned())
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    pub fn get(&self, name: &str) -> Option<u64> {
        let mut figures = self
            .0
            .split(',')
            .filter_map(|figure| figure.split_once('='));
        figures.find(|(found, _)| *found == name)?.1.parse().ok()
    }
}

/// The latest settings that this node reports to its primary, with a count of their changes.
#[derive(Default)]
pub(crate) struct OwnSetup {
    latest: Mutex<Setup>,
    changes: AtomicU64,
}

impl OwnSetup {
    pub fn set(&self, setup: &Setup) {
        let mut latest = self.latest.lock();
        if *latest != *setup {
            latest.clone_from(setup);
            self.changes.fetch_add(1, Relaxed);
        }
    }

    /// Returns the report if it has changed since the last call with the same `seen`. The caller must start with `seen` set to 0.
    pub fn news(&self, seen: &mut u64) -> Option<Setup> {
        let changes = self.changes.load(Relaxed);
        (std::mem::replace(seen, changes) != changes).then(|| self.latest.lock().clone())
    }
}
