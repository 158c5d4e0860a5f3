//! Raises the layout version of a pool when it first gets something that older programs would misread.

use super::Keyspace;
use crate::pmem::{Offset, OutOfSpace};
use crate::store::root::{self, SUBTYPE_NAME_BYTES, VERSION_EXTENDED};
use crate::sync::Guard;
use crate::sync::primitive::Ordering;

impl Keyspace {
    /// Raises the layout version to `version`, in a transaction of its own, unless it is that high already. Call it
    /// before the change that needs it.
    pub(in crate::store) fn raise_layout(
        &self,
        guard: &Guard,
        version: u64,
    ) -> Result<(), OutOfSpace> {
        let at = Offset::from_raw(self.root());
        let is_raised = || self.pool().load_u64(at, Ordering::Acquire) >= version;
        if is_raised() {
            return Ok(());
        }
        let mut lane = self.lock_maker();
        if !is_raised() {
            let mut tx = self.pool().begin(&mut lane, guard);
            tx.publish_u64(at, version)?;
            tx.commit();
        }
        Ok(())
    }

    /// Notes in the root area that the pool has values of an extended type, in transactions of its own, unless that is
    /// noted already. Call it before the change that stores such a value.
    pub(in crate::store) fn note_subtype(
        &self,
        guard: &Guard,
        subtype: u8,
        name: &str,
    ) -> Result<(), OutOfSpace> {
        let at = root::subtype_at(self.root(), subtype);
        let (first_at, second_at) = (Offset::from_raw(at), Offset::from_raw(at + 8));
        let is_noted = || self.pool().load_u64(first_at, Ordering::Acquire) != 0;
        if is_noted() {
            return Ok(());
        }
        self.raise_layout(guard, VERSION_EXTENDED)?;
        let mut lane = self.lock_maker();
        if !is_noted() {
            let mut bytes = [0; SUBTYPE_NAME_BYTES];
            bytes[..name.len()].copy_from_slice(name.as_bytes());
            let words = u128::from_le_bytes(bytes);
            let mut tx = self.pool().begin(&mut lane, guard);
            tx.store_u64(second_at, (words >> 64) as u64)?;
            // Other threads test the first word without the lock, so storing it must be the commit.
            tx.publish_u64(first_at, words as u64)?;
            tx.commit();
        }
        Ok(())
    }
}
