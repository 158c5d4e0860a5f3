//! The commands of a transaction or script as [steps](crate::pmem::Steps), so that changing a key again takes no more room.

use super::View;
use crate::pmem;
use crate::store::change::Change;
use crate::store::error::StoreError;

/// Frees a piece of a value that the view has created and put on this trash list. Returns whether it has freed anything.
type FreeOwn = fn(&mut Change<'_, '_>, usize) -> Result<bool, StoreError>;

/// The commands that one transaction or script has run in a view. The default begins with the view.
#[derive(Debug, Default)]
pub struct Steps {
    tx: Option<pmem::Steps>,
}

impl View<'_> {
    /// Begins a series of commands. The series ends with a rollback to this point or to an earlier one, and with the commit.
    #[inline]
    pub fn begin_steps(&mut self) -> Steps {
        if self.is_unchanged() {
            return Steps::default();
        }
        let base = self.settle();
        let tx = self.state.as_ref().map(|state| &state.tx);
        Steps {
            tx: tx.map(|tx| tx.steps_from(base, tx.allocated_bytes())),
        }
    }

    /// Does the work of [`View::end_step`].
    #[inline]
    pub(in crate::store) fn end_step_with(&mut self, steps: &mut Steps, free_own: FreeOwn) {
        if let (Some(state), Some(start)) = (&self.state, self.start) {
            let steps = steps
                .tx
                .get_or_insert_with(|| state.tx.steps_from(start, 0));
            if state.tx.is_long(steps) {
                self.end_step_of_long(steps, free_own);
            }
        }
    }

    #[inline(never)]
    fn end_step_of_long(&mut self, steps: &mut pmem::Steps, free_own: FreeOwn) {
        while let Some((list, _)) = self.trash
            && self.change(|change| free_own(change, list)) == Ok(true)
        {}
        self.settle();
        // The note has the offset of a blob, which may be reused.
        self.notes.main_key.take();
        if let Some(state) = &mut self.state {
            state.tx.end_step(steps);
        }
    }

    /// The bytes of the pool that the view has taken so far, for blocks and for its undo log.
    #[inline]
    pub fn taken_bytes(&self) -> u64 {
        let tx = self.state.as_ref().map(|state| &state.tx);
        tx.map_or(0, |tx| tx.allocated_bytes() + tx.log_bytes())
    }
}
