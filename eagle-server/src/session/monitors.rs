//! MONITOR: clients that are sent every command; and the other observers of commands.

use super::key_samples::KeySamples;
use super::{ClientInfo, HotKeys};
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// A feature that must see every command while it is on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Observer {
    Monitor = 1,
    HotKeys = 2,
    /// The keyspace events `overwritten` and `type_changed`.
    Replacements = 4,
    /// Eviction of the keys that were modified least recently.
    Modifications = 8,
    /// The audit log.
    Audit = 16,
}

/// The clients in MONITOR, and the other observers. While none is on, running a command costs one look at a byte.
#[derive(Default)]
pub struct Monitors {
    observers: AtomicU8,
    pub(crate) hot_keys: HotKeys,
    clients: RwLock<Vec<Arc<ClientInfo>>>,
    /// Samples of the requests' keys.
    pub(crate) key_samples: KeySamples,
}

impl Monitors {
    #[inline]
    pub fn any(&self) -> bool {
        self.is_on(Observer::Monitor)
    }

    #[inline]
    pub(crate) fn is_observed(&self) -> bool {
        self.observers.load(Ordering::Relaxed) != 0
    }

    /// Whether an observer may look at the reply of a read.
    #[inline]
    pub(crate) fn are_reads_observed(&self) -> bool {
        self.observers.load(Ordering::Relaxed) & !(Observer::Audit as u8) != 0
    }

    #[inline]
    pub(crate) fn is_on(&self, observer: Observer) -> bool {
        self.observers.load(Ordering::Relaxed) & observer as u8 != 0
    }

    pub(crate) fn switch(&self, observer: Observer, is_on: bool) {
        match is_on {
            true => self.observers.fetch_or(observer as u8, Ordering::Relaxed),
            false => self
                .observers
                .fetch_and(!(observer as u8), Ordering::Relaxed),
        };
    }

    pub fn add(&self, client: &Arc<ClientInfo>) {
        let mut clients = self.clients.write();
        if !client.monitors.swap(true, Ordering::Relaxed) {
            clients.push(client.clone());
        }
        self.switch(Observer::Monitor, true);
    }

    pub fn remove(&self, client: &ClientInfo) {
        if client.monitors.load(Ordering::Relaxed) {
            let mut clients = self.clients.write();
            clients.retain(|other| other.id != client.id);
            client.monitors.store(false, Ordering::Relaxed);
            self.switch(Observer::Monitor, !clients.is_empty());
        }
    }

    /// Calls `each` for every client in MONITOR.
    pub fn for_each(&self, mut each: impl FnMut(&ClientInfo)) {
        for client in self.clients.read().iter() {
            each(client);
        }
    }
}
