//! Paths: JSONPath, which begins with `$`, and the legacy syntax. One parser reads both, for both families.

mod parse;
mod pattern;
mod select;

pub(crate) use select::{Match, Miss, Selection, Selector};

use crate::{Error, Rules};
use std::borrow::Cow;

pub(crate) struct Path<'p> {
    pub text: &'p [u8],
    pub is_legacy: bool,
    pub steps: Vec<Step<'p>>,
}

pub(crate) enum Step<'p> {
    Name(Cow<'p, [u8]>),
    Names(Vec<Cow<'p, [u8]>>),
    Index(i64),
    Indexes(Vec<i64>),
    Slice {
        start: i64,
        end: i64,
        step: i64,
    },
    All,
    /// The value, and all below it.
    Descend,
    Filter(Filter<'p>),
}

/// Alternatives, each of tests that must all hold.
pub(crate) type Filter<'p> = Vec<Vec<Test<'p>>>;

pub(crate) enum Test<'p> {
    Group(Filter<'p>),
    Exists(Term<'p>),
    Compare(Term<'p>, &'static str, Term<'p>),
}

pub(crate) enum Term<'p> {
    /// A packed value.
    Literal(Vec<u8>),
    Current(Vec<Step<'p>>),
    Root(Vec<Step<'p>>),
}

impl<'p> Path<'p> {
    pub fn is_legacy(text: &[u8], rules: Rules) -> bool {
        !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
            && (!rules.name_may_follow_dollar() || !text.starts_with(b"$"))
    }

    pub fn is_root(text: &[u8]) -> bool {
        matches!(text, b"$" | b".")
    }

    pub fn parse(text: &'p [u8], rules: Rules) -> Result<Path<'p>, Error> {
        eagle_budget::spend(text.len());
        let steps = if Path::is_root(text) {
            Vec::new()
        } else {
            parse::steps(text, rules)?
        };
        Ok(Path {
            text,
            is_legacy: Path::is_legacy(text, rules),
            steps,
        })
    }

    /// Whether it names one place at most.
    pub fn is_single(&self) -> bool {
        self.steps
            .iter()
            .all(|step| matches!(step, Step::Name(_) | Step::Index(_)))
    }

    /// Whether it names the same place in both families.
    pub fn is_plain(&self) -> bool {
        let rest = if self.is_legacy {
            self.text
        } else {
            &self.text[1..]
        };
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.[]'\"".contains(byte);
        self.is_single()
            && rest.iter().all(is_plain)
            && (self.is_legacy && !rest.is_empty() || matches!(rest, [] | [b'.' | b'[', ..]))
    }
}

/// The same steps, without references to the text of their path.
pub(crate) fn owned(steps: Vec<Step<'_>>) -> Vec<Step<'static>> {
    let name = |name: Cow<'_, [u8]>| Cow::Owned(name.into_owned());
    let step = |step| match step {
        Step::Name(one) => Step::Name(name(one)),
        Step::Names(names) => Step::Names(names.into_iter().map(name).collect()),
        Step::Index(index) => Step::Index(index),
        Step::Indexes(indexes) => Step::Indexes(indexes),
        Step::Slice { start, end, step } => Step::Slice { start, end, step },
        Step::All => Step::All,
        Step::Descend => Step::Descend,
        Step::Filter(filter) => Step::Filter(owned_filter(filter)),
    };
    steps.into_iter().map(step).collect()
}

fn owned_filter(filter: Filter<'_>) -> Filter<'static> {
    let term = |term| match term {
        Term::Literal(value) => Term::Literal(value),
        Term::Current(steps) => Term::Current(owned(steps)),
        Term::Root(steps) => Term::Root(owned(steps)),
    };
    let test = |test| match test {
        Test::Group(filter) => Test::Group(owned_filter(filter)),
        Test::Exists(one) => Test::Exists(term(one)),
        Test::Compare(left, operator, right) => Test::Compare(term(left), operator, term(right)),
    };
    filter
        .into_iter()
        .map(|tests| tests.into_iter().map(test).collect())
        .collect()
}
