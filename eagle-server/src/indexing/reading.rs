//! Reads keys again, and makes the indexes agree with them.

use super::live::{Key, Live};
use super::source::{Interrupt, Source};
use super::state::{STEP_KEYS, State};
use eagle_core::store::View;
use eagle_search::document::{Document, has_digest};
use eagle_search::index::Change;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

/// The fewest keys that are worth a thread.
const THREAD_KEYS_MIN: usize = 256;

pub(super) static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

/// Keys that indexes have still to read. Large ones take several steps.
#[derive(Clone)]
pub(super) struct Unread {
    /// Each after the id of its index, and sorted by that.
    keys: Arc<[(u64, Key)]>,
    /// The keys before this place have been read.
    next: usize,
}

impl Unread {
    /// The keys of each index keep their order.
    pub fn of(mut keys: Vec<(u64, Key)>) -> Unread {
        keys.sort_by_key(|(id, _)| *id);
        keys.dedup();
        Unread {
            keys: keys.into(),
            next: 0,
        }
    }

    /// The number of keys that have been read.
    pub fn done(&self) -> usize {
        self.next
    }
}

/// Why keys are read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Reason {
    /// They may have changed.
    Noted,
    /// The build with this number has passed them. The journal has their changes.
    Walked(u64),
}

impl State {
    /// Reads the next keys, up to the step's limit in bytes. Returns whether all are read. Many keys are read on all cores.
    pub(super) fn read(
        &mut self,
        source: Source<'_>,
        unread: &mut Unread,
        reason: Reason,
    ) -> Result<bool, Interrupt> {
        let keys = &unread.keys[unread.next..];
        let (next, bytes) = (AtomicUsize::new(0), AtomicUsize::new(0));
        // Each key that a thread takes is read, so the keys that were read have no gaps.
        let read = |source: Source<'_>| {
            let mut changes = Vec::new();
            while bytes.load(Relaxed) < source.limit.step_bytes() {
                let place = next.fetch_add(1, Relaxed);
                let Some((id, key)) = keys.get(place) else {
                    break;
                };
                let is_reader = |live: &&Arc<Live>| match reason {
                    Reason::Noted => true,
                    Reason::Walked(build) => live.build == Some(build),
                };
                let Some(live) = self.indexes.get(*id).filter(is_reader) else {
                    continue;
                };
                let change = self.change(source, live, key, reason)?;
                let size = change
                    .as_ref()
                    .map_or(0, |change| change.bytes(live.index.schema()));
                bytes.fetch_add(size_of::<Change>() + size, Relaxed);
                changes.extend(change.map(|change| (place, change)));
            }
            Ok(changes)
        };
        let threads = CORES.min(keys.len().min(STEP_KEYS) / THREAD_KEYS_MIN);
        let mut changes = if threads < 2 || source.view.is_some() {
            read(source)?
        } else {
            let Source {
                keyspace,
                now_ms,
                deadline,
                stop,
                limit,
                ..
            } = source;
            let read = || {
                read(Source {
                    stop,
                    limit,
                    ..Source::new(keyspace, now_ms, deadline)
                })
            };
            std::thread::scope(|scope| {
                let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, read).ok();
                let others: Vec<_> = (1..threads).filter_map(spawn).collect();
                let mut changes = read()?;
                for thread in others {
                    changes.extend(thread.join().unwrap_or_else(|panic| resume_unwind(panic))?);
                }
                Ok::<_, Interrupt>(changes)
            })?
        };
        changes.sort_by_key(|(place, _)| *place);
        let mut changes = changes
            .into_iter()
            .map(|(place, change)| (keys[place].0, change))
            .peekable();
        while let Some(&(id, _)) = changes.peek() {
            let own = std::iter::from_fn(|| changes.next_if(|(of, _)| *of == id));
            let own = own.map(|(_, change)| change).collect();
            self.indexes.revise(id, |live| live.index.apply(own));
        }
        unread.next += next.into_inner().min(keys.len());
        Ok(unread.next == unread.keys.len())
    }

    /// `None` if a walk finds that the index has the right document. So added fields cost little for the keys that lack them.
    fn change(
        &self,
        source: Source<'_>,
        live: &Live,
        key: &[u8],
        reason: Reason,
    ) -> Result<Option<Change>, Interrupt> {
        let schema = live.index.schema();
        let known = (reason != Reason::Noted)
            .then(|| live.index.digest_of(key))
            .flatten();
        let is_defined = |_: &View<'_>| self.check_databases(source).is_ok();
        let mut document = Some(Ok(None));
        source.read((live.db, key), is_defined, &mut |record| {
            let is_known = known.is_some_and(|digest| has_digest(schema, &record, digest));
            let extract = || Document::extract(schema, &record, source.limit.document_bytes());
            document = (!is_known).then(extract);
        })?;
        Ok(document.map(|document| match document {
            Ok(Some(document)) => Change::Put(document),
            Ok(None) => Change::Remove(key.to_vec()),
            Err(error) => Change::Failed {
                key: key.to_vec(),
                error,
            },
        }))
    }
}
