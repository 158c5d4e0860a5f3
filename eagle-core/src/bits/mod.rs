//! Data in strings other than text: bits, integers of any width, and HyperLogLogs. Pure functions over bytes.
//!
//! Bit 0 is the highest bit of the first byte; only the registers of a HyperLogLog start with the lowest bit.

pub mod bitmap;
pub mod field;
pub mod hyperloglog;
pub mod murmur;
