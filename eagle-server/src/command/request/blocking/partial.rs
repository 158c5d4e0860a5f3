//! Waits whose timeout replies an array of what has come so far (TS.READ).
//!
//! That reply needs the key, and a timer may not lock it. So the timeout only marks the wait as due, and posts the key for `serve`.

use crate::node::Node;
use crate::session::{Answer, Waiter};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// What `serve` and the timeout tell each other. Once the client waits, both hold its claim to use this.
#[derive(Default)]
pub(in crate::command) struct Partial {
    has_some: AtomicBool,
    is_due: AtomicBool,
}

impl Partial {
    /// Whether `serve` must reply what there is.
    pub(in crate::command) fn is_due(&self) -> bool {
        self.is_due.load(Relaxed)
    }

    /// Notes how many elements `serve` has found, which were too few.
    pub(in crate::command) fn note_found(&self, count: usize) {
        self.has_some.store(count > 0, Relaxed);
    }

    /// Ends the wait; whether it was still going on.
    pub(super) fn give_up(&self, node: &Node, waiter: &Waiter) -> bool {
        let Some(claim) = waiter.claim().filter(|_| !self.is_due()) else {
            return false;
        };
        if self.has_some.load(Relaxed) {
            self.is_due.store(true, Relaxed);
            drop(claim);
            let keys = waiter.keys().iter();
            node.clients
                .blocked
                .post(keys.map(|key| (waiter.db, key.clone())));
        } else {
            let empty = Answer {
                reply: b"*0\r\n".to_vec(),
                closing: false,
            };
            waiter.client.commands.add(1);
            claim.answer(&node.clients.blocked, node.keyspace.awaited(), empty);
        }
        true
    }
}
