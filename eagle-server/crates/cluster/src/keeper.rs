//! If a node loses a slot without a migration, its keys of that slot may be the only copy. They are *held*, which means not deleted, until
//! the server has saved them.

use crate::{Cluster, SlotSet};

pub trait Keeper: Send + Sync {
    /// Protects the keys of `slots` from deletion until they are saved to a file. This is called under the cluster's lock, before
    /// `nodes.conf` records the loss of the slots.
    fn hold(&self, slots: &SlotSet);
    /// Returns the slots whose keys must not be deleted yet, because they have not been saved to a file.
    fn held(&self) -> SlotSet;
    /// Tries to save the protected keys to a file. The slot cleaner calls this once a second, and holds no lock during the call.
    fn save(&self);
}

impl Cluster {
    pub fn set_keeper(&self, keeper: Box<dyn Keeper>) {
        let _ = self.leftovers().keeper.set(keeper);
    }

    /// Wakes the thread that saves and deletes the keys of lost slots. Call this after the server, and not the cluster bus, has protected
    /// keys from deletion, so that they get saved.
    pub fn wake_cleaner(&self) {
        self.cleaner.clean(&SlotSet::new());
    }
}
