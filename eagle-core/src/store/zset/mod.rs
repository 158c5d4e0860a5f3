//! Sorted sets: packed while small; a table of members and a tree of their order when large.

pub(super) mod add;
mod check;
pub(super) mod edit;
pub(super) mod range;
pub(super) mod read;
pub(super) mod sorted;
