//! The settings of the global `cjson` outlast the script that changes them, whichever thread runs the next one.
//!
//! Each interpreter has a copy. It loads the node's settings before a script, and stores its own afterwards if the
//! script has changed them. So a script that changes a setting and restores it does not disturb concurrent scripts.

use super::cjson::Settings;
use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The settings that all interpreters of one kind share.
#[derive(Default)]
pub(crate) struct NodeJson {
    changes: AtomicU64,
    /// The settings, and the generation of the interpreter that set them. SCRIPT FLUSH begins a new generation, with
    /// the defaults.
    latest: Mutex<(u64, Settings)>,
}

/// One interpreter's copy.
pub(crate) struct OwnJson {
    pub(super) settings: Cell<Settings>,
    /// The settings as they were before the current script.
    before: Cell<Settings>,
    node: Arc<NodeJson>,
    generation: u64,
    changes_seen: Cell<u64>,
}

impl OwnJson {
    pub(crate) fn new(node: Arc<NodeJson>, generation: u64) -> OwnJson {
        OwnJson {
            settings: Cell::default(),
            before: Cell::default(),
            node,
            generation,
            changes_seen: Cell::new(0),
        }
    }

    /// Before a script: loads the node's settings, if they have changed.
    pub(crate) fn take(&self) {
        let changes = self.node.changes.load(Ordering::Acquire);
        if self.changes_seen.replace(changes) == changes {
            return;
        }
        let (generation, latest) = &*self.node.latest.lock();
        if *generation == self.generation {
            self.settings.set(*latest);
            self.before.set(*latest);
        }
    }

    /// After a script: stores the settings for the whole node, if the script has changed them.
    pub(crate) fn give_back(&self) {
        let settings = self.settings.get();
        if settings == self.before.get() {
            return;
        }
        self.before.set(settings);
        let mut latest = self.node.latest.lock();
        if latest.0 <= self.generation {
            *latest = (self.generation, settings);
            self.node.changes.fetch_add(1, Ordering::Release);
        }
    }
}
