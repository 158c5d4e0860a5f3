//! If a node loses a slot without a migration, its keys of that slot may be the only copy. They are *held*, which means not deleted, until
//! the server has saved them.

use crate::{Cluster, SlotSet};

pub trait Keeper: Send + Sync {
    /// Holds the keys of these slots. It is called under the cluster's lock, before `nodes.conf` records the loss of the slots.
    fn hold(&self, slots: &SlotSet);
    /// The slots whose keys must not be deleted yet.
    fn held(&self) -> SlotSet;
    /// Tries to save the held keys. The slot cleaner calls it each second, with nothing locked.
    fn save(&self);
}

pub fn install(cluster: &Cluster, keeper: Box<dyn Keeper>) {
    let _ = cluster.leftovers().keeper.set(keeper);
}

/// Wakes the slot cleaner. Call it after the server has begun to hold keys on its own initiative.
pub fn wake(cluster: &Cluster) {
    cluster.cleaner.clean(&SlotSet::new());
}
