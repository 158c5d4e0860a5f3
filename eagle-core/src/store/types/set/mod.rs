//! Sets: sorted integers while small and all numbers, packed while small, else a table of members.

pub mod algebra;
pub(in crate::store) mod edit;
pub(super) mod entry;
#[cfg(test)]
pub(super) mod laws;
pub(in crate::store) mod read;
mod view;
