//! Directives that have gained a value, although their enumeration in [`Config`](crate::config::Config) cannot.
//!
//! The field in `Config` gets the nearest of its values, and a flag here tells the two apart. These rows replace the rows of
//! the same names in `topic/`.

use crate::config::Settings;
use crate::config::directive::{Access, Directive, Flags, Place};
use crate::config::kind::{Choice, Line, OneOf, Reject, ValueSyntax};
use crate::config::topic::{DisklessLoad, EvictionPolicy};

/// Which directives have an added value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Widened {
    /// `allkeys-lrm` or `volatile-lrm`: the LRU policy in `Config` counts only changes of keys as uses.
    pub evicts_by_modification: bool,
    /// `flushdb`: as `on-empty-db`, but a replica that has data deletes them first.
    pub flushes_for_diskless_load: bool,
}

impl Widened {
    /// The value of `maxmemory-policy`, given the `policy` in `Config`.
    pub fn policy_name(&self, policy: EvictionPolicy) -> &'static str {
        POLICY.name(policy, self.evicts_by_modification)
    }
}

pub(in crate::config) static ROWS: &[Directive] = &[
    Directive {
        name: "maxmemory-policy",
        aliases: &[],
        flags: Flags::NONE,
        place: Place::Added(&POLICY),
    },
    Directive {
        name: "repl-diskless-load",
        aliases: &[],
        flags: Flags::DENY_LOADING,
        place: Place::Added(&DISKLESS_LOAD),
    },
];

static POLICY: WideChoice<EvictionPolicy> = WideChoice {
    added: &[
        ("volatile-lrm", EvictionPolicy::VolatileLru),
        ("allkeys-lrm", EvictionPolicy::AllkeysLru),
    ],
    get: |all| {
        (
            all.config.memory.maxmemory_policy,
            all.added.widened.evicts_by_modification,
        )
    },
    set: |all, value, is_added| {
        all.config.memory.maxmemory_policy = value;
        all.added.widened.evicts_by_modification = is_added;
    },
};

static DISKLESS_LOAD: WideChoice<DisklessLoad> = WideChoice {
    added: &[("flushdb", DisklessLoad::OnEmptyDb)],
    get: |all| {
        (
            all.config.replication.repl_diskless_load,
            all.added.widened.flushes_for_diskless_load,
        )
    },
    set: |all, value, is_added| {
        all.config.replication.repl_diskless_load = value;
        all.added.widened.flushes_for_diskless_load = is_added;
    },
};

/// One name of an enumeration, or an added name. As in Redis 7.0, the error lists only the former.
struct WideChoice<T: 'static> {
    /// The added names, each with its nearest variant.
    added: &'static [(&'static str, T)],
    get: fn(&Settings) -> (T, bool),
    set: fn(&mut Settings, T, bool),
}

impl<T: Choice> WideChoice<T> {
    fn name(&self, value: T, is_added: bool) -> &'static str {
        let added = self
            .added
            .iter()
            .find(|(_, nearest)| is_added && *nearest == value);
        added.map_or(value.name(), |(name, _)| name)
    }
}

impl<T: Choice + Sync> Access<Settings> for WideChoice<T> {
    fn is_many(&self) -> bool {
        false
    }

    fn assign(&self, all: &mut Settings, words: &[&[u8]]) -> Result<(), Reject> {
        let is_named =
            |name: &str| matches!(words, [word] if word.eq_ignore_ascii_case(name.as_bytes()));
        let (value, is_added) = match self.added.iter().find(|(name, _)| is_named(name)) {
            Some((_, nearest)) => (*nearest, true),
            None => (OneOf.read(words, &(self.get)(all).0)?, false),
        };
        (self.set)(all, value, is_added);
        Ok(())
    }

    fn append(&self, all: &mut Settings, words: &[&[u8]]) -> Result<(), Reject> {
        self.assign(all, words)
    }

    fn show(&self, all: &Settings) -> Vec<u8> {
        let (value, is_added) = (self.get)(all);
        self.name(value, is_added).into()
    }

    fn lines(&self, all: &Settings, default: &Settings) -> Vec<Line> {
        vec![Line {
            words: self.show(all),
            forced: !self.is_same(all, default),
        }]
    }

    fn is_same(&self, one: &Settings, other: &Settings) -> bool {
        (self.get)(one) == (self.get)(other)
    }
}
