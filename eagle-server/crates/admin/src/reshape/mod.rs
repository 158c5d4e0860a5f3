//! `eagledb cluster create`, `add`, `remove`, `replace`, `scale` and `rebalance`: the commands that change the shape of a cluster.
//!
//! ```text
//!   survey, weigh  ---->  plan  ---->  show  ---->  membership, moves
//!   read the nodes        no I/O       the plan     carry out its steps
//! ```
//!
//! - Nothing is remembered between two runs. A plan follows from the command line and the cluster alone, and begins with
//!   the moves that an earlier run has left unfinished. So a command may be killed at any point, and run again.
//! - No node is changed before the operator has agreed to the plan.
//! - A plan may be outdated when its step runs. So a step that could lose data checks the nodes again.
//! - A command holds the cluster's lease from before its survey until its end. `automatic` needs the lease for each move.

mod atomic;
mod automatic;
mod census;
mod command;
mod key_by_key;
mod membership;
mod migrations;
mod moves;
mod nodes;
mod plan;
mod report;
mod run;
mod show;
mod survey;
mod weigh;

pub use automatic::{Rebalancer, Round};
pub(crate) use command::Reshape;
pub(crate) use migrations::running_migrations;
pub(crate) use plan::Transfer;
pub(crate) use run::run;
