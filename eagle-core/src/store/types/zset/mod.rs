//! Sorted sets: packed while small; a table of members and a tree of their order when large.

pub(in crate::store) mod add;
mod check;
pub(in crate::store) mod dense;
pub(in crate::store) mod edit;
pub(super) mod entry;
#[cfg(test)]
pub(super) mod laws;
mod ordered;
pub(in crate::store) mod range;
pub(in crate::store) mod read;
pub(in crate::store) mod sorted;
