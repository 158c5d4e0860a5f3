//! Sets and clears when the fields of a hash expire (HEXPIRE, HPERSIST).

use super::edit::HashForm;
use super::timed_table::{Gone, TimedTable};
use crate::store::blocks::Draft;
use crate::store::change::{Change, Contents, FoundEntry, Place};
use crate::store::dash::WordsMut;
use crate::store::entry::{Encoding, HashField, Ttl, TypeCode};
use crate::store::error::StoreError;
use crate::store::member_table::{MemberTable, Removal};
use crate::text::same::is_same;

/// Which fields get the new expiry (HEXPIRE NX, XX, GT, LT).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldRule {
    /// All.
    #[default]
    Any,
    /// Those without one.
    Absent,
    /// Those with one.
    Present,
    /// Those whose expiry gets later. A field without one counts as never expiring.
    Later,
    /// Those whose expiry gets earlier.
    Earlier,
}

impl FieldRule {
    fn allows(self, old: Option<u64>, new: u64) -> bool {
        match (self, old) {
            (FieldRule::Any, _) | (FieldRule::Absent, None) | (FieldRule::Earlier, None) => true,
            (FieldRule::Absent, Some(_))
            | (FieldRule::Present, None)
            | (FieldRule::Later, None) => false,
            (FieldRule::Present, Some(_)) => true,
            (FieldRule::Later, Some(old)) => new > old,
            (FieldRule::Earlier, Some(old)) => new < old,
        }
    }
}

/// What a new expiry has done to a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldChange {
    /// There is no such field.
    Absent,
    /// The rule excluded it.
    Refused,
    /// It has no expiry to clear.
    NoTtl,
    /// Its expiry was set or cleared.
    Done,
    /// The new expiry lies in the past, so the field was removed.
    Deleted,
}

/// A new expiry for fields.
#[derive(Clone, Copy, Debug)]
struct NewExpiry {
    /// The time; `None` clears the expiry.
    ttl_at: Option<u64>,
    rule: FieldRule,
    now_ms: u64,
}

impl NewExpiry {
    /// What the new expiry does to a field.
    fn judge(self, field: &HashField<'_>) -> FieldChange {
        match (field.ttl_at, self.ttl_at) {
            _ if field.expired(self.now_ms) => FieldChange::Absent,
            (None, None) => FieldChange::NoTtl,
            (Some(_), None) => FieldChange::Done,
            (old, Some(new)) if !self.rule.allows(old, new) => FieldChange::Refused,
            (_, Some(new)) if new <= self.now_ms => FieldChange::Deleted,
            (_, Some(_)) => FieldChange::Done,
        }
    }
}

impl Change<'_, '_> {
    /// Sets (or clears, with `None`) the expiry of fields of the hash at a place, one after another, and returns what
    /// it has done to each. The hash is removed with its last field.
    pub(in crate::store) fn expire_fields(
        &mut self,
        place: &Place<'_>,
        here: &FoundEntry,
        names: &[&[u8]],
        ttl_at: Option<u64>,
        rule: FieldRule,
    ) -> Result<Vec<FieldChange>, StoreError> {
        let expiry = NewExpiry {
            ttl_at,
            rule,
            now_ms: self.now_ms,
        };
        let reader = self.writer.reader();
        match HashForm::read(&reader, &here.blob)? {
            form @ (HashForm::Packed(_) | HashForm::PackedTimed(_)) => {
                self.expire_packed(place, form.packed_fields(), names, expiry)
            }
            HashForm::Flat(fields) => {
                let (place, table) = self.unflatten(place, fields)?;
                self.expire_table(&place, table, names, expiry)
            }
            HashForm::Table(table) => self.expire_table(place, table, names, expiry),
            HashForm::Timed(table) => self.expire_timed(place, table, names, expiry),
        }
    }

    fn expire_packed(
        &mut self,
        place: &Place<'_>,
        mut fields: Vec<HashField<'_>>,
        names: &[&[u8]],
        expiry: NewExpiry,
    ) -> Result<Vec<FieldChange>, StoreError> {
        let mut changes = Vec::with_capacity(names.len());
        // Clients mostly name fields in the order in which they set them, so each search begins at the last hit.
        let mut from = 0;
        for name in names {
            let here = (from..fields.len())
                .chain(0..from)
                .find(|i| is_same(fields[*i].name, name));
            let change = here.map_or(FieldChange::Absent, |i| expiry.judge(&fields[i]));
            match (change, here) {
                (FieldChange::Done, Some(i)) => fields[i].ttl_at = expiry.ttl_at,
                (FieldChange::Deleted, Some(i)) => drop(fields.remove(i)),
                _ => {}
            }
            from = here.unwrap_or(from);
            changes.push(change);
        }
        let changed =
            |change: &FieldChange| matches!(change, FieldChange::Done | FieldChange::Deleted);
        if fields.is_empty() {
            self.remove(place, Contents::Discard)?;
        } else if changes.iter().any(changed) {
            self.leave_packed_fields(place, &fields)?;
        }
        Ok(changes)
    }

