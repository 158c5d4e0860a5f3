//! The parts that the server's commands share with those of JSON, search, sketches and time series.

#![forbid(unsafe_code)]

mod dialect;
mod reply;
pub mod words;

pub use dialect::Family;
pub use reply::{Reply, write_digits};
