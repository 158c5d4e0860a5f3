//! The changes to a segment since it was written: deleted documents and new expiries.
//!
//! Snapshots share these marks. A change copies the windows that it touches, and one pointer for each of the others.

use super::bits::{Bits, WINDOW, WORDS, place};
use super::policy::Size;
use super::segment::coding::{u32_at, u64_at};
use super::segment::{Section, Segment};
use super::{Context, Part};
use crate::Slots;
use crate::schema::Schema;
use bytes::Bytes;
use std::borrow::Cow;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

/// The expiry of a key that has none.
pub(super) const NEVER: u64 = u64::MAX;

/// The expiry of a key, and the earliest of its fields.
pub(super) type Expiries = [u64; 2];

/// A document and its [`Expiries`].
type Record = [u8; 20];

fn decode(record: &Record) -> (u32, Expiries) {
    (u32_at(record, 0), [u64_at(record, 4), u64_at(record, 12)])
}

/// The records of a run, from a document on.
pub(super) fn records(run: &Part, from: u32) -> impl Iterator<Item = (u32, Expiries)> {
    let all: &[Record] = run.bytes.as_chunks().0;
    all[all.partition_point(|record| u32_at(record, 0) < from)..]
        .iter()
        .map(decode)
}

fn earliest(all: impl Iterator<Item = Expiries>) -> Expiries {
    all.fold([NEVER; 2], |one, other| {
        [one[0].min(other[0]), one[1].min(other[1])]
    })
}

#[derive(Clone)]
struct Window {
    living: Bits,
    /// Among the living documents.
    earliest: Expiries,
}

/// Changes to the documents of one segment.
#[derive(Default)]
pub(super) struct Edits {
    pub deleted: Vec<u32>,
    /// Each document at most once.
    pub expiries: Vec<(u32, Expiries)>,
}

/// A segment with its marks.
#[derive(Clone)]
pub(super) struct Marked {
    pub segment: Segment,
    /// The number of living documents, the sum of their lengths, and their earliest expiries.
    pub living: u32,
    pub length: u64,
    pub earliest: Expiries,
    windows: Vec<Arc<Window>>,
    /// Changed expiries, sorted by document. A later run overrides an earlier one, and is much shorter.
    pub runs: Vec<Part>,
    /// The stored form of the windows, unless they have changed since the last seal.
    pub stored: Option<Part>,
    /// Whether the segment is small and has never been sealed. Only `apply` merges such segments.
    pub is_fresh: bool,
    /// Whether a merge has the segment as an input. All snapshots share this flag.
    pub is_reserved: Arc<AtomicBool>,
    /// With the deleted documents.
    pub size: Size,
    /// The slots of the living documents, and those of an earlier state, which include them.
    slots: OnceLock<Arc<Slots>>,
    earlier_slots: Option<Arc<Slots>>,
}

impl Marked {
    fn with_windows(
        schema: &Schema,
        segment: Segment,
        length: u64,
        windows: Vec<Arc<Window>>,
    ) -> Marked {
        Marked {
            size: Size::of(schema, &segment),
            segment,
            living: windows
                .iter()
                .map(|window| window.living.count() as u32)
                .sum(),
            length,
            earliest: earliest(windows.iter().map(|window| window.earliest)),
            windows,
            runs: Vec::new(),
            stored: None,
            is_fresh: false,
            is_reserved: Arc::default(),
            slots: OnceLock::new(),
            earlier_slots: None,
        }
    }

    /// Takes the bytes of a segment that has just been written.
    pub fn new(context: &Context, bytes: Bytes) -> Marked {
        let segment = Segment::open(context.part(bytes), context.schema.fields.len())
            .expect("a new segment is valid");
        let [lengths, keys, fields] = [Section::Lengths, Section::Expiries, Section::FieldExpiries]
            .map(|section| segment.column(section));
        let length = (0..segment.count)
            .map(|document| lengths.get(document))
            .sum();
        let windows = Vec::from_iter((0..segment.count).step_by(WINDOW as usize).map(|base| {
            let living = Bits::first(segment.count - base);
            let earliest = earliest(
                living
                    .documents(base)
                    .map(|document| [keys.get(document), fields.get(document)]),
            );
            Arc::new(Window { living, earliest })
        }));
        Marked::with_windows(&context.schema, segment, length, windows)
    }

