//! Runs a command of `eagle_sketch` on the value of a key, and stores its change.

use crate::command::request::args::Args;
use crate::command::request::budget;
use crate::command::request::context::{Again, Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::keys::{KeyRef, KeyRefs};
use crate::command::request::spec::KeyFlags;
use crate::command::request::types::modules::family;
use crate::command::request::types::pieces::GONE;
use crate::node::Node;
use eagle_base::config::{Config, EventClasses};
use eagle_core::store::types::sketch::{SketchEdit, SketchRef};
use eagle_core::store::{StoreError, ValueType, View};
use eagle_core::text::double::DoubleForm;
use eagle_core::text::integer::parse_u64;
use eagle_sketch::{
    BloomDefaults, Bytes, Call, Change, Command, CuckooDefaults, Defaults, Edit, Error, Found,
    Kind, Replicated, Server,
};
use smallvec::SmallVec;

pub(super) const KINDS: [Kind; 6] = [
    Kind::Bloom,
    Kind::ValkeyBloom,
    Kind::Cuckoo,
    Kind::CountMin,
    Kind::TopK,
    Kind::TDigest,
];

pub(super) const fn id_of(kind: Kind) -> ValueType {
    match kind {
        Kind::Bloom => ValueType::BLOOM,
        Kind::ValkeyBloom => ValueType::VALKEY_BLOOM,
        Kind::Cuckoo => ValueType::CUCKOO,
        Kind::CountMin => ValueType::COUNT_MIN,
        Kind::TopK => ValueType::TOP_K,
        Kind::TDigest => ValueType::T_DIGEST,
    }
}

/// A value in the pool.
pub(super) struct Stored<'a>(SketchRef<'a>);

type Lookup<'a> = Result<Option<Stored<'a>>, StoreError>;

impl<'a> Stored<'a> {
    fn look_up(view: &View<'a>, db: u8, key: &[u8]) -> Lookup<'a> {
        Ok(view.sketch(db, key)?.map(Stored))
    }

    /// The value of a key that is known to have one.
    pub(super) fn at(view: &View<'a>, db: u8, key: &[u8]) -> Result<Stored<'a>, StoreError> {
        Stored::look_up(view, db, key)?.ok_or(GONE)
    }

    pub(super) fn kind(&self) -> Kind {
        let kind = KINDS
            .into_iter()
            .find(|kind| id_of(*kind) == self.0.value_type());
        kind.expect("each sketch of the core has a kind")
    }
}

impl Bytes for Stored<'_> {
    fn bytes(&self) -> u64 {
        self.0.bytes()
    }

    #[inline]
    fn word(&self, at: u64) -> u64 {
        eagle_budget::spend(1);
        self.0.word(at)
    }

    fn gather(&self, positions: &mut [u64]) {
        eagle_budget::spend(positions.len());
        positions.iter_mut().for_each(|at| *at = self.0.word(*at));
    }

    fn copy_to(&self, at: u64, out: &mut [u8]) {
        self.0.copy_to(at, out);
    }
}

fn found<'v>(lookup: &'v Lookup<'_>) -> Found<'v> {
    match lookup {
        Ok(Some(stored)) => Found::Sketch(stored.kind(), stored),
        Ok(None) => Found::Missing,
        Err(_) => Found::Other,
    }
}

pub(super) fn store(
    view: &mut View<'_>,
    db: u8,
    key: &[u8],
    kind: Kind,
    edit: &Edit<'_>,
) -> Result<(), StoreError> {
    with_edit(edit, |edit| view.edit_sketch(db, key, id_of(kind), edit))
}

/// Gives `work` an edit in the form of the store.
fn with_edit<T>(edit: &Edit<'_>, work: impl FnOnce(&SketchEdit<'_>) -> T) -> T {
    let runs: SmallVec<_, 2> = edit
        .runs
        .iter()
        .map(|(at, bytes)| (*at, &**bytes))
        .collect();
    let edit = SketchEdit {
        replaces: edit.replaces,
        len: edit.len,
        runs: &runs,
        words: &edit.words,
    };
    work(&edit)
}

