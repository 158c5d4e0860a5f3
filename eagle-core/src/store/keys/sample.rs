//! Random keys: RANDOMKEY, and the samples that eviction chooses from.

use std::cell::RefCell;

use crate::store::SLOTS;
use crate::store::blocks::has_ttl;
use crate::store::dash::layout::Record;
use crate::store::dash::walk;
use crate::store::entry::KeyInfo;
use crate::store::keyspace::counts;
use crate::store::keyspace::totals::GROUP_SLOTS;
use crate::store::view::View;

/// Draws before RANDOMKEY takes any key that has not expired.
const DRAWS_MAX: usize = 64;

/// Draws in a slot before its keys with an expiry are listed.
const VOLATILE_DRAWS_MAX: usize = 16;

/// The keys among which one is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Among {
    /// All keys.
    All,
    /// Keys that have an expiry.
    Volatile,
}

impl<'a> View<'a> {
    /// A random key of `db` that has not expired, drawn uniformly with `rng`. Expired keys found on the way are
    /// [noted](View::note_met_key). `None` if there is no key; without locks, also if writers kept changing the
    /// tables.
    pub fn random_key(&self, db: u8, rng: &mut dyn FnMut() -> u64) -> Option<KeyInfo<'a>> {
        for _ in 0..DRAWS_MAX {
            if self.keyspace().len(db) == 0 {
                break;
            }
            let Some(entry) = self.draw(db, Among::All, rng) else {
                continue;
            };
            if !self.is_expired(&entry) {
                return Some(entry);
            }
            self.note_met_key(db, entry.key());
        }
        // Nearly all keys have expired, or this view's own changes are not in the sums yet: take the first key.
        let mut slot = 0;
        loop {
            let filled = self.next_filled(db, slot)?;
            let mut first = None;
            self.slot_keys(db, filled, 1, &mut |entry| first = Some(*entry));
            if first.is_some() {
                return first;
            }
            slot = filled + 1;
            if usize::from(slot) == SLOTS {
                return None;
            }
        }
    }

    /// A random entry of `db`, expired or not: the slot is drawn by the slots' counts, then the entry within the
    /// slot. `None` if there is none, or if writers kept changing the table.
    pub fn draw(&self, db: u8, among: Among, rng: &mut dyn FnMut() -> u64) -> Option<KeyInfo<'a>> {
        let total = match among {
            Among::All => self.keyspace().len(db),
            Among::Volatile => self.keyspace().expires(db),
        };
        let mut slot = self.slot_of_nth(db, among, rng().checked_rem(total)?)?;
        if self.keyspace().is_hidden(slot) {
            slot = self.shown_slot(db, among, rng)?;
        }
        // Each repetition of the read draws again.
        let rng = RefCell::new(rng);
        let record = self.read_if_open(slot, |reader| {
            let mut rng = rng.borrow_mut();
            let table = self.table(reader, db, slot);
            match among {
                Among::All => walk::random(reader, table, &mut **rng),
                Among::Volatile => (0..VOLATILE_DRAWS_MAX)
                    .find_map(|_| {
                        walk::random(reader, table, &mut **rng).filter(|record| has_ttl(*record))
                    })
                    .or_else(|| {
                        // Few keys of the slot have an expiry: list them.
                        let mut volatile: Vec<Record> = Vec::new();
                        walk::for_each_reading(reader, table, |_| false, &mut |record| {
                            if has_ttl(record) {
                                volatile.push(record);
                            }
                            true
                        });
                        let n = rng().checked_rem(volatile.len() as u64)?;
                        Some(volatile[n as usize])
                    }),
            }
        })?;
        let reader = self.reader();
        record.map(|record| self.entry(&reader, record))
    }

    /// A random slot that has such keys and is not hidden. Not all are equally likely.
    #[cold]
    fn shown_slot(&self, db: u8, among: Among, rng: &mut dyn FnMut() -> u64) -> Option<u16> {
        let (keyspace, reader) = (self.keyspace(), self.reader());
        let array = keyspace.array(&reader, db)?;
        let has_keys = |slot: u16| match among {
            Among::All => counts(&reader, array, slot).keys > 0,
            Among::Volatile => counts(&reader, array, slot).expires > 0,
        };
        // An odd step visits each slot once, and does not prefer the first slot after a hidden range.
        let (first, step) = (rng() as usize % SLOTS, (rng() as usize % SLOTS) | 1);
        (0..SLOTS)
            .map(|turn| ((first + turn * step) % SLOTS) as u16)
            .find(|slot| !keyspace.is_hidden(*slot) && has_keys(*slot))
    }

    /// The slot of the `n`-th key in the order of slots.
    fn slot_of_nth(&self, db: u8, among: Among, mut n: u64) -> Option<u16> {
        let reader = self.reader();
        let array = self.keyspace().array(&reader, db)?;
        let totals = self.keyspace().totals(db);
        for group in (0..SLOTS).step_by(GROUP_SLOTS) {
            let keys = match among {
                Among::All => totals.group_keys(group as u16),
                Among::Volatile => totals.group_expires(group as u16),
            };
            if n >= keys {
                n -= keys;
                continue;
            }
            for slot in group..group + GROUP_SLOTS {
                let counts = counts(&reader, array, slot as u16);
                let keys = u64::from(match among {
                    Among::All => counts.keys,
                    Among::Volatile => counts.expires,
                });
                if n < keys {
                    return Some(slot as u16);
                }
                n -= keys;
            }
        }
        None
    }
}
