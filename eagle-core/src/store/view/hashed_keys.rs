//! Passing precomputed slots and hashes of keys to a view.

use super::View;
use crate::store::dash::hash::{Hash, KeyHasher};
use crate::store::hashed_key::{HashedKey, next_of};
use crate::store::key_slot;
use crate::store::keyspace::prefetch::Intent;

impl<'a> View<'a> {
    /// Passes the slots and hashes of several keys, which are looked up next in this order.
    #[inline]
    pub fn know_row(&mut self, keys: &'a [HashedKey<'a>]) {
        self.row.set(keys);
    }

    /// Prefetches the first keys of the row, which are keys of `db`. The others follow as the row is used up.
    pub fn look_ahead(&self, db: u8) {
        let row = self.row.get();
        if row.len() > 1 {
            let intent = self.row_intent();
            self.keyspace().begin_row(intent, self.guard(), db, row);
        }
    }

    /// A view with locks changes the keys of its row; one without reads them.
    fn row_intent(&self) -> Intent {
        match self.locks.any() {
            true => Intent::Change,
            false => Intent::Read,
        }
    }

    /// Passes the slot and hash of the command's main key.
    #[inline]
    pub fn know(&mut self, key: HashedKey<'a>) {
        self.lasting_key = key.key();
        self.know_briefly(Some(key));
    }

    /// Like [`View::know`] for a key that lives shorter than the view. Before its bytes change, pass `None` or another key.
    #[inline]
    pub fn know_briefly(&mut self, key: Option<HashedKey<'_>>) {
        self.known = key.map(|key| key.address());
        self.notes.main_key.take();
    }

    /// Runs `work`, and lets the view of `owner` [remember](View::know_briefly) the slot and the hash of `key` during that call. The view
    /// forgets the key afterwards, even if `work` panics.
    #[inline]
    pub fn knowing<O, T>(
        owner: &mut O,
        view_of: impl Fn(&mut O) -> &mut View<'a>,
        key: Option<HashedKey<'_>>,
        work: impl FnOnce(&mut O) -> T,
    ) -> T {
        struct Scope<'o, O, F: Fn(&mut O)>(&'o mut O, F);
        impl<O, F: Fn(&mut O)> Drop for Scope<'_, O, F> {
            fn drop(&mut self) {
                (self.1)(self.0);
            }
        }
        view_of(owner).know_briefly(key);
        let scope = Scope(owner, |owner: &mut O| view_of(owner).know_briefly(None));
        work(scope.0)
    }

    /// The main key, with its slot and hash.
    #[inline]
    pub fn known(&self) -> Option<HashedKey<'a>> {
        self.as_main(self.lasting_key)
    }

    /// The slot and hash of `key`, if it is the main key.
    #[inline(always)]
    pub(in crate::store) fn as_main<'k>(&self, key: &'k [u8]) -> Option<HashedKey<'k>> {
        self.known.as_ref()?.of(key)
    }

    /// Whether `key` is the main key.
    #[inline]
    pub(in crate::store) fn knows(&self, key: &[u8]) -> bool {
        self.as_main(key).is_some()
    }

    /// The slot of `key`.
    #[inline(always)]
    pub(in crate::store) fn slot_of(&self, key: &[u8]) -> u16 {
        match self.as_main(key) {
            Some(known) => known.slot(),
            _ => match self.row.get().first() {
                Some(next) if next.is(key) => next.slot(),
                _ => key_slot(key),
            },
        }
    }

    /// The hash of `key`.
    #[inline(always)]
    pub(in crate::store) fn hash_of(&self, hasher: &KeyHasher, db: u8, key: &[u8]) -> Hash {
        match self.as_main(key) {
            Some(known) => known.hash(),
            _ => self.hash_of_next(hasher, db, key),
        }
    }

    #[inline]
    fn hash_of_next(&self, hasher: &KeyHasher, db: u8, key: &[u8]) -> Hash {
        let next = match self.locks.any() {
            // A writer may look at all keys before it changes them, so the row is kept here and used up by the
            // changes.
            true => self.row.get().first().filter(|next| next.is(key)).copied(),
            false => {
                let next = next_of(&self.row, key);
                if next.is_some() {
                    let (guard, row) = (self.guard(), self.row.get());
                    self.keyspace().look_ahead(Intent::Read, guard, db, row);
                }
                next
            }
        };
        next.map_or_else(|| hasher.hash(key), |known| known.hash())
    }
}
