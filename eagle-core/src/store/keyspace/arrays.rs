//! Root arrays of databases, and their index arrays of expiring fields. Both are made when they are first needed.

use super::Keyspace;
use crate::pmem::{self, OutOfSpace};
use crate::store::blocks::Reader;
use crate::store::dash::Words;
use crate::store::field_index::INDEX_BYTES;
use crate::store::root::{self, ARRAY_BYTES, Counts};
use crate::sync::Guard;
use crate::sync::primitive::Ordering;

impl Keyspace {
    /// Byte offset of a database's root array, if it was ever written.
    #[inline]
    pub(in crate::store) fn array(&self, reader: &Reader<'_>, db: u8) -> Option<u64> {
        let array = reader.load(root::database_at(self.root(), db));
        (array != 0).then_some(array)
    }

    /// Makes the root array of a database before its first key comes, so that later memory use is that of keys only.
    pub fn prepare(&self, db: u8) -> Result<(), OutOfSpace> {
        self.make_array(&self.pin(), db)
    }

    /// Makes the root array of a database unless it is there.
    pub(in crate::store) fn make_array(&self, guard: &Guard, db: u8) -> Result<(), OutOfSpace> {
        let at = pmem::Offset::from_raw(root::database_at(self.root(), db));
        if self.pool.load_u64(at, Ordering::Acquire) != 0 {
            return Ok(());
        }
        let mut lane = self.maker.lock();
        if self.pool.load_u64(at, Ordering::Acquire) != 0 {
            return Ok(());
        }
        let mut tx = self.pool.begin(&mut lane, guard);
        let array = tx.alloc(ARRAY_BYTES)?;
        tx.zero_fresh(array, ARRAY_BYTES);
        tx.publish_u64(at, array.raw())?;
        tx.commit();
        // The pool may be full before the next survey.
        self.pool.reserve_for(self.count_arrays(guard));
        Ok(())
    }

    /// Makes the index array of a root array unless it is there.
    pub(in crate::store) fn make_index(&self, guard: &Guard, array: u64) -> Result<(), OutOfSpace> {
        let at = pmem::Offset::from_raw(root::index_at(array));
        let mut lane = self.lock_maker();
        if self.pool().load_u64(at, Ordering::Acquire) != 0 {
            return Ok(());
        }
        let mut tx = self.pool().begin(&mut lane, guard);
        let index = tx.alloc(INDEX_BYTES)?;
        tx.zero_fresh(index, INDEX_BYTES);
        tx.publish_u64(at, index.raw())?;
        tx.commit();
        Ok(())
    }
}

/// The counts of a slot in the root array at `array`.
#[inline]
pub(in crate::store) fn counts(reader: &Reader<'_>, array: u64, slot: u16) -> Counts {
    Counts::from_raw(reader.load(root::slot_at(array, slot) + 8))
}
