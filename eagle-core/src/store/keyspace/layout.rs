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
        self.publish_alone(guard, self.root(), |old| old.max(version))
    }

    /// Whether the pool has the layout version for compressed values.
    pub fn may_have_compressed(&self) -> bool {
        self.pool().load_u64(self.pool().root(), Ordering::Acquire) >= root::VERSION_COMPRESSED
    }

    /// Whether the pool has the layout version for compressed collections.
    pub(in crate::store) fn may_have_compressed_collections(&self) -> bool {
        self.pool().load_u64(self.pool().root(), Ordering::Acquire) >= root::VERSION_COLLECTIONS
    }

    /// Whether the pool has the layout version for compressed members, and for compressed chunks of strings.
    pub(in crate::store) fn may_have_compressed_members(&self) -> bool {
        self.pool().load_u64(self.pool().root(), Ordering::Acquire) >= root::VERSION_MEMBERS
    }

    /// Sets the pool's layout version back to the version without compressed values. The caller must have locked all slots, and must know
    /// that no compressed value is left.
    pub(in crate::store) fn lower_layout(&self, guard: &Guard) -> Result<(), OutOfSpace> {
        self.publish_alone(guard, self.root(), |old| match old {
            root::VERSION_COMPRESSED..=root::VERSION_MEMBERS => root::VERSION_NAMED_INDEXES,
            other => other,
        })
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
        if self
            .pool()
            .load_u64(Offset::from_raw(at), Ordering::Acquire)
            != 0
        {
            return Ok(());
        }
        let mut bytes = [0; SUBTYPE_NAME_BYTES];
        bytes[..name.len()].copy_from_slice(name.as_bytes());
        let words = u128::from_le_bytes(bytes);
        self.raise_layout(guard, VERSION_EXTENDED)?;
        // The name counts once its first word is not zero, so that word comes last.
        self.publish_alone(guard, at + 8, |_| (words >> 64) as u64)?;
        self.publish_alone(guard, at, |_| words as u64)
    }

    /// Replaces the word at `at` by what `new` makes of it, in a transaction of its own, unless it stays the same.
    fn publish_alone(
        &self,
        guard: &Guard,
        at: u64,
        new: impl Fn(u64) -> u64,
    ) -> Result<(), OutOfSpace> {
        let at = Offset::from_raw(at);
        let changed = || {
            let old = self.pool().load_u64(at, Ordering::Acquire);
            Some(new(old)).filter(|word| *word != old)
        };
        if changed().is_none() {
            return Ok(());
        }
        let mut lane = self.lock_maker();
        if let Some(word) = changed() {
            let mut tx = self.pool().begin(&mut lane, guard);
            tx.publish_u64(at, word)?;
            tx.commit();
        }
        Ok(())
    }
}
