//! The parts that the server's commands share with those of JSON, search, sketches and time series.

#![forbid(unsafe_code)]

mod dialect;

pub use dialect::Family;
