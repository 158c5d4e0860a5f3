//! Applies changes of keys to an index.

use super::marks::{Edits, Marked, NEVER};
use super::segment::build::{build, bytes_of};
use super::segment::combine::Combination;
use super::segment::{PLANNED_BYTES_MAX, Section, hash_key};
use super::{Index, policy};
use crate::document::Document;
use crate::schema::Schema;
use crate::{Error, Slots};
use bytes::Bytes;
use hashbrown::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A batch with more estimated bytes becomes several segments.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// The new state of a key.
#[derive(Clone, Debug)]
pub enum Change {
    Put(Document),
    Remove(Vec<u8>),
    /// The key has a value that cannot be indexed.
    Failed {
        key: Vec<u8>,
        error: Error,
    },
}

impl Change {
    /// An estimate of the memory that the change holds. Applying it takes up to six times as much.
    pub fn bytes(&self, schema: &Schema) -> usize {
        match self {
            Change::Put(document) => bytes_of(schema, document),
            _ => self.key().len(),
        }
    }

    fn key(&self) -> &[u8] {
        match self {
            Change::Put(Document { key, .. })
            | Change::Remove(key)
            | Change::Failed { key, .. } => key,
        }
    }
}

impl Index {
    /// Applies the last change of each key, in order. A document with an unchanged digest keeps its place, and gets the new expiries.
    pub fn apply(&mut self, changes: Vec<Change>) {
        let mut is_last = vec![false; changes.len()];
        let last: HashMap<&[u8], usize> = changes.iter().map(Change::key).zip(0..).collect();
        last.into_values().for_each(|at| is_last[at] = true);
        let mut edits: Vec<_> = self.segments.iter().map(|_| Edits::default()).collect();
        let mut added = Vec::new();
        for (change, _) in changes
            .into_iter()
            .zip(is_last)
            .filter(|(_, is_last)| *is_last)
        {
            let old = self.find(change.key());
            if let (Change::Put(new), Some((at, document))) = (&change, old)
                && self.segments[at]
                    .segment
                    .column(Section::Digests)
                    .get(document)
                    == new.digest
            {
                let expiries = [new.expiry, new.field_expiry].map(|expiry| expiry.unwrap_or(NEVER));
                if expiries != self.segments[at].expiries(document) {
                    edits[at].expiries.push((document, expiries));
                }
                continue;
            }
            if let Some((at, document)) = old {
                edits[at].deleted.push(document);
            }
            match change {
                Change::Put(new) if bytes_of(self.schema(), &new) > PLANNED_BYTES_MAX => {
                    self.fail(new.key, "The document is too large to be indexed".into())
                }
                Change::Put(mut new) => {
                    if let Some(error) = new.failure.take() {
                        self.fail(new.key.clone(), error);
                    }
                    added.push(new)
                }
                Change::Failed { key, error } => self.fail(key, error),
                Change::Remove(_) => {}
            }
        }
        self.edit(edits);
        self.add(&added);
    }

    /// Removes the documents of these slots.
    pub fn remove_slots(&mut self, slots: &Slots) {
        let edits = self.segments.iter().map(|marked| Edits {
            deleted: marked.in_slots(|slot| slots.contains(slot)),
            expiries: Vec::new(),
        });
        self.edit(edits.collect());
    }

    /// The position of the segment with the key's living document, and that document.
    pub(super) fn find(&self, key: &[u8]) -> Option<(usize, u32)> {
        let hash = hash_key(key, self.context.seed);
        let mut segments = self.segments.iter().enumerate().rev();
        let (at, document) =
            segments.find_map(|(at, marked)| Some((at, marked.segment.find(key, hash)?)))?;
        self.segments[at]
            .is_living(document)
            .then_some((at, document))
    }

    fn fail(&mut self, mut key: Vec<u8>, error: Error) {
        // Each manifest repeats both.
        const KEPT_BYTES: usize = 1024;
        key.truncate(KEPT_BYTES);
        let failure = Some(Arc::new((
            key,
            error[..error.floor_char_boundary(KEPT_BYTES)].to_owned(),
        )));
        self.failures += u64::from(failure != self.last_failure);
        self.last_failure = failure;
    }

    fn edit(&mut self, edits: Vec<Edits>) {
        let segments = Arc::make_mut(&mut self.segments);
        for (marked, edits) in segments.iter_mut().zip(edits) {
            if !edits.deleted.is_empty() || !edits.expiries.is_empty() {
                Arc::make_mut(marked).edit(&self.context, edits);
            }
        }
        // A merge must find all of its inputs when it is installed.
        segments.retain(|marked| marked.living > 0 || marked.is_reserved.load(Relaxed));
    }

    fn add(&mut self, mut documents: &[Document]) {
        while !documents.is_empty() {
            let mut bytes = 0;
            let fitting = documents.iter().take_while(|document| {
                bytes += bytes_of(self.schema(), document);
                bytes <= BATCH_BYTES_MAX
            });
            let (batch, rest) = documents.split_at(fitting.count().max(1));
            self.push(build(self.schema(), self.context.seed, batch));
            documents = rest;
        }
        if let Some(start) = policy::fresh_run(&self.segments) {
            let inputs = Arc::make_mut(&mut self.segments).split_off(start);
            let bytes =
                Combination::new(&inputs, None, &|| true).write(self.schema(), self.context.seed);
            self.push(bytes.expect("nothing cancels this merge"));
        }
    }

    fn push(&mut self, bytes: Bytes) {
        let mut marked = Marked::new(&self.context, bytes);
        marked.is_fresh = marked.size.work < policy::FRESH_WORK_MAX;
        let segments = Arc::make_mut(&mut self.segments);
        if !marked.is_fresh {
            // Only the end of the list is merged here, so these are left to the background.
            for earlier in segments
                .iter_mut()
                .rev()
                .take_while(|earlier| earlier.is_fresh)
            {
                Arc::make_mut(earlier).is_fresh = false;
            }
        }
        segments.push(Arc::new(marked));
    }
}
