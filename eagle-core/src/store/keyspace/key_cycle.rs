//! The state that the expiry cycle of keys keeps between its steps.

use std::collections::BTreeMap;

#[derive(Default)]
pub(in crate::store) struct KeyCycle {
    pub of_database: Vec<Passes>,
    /// The database that is first in the next step.
    pub first: usize,
    /// The fraction that selected the last sampled slot.
    pub draw: u64,
    /// How many more keys may be examined. Each removed key adds to this budget.
    pub credit: usize,
}

#[derive(Default)]
pub(in crate::store) struct Passes {
    /// The next position in each slot whose pass has begun.
    pub positions: BTreeMap<u16, u64>,
    /// The slot whose turn is next.
    pub turn: usize,
    /// A slot in which many keys have expired.
    pub rich: Option<u16>,
}
