//! Running one command at this node: its locks, its handler, its commit.

pub(in crate::command) mod apply;
pub(in crate::command) mod batch;
pub mod bulk;
pub(in crate::command) mod execute;
pub(in crate::command) mod full_pool;
pub(in crate::command) mod invoke;
mod late_slots;
pub(in crate::command) mod pause;
pub(in crate::command) mod placement;
pub(in crate::command) mod plan;
pub(in crate::command) mod redirect;
pub(in crate::command) mod routing;
pub(in crate::command) mod script;
pub(in crate::command) mod section;
pub(in crate::command) mod serve;
pub(in crate::command) mod unwound;