/// Refuses a client's edit that needs too much memory. Zeros take no room, so a few items may add many chunks to a large value.
fn admit(
    cx: &mut Context<'_>,
    old: Option<&SketchRef<'_>>,
    edit: &SketchEdit<'_>,
) -> Result<(), CommandError> {
    /// The undo log's memory for a word, in the pool and in the heap.
    const UNDO_BYTES: usize = 56;
    /// Like any write, an edit may end above `maxmemory`: by an eighth, and by the longest chunk of SCANDUMP.
    const EXCESS_BYTES: u64 = 16 << 20;
    const TOO_LARGE: CommandError =
        CommandError::new("OOM the filter or sketch would grow beyond 'maxmemory'");
    let run_bytes: usize = edit.runs.iter().map(|(_, run)| run.len()).sum();
    eagle_budget::need(run_bytes + UNDO_BYTES * edit.words.len());
    let maxmemory = cx.config.memory.maxmemory;
    if maxmemory == 0 || cx.origin().has_run_before() {
        return Ok(());
    }
    let earlier = cx.compound.as_ref().map_or(0, |all| all.sketch_growth);
    let growth = earlier + edit.growth(old);
    let beyond_excess = growth.saturating_sub(EXCESS_BYTES + maxmemory / 8);
    if edit.len > length_max(&cx.config).max(old.map_or(0, SketchRef::bytes))
        || beyond_excess > 0 && beyond_excess > budget::free_bytes(cx.node, &cx.config)
    {
        return Err(cx.abort(TOO_LARGE));
    }
    if let Some(compound) = &mut cx.compound {
        compound.sketch_growth = growth;
    }
    Ok(())
}

/// The length of the longest value that `maxmemory` has room for.
fn length_max(config: &Config) -> u64 {
    match config.memory.maxmemory {
        0 => u64::MAX,
        bytes => bytes,
    }
}

struct Host<'h> {
    node: &'h Node,
    config: &'h Config,
    is_following: bool,
}

impl Server for Host<'_> {
    fn family(&self) -> eagle_protocol::Family {
        family(self.config)
    }

    fn is_following(&self) -> bool {
        self.is_following
    }

    fn doubles(&self) -> DoubleForm {
        self.config.dialect().double_form
    }

    fn value_bytes_max(&self) -> u64 {
        self.node
            .keyspace
            .usage()
            .capacity
            .min(length_max(self.config))
    }

    fn defaults(&self) -> Defaults {
        let config = self.node.config.load();
        let set = &config.filters;
        Defaults {
            bloom: BloomDefaults {
                capacity: set.bf_initial_size,
                error: set.bf_error_rate,
                expansion: set.bf_expansion_factor,
            },
            valkey_bloom: BloomDefaults {
                capacity: set.bf_bloom_capacity,
                error: set.bf_bloom_fp_rate,
                expansion: set.bf_bloom_expansion,
            },
            valkey_tightening: set.bf_bloom_tightening_ratio,
            valkey_has_random_seed: set.bf_bloom_use_random_seed,
            valkey_bytes_max: set.bf_bloom_memory_usage_limit,
            cuckoo: CuckooDefaults {
                capacity: set.cf_initial_size,
                bucket_size: set.cf_bucket_size,
                iterations: set.cf_max_iterations,
                expansion: set.cf_expansion_factor,
                tables_max: set.cf_max_expansions,
            },
        }
    }

    fn seed(&self) -> [u8; 32] {
        rand::random()
    }
}

fn call<'a>(
    cx: &mut Context<'_>,
    command: Command,
    args: &'a [&'a [u8]],
    found: Found<'_>,
    sources: &[Found<'_>],
) -> Result<Option<Change<'a>>, CommandError> {
    let host = Host {
        node: cx.node,
        config: &cx.config,
        is_following: cx.origin().has_run_before(),
    };
    let outcome = command(&mut Call {
        args,
        found,
        sources,
        out: cx.out,
        server: &host,
    });
    outcome.map_err(|error| match error {
        Error::Arity => errors::wrong_arity(&cx.entry.full_name),
        Error::WrongType => StoreError::WrongType.into(),
        Error::Text(text) => CommandError::new(text),
    })
}