    /// Replaces the fields of a packed hash by those that are left.
    pub(in crate::store) fn leave_packed_fields(
        &mut self,
        place: &Place<'_>,
        fields: &[HashField<'_>],
    ) -> Result<(), StoreError> {
        let was_timed = place
            .live()
            .is_some_and(|here| here.blob.encoding() == Encoding::ListpackEx);
        if was_timed || fields.iter().any(|field| field.ttl_at.is_some()) {
            return self.put_fields(place, fields, true, Ttl::Keep);
        }
        let pairs: Vec<_> = fields
            .iter()
            .map(|field| (field.name, field.value))
            .collect();
        self.put_pairs(place, &pairs, true, Ttl::Keep)
    }

    /// For a table in which no field expires yet.
    fn expire_table(
        &mut self,
        place: &Place<'_>,
        table: MemberTable,
        names: &[&[u8]],
        expiry: NewExpiry,
    ) -> Result<Vec<FieldChange>, StoreError> {
        let reader = self.writer.reader();
        let judge = |name: &[u8]| match table.value(&reader, name) {
            Some(value) => expiry.judge(&HashField {
                name,
                value,
                ttl_at: None,
            }),
            None => FieldChange::Absent,
        };
        let mut changes: Vec<_> = names.iter().map(|name| judge(name)).collect();
        if changes.contains(&FieldChange::Done) {
            let (place, table) = self.time_table(place, table)?;
            return self.expire_timed(&place, table, names, expiry);
        }
        let mut left = table.len(&reader);
        for (name, change) in names.iter().zip(&mut changes) {
            if *change != FieldChange::Deleted {
                continue;
            }
            match table.remove_all(&mut self.writer, &[*name])? {
                // The field was named twice.
                Removal::Some(0) => *change = FieldChange::Absent,
                Removal::Some(_) => left -= 1,
                Removal::All(_) if left == 0 => *change = FieldChange::Absent,
                Removal::All(_) => left = 0,
            }
        }
        if left == 0 {
            self.remove(place, Contents::Discard)?;
        } else if changes.contains(&FieldChange::Deleted) {
            self.note_change(place.db, place.key);
        }
        Ok(changes)
    }

    fn expire_timed(
        &mut self,
        place: &Place<'_>,
        table: TimedTable,
        names: &[&[u8]],
        expiry: NewExpiry,
    ) -> Result<Vec<FieldChange>, StoreError> {
        let mut changes = Vec::with_capacity(names.len());
        let (mut changed, mut gone) = (false, false);
        for name in names {
            self.writer.settle();
            let reader = self.writer.reader();
            let field = table.find(&reader, name).filter(|_| !gone);
            let change = field.map_or(FieldChange::Absent, |field| expiry.judge(&field));
            match change {
                FieldChange::Done => table.set_ttl(&mut self.writer, name, expiry.ttl_at)?,
                FieldChange::Deleted => gone = table.remove(&mut self.writer, name)? == Gone::Last,
                _ => {}
            }
            changed |= matches!(change, FieldChange::Done | FieldChange::Deleted);
            changes.push(change);
        }
        if gone {
            self.remove(place, Contents::Discard)?;
        } else if changed {
            self.settle_due(place, table, false)?;
            self.note_change(place.db, place.key);
        }
        Ok(changes)
    }

    /// Turns a table into a timed one, whose fields may expire. Returns the hash's new place.
    pub(in crate::store) fn time_table<'k>(
        &mut self,
        place: &Place<'k>,
        table: MemberTable,
    ) -> Result<(Place<'k>, TimedTable), StoreError> {
        let timed = TimedTable::adopt(&mut self.writer, table)?;
        // Lock-free readers that have found the old header would miss what is published through the new one: they
        // must look again.
        self.writer.exclude_readers();
        let draft = Draft {
            code: TypeCode::Hash,
            encoding: Encoding::HashtableEx,
            clock: place.clock(),
            ttl_at: place.ttl_after(Ttl::Keep),
            key: place.key,
            value: &timed.to_bytes(),
        };
        let dirty = self.notes.dirty;
        self.put(place, &draft, Contents::Keep)?;
        self.notes.dirty = dirty;
        self.writer.free(table.header())?;
        self.writer.settle();
        Ok((self.place(place.db, place.key), timed))
    }
}
