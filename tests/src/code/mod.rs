//! The structure of the source code, for tests of it.

pub mod layers;
pub mod sources;
