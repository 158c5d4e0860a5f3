//! VADD with CAS: the search for an element's neighbours runs before the slot is locked.
//!
//! So the clients of different threads search at the same time. A request and those behind it in its read buffer form a *round*. Search
//! threads work ahead in the round, while the client's thread adds the elements. Each request still takes the usual way, and its handler
//! finds the [`Survey`] here.

use super::write::{Vadd, stored};
use crate::command::request::args::Args;
use crate::command::request::context::SLOTS_WAIT_MAX;
use crate::command::request::{Request, budget};
use crate::command::run::batch::Batch;
use crate::command::run::turn;
use crate::node::Node;
use eagle_base::process::threads::offload;
use eagle_budget::Limits;
use eagle_core::store::types::vector_set::VectorSetRef;
use eagle_core::store::{Access, PREFETCH_MAX, SlotHeld};
use eagle_vector_set::{Form, Survey, level_of};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock};
use tokio::sync::Semaphore;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// In a smaller set, a search takes less time than waking a thread.
const ELEMENTS_MIN: u32 = 256;

/// A larger search could hold a thread for long, and then be repeated under the lock.
const EF_MAX: usize = 4096;

/// The most keys that have several requests among those that are read ahead.
const ROUNDS_MAX: usize = PREFETCH_MAX / 2;

/// One permit for each search thread that may help. The client's thread has a core too.
static HELPERS: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(std::thread::available_parallelism().map_or(0, |cores| cores.get() - 1))
});

thread_local! {
    /// The last round of each of a few keys, the newest first: a pipeline may alternate between sets.
    static ROUNDS: RefCell<Vec<Arc<Round>>> = const { RefCell::new(Vec::new()) };
}

/// Makes the survey for a VADD that has passed the gates.
#[inline(never)]
pub(in crate::command) fn prepare(batch: &mut Batch<'_>, db: u8, request: &Request<'_>) {
    let thread = batch.thread;
    // The search must not wait for the disk, or again for a slot that this thread has found held.
    if !request.argv[2..]
        .iter()
        .any(|word| word.eq_ignore_ascii_case(b"cas"))
        || thread.node.keyspace.is_paging()
        || turn::is_resting(thread)
    {
        return;
    }
    let known = in_rounds(request.argv);
    let search = known.is_none().then(|| Search::of(request.argv)).flatten();
    if known.is_some() || search.is_some() {
        // A section keeps readers out. In Redis too, other clients may run before a VADD with CAS.
        batch.end_section();
    }
    let begin = || Some((Round::begin(batch, db, request, search?)?, 0));
    let Some((round, at)) = known.or_else(begin) else {
        return;
    };
    // While a helper is at this request, a later one is of more use than waiting.
    while round.searches[at].survey.get().is_none() {
        if !round.run_next(&thread.node) {
            round.run(at, &thread.node);
        }
    }
}

pub(super) fn find(argv: &[&[u8]]) -> Option<Arc<Survey>> {
    let (round, at) = in_rounds(argv)?;
    round.searches[at].survey.get()?.clone()
}

/// The thread's round that has a request, and the request's position in it.
fn in_rounds(argv: &[&[u8]]) -> Option<(Arc<Round>, usize)> {
    let has_key = |round: &&Arc<Round>| round.key == argv[1];
    let round = ROUNDS.with_borrow(|rounds| rounds.iter().find(has_key).cloned())?;
    let wanted = hash(argv);
    let at = round.searches.iter().position(|it| it.hash == wanted)?;
    Some((round, at))
}

fn hash(argv: &[&[u8]]) -> u64 {
    argv.iter()
        .fold(0, |seed, word| xxh3_64_with_seed(word, seed))
}

/// The search for one request.
struct Search {
    /// Of the request.
    hash: u64,
    form: Form,
    values: Vec<f32>,
    level: usize,
    ef: usize,
    /// `None` if the search has failed.
    survey: OnceLock<Option<Arc<Survey>>>,
}

impl Search {
    fn of(argv: &[&[u8]]) -> Option<Search> {
        let request = Vadd::parse(Args::new(argv, 2)).ok()?;
        (request.has_cas && request.ef <= EF_MAX).then(|| Search {
            hash: hash(argv),
            form: request.form,
            level: level_of(request.name, request.form),
            values: request.values,
            ef: request.ef,
            survey: OnceLock::new(),
        })
    }

    fn run(&self, set: VectorSetRef<'_>) -> Option<Arc<Survey>> {
        (Form::of(&set) == self.form).then(|| {
            let vector = stored(self.form, set.matrix(), self.values.clone());
            Arc::new(eagle_vector_set::survey(set, self.level, &vector, self.ef))
        })
    }
}

/// The searches for some requests of one key.
struct Round {
    db: u8,
    key: Vec<u8>,
    limits: Limits,
    searches: Vec<Search>,
    /// The first search that no thread has taken.
    next: AtomicUsize,
}

impl Round {
    fn begin(
        batch: &Batch<'_>,
        db: u8,
        request: &Request<'_>,
        first: Search,
    ) -> Option<Arc<Round>> {
        let (node, key) = (&batch.thread.node, request.argv[1]);
        with_set(node, db, key, |set| {
            (set.count() >= ELEMENTS_MIN).then_some(())
        })?;
        let behind = request.behind.iter().flat_map(|series| series.all());
        let behind = behind.map(|argv| Vec::from_iter(argv.iter()));
        let alike = behind.filter(|argv| argv.starts_with(&request.argv[..2]));
        let round = Arc::new(Round {
            db,
            key: key.to_vec(),
            limits: budget::limits(batch.thread, &batch.config),
            searches: [first]
                .into_iter()
                .chain(alike.filter_map(|argv| Search::of(&argv)))
                .collect(),
            next: AtomicUsize::new(0),
        });
        for permit in (1..round.searches.len()).map_while(|_| HELPERS.try_acquire().ok()) {
            let (round, own) = (round.clone(), node.clone());
            drop(offload(move || {
                while round.run_next(&own) {}
                drop(permit);
            }));
        }
        ROUNDS.with_borrow_mut(|rounds| {
            rounds.retain(|other| other.key != key);
            rounds.insert(0, round.clone());
            rounds.truncate(ROUNDS_MAX);
        });
        Some(round)
    }

    /// Returns false if all searches are taken.
    fn run_next(&self, node: &Node) -> bool {
        let at = self.next.fetch_add(1, Relaxed);
        if at < self.searches.len() {
            self.run(at, node);
        }
        at < self.searches.len()
    }

    /// Runs a search, or waits for the thread that is running it.
    fn run(&self, at: usize, node: &Node) {
        let search = &self.searches[at];
        let within_budget =
            |set: VectorSetRef<'_>| eagle_budget::run(self.limits, || search.run(set)).ok()?;
        search
            .survey
            .get_or_init(|| with_set(node, self.db, &self.key, within_budget));
    }
}

/// Reads a set without a lock. `None` if the key has none, or if its slot is held for long.
fn with_set<T>(
    node: &Node,
    db: u8,
    key: &[u8],
    read: impl FnOnce(VectorSetRef<'_>) -> Option<T>,
) -> Option<T> {
    let keyspace = &node.keyspace;
    let guard = keyspace.pin();
    let view = keyspace.look_with(keyspace.lock(Access::LockFree), &guard, 0, SLOTS_WAIT_MAX);
    match catch_unwind(AssertUnwindSafe(|| view.vector_set(db, key))) {
        Ok(found) => read(found.ok()??),
        Err(payload) if payload.is::<SlotHeld>() => None,
        Err(payload) => resume_unwind(payload),
    }
}
