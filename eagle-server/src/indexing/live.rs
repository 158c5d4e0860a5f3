//! One index, with the progress of building and storing it.

use eagle_core::store::{IndexPart, JournalEntry};
use eagle_persist::indexes::Coverage;
use eagle_search::index::Index;
use eagle_search::schema::Schema;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;

pub(super) type Key = Arc<[u8]>;

/// An index from the time when it was begun. The numbers of parts count within one life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Life {
    /// The id of the definition.
    pub id: u64,
    number: u64,
}

impl Life {
    pub fn new(id: u64) -> Life {
        Life {
            id,
            number: rand::random(),
        }
    }
}

/// The bytes of the parts of indexes.
#[derive(Clone, Copy, Default)]
pub(super) struct Sizes {
    pub all: u64,
    /// The parts that are not in the pool yet.
    pub unstored: u64,
    /// An estimate for deleted documents.
    pub deleted: u64,
}

impl Sizes {
    pub fn add(&mut self, other: Sizes) {
        self.all += other.all;
        self.unstored += other.unstored;
        self.deleted += other.deleted;
    }

    pub fn subtract(&mut self, other: Sizes) {
        self.all -= other.all;
        self.unstored -= other.unstored;
        self.deleted -= other.deleted;
    }
}

/// One index.
#[derive(Clone)]
pub(super) struct Live {
    pub life: Life,
    pub db: u8,
    /// The number of its database in the journal.
    pub scope: u64,
    /// Of the definition's bytes.
    pub checksum: u64,
    pub coverage: Coverage,
    /// Rises with each change.
    pub revision: u64,
    pub index: Index,
    /// The number of the build that reads all keys for the index; `None` once it is built.
    pub build: Option<u64>,
    /// So many of the schema's first fields need no build.
    pub built_fields: usize,
    /// The parts that the pool has, by the index's numbers.
    pub stored: Arc<HashMap<u64, IndexPart>>,
    /// When the index was last queried or defined. All states share it.
    pub used_at: Arc<Mutex<Instant>>,
    /// When a command for single documents last named the index. All states share it.
    pub document_used_at: Arc<Mutex<Instant>>,
}

impl Live {
    /// An empty index, which is in no build yet.
    pub fn new(id: u64, schema: Arc<Schema>) -> Live {
        Live {
            life: Life::new(id),
            db: 0,
            scope: 0,
            checksum: 0,
            coverage: Coverage::default(),
            revision: 0,
            index: Index::new(schema),
            build: None,
            built_fields: 0,
            stored: Arc::default(),
            used_at: Arc::new(Mutex::new(Instant::now())),
            document_used_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// An empty index of the same definition.
    pub fn emptied(&self) -> Live {
        Live {
            db: self.db,
            scope: self.scope,
            checksum: self.checksum,
            coverage: self.coverage,
            ..Live::new(self.id(), self.index.schema().clone())
        }
    }

    pub fn id(&self) -> u64 {
        self.life.id
    }

    /// Whether a query that uses so many of the first fields must wait for the build.
    pub fn lacks(&self, fields: usize) -> bool {
        self.build.is_some() && fields.max(1) > self.built_fields
    }

    /// Whether the key of a note must be read. With SKIPINITIALSCAN, reading a key that was not written would add it.
    pub fn follows(&self, entry: &JournalEntry) -> bool {
        let is_own = |since| entry.position >= since && entry.scope == self.scope;
        self.coverage.since.is_none_or(is_own)
    }

    pub fn note_use(&self) {
        if self.index.schema().idle_seconds_max.is_some() {
            *self.used_at.lock() = Instant::now();
        }
    }

    /// Whether the time of a temporary index is up.
    pub fn is_idle(&self) -> bool {
        let seconds_max = self.index.schema().idle_seconds_max;
        seconds_max.is_some_and(|seconds| self.used_at.lock().elapsed().as_secs() >= seconds)
    }

    pub fn sizes(&self) -> Sizes {
        let mut sizes = Sizes {
            deleted: self.index.deleted_bytes(),
            ..Sizes::default()
        };
        for (number, part) in self.index.parts() {
            sizes.all += part.len() as u64;
            if !self.stored.contains_key(&number) {
                sizes.unstored += part.len() as u64;
            }
        }
        sizes
    }
}
