//! Sources of commands besides clients.

mod failure;
pub(in crate::command) mod primary;
pub mod replay;

use crate::node::Sources;

/// The sources that every node is given.
pub const SOURCES: Sources = Sources {
    follow_primary: primary::run,
    replay: replay::load,
};
