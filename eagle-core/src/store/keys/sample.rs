//! Random keys: RANDOMKEY, and the samples that eviction chooses from.

use smallvec::SmallVec;
use std::cell::RefCell;

use crate::store::SLOTS;
use crate::store::blocks::{Reader, has_ttl};
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::walk;
use crate::store::entry::KeyInfo;
use crate::store::keyspace::counts;
use crate::store::keyspace::totals::GROUP_SLOTS;
use crate::store::view::View;

/// Draws before RANDOMKEY takes any key that has not expired.
const DRAWS_MAX: usize = 64;

/// Draws in a slot before its keys with an expiry are listed.
const VOLATILE_DRAWS_MAX: usize = 16;

/// A sample takes one key from a slot for each so many that slots have on average, and at most so many. Then few are drawn twice.
const SLOT_KEYS_PER_DRAW: u64 = 3;
const TOGETHER_MAX: usize = 8;

type Records = SmallVec<[Record; TOGETHER_MAX]>;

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
        let record = *self.draw_in_one_slot(db, among, 1, rng).first()?;
        Some(self.entry(&self.reader(), record))
    }

    /// Shows up to `count` random entries of `db`, each as likely as with [`draw`](View::draw). To find a slot takes longer than
    /// to find a key in it. So where slots have many keys, several are drawn from the same.
    pub fn sample(
        &self,
        db: u8,
        among: Among,
        count: usize,
        rng: &mut dyn FnMut() -> u64,
        mut show: impl FnMut(&KeyInfo<'a>),
    ) {
        let together = self.total(db, among) / SLOTS as u64 / SLOT_KEYS_PER_DRAW;
        let together = together.clamp(1, TOGETHER_MAX as u64) as usize;
        let (reader, mut left) = (self.reader(), count);
        while left > 0 {
            let records = self.draw_in_one_slot(db, among, together.min(left), rng);
            if records.is_empty() {
                return;
            }
            for record in &records {
                reader.prefetch(record.blob());
            }
            for record in &records {
                show(&self.entry(&reader, *record));
            }
            left -= records.len();
        }
    }

    fn total(&self, db: u8, among: Among) -> u64 {
        match among {
            Among::All => self.keyspace().len(db),
            Among::Volatile => self.keyspace().expires(db),
        }
    }

    /// Draws a slot by the slots' counts, and then `count` times in it. Returns each record once.
    fn draw_in_one_slot(
        &self,
        db: u8,
        among: Among,
        count: usize,
        rng: &mut dyn FnMut() -> u64,
    ) -> Records {
        let Some(slot) = self.random_slot(db, among, rng) else {
            return Records::new();
        };
        // Each repetition of the read draws again.
        let rng = RefCell::new(rng);
        let records = self.read_if_open(slot, |reader| {
            let (mut rng, mut records) = (rng.borrow_mut(), Records::new());
            let table = self.table(reader, db, slot);
            for record in (0..count).map_while(|_| random_record(reader, table, among, &mut **rng))
            {
                if !records.contains(&record) {
                    records.push(record);
                }
            }
            records
        });
        records.unwrap_or_default()
    }

    fn random_slot(&self, db: u8, among: Among, rng: &mut dyn FnMut() -> u64) -> Option<u16> {
        let total = Some(self.total(db, among)).filter(|total| *total > 0)?;
        let slot = self.slot_of_nth(db, among, rng() % total)?;
        match self.keyspace().is_hidden(slot) {
            true => self.shown_slot(db, among, rng),
            false => Some(slot),
        }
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

/// A record of `table`, drawn uniformly.
fn random_record(
    reader: &Reader<'_>,
    table: NodeRef,
    among: Among,
    rng: &mut dyn FnMut() -> u64,
) -> Option<Record> {
    if among == Among::All {
        return walk::random(reader, table, rng);
    }
    let mut draws = (0..VOLATILE_DRAWS_MAX).filter_map(|_| walk::random(reader, table, rng));
    if let Some(record) = draws.find(|record| has_ttl(*record)) {
        return Some(record);
    }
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
}
