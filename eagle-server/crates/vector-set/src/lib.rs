//! Vector sets: the graph of `eagle_vector` over the elements that `eagle_core` stores.

#![forbid(unsafe_code)]

mod edit;
mod filter;
mod form;
mod import;
mod search;

pub use eagle_vector::hnsw::{MAX_LEVEL, Survey, capacity};
pub use edit::{Addition, Placement, add, level_of, remove, set_attributes, survey};
pub use filter::{Filter, FilterError};
pub use form::{Form, Quantisation, Vector};
pub use import::{Import, Linked};
pub use search::{Hit, Query};
