//! The log ring: the stream of changes that committed views have added, for replicas and the append-only file. The
//! content of a record is the caller's business ([`View::commit_logged`](crate::store::View::commit_logged)).

use super::{Guard, Keyspace};
use crate::pmem::{OutOfSpace, RING_LABEL_BYTES, RingReader, RingRecord, RingState};
use crate::store::locks::Access;

impl Keyspace {
    /// Whether committed views have to add their changes to the ring. It changes only while all slots are locked, so
    /// a view that has its locks sees one answer until it ends.
    #[inline]
    pub fn ring_is_on(&self) -> bool {
        self.pool().ring_is_on()
    }

    /// The stream position behind the last record: all bytes since the stream began.
    #[inline]
    pub fn ring_head(&self) -> u64 {
        self.pool().ring_head()
    }

    /// The part of the stream that the ring still has.
    pub fn ring_state(&self) -> RingState {
        self.pool().ring_state()
    }

    /// Bytes of the pool that the ring takes.
    pub fn ring_bytes(&self) -> u64 {
        self.pool().ring_block_bytes()
    }

    /// Makes the ring keep at least `kept_bytes`, or removes it if `None`. A new ring begins at the head.
    pub fn resize_ring(&self, guard: &Guard, kept_bytes: Option<u64>) -> Result<(), OutOfSpace> {
        let toggles = self.ring_is_on() != kept_bytes.is_some();
        let _locks = toggles.then(|| self.slots().lock(Access::All));
        self.pool()
            .ring_resize(&mut self.lock_maker(), guard, kept_bytes)
    }

    /// Takes some of the ring's bytes that no reader needs out of memory. They stay readable on the disk. A round begins with `from` = 0.
    /// Returns the next `from`, unless the round has ended. The caller must not be pinned.
    pub fn cool_ring_step(&self, from: u64) -> Option<u64> {
        self.pool().ring_cool_step(from)
    }

    /// Has the next record state its database again (SELECT). Returns the head before it.
    pub fn forget_ring_state(&self) -> u64 {
        self.pool().ring_forget_state()
    }

    /// A reader from stream position `from` on; `None` if the ring no longer has that. If it `holds`, commits wait
    /// for it instead of overwriting what it has not read.
    pub fn ring_reader(&self, from: u64, holds: bool) -> Option<RingReader> {
        self.pool().ring_reader(from, holds)
    }

    /// The reader that misses nothing, for the append-only file; see
    /// [`Pool::ring_archiver`](crate::pmem::Pool::ring_archiver).
    pub fn ring_archiver(&self, from: u64) -> Option<RingReader> {
        self.pool().ring_archiver(from)
    }

    /// A reader from the head on, whose unread bytes are kept in memory if the ring overwrites them, up to `bytes_max`.
    /// No writer waits for it.
    pub fn ring_rescued_reader(&self, bytes_max: u64) -> Option<RingReader> {
        self.pool().ring_rescued_reader(bytes_max)
    }

    /// A reader that is lapped like an ordinary one, but not by large records while it is less than `bytes_max` behind.
    pub fn ring_polling_reader(&self, from: u64, bytes_max: u64) -> Option<RingReader> {
        self.pool().ring_polling_reader(from, bytes_max)
    }

    /// Appends a record that belongs to no view and no database; the head after it, if there is a ring.
    pub fn append_apart(&self, body: &[u8]) -> Option<u64> {
        self.pool().ring_append(&RingRecord::as_it_is(body))
    }

    /// Appends a record that belongs to no view; the head after it, if there is a ring.
    pub fn append_to_ring(&self, record: &RingRecord<'_>) -> Option<u64> {
        self.pool().ring_append(record)
    }

    /// The stream's label: the caller keeps there which replication history this is. Zeros in a new pool.
    pub fn ring_label(&self) -> [u8; RING_LABEL_BYTES] {
        self.pool().ring_label()
    }

    /// Replaces the label.
    pub fn set_ring_label(
        &self,
        guard: &Guard,
        label: &[u8; RING_LABEL_BYTES],
    ) -> Result<(), OutOfSpace> {
        self.pool()
            .set_ring_label(&mut self.lock_maker(), guard, label)
    }

    /// Sets the head while there is no ring: the stream continues from a position reached on another node.
    pub fn set_ring_head(&self, guard: &Guard, head: u64) -> Result<(), OutOfSpace> {
        self.pool()
            .set_ring_head(&mut self.lock_maker(), guard, head)
    }
}
