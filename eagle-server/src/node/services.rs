//! The state of a node that the released [`Node`] has no field for. New state belongs here.

use super::Node;
use super::cursors::Cursors;
use crate::indexing::Indexes;
use eagle_persist::shm_pool::ShmPool;
use std::sync::{Arc, OnceLock};

#[derive(Default)]
pub(crate) struct Services {
    /// Set if the pool lies in shared memory, and goes to its file at the end.
    pub shm_pool: OnceLock<Arc<ShmPool>>,
    pub indexes: Indexes,
    pub cursors: Cursors,
}

impl Node {
    /// `Paging` carries them only because it is a part of `Node` that can have private fields.
    pub(crate) fn services(&self) -> &Services {
        &self.paging.services
    }
}
