//! Keeps the search indexes equal to the keys, and stored in the pool. `docs/search-design.md` gives the reasons.
//!
//! ```text
//!   writer --notes the key--> journal --catch up: read the key again--> state --clone--> query
//!                                                                         |
//!                                                  checkpoint: seal, store the parts and the journal's position
//! ```
//!
//! One thread at a time has the *turn*, and replaces the published [`State`]. That thread may wait for slots, so a thread that
//! has slots locked never asks for the turn: it advances a private copy of the state.

mod checkpoint;
pub(crate) mod jobs;
mod live;
mod memory;
mod opened;
mod source;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use eagle_persist::indexes::{define, definitions, undefine};
pub(crate) use memory::Limit;
pub(crate) use opened::Opened;
pub(crate) use source::StoredJson;

use arc_swap::ArcSwap;
use checkpoint::Checkpoint;
use eagle_base::clock::unix_ms;
use eagle_core::store::{Keyspace, View};
use eagle_search::index::Stats;
use eagle_search::schema::Schema;
use eagle_search::{Deadline, Error};
use jobs::Bell;
use live::Live;
use parking_lot::{Mutex, MutexGuard};
use source::{Interrupt, Source};
use state::State;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How long FT.INFO helps to catch up and to build before it reports the progress.
const STATUS_WAIT: Duration = Duration::from_millis(500);

/// The most batches of keys that are added to a new index for a query in a transaction. All writers wait meanwhile, and the
/// work is not kept.
const LOCKED_BUILD_STEPS_MAX: usize = 2;

/// The search indexes of all databases.
#[derive(Default)]
pub(crate) struct Indexes {
    /// Read from the pool at its first use.
    state: OnceLock<ArcSwap<State>>,
    turn: Mutex<()>,
    checkpoint: Mutex<Checkpoint>,
    /// Wakes the thread that catches up and stores.
    keeper: Bell,
    /// Wakes the thread for large merges.
    merger: Bell,
    /// The life of the index in the last large merge, whether that merge builds graphs, and the flag that cancels it.
    merging: Mutex<Option<(u64, bool, Arc<AtomicBool>)>>,
    /// Writers have waited too long for deleted documents to be dropped, so merges give up their graphs.
    is_purge_urgent: AtomicBool,
    /// The stored parts are to be checked.
    is_suspect: AtomicBool,
    /// The merger waits for a checkpoint.
    is_checkpoint_due: AtomicBool,
    pub memory: memory::Memory,
}

impl Indexes {
    fn published(&self, keyspace: &Keyspace) -> &ArcSwap<State> {
        self.state.get_or_init(|| {
            let (checkpoint, state) = Checkpoint::read(keyspace);
            *self.checkpoint.lock() = checkpoint;
            ArcSwap::from_pointee(state)
        })
    }

    fn state(&self, keyspace: &Keyspace) -> Arc<State> {
        self.published(keyspace).load_full()
    }

    /// Takes the turn, and publishes the state that `change` makes, unless it fails.
    fn update(
        &self,
        keyspace: &Keyspace,
        deadline: Deadline,
        change: impl FnOnce(&mut State) -> Result<(), Interrupt>,
    ) -> Result<Arc<State>, Interrupt> {
        let turn = match deadline.0 {
            Some(end) => self.turn.try_lock_until(end).ok_or(Interrupt::Timeout)?,
            None => self.turn.lock(),
        };
        let mut state = State::clone(&self.state(keyspace));
        change(&mut state)?;
        let state = Arc::new(state);
        self.published(keyspace).store(state.clone());
        keyspace.journal_release(state.position);
        MutexGuard::unlock_fair(turn);
        Ok(state)
    }

    /// Advances the state until the index has all changes so far. Returns the last state, and whether it got that far in time.
    fn prepare(&self, mut source: Source<'_>, db: u8, name: &[u8]) -> (Arc<State>, bool) {
        let keyspace = source.keyspace;
        let goal = state::Goal::present(keyspace);
        let mut state = self.state(keyspace);
        let unbuilt = state.find(db, name).filter(|live| live.build.is_some());
        let helper = unbuilt
            .filter(|_| source.view.is_none())
            .map(|live| live.helper.clone());
        let help = helper.as_ref().map(|helper| helper.try_lock());
        if let Some(None) = help {
            return (state, false);
        }
        let mut build_steps = 0;
        while !state.is_ready(goal, db, name, source.now_ms) {
            source.limit = self.memory.limit();
            let unbuilt = state
                .find(db, name)
                .filter(|live| live.build.is_some() && state.has_reached(goal));
            build_steps += usize::from(unbuilt.is_some_and(|live| live.walked.is_none()));
            let is_too_much = source.view.is_some()
                && (build_steps > LOCKED_BUILD_STEPS_MAX
                    || unbuilt.is_some() && state.unstored_bytes() > source.limit.excess_bytes());
            let lacks_memory = unbuilt.is_some() && self.memory.is_exhausted();
            if source.deadline.check().is_err()
                || source.deadline.0.is_some() && (is_too_much || lacks_memory)
            {
                return (state, false);
            }
            let step = |state: &mut State| state.step_for(source, goal, db, name);
            let next = if source.view.is_some() {
                let mut private = State::clone(&state);
                step(&mut private).map(|()| Arc::new(private))
            } else {
                self.update(keyspace, source.deadline, step)
            };
            state = next.unwrap_or(state);
        }
        (state, true)
    }