    pub fn open(schema: &Schema, segment: Part, stored: Part, runs: Vec<Part>) -> Option<Marked> {
        const WINDOW_BYTES: usize = 16 + 8 * WORDS;
        let segment = Segment::open(segment, schema.fields.len())?;
        if stored.bytes.len() != 8 + segment.count.div_ceil(WINDOW) as usize * WINDOW_BYTES {
            return None;
        }
        let windows = stored.bytes[8..].chunks(WINDOW_BYTES).map(|bytes| {
            let living = Bits(std::array::from_fn(|at| u64_at(bytes, 16 + 8 * at)));
            Arc::new(Window {
                living,
                earliest: [u64_at(bytes, 0), u64_at(bytes, 8)],
            })
        });
        let marked =
            Marked::with_windows(schema, segment, u64_at(&stored.bytes, 0), windows.collect());
        Some(Marked {
            runs,
            stored: Some(stored),
            ..marked
        })
    }

    pub fn seal(&mut self, context: &Context) {
        let windows = self
            .windows
            .iter()
            .flat_map(|window| window.earliest.iter().chain(&window.living.0));
        let words = std::iter::once(&self.length).chain(windows);
        self.stored = Some(context.part(words.flat_map(|word| word.to_le_bytes()).collect()));
        self.is_fresh = false;
    }

    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        std::iter::once(&self.segment.part)
            .chain(&self.stored)
            .chain(&self.runs)
    }

    pub fn parts_mut(&mut self) -> impl Iterator<Item = &mut Part> {
        std::iter::once(&mut self.segment.part)
            .chain(&mut self.stored)
            .chain(&mut self.runs)
    }

    /// The part of the segment's bytes that this many documents of average size take.
    pub fn bytes_of(&self, documents: u32) -> u64 {
        self.segment.part.bytes.len() as u64 * u64::from(documents)
            / u64::from(self.segment.count.max(1))
    }

    pub fn deleted(&self) -> u32 {
        self.segment.count - self.living
    }

    /// The first document of each window.
    pub fn windows(&self) -> impl Iterator<Item = u32> + use<> {
        (0..self.segment.count).step_by(WINDOW as usize)
    }

    /// The living documents in the window of a document.
    #[inline]
    pub fn living_in(&self, document: u32) -> &Bits {
        &self.windows[(document / WINDOW) as usize].living
    }

    #[inline]
    pub fn is_living(&self, document: u32) -> bool {
        self.living_in(document).contains(document)
    }

    /// The first deleted document from this one on, or else a number beyond the last document.
    pub fn next_deleted(&self, mut from: u32) -> u32 {
        while from < self.segment.count {
            match !self.living_in(from).0[place(from) / 64] >> (from % 64) {
                0 => from += 64 - from % 64,
                deleted => return from + deleted.trailing_zeros(),
            }
        }
        from
    }

    /// The earliest expiries in the window of a document.
    pub fn earliest_in(&self, document: u32) -> Expiries {
        self.windows[(document / WINDOW) as usize].earliest
    }

    /// The living documents.
    pub fn documents(&self) -> impl Iterator<Item = u32> {
        self.windows()
            .flat_map(|base| self.living_in(base).documents(base))
    }

    pub fn expiries(&self, document: u32) -> Expiries {
        let mut changed = self
            .runs
            .iter()
            .rev()
            .filter_map(|run| records(run, document).next());
        match changed.find(|(own, _)| *own == document) {
            Some((_, expiries)) => expiries,
            None => [Section::Expiries, Section::FieldExpiries]
                .map(|section| self.segment.column(section).get(document)),
        }
    }

    /// The expiries of all documents of a window.
    pub fn expiries_in(&self, base: u32) -> Vec<Expiries> {
        let end = self.segment.count.min(base + WINDOW);
        let [keys, fields] =
            [Section::Expiries, Section::FieldExpiries].map(|section| self.segment.column(section));
        let mut all: Vec<_> = (base..end)
            .map(|document| [keys.get(document), fields.get(document)])
            .collect();
        for run in &self.runs {
            for (document, expiries) in
                records(run, base).take_while(|(document, _)| *document < end)
            {
                all[place(document)] = expiries;
            }
        }
        all
    }

    /// All edited documents must be living.
    pub fn edit(&mut self, context: &Context, edits: Edits) {
        let holds_earliest = |document: &u32| {
            let (own, earliest) = (|| self.expiries(*document), self.earliest_in(*document));
            (0..2).any(|which| earliest[which] != NEVER && earliest[which] == own()[which])
        };
        let edited = edits
            .expiries
            .iter()
            .map(|(document, _)| document)
            .chain(&edits.deleted)
            .copied();
        let mut stale: Vec<u32> = edited
            .filter(holds_earliest)
            .map(|document| document - document % WINDOW)
            .collect();
        stale.sort_unstable();
        stale.dedup();
        self.delete(&edits.deleted);
        for (document, expiries) in &edits.expiries {
            let window = self.window_mut(*document);
            window.earliest = earliest([window.earliest, *expiries].into_iter());
        }
        if !edits.expiries.is_empty() {
            self.add_run(context, edits.expiries);
        }
        for base in stale {
            let expiries = self.expiries_in(base);
            let window = self.window_mut(base);
            window.earliest = earliest(window.living.documents(0).map(|at| expiries[at as usize]));
        }
        self.earliest = earliest(self.windows.iter().map(|window| window.earliest));
        self.earlier_slots = self.slots.take().or(self.earlier_slots.take());
        self.stored = None;
    }

    fn window_mut(&mut self, document: u32) -> &mut Window {
        Arc::make_mut(&mut self.windows[(document / WINDOW) as usize])
    }

    fn delete(&mut self, documents: &[u32]) {
        let lengths = self.segment.column(Section::Lengths);
        self.length -= documents
            .iter()
            .map(|document| lengths.get(*document))
            .sum::<u64>();
        self.living -= documents.len() as u32;
        for document in documents {
            self.window_mut(*document).living.0[place(*document) / 64] &= !(1 << (document % 64));
        }
    }

    /// Runs of similar lengths are joined, so that an expiry is written a logarithmic number of times.
    fn add_run(&mut self, context: &Context, mut all: Vec<(u32, Expiries)>) {
        while let Some(run) = self
            .runs
            .pop_if(|run| run.bytes.len() / size_of::<Record>() <= (4 * all.len()).max(64))
        {
            all.extend(records(&run, 0).filter(|(document, _)| self.is_living(*document)));
        }
        all.sort_by_key(|(document, _)| *document);
        all.dedup_by_key(|(document, _)| *document);
        let mut bytes = Vec::with_capacity(all.len() * size_of::<Record>());
        for (document, expiries) in all {
            bytes.extend(document.to_le_bytes());
            bytes.extend(expiries.map(u64::to_le_bytes).as_flattened());
        }
        self.runs.push(context.part(bytes.into()));
    }

    /// The living documents whose slots pass a test.
    pub fn in_slots(&self, test: impl Fn(u16) -> bool) -> Vec<u32> {
        let slots = self.segment.column(Section::Slots);
        self.documents()
            .filter(|document| test(slots.get(*document) as u16))
            .collect()
    }

    /// The marks as a query for these slots sees them. They differ only while a node has keys of other slots.
    pub fn restricted(&self, slots: &Slots) -> Cow<'_, Marked> {
        let column = self.segment.column(Section::Slots);
        let own = || {
            Arc::new(
                self.documents()
                    .map(|document| column.get(document) as u16)
                    .collect(),
            )
        };
        if self
            .earlier_slots
            .as_ref()
            .is_some_and(|earlier| slots.includes(earlier))
            || slots.includes(self.slots.get_or_init(own))
        {
            return Cow::Borrowed(self);
        }
        let mut restricted = self.clone();
        restricted.delete(&self.in_slots(|slot| !slots.contains(slot)));
        Cow::Owned(restricted)
    }
}
