//! The row of a command in the table: everything the server knows about it, except the body of its handler.
//!
//! Rows are built with `const fn`s beside their handlers (`family/*.rs`). Dispatch, COMMAND, ACL
//! categories, cluster routing, MULTI and script bans, statistics and the docs all read the row;
//! nothing else knows a command's name.

use super::args::Args;
use super::context::{Context, Outcome};
use super::forwarding::Forwarding;
use super::keys::KeyRefs;

pub use super::channels::ChannelWords;
pub use super::docs::Docs;
pub(crate) use super::key_spec::{AWAITED_KEYS, POPPED_KEY, UPDATED_KEY};
pub use super::key_spec::{BeginSearch, FindKeys, KeyFlags, KeySpec};
pub use super::traits::Traits;

/// Runs one command: parses its arguments, reads or changes the keyspace, writes one reply.
///
/// The handler touches no socket, thread or clock. If it returns an error, what it wrote is removed and the error is
/// replied instead.
pub type Handler = fn(&mut Context<'_>, Args<'_>) -> Outcome;

/// Positions of the keys among all arguments, name included.
pub type KeyFinder = fn(&[&[u8]]) -> KeyRefs;

/// Behaviour bits of a command, with the meaning `COMMAND INFO` gives them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flags(pub u32);

impl Flags {
    pub const NONE: Flags = Flags(0);
    pub const WRITE: Flags = Flags(1 << 0);
    pub const READONLY: Flags = Flags(1 << 1);
    /// Refused when the pool is full or `maxmemory` is exceeded.
    pub const DENYOOM: Flags = Flags(1 << 2);
    pub const ADMIN: Flags = Flags(1 << 3);
    pub const PUBSUB: Flags = Flags(1 << 4);
    pub const NOSCRIPT: Flags = Flags(1 << 5);
    pub const BLOCKING: Flags = Flags(1 << 6);
    pub const LOADING: Flags = Flags(1 << 7);
    pub const STALE: Flags = Flags(1 << 8);
    pub const SKIP_MONITOR: Flags = Flags(1 << 9);
    pub const SKIP_SLOWLOG: Flags = Flags(1 << 10);
    pub const ASKING: Flags = Flags(1 << 11);
    pub const FAST: Flags = Flags(1 << 12);
    pub const NO_AUTH: Flags = Flags(1 << 13);
    pub const MAY_REPLICATE: Flags = Flags(1 << 14);
    pub const NO_ASYNC_LOADING: Flags = Flags(1 << 15);
    pub const NO_MULTI: Flags = Flags(1 << 16);
    /// Keys are not described by the first/last/step triple alone.
    pub const MOVABLE_KEYS: Flags = Flags(1 << 17);
    pub const ALLOW_BUSY: Flags = Flags(1 << 18);
    /// Refused unless `enable-debug-command` or `enable-module-command` allows it.
    pub const PROTECTED: Flags = Flags(1 << 20);
    pub const TOUCHES_ARBITRARY_KEYS: Flags = Flags(1 << 21);
    /// May have no keys, although it has key specifications (EVAL).
    pub const NO_MANDATORY_KEYS: Flags = Flags(1 << 22);
    /// Replies before it reports its changes. So invalidations that other clients redirect to its client come after
    /// the reply.
    pub const REPLIES_FIRST: Flags = Flags(1 << 23);
    /// Its arguments may contain passwords, so the request is wiped from the buffer it was read into.
    pub const SECRETIVE: Flags = Flags(1 << 24);
    /// Has no keys, but reads keys of any slot, although it is no [`Flags::READONLY`] command.
    pub const LOOKS_ANYWHERE: Flags = Flags(1 << 25);

    /// Both sets of bits.
    pub const fn with(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    /// These bits without those of `other`.
    pub const fn without(self, other: Flags) -> Flags {
        Flags(self.0 & !other.0)
    }

    /// The bits that both sets have.
    pub const fn among(self, other: Flags) -> Flags {
        Flags(self.0 & other.0)
    }

    /// Whether every bit of `other` is set.
    pub const fn has(self, other: Flags) -> bool {
        self.0 & other.0 == other.0
    }

    /// Names in the order `COMMAND INFO` prints them.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        const NAMES: &[(Flags, &str)] = &[
            (Flags::WRITE, "write"),
            (Flags::READONLY, "readonly"),
            (Flags::DENYOOM, "denyoom"),
            (Flags::ADMIN, "admin"),
            (Flags::PUBSUB, "pubsub"),
            (Flags::NOSCRIPT, "noscript"),
            (Flags::BLOCKING, "blocking"),
            (Flags::LOADING, "loading"),
            (Flags::STALE, "stale"),
            (Flags::SKIP_MONITOR, "skip_monitor"),
            (Flags::SKIP_SLOWLOG, "skip_slowlog"),
            (Flags::ASKING, "asking"),
            (Flags::FAST, "fast"),
            (Flags::NO_AUTH, "no_auth"),
            (Flags::NO_MANDATORY_KEYS, "no_mandatory_keys"),
            (Flags::NO_ASYNC_LOADING, "no_async_loading"),
            (Flags::NO_MULTI, "no_multi"),
            (Flags::MOVABLE_KEYS, "movablekeys"),
            (Flags::ALLOW_BUSY, "allow_busy"),
        ];
        NAMES
            .iter()
            .filter(move |(flag, _)| self.has(*flag))
            .map(|(_, name)| *name)
    }
}

