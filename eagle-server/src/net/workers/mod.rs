//! Worker threads: they serve parked connections, and share the connections among each other.

pub(super) mod balance;
mod cores;
pub(super) mod group;
pub(super) mod heartbeat;
pub(super) mod parked;
pub(super) mod reactor;
pub(super) mod receiving;
pub(super) mod seat;
pub(super) mod sending;
pub(super) mod team;
pub(super) mod watchdog;
pub(super) mod worker;
