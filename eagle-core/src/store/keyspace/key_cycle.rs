//! The state that the expiry cycle of keys keeps between its steps.

use std::collections::BTreeMap;

#[derive(Default)]
pub(in crate::store) struct KeyCycle {
    pub of_database: Vec<Passes>,
    /// The database with which the next step begins.
    pub first: usize,
    /// The fraction (in units of 2^-64) that selected the last sampled slot. The next sample is derived from it.
    pub draw: u64,
    /// How many more keys may be examined. Each removed key adds to this budget.
    pub credit: usize,
}

#[derive(Default)]
pub(in crate::store) struct Passes {
    /// For each slot whose scan has begun but not ended, the position at which the scan continues.
    pub positions: BTreeMap<u16, u64>,
    /// The slot that comes next when the cycle visits all slots in order.
    pub turn: usize,
    /// A slot in which many keys had expired. The next step continues in this slot.
    pub rich: Option<u16>,
}
