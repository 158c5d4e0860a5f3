//! Planning, without I/O: from a cluster as it is to the steps that make it what the operator has asked for.

mod balance;
mod commands;
mod gradual;
mod model;
mod open_slots;
mod placement;
mod scale;
mod steps;
#[cfg(test)]
mod tests;

pub(super) use balance::Weights;
pub(super) use commands::{Growth, add, create, rebalance, remove, replace};
pub(super) use gradual::{Average, Gradual};
pub(crate) use model::Transfer;
pub(super) use model::{Cluster, Method, Node, Protocol, Site, Step, common};
pub(super) use open_slots::close_open_slots;
pub(super) use scale::scale;
pub(super) use steps::Plan;
