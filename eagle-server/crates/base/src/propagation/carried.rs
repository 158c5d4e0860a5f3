//! A request from the primary's replication stream, on a replica.
//!
//! A replica stores the stream of its primary byte for byte, so that a position means the same on both. So the
//! request's bytes are added to the log ring in the same transaction that applies it: the data and the replication
//! offset cannot disagree. If a request changes nothing, there is no transaction, and the caller adds the bytes
//! alone.
//!
//! ```text
//!   Waiting --commit--> Done
//!      |  \--the link has ended, there is no room, or a write fails--> Refused: nothing is stored
//!      \--put_off--> this view is not the request's own transaction: the next one is
//! ```

use eagle_core::store::{Committed, RingRecord, Savepoint, View};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The state of a request's bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Fate {
    #[default]
    Waiting,
    Done,
    Refused,
}

/// A word to change in the ring's label: its offset and its new value.
pub type LabelWord = (usize, u64);

/// The request's bytes.
#[derive(Debug, Default)]
pub struct Carried {
    bytes: Vec<u8>,
    /// Changed in the same transaction.
    label: Option<LabelWord>,
    /// Set once the replication link that delivered the request has ended. This changes only while all slots are
    /// locked.
    has_ended: Arc<AtomicBool>,
    fate: Fate,
    is_put_off: bool,
    /// A write that fails is left out, and the rest of its transaction is kept.
    skips_failures: bool,
    /// The request was refused because one of its writes failed.
    has_failed: bool,
}

impl Carried {
    /// For requests from the replication link to which `has_ended` belongs.
    pub fn by(has_ended: &Arc<AtomicBool>) -> Carried {
        Carried {
            has_ended: has_ended.clone(),
            fate: Fate::Done,
            ..Carried::default()
        }
    }

    /// Takes the next request's bytes.
    pub fn take_up(&mut self, bytes: &[u8], label: Option<LabelWord>) {
        self.bytes.clear();
        self.bytes.extend_from_slice(bytes);
        self.label = label;
        self.fate = Fate::Waiting;
        self.is_put_off = false;
        self.has_failed = false;
    }

    /// Adds the bytes of the next request, which has run in the same transaction.
    #[inline]
    pub fn join(&mut self, bytes: &[u8]) {
        debug_assert!(self.fate == Fate::Waiting && !self.is_put_off);
        self.bytes.extend_from_slice(bytes);
    }

    /// From now on, a write that fails does not roll back the rest of its transaction.
    pub fn skip_failures(&mut self) {
        self.skips_failures = true;
    }

    /// Records that a write of the request has replied with an error, so nothing of the request may be stored.
    pub fn fail(&mut self) {
        if self.fate == Fate::Waiting && !self.skips_failures {
            (self.fate, self.has_failed) = (Fate::Refused, true);
        }
    }

    /// Whether the request was refused because one of its writes failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Marks the request as done without storing it: it starts a transaction (MULTI), and is stored later with the
    /// whole transaction.
    pub fn let_go(&mut self) {
        self.fate = Fate::Done;
    }

    pub fn fate(&self) -> Fate {
        self.fate
    }

    /// Makes the next commit leave out the request's bytes: the work of that view will be done again in another view.
    pub fn put_off(&mut self) {
        self.is_put_off = true;
    }

    /// The request cannot be executed here, so nothing of it may be stored.
    pub fn refuse(&mut self) {
        if self.fate == Fate::Waiting {
            self.fate = Fate::Refused;
        }
    }

    /// Commits the view, together with the request's bytes if it is the request's own transaction.
    pub fn commit<'a>(&mut self, view: &mut View<'a>) -> Committed<'a> {
        if std::mem::take(&mut self.is_put_off) || self.fate == Fate::Done || !view.may_write() {
            return view.commit_in_place(None);
        }
        if self.has_ended.load(Relaxed) {
            self.refuse();
        }
        if let Some((at, word)) = self.label
            && self.fate == Fate::Waiting
            && view.set_ring_label_word(at, word).is_err()
        {
            self.refuse();
        }
        if self.fate == Fate::Refused {
            view.rollback_to(Savepoint::default());
            return view.commit_in_place(None);
        }
        self.fate = Fate::Done;
        view.commit_in_place(Some(&RingRecord::as_it_is(&self.bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_core::store::{Access, Keyspace, PoolOptions, StringForm, Ttl};

    #[test]
    fn a_piece_is_kept_with_what_it_says_or_not_at_all() {
        let (keyspace, _) = Keyspace::open(&PoolOptions::in_memory(16 << 20)).unwrap();
        let (mut worker, guard) = (keyspace.worker(), keyspace.pin());
        keyspace.resize_ring(&guard, Some(1 << 16)).unwrap();
        let has_ended = Arc::new(AtomicBool::new(false));
        let mut carried = Carried::by(&has_ended);
        let mut run = |carried: &mut Carried, access: Access<'_>, key: &[u8]| {
            let mut view = keyspace.view(&mut worker, &guard, access, 0);
            if view.may_write() {
                view.set_string(0, key, b"v", StringForm::Auto, Ttl::Clear)
                    .unwrap();
            }
            drop(carried.commit(&mut view));
            drop(view);
            let view = keyspace.view(&mut worker, &guard, Access::LockFree, 0);
            let label = keyspace.ring_label()[8];
            (view.find(0, key).is_some(), keyspace.ring_head(), label)
        };
        carried.take_up(b"first", Some((8, 3)));
        assert_eq!(run(&mut carried, Access::LockFree, b"a"), (false, 0, 0));
        assert_eq!(carried.fate(), Fate::Waiting, "nothing was locked");
        assert_eq!(run(&mut carried, Access::All, b"a"), (true, 5, 3));
        assert_eq!(carried.fate(), Fate::Done);
        assert_eq!(run(&mut carried, Access::All, b"b"), (true, 5, 3));

        carried.take_up(b"second", None);
        carried.put_off();
        assert_eq!(run(&mut carried, Access::All, b"c"), (true, 5, 3));
        assert_eq!(carried.fate(), Fate::Waiting, "that was another view");
        has_ended.store(true, Relaxed);
        assert_eq!(run(&mut carried, Access::All, b"d"), (false, 5, 3));
        assert_eq!(carried.fate(), Fate::Refused);
    }
}
