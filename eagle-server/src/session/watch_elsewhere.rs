//! WATCH on keys of another node (`cluster-routing proxy`): the connection to that node which stands for the client
//! from its first WATCH to EXEC.

use crossbeam_utils::atomic::AtomicCell;
use eagle_cluster::proxy::Link;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// The keys one client watches at another node.
#[derive(Debug, Default)]
pub struct WatchedElsewhere {
    link: Mutex<Option<Link>>,
    /// Slots of the keys.
    slots: Mutex<BTreeSet<u16>>,
    keys: AtomicCell<usize>,
    /// A watched key's slot has moved since, so the key counts as changed.
    moved: AtomicCell<bool>,
}

impl WatchedElsewhere {
    /// Whether any key is watched.
    pub fn is_active(&self) -> bool {
        self.keys.load() > 0
    }

    /// How many keys are watched.
    pub fn keys(&self) -> usize {
        self.keys.load()
    }

    /// Whether keys of `slot` are watched.
    pub fn covers(&self, slot: u16) -> bool {
        self.slots.lock().contains(&slot)
    }

    /// Whether the keys are watched at this address.
    pub fn leads_to(&self, host: &str, port: u16) -> bool {
        let link = self.link.lock();
        link.as_ref().is_some_and(|link| link.leads_to(host, port))
    }

    /// Whether a watched key counts as changed because its slot has moved.
    pub fn has_moved(&self) -> bool {
        self.moved.load()
    }

    /// Notes that the slot of a watched key has moved.
    pub fn set_moved(&self) {
        self.moved.store(true);
    }

    /// Notes that `keys` more keys of these slots are watched.
    pub fn add(&self, slots: &[u16], keys: usize) {
        self.slots.lock().extend(slots);
        self.keys.store(self.keys.load() + keys);
    }

    /// Takes the connection out; give it back with `WatchedElsewhere::put`.
    pub fn take(&self) -> Option<Link> {
        self.link.lock().take()
    }

    /// Gives the connection back.
    pub fn put(&self, link: Link) {
        *self.link.lock() = Some(link);
    }
}
