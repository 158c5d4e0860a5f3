//! Distances between vectors, and a hierarchical navigable small world (HNSW) graph that finds the nearest ones.
//!
//! [`hnsw`] has the algorithms, over any storage of links. Search indexes store a graph as immutable [`Packed`] bytes. Vector sets
//! change theirs in place, with [`hnsw::insert`] and [`hnsw::remove`].

#![forbid(unsafe_code)]

mod distance;
pub mod hnsw;
mod packed;
#[cfg(test)]
mod tests;

pub use distance::{Element, dot_quantised, hamming, prefetch, prefetch_line, quantise};
pub use hnsw::{NONE, Near, Space, Target};
pub use packed::{Build, Packed};
