//! Reads keys for search: each under the lock of its slot, or through the view of a transaction.

use super::memory::Limit;
use eagle_core::store::types::json::JsonRef;
use eagle_core::store::{Access, Keyspace, Locks, SLOTS, View, key_slot};
use eagle_search::{Deadline, Error, Record, Value};
use smallvec::SmallVec;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// How long a slot is waited for between two looks at the deadline.
const WAIT: Duration = Duration::from_millis(10);

/// The pieces of a JSON document in the pool.
pub(crate) struct StoredJson<'a>(pub JsonRef<'a>);

impl eagle_json::Pieces for StoredJson<'_> {
    fn piece(&self, number: u64) -> &[u8] {
        eagle_budget::spend(16);
        self.0
            .piece(number)
            .expect("the pool is damaged: a document lacks a piece")
    }

    fn last_number(&self) -> u64 {
        self.0.last_number()
    }

    fn bytes(&self) -> u64 {
        self.0.bytes()
    }
}

/// Why a step was not completed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Interrupt {
    /// A slot or the turn was not free in time.
    Timeout,
    /// The index is no longer one of its database.
    Redefined,
}

impl From<Interrupt> for Error {
    fn from(interrupt: Interrupt) -> Error {
        Error::Borrowed(match interrupt {
            Interrupt::Timeout => "Timeout limit was reached",
            Interrupt::Redefined => "ERR The index was dropped or replaced while the query ran",
        })
    }
}

/// A view of any lifetime.
pub(super) trait AnyView {
    fn show(&self, look: &mut dyn FnMut(&View<'_>));
}

impl AnyView for View<'_> {
    fn show(&self, look: &mut dyn FnMut(&View<'_>)) {
        look(self);
    }
}

/// The way to the keys.
#[derive(Clone, Copy)]
pub(super) struct Source<'s> {
    pub keyspace: &'s Keyspace,
    /// The view of this thread's transaction, which has all slots locked.
    pub view: Option<&'s dyn AnyView>,
    /// Fields that have expired by then are left out. Expired keys need not be, as their records have the expiry.
    pub now_ms: u64,
    /// The end of all waits for slots.
    pub deadline: Deadline,
    /// If present, the deadline counts only once this flag is set.
    pub stop: Option<&'s AtomicBool>,
    pub limit: Limit,
}

impl<'s> Source<'s> {
    pub fn new(keyspace: &'s Keyspace, now_ms: u64, deadline: Deadline) -> Source<'s> {
        Source {
            keyspace,
            view: None,
            now_ms,
            deadline,
            stop: None,
            limit: Limit::default(),
        }
    }

    pub fn within(view: &'s View<'_>, deadline: Deadline) -> Source<'s> {
        Source {
            view: Some(view),
            ..Source::new(view.keyspace(), view.now_ms(), deadline)
        }
    }

    /// Pin only afterwards: the holder of the slot may be waiting for freed blocks.
    fn lock(&self, slot: u16) -> Result<Locks<'s>, Interrupt> {
        loop {
            if let Some(locks) = self.keyspace.try_lock(Access::Slots(&[slot]), WAIT) {
                return Ok(locks);
            }
            if self.stop.is_none_or(|stop| stop.load(Relaxed)) {
                self.deadline.check().or(Err(Interrupt::Timeout))?;
            }
        }
    }

    /// Waits for the end of the transactions that other threads have begun.
    pub fn await_writers(&self) -> Result<(), Interrupt> {
        match self.view {
            Some(_) => Ok(()),
            None => (0..SLOTS as u16).try_for_each(|slot| self.lock(slot).map(drop)),
        }
    }

    /// Calls `look` with `slot` locked.
    pub fn look<T>(&self, slot: u16, mut look: impl FnMut(&View<'_>) -> T) -> Result<T, Interrupt> {
        let Some(view) = self.view else {
            let (locks, guard) = (self.lock(slot)?, self.keyspace.pin());
            return Ok(look(&self.keyspace.look_with(locks, &guard, 0, WAIT)));
        };
        let mut result = None;
        view.show(&mut |view| result = Some(look(view)));
        Ok(result.expect("the view was shown"))
    }

    /// Calls `visit` if `key` is a hash or a JSON document. Fails unless `is_defined` holds while the slot is locked.
    pub fn read(
        &self,
        (db, key): (u8, &[u8]),
        is_defined: impl Fn(&View<'_>) -> bool,
        visit: &mut dyn FnMut(Record<'_>),
    ) -> Result<(), Interrupt> {
        let slot = key_slot(key);
        if self.view.is_some() {
            return self.look(slot, |view| {
                if let Some(found) = Found::read(view, db, key, self.now_ms) {
                    visit(found.record(key, slot));
                }
            });
        }
        let (locks, guard) = (self.lock(slot)?, self.keyspace.pin());
        let view = self.keyspace.look_with(locks, &guard, 0, WAIT);
        if !is_defined(&view) {
            return Err(Interrupt::Redefined);
        }
        if let Some(found) = Found::read(&view, db, key, self.now_ms) {
            // The pin keeps fields and packed documents as they are. Only the tree of a large document changes in place.
            if found.json.as_ref().is_none_or(|json| json.0.is_packed()) {
                drop(view);
            }
            visit(found.record(key, slot));
        }
        Ok(())
    }
}

/// A hash or a JSON document.
struct Found<'a> {
    expiry: Option<u64>,
    field_expiry: Option<u64>,
    fields: SmallVec<(&'a [u8], &'a [u8]), 16>,
    json: Option<StoredJson<'a>>,
}

impl<'a> Found<'a> {
    fn read(view: &View<'a>, db: u8, key: &[u8], now_ms: u64) -> Option<Found<'a>> {
        let mut found = Found {
            expiry: view.peek(db, key)?.ttl_at(),
            field_expiry: None,
            fields: SmallVec::new(),
            json: None,
        };
        let Ok(hash) = view.hash(db, key) else {
            found.json = Some(StoredJson(view.json(db, key).ok()??));
            return Some(found);
        };
        for field in hash?
            .fields()
            .filter(|field| field.ttl_at.is_none_or(|at| at >= now_ms))
        {
            found.field_expiry = found.field_expiry.into_iter().chain(field.ttl_at).min();
            found.fields.push((field.name, field.value));
        }
        (!found.fields.is_empty()).then_some(found)
    }

    fn record<'r>(&'r self, key: &'r [u8], slot: u16) -> Record<'r> {
        Record {
            key,
            slot,
            expiry: self.expiry,
            field_expiry: self.field_expiry,
            value: match &self.json {
                Some(json) => Value::Json(json),
                None => Value::Hash(&self.fields),
            },
        }
    }
}