    fn open_from<'s>(
        &self,
        source: Source<'s>,
        db: u8,
        name: &[u8],
    ) -> Result<Option<Opened<'s>>, Error> {
        let (state, is_ready) = self.prepare(source, db, name);
        match state.find(db, name) {
            live if is_ready => Ok(live.map(|live| Opened::new(source, &state, live))),
            Some(live) if live.build.is_some() && self.memory.is_exhausted() => Err(
                "SEARCH_OOM The index cannot be built further until there is room below maxmemory"
                    .into(),
            ),
            Some(live) if live.build.is_some() => Err(format!(
                "TRYAGAIN The index is still being built ({:.0}% done). FT.INFO shows the progress",
                (100.0 * live.progress()).floor()
            )
            .into()),
            _ => Err(Interrupt::Timeout.into()),
        }
    }

    /// The index with this name or alias, with all changes so far. It blocks, and the caller must have no slot locked.
    pub(crate) fn open<'s>(
        &self,
        keyspace: &'s Keyspace,
        db: u8,
        name: &[u8],
        deadline: Deadline,
    ) -> Result<Option<Opened<'s>>, Error> {
        self.open_from(Source::new(keyspace, unix_ms(), deadline), db, name)
    }

    /// Like [`Indexes::open`] for a view that has all slots locked. The index has that view's own changes too. With a
    /// deadline, it fails if much of the index is still to be built.
    pub(crate) fn open_within<'s>(
        &self,
        view: &'s View<'_>,
        db: u8,
        name: &[u8],
        deadline: Deadline,
    ) -> Result<Option<Opened<'s>>, Error> {
        self.open_from(Source::within(view, deadline), db, name)
    }

    fn status_from(&self, source: Source<'_>, db: u8, name: &[u8]) -> Option<(Stats, f64)> {
        let (state, is_ready) = self.prepare(source, db, name);
        let progress = |live: &Live| live.progress().min(if is_ready { 1.0 } else { 0.99 });
        let found = state
            .find(db, name)
            .map(|live| (live.index.stats(), progress(live)));
        // Without the time to read the definitions, the index may be a new one.
        found.or_else(|| (!is_ready).then(Default::default))
    }

    /// The figures of an index, and the share of it that is built. Blocks like [`Indexes::open`], but only for a moment.
    pub(crate) fn status(&self, keyspace: &Keyspace, db: u8, name: &[u8]) -> Option<(Stats, f64)> {
        self.status_from(
            Source::new(keyspace, unix_ms(), after(STATUS_WAIT)),
            db,
            name,
        )
    }

    /// Like [`Indexes::status`] for a view that has all slots locked.
    pub(crate) fn status_within(
        &self,
        view: &View<'_>,
        db: u8,
        name: &[u8],
    ) -> Option<(Stats, f64)> {
        self.status_from(Source::within(view, after(STATUS_WAIT)), db, name)
    }

    /// The schema of the index with this name or alias, as `view` sees it.
    pub(crate) fn schema(&self, view: &View<'_>, db: u8, name: &[u8]) -> Option<Arc<Schema>> {
        let state = self.published(view.keyspace()).load();
        if state.version == Some(view.keyspace().definitions_version()) {
            return state.find(db, name).map(|live| live.index.schema().clone());
        }
        let all = definitions(view, db);
        let named = all.iter().find(|schema| schema.name == name);
        let aliased = || {
            all.iter()
                .find(|schema| schema.aliases.iter().any(|alias| alias == name))
        };
        named.or_else(aliased).cloned()
    }

    /// The figures of each index, and the share of it that is built, without catching up.
    pub(crate) fn figures(&self, keyspace: &Keyspace) -> Vec<(Stats, f64)> {
        let state = self.state(keyspace);
        // Until the definitions are read, any index may be a new one, and none counts as built.
        let is_known = state.version == Some(keyspace.definitions_version());
        let of = |live: &Arc<Live>| {
            (
                live.index.stats(),
                if is_known { live.progress() } else { 0.0 },
            )
        };
        let mut figures: Vec<_> = state.indexes.iter().map(of).collect();
        if !is_known && figures.is_empty() && keyspace.journal_is_on() {
            figures.push(Default::default());
        }
        figures
    }

    /// Counts the documents of an evicted key as freed. Call it after the removal, while the key's slot is locked.
    pub(crate) fn note_eviction(&self, keyspace: &Keyspace, db: u8, key: &[u8], maxmemory: u64) {
        let Some(state) = self.state.get().filter(|_| keyspace.journal_is_on()) else {
            return;
        };
        let bytes = state.load().bytes_of(db, key);
        if bytes > 0 {
            self.memory
                .note_eviction(keyspace.journal_head(), bytes, maxmemory);
        }
    }

    /// Has the stored parts checked, after a query has panicked.
    pub(crate) fn suspect(&self) {
        self.is_suspect.store(true, Relaxed);
        self.merger.ring();
    }

    /// Has the indexes catch up and be stored soon.
    pub(crate) fn hurry(&self) {
        self.keeper.ring();
    }
}

fn after(time: Duration) -> Deadline {
    Deadline(Some(Instant::now() + time))
}
