//! The prefixes of the keys that the journal notes. Writers read them without a lock, so a change makes a copy.

use std::sync::Arc;

/// Ascending, and none begins with another.
type List = Arc<[Arc<[u8]>]>;

#[derive(Default)]
pub(super) struct Prefixes {
    earlier: List,
    /// An addition copies only these. They join the others when their number passes the square root of all.
    recent: List,
}

fn list(prefixes: impl Iterator<Item = Arc<[u8]>>) -> List {
    let mut all: Vec<_> = prefixes.collect();
    all.sort();
    all.dedup_by(|later, kept| later.starts_with(kept));
    all.into()
}

impl Prefixes {
    pub fn with<'p>(&self, added: impl Iterator<Item = &'p [u8]>) -> Prefixes {
        let added = added.filter(|prefix| !self.cover(prefix)).map(Arc::from);
        let recent = list(self.recent.iter().cloned().chain(added));
        match recent.len() > self.earlier.len().isqrt() {
            true => Prefixes {
                earlier: list(self.earlier.iter().chain(&*recent).cloned()),
                recent: List::default(),
            },
            false => Prefixes {
                earlier: self.earlier.clone(),
                recent,
            },
        }
    }

    pub fn is_empty(&self) -> bool {
        self.earlier.is_empty()
    }

    pub fn cover(&self, key: &[u8]) -> bool {
        [&self.earlier, &self.recent].into_iter().any(|list| {
            let before = &list[..list.partition_point(|prefix| **prefix <= *key)];
            before.last().is_some_and(|prefix| key.starts_with(prefix))
        })
    }
}
