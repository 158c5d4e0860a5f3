//! Where the expiry cycle of keys goes on.

use crate::store::DATABASES_MAX;

/// A place in the keys of a database.
#[derive(Clone, Copy, Default)]
pub(in crate::store) struct Cursor {
    pub slot: u16,
    pub position: u64,
}

pub(in crate::store) struct Cursors {
    pub of_database: [Cursor; DATABASES_MAX],
    /// The database that is first in the next step.
    pub first: usize,
    /// The fraction that has placed the last glance.
    pub glance: u64,
}

impl Default for Cursors {
    fn default() -> Cursors {
        Cursors {
            of_database: [Cursor::default(); DATABASES_MAX],
            first: 0,
            glance: 0,
        }
    }
}
