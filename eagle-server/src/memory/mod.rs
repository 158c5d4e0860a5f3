//! The state that threads share when the pool is short of memory. `background` has the threads that act on it.

pub(crate) mod credit;
pub(crate) mod density;
pub mod eviction;
pub mod pressure;
pub mod release;
mod ticks;
