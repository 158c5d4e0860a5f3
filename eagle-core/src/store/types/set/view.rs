//! The set operations of a view.

use super::edit::SetForm;
use super::read::SetRef;
use crate::store::entry::{Text, Ttl};
use crate::store::error::StoreError;
use crate::store::view::View;

impl<'a> View<'a> {
    /// The set at `key`.
    pub fn set<'v>(&'v self, db: u8, key: &'v [u8]) -> Result<Option<SetRef<'v, 'a>>, StoreError> {
        let found = self.locate(db, key, SetForm::read)?;
        Ok(found.map(|(at, form)| SetRef::new(at, form)))
    }

    /// Adds members to the set at `key`, which is made if absent; the number of new ones.
    pub fn set_add(&mut self, db: u8, key: &[u8], members: &[&[u8]]) -> Result<usize, StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.add_members(&place, members)
        })
    }

    /// Removes members; the number removed. A set without members is removed.
    pub fn set_remove(
        &mut self,
        db: u8,
        key: &[u8],
        members: &[&[u8]],
    ) -> Result<usize, StoreError> {
        self.change_live(db, key, |change, place, here| {
            change.remove_members(place, here, members)
        })
    }

    /// Replaces whatever `key` holds by a set of these distinct members (SUNIONSTORE, RESTORE). No members: removes the key.
    pub fn set_set(
        &mut self,
        db: u8,
        key: &[u8],
        members: &[Text<'_>],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.put_set(&place, members, ttl)
        })
    }
}
