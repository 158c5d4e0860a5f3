//! One index, with the progress of building and storing it.

use eagle_core::store::{IndexPart, SLOTS};
use eagle_search::index::Index;
use eagle_search::schema::Schema;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;

pub(super) type Key = Arc<[u8]>;

/// Keys that an index has still to read. Large ones take several steps.
#[derive(Clone)]
pub(super) struct Unread {
    pub keys: Arc<[Key]>,
    /// The keys before this place have been read.
    pub next: usize,
}

impl From<Vec<Key>> for Unread {
    fn from(keys: Vec<Key>) -> Unread {
        Unread {
            keys: keys.into(),
            next: 0,
        }
    }
}

/// The place at which the walk through the keys of a new index continues.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Walk {
    pub slot: u16,
    pub position: u64,
    /// The keys passed so far, and those of the database at the last step.
    pub passed: u64,
    pub total: u64,
}

impl Walk {
    pub fn has_slots_left(&self) -> bool {
        usize::from(self.slot) < SLOTS
    }
}

/// One index.
#[derive(Clone)]
pub(super) struct Live {
    /// The id of the definition.
    pub id: u64,
    pub db: u8,
    /// Differs if the index was begun anew for the same definition. The numbers of parts count within one life.
    pub life: u64,
    /// Rises with each change.
    pub revision: u64,
    pub index: Index,
    /// `None` once the index is built.
    pub build: Option<Walk>,
    /// The next keys of the walk, and its place after them.
    pub walked: Option<(Unread, Walk)>,
    /// The parts that the pool has, by the index's numbers.
    pub stored: Arc<HashMap<u64, IndexPart>>,
    /// Held by the query that helps to build the index. The other queries wait without a thread.
    pub helper: Arc<Mutex<()>>,
}

impl Live {
    pub fn new(id: u64, db: u8, schema: Arc<Schema>) -> Live {
        Live {
            id,
            db,
            life: rand::random(),
            revision: 0,
            index: Index::new(schema),
            build: Some(Walk::default()),
            walked: None,
            stored: Arc::default(),
            helper: Arc::default(),
        }
    }

    /// An empty index of the same definition.
    pub fn anew(&self) -> Arc<Live> {
        Arc::new(Live::new(self.id, self.db, self.index.schema().clone()))
    }

    /// The index, for a change.
    pub fn revise(live: &mut Arc<Live>) -> &mut Live {
        let live = Arc::make_mut(live);
        live.revision += 1;
        live
    }

    /// The share that is built; 1 only when all is.
    pub fn progress(&self) -> f64 {
        let Some(mut walk) = self.build else {
            return 1.0;
        };
        if let Some((unread, next)) = &self.walked {
            walk.passed += unread.next as u64;
            walk.total = next.total;
        }
        (walk.passed as f64 / walk.total.max(1) as f64).min(0.99)
    }
}