/// ACL categories. `READ`, `WRITE`, `FAST`, `SLOW`, `ADMIN`, `DANGEROUS`, `PUBSUB`, `BLOCKING` are
/// derived from the flags by [`Command::categories`]; a family adds its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Categories(pub u32);

impl Categories {
    pub const NONE: Categories = Categories(0);
    pub const KEYSPACE: Categories = Categories(1 << 0);
    pub const READ: Categories = Categories(1 << 1);
    pub const WRITE: Categories = Categories(1 << 2);
    pub const SET: Categories = Categories(1 << 3);
    pub const SORTEDSET: Categories = Categories(1 << 4);
    pub const LIST: Categories = Categories(1 << 5);
    pub const HASH: Categories = Categories(1 << 6);
    pub const STRING: Categories = Categories(1 << 7);
    pub const BITMAP: Categories = Categories(1 << 8);
    pub const HYPERLOGLOG: Categories = Categories(1 << 9);
    pub const GEO: Categories = Categories(1 << 10);
    pub const STREAM: Categories = Categories(1 << 11);
    pub const PUBSUB: Categories = Categories(1 << 12);
    pub const ADMIN: Categories = Categories(1 << 13);
    pub const FAST: Categories = Categories(1 << 14);
    pub const SLOW: Categories = Categories(1 << 15);
    pub const BLOCKING: Categories = Categories(1 << 16);
    pub const DANGEROUS: Categories = Categories(1 << 17);
    pub const CONNECTION: Categories = Categories(1 << 18);
    pub const TRANSACTION: Categories = Categories(1 << 19);
    pub const SCRIPTING: Categories = Categories(1 << 20);
    pub const ARRAY: Categories = Categories(1 << 21);

    /// Names by bit position, in the order Redis lists categories.
    pub const NAMES: &'static [&'static str] = &[
        "keyspace",
        "read",
        "write",
        "set",
        "sortedset",
        "list",
        "hash",
        "string",
        "bitmap",
        "hyperloglog",
        "geo",
        "stream",
        "pubsub",
        "admin",
        "fast",
        "slow",
        "blocking",
        "dangerous",
        "connection",
        "transaction",
        "scripting",
        "array",
    ];

    pub const fn with(self, other: Categories) -> Categories {
        Categories(self.0 | other.0)
    }

    pub const fn has(self, other: Categories) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The row of the subcommand HELP.
pub(crate) const fn help_row(
    group: &'static str,
    since: &'static str,
    handler: Handler,
) -> Command {
    let summary = "List the subcommands with their syntax";
    let docs = Docs::new(group, since, summary).complexity("O(1)");
    Command::new("help", 2, handler, docs).flags(&[Flags::LOADING, Flags::STALE])
}

/// How a command accesses the keyspace. This decides what is locked while its handler runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Nothing is locked: reads are lock-free, writes impossible.
    LockFree,
    /// The slots of the command's keys, exclusively, in ascending order.
    Keys,
    /// The slots of the command's keys; or every slot, if an argument after BY or GET is a pattern of key names
    /// (SORT).
    Patterns,
    /// Every slot (FLUSHALL, SWAPDB).
    All,
}

/// One command or subcommand.
#[derive(Debug)]
pub struct Command {
    /// Lower case; for a subcommand, the subcommand's own word.
    pub name: &'static str,
    pub handler: Handler,
    /// Number of arguments including the command's name (and the container's); negative: at least.
    pub arity: i16,
    pub flags: Flags,
    pub traits: Traits,
    /// Where it names channels, if it does.
    pub channels: Option<ChannelWords>,
    /// Categories that do not follow from the flags.
    pub family: Categories,
    pub keys: &'static [KeySpec],
    /// Finds the keys, if the specs alone are not enough.
    pub find_keys: Option<KeyFinder>,
    pub scope: Scope,
    /// What proxy mode does with it, if that does not follow from the rest of the row.
    pub forwarding: Option<Forwarding>,
    pub tips: &'static [&'static str],
    pub docs: Docs,
    /// Not empty for a container; its own handler then only serves as a fallback.
    pub subcommands: &'static [&'static Command],
}

