//! The piece with the settings and the rules of a series.

use crate::aggregate::{Accumulator, Aggregator, Grid};
use crate::wire::{put_text, put_words, take_text, take_words};

/// The treatment of a second value for a timestamp. The numbers are those of Redis's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    Block = 1,
    Last,
    First,
    Min,
    Max,
    Sum,
}

const POLICIES: [(Policy, &str); 6] = [
    (Policy::Block, "block"),
    (Policy::Last, "last"),
    (Policy::First, "first"),
    (Policy::Min, "min"),
    (Policy::Max, "max"),
    (Policy::Sum, "sum"),
];

impl Policy {
    pub fn parse(word: &[u8]) -> Option<Policy> {
        Some(
            POLICIES
                .iter()
                .find(|(_, name)| word.eq_ignore_ascii_case(name.as_bytes()))?
                .0,
        )
    }

    #[inline]
    pub(crate) fn numbered(number: u64) -> Option<Policy> {
        Some(POLICIES.get(number.checked_sub(1)? as usize)?.0)
    }

    pub(crate) fn name(self) -> &'static str {
        POLICIES[self as usize - 1].1
    }

    /// The value to keep; `None` if the new one is refused.
    pub(crate) fn resolve(self, old: f64, new: f64) -> Option<f64> {
        Some(match self {
            Policy::Block => return None,
            Policy::Min | Policy::Max | Policy::Sum if old.is_nan() != new.is_nan() => return None,
            _ if new.is_nan() => old,
            Policy::First if !old.is_nan() => old,
            Policy::Min if old < new => old,
            Policy::Max if old > new => old,
            Policy::Sum => old + new,
            _ => new,
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Settings {
    /// Zero keeps all samples.
    pub retention: u64,
    pub chunk_size: u32,
    /// Affects only TS.INFO and files.
    pub is_uncompressed: bool,
    /// A series from a file may have none, and then follows the directive.
    pub policy: Option<Policy>,
    pub ignored_time: u64,
    pub ignored_value: f64,
}

impl Settings {
    /// The earliest time that is kept while `last` is the latest.
    pub(crate) fn horizon(&self, last: u64) -> u64 {
        if self.retention == 0 {
            0
        } else {
            last.saturating_sub(self.retention)
        }
    }

    pub(crate) fn encoding(&self) -> &'static str {
        if self.is_uncompressed {
            "uncompressed"
        } else {
            "compressed"
        }
    }
}

/// A compaction rule, as its source has it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rule {
    pub target: Vec<u8>,
    pub grid: Grid,
    /// The start of the bucket that `state` belongs to.
    pub open: Option<u64>,
    pub state: Accumulator,
}

/// The most rules of one series.
pub(crate) const RULES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq)]
pub struct Head {
    pub settings: Settings,
    pub(crate) source: Option<Vec<u8>>,
    pub(crate) rules: Vec<Rule>,
}

impl Head {
    /// The head of a series that is part of no rule.
    pub fn new(settings: Settings) -> Head {
        Head {
            settings,
            source: None,
            rules: Vec::new(),
        }
    }

    /// The keys at the other ends of its rules.
    pub fn linked_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.rules
            .iter()
            .map(|rule| &rule.target[..])
            .chain(self.source.as_deref())
    }

    #[inline]
    pub(crate) fn read(mut piece: &[u8]) -> Option<Head> {
        let [retention, ignored_time, ignored_value, small] = take_words(&mut piece)?;
        let [.., is_uncompressed, policy, has_source, _] = small.to_le_bytes();
        let mut head = Head::new(Settings {
            retention,
            chunk_size: small as u32,
            is_uncompressed: is_uncompressed != 0,
            policy: Policy::numbered(policy.into()),
            ignored_time,
            ignored_value: f64::from_bits(ignored_value),
        });
        if has_source != 0 {
            head.source = Some(take_text(&mut piece)?.to_vec());
        }
        while !piece.is_empty() {
            head.rules.push(Rule::take(&mut piece)?);
        }
        Some(head)
    }

    pub fn piece(&self) -> Vec<u8> {
        let (settings, mut piece) = (
            &self.settings,
            Vec::with_capacity(32 + 128 * self.rules.len()),
        );
        put_words(
            &mut piece,
            &[
                settings.retention,
                settings.ignored_time,
                settings.ignored_value.to_bits(),
            ],
        );
        piece.extend(settings.chunk_size.to_le_bytes());
        let policy = settings.policy.map_or(0, |policy| policy as u8);
        piece.extend([
            settings.is_uncompressed.into(),
            policy,
            self.source.is_some().into(),
            0,
        ]);
        if let Some(source) = &self.source {
            put_text(&mut piece, source);
        }
        self.rules.iter().for_each(|rule| rule.put(&mut piece));
        piece
    }
}

impl Rule {
    fn take(piece: &mut &[u8]) -> Option<Rule> {
        let [
            duration,
            alignment,
            open,
            small,
            count,
            main,
            extra,
            since,
            until,
        ] = take_words(piece)?;
        let (aggregator, flag) = (Aggregator::numbered(small & 0xff)?, small >> 8 != 0);
        Some(Rule {
            target: take_text(piece)?.to_vec(),
            grid: Grid {
                duration,
                alignment,
            },
            open: (open != u64::MAX).then_some(open),
            state: Accumulator {
                aggregator,
                count,
                main: f64::from_bits(main),
                extra: f64::from_bits(extra),
                since,
                until,
                flag,
            },
        })
    }

    fn put(&self, piece: &mut Vec<u8>) {
        let Rule { grid, state, .. } = self;
        let small = state.aggregator as u64 | u64::from(state.flag) << 8;
        put_words(
            piece,
            &[
                grid.duration,
                grid.alignment,
                self.open.unwrap_or(u64::MAX),
                small,
            ],
        );
        put_words(
            piece,
            &[
                state.count,
                state.main.to_bits(),
                state.extra.to_bits(),
                state.since,
                state.until,
            ],
        );
        put_text(piece, &self.target);
    }
}
