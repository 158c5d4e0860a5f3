//! Defers the copy of large keys that keep changing. A key is copied whole, and its next change would make that copy useless.
//!
//! A large key is copied at once after its first change. After a later change its copy is *deferred* until the key has stayed unchanged for
//! some time. Each copy doubles that time, so a key that changes at any fixed rate is copied only a few times.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

/// A key smaller than this is copied after each change without delay, because copying it costs little more than receiving the report of its
/// change.
pub(super) const LARGE_BYTES: usize = 4 << 10;
const FIRST_REST: Duration = Duration::from_secs(1);
/// The maximum number of keys whose copy is being delayed. The length of the delay is remembered for up to twice as many keys.
const KEYS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct HotKeys {
    /// For each large key that was copied after a change: how long the key must stay unchanged before it is copied again.
    rests: HashMap<Vec<u8>, Duration>,
    /// The changed keys whose copy is being delayed, each with the time of its last change.
    deferred: BTreeMap<Vec<u8>, Instant>,
    is_stopped: bool,
}

impl HotKeys {
    /// Records that a large key was copied after a change. Each call doubles the delay before the next copy of that key.
    pub fn add(&mut self, key: &[u8]) {
        if self.rests.len() >= 2 * KEYS_MAX {
            self.rests.retain(|key, _| self.deferred.contains_key(key));
        }
        let rest = self.rests.entry(key.to_vec());
        rest.and_modify(|rest| *rest = rest.saturating_mul(2))
            .or_insert(FIRST_REST);
    }

    /// The keys to copy now: the keys in `changed` that are not deferred, and the deferred keys whose delay has passed.
    pub fn due(&mut self, changed: Vec<Vec<u8>>, now: Instant) -> Vec<Vec<u8>> {
        let mut due = Vec::new();
        for key in changed {
            let has_room = self.deferred.len() < KEYS_MAX || self.is_deferred(&key);
            match has_room && self.rests.contains_key(&key) {
                true => _ = self.deferred.insert(key, now),
                false => due.push(key),
            }
        }
        self.deferred.retain(|key, changed_at| {
            let is_due = self.is_stopped || now - *changed_at >= self.rests[key];
            due.extend(is_due.then(|| key.clone()));
            !is_due
        });
        due
    }

    pub fn is_deferred(&self, key: &[u8]) -> bool {
        self.deferred.contains_key(key)
    }

    /// Stops delaying copies. After this call, `due` returns every changed key at once.
    pub fn stop_deferring(&mut self) {
        self.is_stopped = true;
    }
}
