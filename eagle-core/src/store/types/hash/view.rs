//! The hash operations of a view.

use super::edit::HashForm;
use super::expiry::{FieldChange, FieldRule};
use super::read::HashRef;
use crate::store::change::notes::Lapsed;
use crate::store::encoding::PackedIf;
use crate::store::entry::{FieldTtl, HashField, Ttl};
use crate::store::error::StoreError;
use crate::store::member_table::Pair;
use crate::store::view::View;

impl<'a> View<'a> {
    /// The hash at `key`.
    pub fn hash<'v>(
        &'v self,
        db: u8,
        key: &'v [u8],
    ) -> Result<Option<HashRef<'v, 'a>>, StoreError> {
        let found = self.locate(db, key, HashForm::read)?;
        Ok(found.map(|(at, form)| HashRef::new(at, form)))
    }

    /// Sets one field of the hash at `key`, which is made if absent; whether the field is new.
    pub fn hash_set(
        &mut self,
        db: u8,
        key: &[u8],
        field: &[u8],
        value: &[u8],
    ) -> Result<bool, StoreError> {
        self.hash_set_many(db, key, &[(field, value)])
            .map(|new| new == 1)
    }

    /// Sets several fields and clears their expiry; the number of new ones. All or none.
    pub fn hash_set_many(
        &mut self,
        db: u8,
        key: &[u8],
        pairs: &[Pair<'_>],
    ) -> Result<usize, StoreError> {
        self.hash_set_timed(db, key, pairs, FieldTtl::Clear)
    }

    /// Sets several fields and their expiry; the number of new ones. An expired field that is still there does not
    /// count as new. All or none.
    pub fn hash_set_timed(
        &mut self,
        db: u8,
        key: &[u8],
        pairs: &[Pair<'_>],
        ttl: FieldTtl,
    ) -> Result<usize, StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.set_fields(&place, pairs, ttl)
        })
    }

    /// Removes fields, expired or not; the number removed. The hash is removed with its last field.
    pub fn hash_remove(
        &mut self,
        db: u8,
        key: &[u8],
        fields: &[&[u8]],
    ) -> Result<usize, StoreError> {
        self.change_live(db, key, |change, place, here| {
            change.remove_fields(place, here, fields)
        })
    }

    /// Sets (Unix milliseconds, not zero) or clears the expiry of fields, one after another, and returns what this
    /// has done to each. A time in the past removes the field, and the hash with its last one.
    pub fn hash_expire(
        &mut self,
        db: u8,
        key: &[u8],
        fields: &[&[u8]],
        ttl_at: Option<u64>,
        rule: FieldRule,
    ) -> Result<Vec<FieldChange>, StoreError> {
        let mut changes = self.change_live(db, key, |change, place, here| {
            change.expire_fields(place, here, fields, ttl_at, rule)
        })?;
        changes.resize(fields.len(), FieldChange::Absent);
        Ok(changes)
    }

    /// Removes those of these fields that have expired ([`View::lapsed`]), and the hash with its last field; their
    /// number.
    pub fn hash_lapse(
        &mut self,
        db: u8,
        key: &[u8],
        fields: &[&[u8]],
    ) -> Result<usize, StoreError> {
        self.change_live(db, key, |change, place, here| {
            change.lapse_fields(place, here, fields)
        })
    }

    /// Removes all expired fields of a hash ([`View::lapsed`]), and the hash with its last field; their number.
    pub fn hash_lapse_all(&mut self, db: u8, key: &[u8]) -> Result<usize, StoreError> {
        self.change_live(db, key, |change, place, here| {
            change.lapse_due(place, here, usize::MAX)
        })
    }

    /// Replaces whatever `key` holds by a hash of these fields (RESTORE, RDB load). No fields: removes the key.
    pub fn set_hash(
        &mut self,
        db: u8,
        key: &[u8],
        fields: &[HashField<'_>],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.replace_hash(db, key, fields, PackedIf::Small, ttl)
    }

    /// Like [`View::set_hash`] for a hash that came in packed form: it stays packed, however long its fields are.
    pub fn set_packed_hash(
        &mut self,
        db: u8,
        key: &[u8],
        fields: &[HashField<'_>],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.replace_hash(db, key, fields, PackedIf::Few, ttl)
    }

    fn replace_hash(
        &mut self,
        db: u8,
        key: &[u8],
        fields: &[HashField<'_>],
        packed_if: PackedIf,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let place = change.place(db, key);
            change.put_hash(&place, fields, packed_if, ttl)
        })
    }

    /// Expired fields that this view has removed. The caller propagates the deletions and sends the events.
    pub fn lapsed(&self) -> &[Lapsed] {
        self.notes.rare().map_or(&[], |rare| &rare.lapsed)
    }
}
