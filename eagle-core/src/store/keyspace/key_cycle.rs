//! Where the expiry cycle of keys goes on.

use std::collections::BTreeMap;

#[derive(Default)]
pub(in crate::store) struct KeyCycle {
    pub of_database: Vec<Passes>,
    /// The database that is first in the next step.
    pub first: usize,
    /// The fraction that has placed the last draw.
    pub draw: u64,
    /// The looks that removals have earned.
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
