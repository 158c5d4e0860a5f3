//! Keys that no move has taken to their slot's owner may be the only copy. They are *held* until the server has saved them.

use crate::{Cluster, SlotSet};

pub trait Keeper: Send + Sync {
    /// Holds the keys of these slots. It is called with the cluster's lock, before `nodes.conf` records their loss.
    fn hold(&self, slots: &SlotSet);
    /// The slots whose keys must not be deleted yet.
    fn held(&self) -> SlotSet;
    /// Tries to save the held keys. The slot cleaner calls it each second, with nothing locked.
    fn save(&self);
}

pub fn install(cluster: &Cluster, keeper: Box<dyn Keeper>) {
    let _ = cluster.leftovers().keeper.set(keeper);
}

/// Call it after the keeper has held keys on its own.
pub fn wake(cluster: &Cluster) {
    cluster.cleaner.clean(&SlotSet::new());
}
