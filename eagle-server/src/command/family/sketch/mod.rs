//! Bloom filters, cuckoo filters, count-min, top-K and t-digest. The crate `eagle_sketch` has their behaviour.

mod entries;
mod files;
mod moving;
mod rows;
mod run;

pub(super) use entries::{BLOOM, COUNT_MIN, CUCKOO, T_DIGEST, TOP_K, VALKEY_BLOOM};