/// A read without a lock runs again with one if a writer has come between.
pub(super) fn read(cx: &mut Context<'_>, mut args: Args<'_>, command: Command) -> Outcome {
    let lookup = Stored::look_up(&cx.view, cx.db(), args.word()?);
    cx.note_lookup(!matches!(lookup, Ok(None)));
    let outcome = call(cx, command, args.rest(), found(&lookup), &[]);
    if matches!(&lookup, Ok(Some(stored)) if !cx.view.is_sketch_unchanged(&stored.0)) {
        cx.again = Some(Again::WithKeys);
    }
    outcome.map(|_| Flow::Done)
}

pub(super) fn write(cx: &mut Context<'_>, args: Args<'_>, command: Command) -> Outcome {
    change(cx, args, command, &[])
}

/// The sources of a merge, whose arguments begin with the target and their number. None if that number is invalid.
fn sources<'w>(args: &'w [&'w [u8]]) -> &'w [&'w [u8]] {
    let count = args
        .get(1)
        .and_then(|word| usize::try_from(parse_u64(word)?).ok());
    count
        .and_then(|count| args[2..].get(..count))
        .unwrap_or_default()
}

/// The target is a key even if the number of sources is invalid, since a merge looks at it first.
pub(super) fn keys_of_merge(argv: &[&[u8]]) -> KeyRefs {
    let key = |position, flags: &[KeyFlags]| KeyRef {
        position,
        flags: KeyFlags::all(flags),
    };
    let target = (argv.len() > 1).then(|| key(1, &[KeyFlags::RW, KeyFlags::UPDATE]));
    let sources = (3..3 + sources(&argv[1..]).len())
        .map(|index| key(index, &[KeyFlags::RO, KeyFlags::ACCESS]));
    target.into_iter().chain(sources).collect()
}

pub(super) fn merge(cx: &mut Context<'_>, args: Args<'_>, command: Command) -> Outcome {
    let look_up = |key: &&[u8]| Stored::look_up(&cx.view, cx.db(), key);
    let lookups: Vec<_> = sources(args.rest()).iter().map(look_up).collect();
    change(
        cx,
        args,
        command,
        &lookups.iter().map(found).collect::<Vec<_>>(),
    )
}

fn change(
    cx: &mut Context<'_>,
    mut args: Args<'_>,
    command: Command,
    sources: &[Found<'_>],
) -> Outcome {
    let (db, key) = (cx.db(), args.word()?);
    let lookup = Stored::look_up(&cx.view, db, key);
    let Some(change) = call(cx, command, args.rest(), found(&lookup), sources)? else {
        return Ok(Flow::Done);
    };
    let old = lookup.iter().flatten().next().map(|stored| &stored.0);
    with_edit(&change.edit, |edit| -> Result<(), CommandError> {
        admit(cx, old, edit)?;
        Ok(cx.view.edit_sketch(db, key, id_of(change.kind), edit)?)
    })?;
    if let Replicated::As(name, rest) | Replicated::After(name, rest) = &change.replicated {
        let words: Vec<&[u8]> = [name.as_bytes(), key]
            .into_iter()
            .chain(rest.iter().map(Vec::as_slice))
            .collect();
        cx.effects.instead(db, &words);
    }
    if let Replicated::After(..) = change.replicated {
        let name = cx.entry.command.name.as_bytes();
        cx.effects.also(db, &[&[name, key], args.rest()].concat());
    }
    notify(cx, key, &change);
    Ok(Flow::Done)
}

/// Valkey's module has two events for Bloom filters. Redis's has none, so each other event has the name of its command.
fn notify(cx: &mut Context<'_>, key: &[u8], change: &Change<'_>) {
    let name = cx.entry.command.name;
    let is_bloom = matches!(change.kind, Kind::Bloom | Kind::ValkeyBloom);
    if !is_bloom || !family(&cx.config).has_bloom_events() {
        return cx.notify(EventClasses::MODULE, name, key);
    }
    if change.adds_items || !change.edit.replaces {
        cx.notify(EventClasses::GENERIC, "bloom.add", key);
    }
    if change.edit.replaces {
        cx.notify(EventClasses::GENERIC, "bloom.reserve", key);
    }
}
