//! KeyDB can expire single members of a collection (EXPIREMEMBER). Its RDB files store these expiries after the key, as
//! two notes (AUX fields) for each member: `keydb-subexpire-key` with the name and `keydb-subexpire-when` with the time
//! in Unix milliseconds.
//!
//! Hash fields can expire here too. Members of other collections cannot, so a file with such members is rejected.
//! Otherwise they would silently stay forever.

use eagle_core::store::{Access, FieldRule, Keyspace, ValueType, Worker, key_slot, staged};
use eagle_core::text::integer::parse_u64;

use super::load::{LoadError, Options};

/// The note with the name of a member.
pub const MEMBER: &[u8] = b"keydb-subexpire-key";
/// The note with the time at which that member expires.
pub const TIME: &[u8] = b"keydb-subexpire-when";

/// Collects these notes while a file is read.
#[derive(Default)]
pub struct MemberExpiry {
    /// The database of the last key read; `None` if that key was skipped.
    key: Option<u8>,
    name: Vec<u8>,
    member: Vec<u8>,
}

impl MemberExpiry {
    /// The notes that follow belong to this key of this database; `None` if it was skipped.
    pub fn behind(&mut self, entry: Option<(u64, &[u8])>) {
        self.key = entry.map(|(db, _)| db as u8);
        if let Some((_, key)) = entry {
            self.name.clear();
            self.name.extend_from_slice(key);
        }
    }

    /// Handles a note if it is one of the two `keydb-subexpire` notes; returns whether it was.
    pub fn take(
        &mut self,
        keyspace: &Keyspace,
        worker: &mut Worker,
        (note, value): (&[u8], &[u8]),
        options: &Options,
    ) -> Result<bool, LoadError> {
        match note {
            MEMBER => {
                self.member.clear();
                self.member.extend_from_slice(value);
            }
            TIME => self.expire(keyspace, worker, parse_u64(value), options)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn expire(
        &self,
        keyspace: &Keyspace,
        worker: &mut Worker,
        at_ms: Option<u64>,
        options: &Options,
    ) -> Result<(), LoadError> {
        let Some(db) = self.key else {
            return Ok(());
        };
        let db = if options.is_staged { staged(db) } else { db };
        let slots = [key_slot(&self.name)];
        let guard = keyspace.pin();
        let mut view = keyspace.view(worker, &guard, Access::Slots(&slots), options.now_ms);
        let is_hash = view
            .find(db, &self.name)
            .is_some_and(|entry| entry.value_type() == ValueType::HASH);
        if !is_hash {
            return Err(LoadError::MemberExpiry {
                key: self.name.clone(),
                member: self.member.clone(),
            });
        }
        view.hash_expire(db, &self.name, &[&self.member], at_ms, FieldRule::Any)
            .map_err(LoadError::Store)?;
        view.commit();
        Ok(())
    }
}
