//! The log ring's part of [erasure](crate::pmem::erasure): the bytes below the floor are stale until records overwrite them.

use super::{Medium, Pool, Producer, Ring};

/// Writers wait while a step erases this many bytes.
const STEP_BYTES: u64 = 64 << 10;

impl Producer {
    /// The stale bytes, which end at the floor.
    fn stale_bytes(&self) -> u64 {
        let kept = self.head.saturating_sub(self.floor);
        self.left_behind.min(self.place.bytes.saturating_sub(kept))
    }
}

impl Ring {
    pub(in crate::pmem) fn assume_stale(&self) {
        self.producer.lock().left_behind = u64::MAX;
    }

    pub(in crate::pmem) fn is_erased(&self) -> bool {
        self.producer.lock().stale_bytes() == 0
    }

    /// Erases the oldest stale bytes. Returns whether more are left.
    pub(in crate::pmem) fn erase_step(&self, medium: &Medium) -> bool {
        let next = |producer: &Producer| {
            let (stale, place) = (producer.stale_bytes(), producer.place);
            let (at, len) = (stale > 0).then(|| {
                place.stretch(producer.floor + place.bytes - stale, stale.min(STEP_BYTES))
            })?;
            Some(at.raw()..at.raw() + len)
        };
        // The disk is read without the lock.
        let Some(bytes) = next(&self.producer.lock()) else {
            return false;
        };
        if medium.map().has_data(&bytes) && medium.map().load_around(bytes).is_err() {
            return false;
        }
        let _pinned = crate::sync::pin();
        let mut producer = self.producer.lock();
        if let Some(bytes) = next(&producer) {
            producer.left_behind = producer.stale_bytes() - (bytes.end - bytes.start);
            medium.erase_written(bytes);
        }
        producer.stale_bytes() > 0
    }
}

impl Pool {
    /// Gives up the stream before `position`, except what a holding reader has yet to read. The next round erases it.
    pub(crate) fn ring_discard(&self, position: u64) {
        let (ring, _pinned) = (self.ring(), crate::sync::pin());
        let mut producer = ring.producer.lock();
        let needed = producer.lowest_hold().unwrap_or(u64::MAX);
        let floor = position.min(needed).min(producer.head);
        if producer.place.bytes != 0 && floor > producer.floor && self.may_erase() {
            ring.store_floor(self.medium(), &mut producer, floor);
        }
    }
}