impl Command {
    pub const fn new(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
        Command {
            name,
            handler,
            arity,
            flags: Flags::NONE,
            traits: Traits::NONE,
            channels: None,
            family: Categories::NONE,
            keys: &[],
            find_keys: None,
            scope: Scope::LockFree,
            forwarding: None,
            tips: &[],
            docs,
            subcommands: &[],
        }
    }

    /// Sets the flags. A command that writes also locks the slots of its keys.
    pub const fn flags(mut self, flags: &[Flags]) -> Command {
        let mut index = 0;
        while index < flags.len() {
            self.flags = self.flags.with(flags[index]);
            index += 1;
        }
        if self.flags.has(Flags::WRITE) {
            self.scope = Scope::Keys;
        }
        self
    }

    /// Adds a trait.
    pub const fn is(mut self, traits: Traits) -> Command {
        self.traits = self.traits.with(traits);
        self
    }

    pub const fn channels(mut self, channels: ChannelWords) -> Command {
        self.channels = Some(channels);
        self
    }

    /// Adds [`Flags::SECRETIVE`].
    pub const fn secretive(mut self) -> Command {
        self.flags = self.flags.with(Flags::SECRETIVE);
        self
    }

    /// Adds [`Flags::LOOKS_ANYWHERE`].
    pub const fn looks_anywhere(mut self) -> Command {
        self.flags = self.flags.with(Flags::LOOKS_ANYWHERE);
        self
    }

    /// Adds [`Flags::REPLIES_FIRST`].
    pub const fn replies_first(mut self) -> Command {
        self.flags = self.flags.with(Flags::REPLIES_FIRST);
        self
    }

    pub const fn family(mut self, family: Categories) -> Command {
        self.family = family;
        self
    }

    pub const fn keys(mut self, keys: &'static [KeySpec]) -> Command {
        self.keys = keys;
        self
    }

    /// Overrides how keys are found; the specs then only serve COMMAND.
    pub const fn find_keys(mut self, find: KeyFinder) -> Command {
        self.find_keys = Some(find);
        self
    }

    /// Overrides what is locked. A read that looks at more than one word of an object, and must see them all at the
    /// same instant, needs `Scope::Keys`.
    pub const fn scope(mut self, scope: Scope) -> Command {
        self.scope = scope;
        self
    }

    /// Overrides what proxy mode does with the command.
    pub const fn forwarded(mut self, forwarding: Forwarding) -> Command {
        self.forwarding = Some(forwarding);
        self
    }

    pub const fn tips(mut self, tips: &'static [&'static str]) -> Command {
        self.tips = tips;
        self
    }

    pub const fn subcommands(mut self, subcommands: &'static [&'static Command]) -> Command {
        self.subcommands = subcommands;
        self
    }

    /// All ACL categories: the family's and those the flags imply.
    pub fn categories(&self) -> Categories {
        let mut all = self.family;
        let mut imply = |flag: Flags, category: Categories| {
            if self.flags.has(flag) {
                all = all.with(category);
            }
        };
        imply(Flags::WRITE, Categories::WRITE);
        imply(Flags::ADMIN, Categories::ADMIN.with(Categories::DANGEROUS));
        imply(Flags::PUBSUB, Categories::PUBSUB);
        imply(Flags::FAST, Categories::FAST);
        imply(Flags::BLOCKING, Categories::BLOCKING);
        if self.flags.has(Flags::READONLY) && !self.family.has(Categories::SCRIPTING) {
            all = all.with(Categories::READ);
        }
        if !all.has(Categories::FAST) {
            all = all.with(Categories::SLOW);
        }
        all
    }

    /// Whether this runs a script, which calls other commands.
    pub fn runs_script(&self) -> bool {
        self.flags.has(Flags::NO_MANDATORY_KEYS) && self.family.has(Categories::SCRIPTING)
    }

    /// Whether `argc` arguments (name included) fit the arity.
    pub const fn accepts(&self, argc: usize) -> bool {
        if self.arity >= 0 {
            argc == self.arity as usize
        } else {
            argc >= -self.arity as usize
        }
    }

    /// The (first, last, step) triple of `COMMAND INFO`, from the key specs as Redis derives it.
    pub fn legacy_range(&self) -> (i64, i64, i64) {
        let (mut first, mut last, mut step) = (0i64, 0i64, 0i64);
        for spec in self.keys {
            let (
                BeginSearch::Index(position),
                FindKeys::Range {
                    last: to, step: by, ..
                },
            ) = (spec.begin, spec.find)
            else {
                continue;
            };
            let position = i64::from(position);
            let end = if to >= 0 {
                position + i64::from(to)
            } else {
                i64::from(to)
            };
            if first == 0 {
                (first, last, step) = (position, end, i64::from(by));
            } else if last >= 0 && position == last + 1 && by == 1 && step == 1 {
                last = end;
            }
        }
        (first, last, step)
    }
}

/// The commands of one source file.
#[derive(Debug)]
pub struct Family {
    pub name: &'static str,
    pub commands: &'static [&'static Command],
}
