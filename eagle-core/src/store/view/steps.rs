//! The commands of a transaction or script as [steps](crate::pmem::Steps), so that changing a key again takes no more room.

use super::View;
use crate::pmem;
use crate::store::reaper;

/// The commands that one transaction or script has run in a view. The default begins with the view.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Steps(Option<pmem::Steps>);

impl View<'_> {
    /// Begins a series of commands. The series ends with a rollback to this point or to an earlier one, and with the commit.
    #[doc(hidden)]
    #[inline]
    pub fn begin_steps(&mut self) -> Steps {
        if self.is_unchanged() {
            return Steps::default();
        }
        let base = self.settle();
        let tx = self.state.as_ref().map(|state| &state.tx);
        Steps(tx.map(|tx| tx.steps_from(base, tx.allocated_bytes())))
    }

    /// Ends a command of the series. The caller must not roll back to a savepoint inside the series afterwards, and must not use a value
    /// that it has read since the series began: the value's block may be reused.
    #[doc(hidden)]
    #[inline]
    pub fn end_step(&mut self, steps: &mut Steps) {
        if let (Some(state), Some(start)) = (&self.state, self.start) {
            let steps = steps.0.get_or_insert_with(|| state.tx.steps_from(start, 0));
            if state.tx.is_long(steps) {
                self.end_step_of_long(steps);
            }
        }
    }

    #[inline(never)]
    fn end_step_of_long(&mut self, steps: &mut pmem::Steps) {
        while let Some((list, _)) = self.trash
            && self.change(|change| reaper::free_own(change, list)) == Ok(true)
        {}
        self.settle();
        // The note has the offset of a blob, which may be reused.
        self.notes.main_key.take();
        if let Some(state) = &mut self.state {
            state.tx.end_step(steps);
        }
    }

    /// The bytes of the pool that the view has taken so far, for blocks and for its undo log.
    #[doc(hidden)]
    #[inline]
    pub fn taken_bytes(&self) -> u64 {
        let tx = self.state.as_ref().map(|state| &state.tx);
        tx.map_or(0, |tx| tx.allocated_bytes() + tx.log_bytes())
    }
}
