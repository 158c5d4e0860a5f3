//! Key specs: where the keys of a command stand among its arguments, and what it does with them.

/// What a command does with the keys of one spec; the names `COMMAND INFO` prints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyFlags(pub u32);

impl KeyFlags {
    pub const RO: KeyFlags = KeyFlags(1 << 0);
    pub const RW: KeyFlags = KeyFlags(1 << 1);
    pub const OW: KeyFlags = KeyFlags(1 << 2);
    pub const RM: KeyFlags = KeyFlags(1 << 3);
    pub const ACCESS: KeyFlags = KeyFlags(1 << 4);
    pub const UPDATE: KeyFlags = KeyFlags(1 << 5);
    pub const INSERT: KeyFlags = KeyFlags(1 << 6);
    pub const DELETE: KeyFlags = KeyFlags(1 << 7);
    pub const NOT_KEY: KeyFlags = KeyFlags(1 << 8);
    pub const INCOMPLETE: KeyFlags = KeyFlags(1 << 9);
    pub const VARIABLE_FLAGS: KeyFlags = KeyFlags(1 << 10);

    pub const NAMES: &'static [&'static str] = &[
        "RO",
        "RW",
        "OW",
        "RM",
        "access",
        "update",
        "insert",
        "delete",
        "not_key",
        "incomplete",
        "variable_flags",
    ];

    /// All of `flags`.
    pub const fn all(flags: &[KeyFlags]) -> KeyFlags {
        let mut all = KeyFlags(0);
        let mut index = 0;
        while index < flags.len() {
            all.0 |= flags[index].0;
            index += 1;
        }
        all
    }

    pub const fn has(self, other: KeyFlags) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMES
            .iter()
            .enumerate()
            .filter(move |(bit, _)| self.0 & (1 << bit) != 0)
            .map(|(_, name)| *name)
    }
}

/// The first argument is a key whose value is changed and replied.
pub(crate) const UPDATED_KEY: &[KeySpec] = &[KeySpec::index(
    1,
    &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE],
)];

/// The first argument is a key from which the reply is removed.
pub(crate) const POPPED_KEY: &[KeySpec] = &[KeySpec::index(
    1,
    &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::DELETE],
)];

/// The same for all arguments before a timeout.
pub(crate) const AWAITED_KEYS: &[KeySpec] = &[KeySpec::range(
    1,
    -2,
    1,
    &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::DELETE],
)];

/// Where the search for keys starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BeginSearch {
    /// At a fixed argument position; 0 is the command name.
    Index(u16),
    /// After a keyword, searched from `start` (negative: backwards from the end).
    Keyword {
        keyword: &'static str,
        start: i16,
    },
    Unknown,
}

/// How keys are found from there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FindKeys {
    /// Every `step`th argument up to `last`, which is relative to the first; negative: from the end. If it is negative
    /// and `limit` > 1, only the first 1/`limit` of the remaining arguments.
    Range {
        last: i16,
        step: u16,
        limit: u16,
    },
    /// The number of keys is itself an argument.
    KeyNum {
        index: u16,
        first: u16,
        step: u16,
    },
    Unknown,
}

/// One key specification, as of Redis 7.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeySpec {
    pub begin: BeginSearch,
    pub find: FindKeys,
    pub flags: KeyFlags,
    pub notes: &'static str,
}

impl KeySpec {
    /// The single key at argument position `position`.
    pub const fn index(position: u16, flags: &[KeyFlags]) -> KeySpec {
        KeySpec {
            begin: BeginSearch::Index(position),
            find: FindKeys::Range {
                last: 0,
                step: 1,
                limit: 0,
            },
            flags: KeyFlags::all(flags),
            notes: "",
        }
    }

    /// Every `step`th argument from `position` up to `last` (relative to `position`; negative: from the end).
    pub const fn range(position: u16, last: i16, step: u16, flags: &[KeyFlags]) -> KeySpec {
        KeySpec {
            begin: BeginSearch::Index(position),
            find: FindKeys::Range {
                last,
                step,
                limit: 0,
            },
            flags: KeyFlags::all(flags),
            notes: "",
        }
    }

    /// `numkeys` at `position`, keys right after it.
    pub const fn key_num(position: u16, flags: &[KeyFlags]) -> KeySpec {
        KeySpec {
            begin: BeginSearch::Index(position),
            find: FindKeys::KeyNum {
                index: 0,
                first: 1,
                step: 1,
            },
            flags: KeyFlags::all(flags),
            notes: "",
        }
    }

    /// Keys after the word `keyword`, looked for from argument `start` on (backwards if negative),
    /// up to argument `last` (from the end if negative).
    pub const fn keyword(
        keyword: &'static str,
        start: i16,
        last: i16,
        flags: &[KeyFlags],
    ) -> KeySpec {
        KeySpec {
            begin: BeginSearch::Keyword { keyword, start },
            find: FindKeys::Range {
                last,
                step: 1,
                limit: 0,
            },
            flags: KeyFlags::all(flags),
            notes: "",
        }
    }

    pub const fn notes(mut self, notes: &'static str) -> KeySpec {
        self.notes = notes;
        self
    }
}
