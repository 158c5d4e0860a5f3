//! Sets: sorted integers while small and all numbers, else a table of members.

pub mod algebra;
pub(in crate::store) mod edit;
pub(super) mod entry;
pub(in crate::store) mod read;
mod view;
