//! Raises the layout version of a pool when it first gets something that older programs would misread.

use super::Keyspace;
use crate::pmem::{Offset, OutOfSpace};
use crate::store::root::VERSION_EXTENDED;
use crate::sync::Guard;
use crate::sync::primitive::Ordering;

impl Keyspace {
    /// Makes the layout version [`VERSION_EXTENDED`], in a transaction of its own. Call it before the change that needs
    /// it.
    pub(in crate::store) fn extend_layout(&self, guard: &Guard) -> Result<(), OutOfSpace> {
        let at = Offset::from_raw(self.root());
        let is_extended = || self.pool().load_u64(at, Ordering::Acquire) == VERSION_EXTENDED;
        if is_extended() {
            return Ok(());
        }
        let mut lane = self.lock_maker();
        if !is_extended() {
            let mut tx = self.pool().begin(&mut lane, guard);
            tx.publish_u64(at, VERSION_EXTENDED)?;
            tx.commit();
        }
        Ok(())
    }
}
