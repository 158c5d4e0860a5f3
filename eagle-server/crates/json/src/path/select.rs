//! Finding the values that a path selects, within a bound on the work.

use super::pattern::Pattern;
use super::{Step, Term, Test};
use crate::document::Document;
use crate::draft::Key;
use crate::value::{ARRAY, Kind, OBJECT, PARTS, Value, WIDE};
use crate::{Error, Rules};
use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

/// The work of one command: so many steps, and so many more for each byte of the document.
const STEPS_MIN: u64 = 1 << 20;
const STEPS_PER_BYTE: u64 = 16;
/// The steps that a match counts for, as it takes memory.
const MATCH_STEPS: usize = 8;
const PATTERN_STEPS: usize = 4096;
/// The deepest recursion. A path without filters needs at most twice the depth of a document.
const NESTING_MAX: usize = 400;

pub(crate) struct Match<'a> {
    pub value: Value<'a>,
    /// Empty unless the selector tracks places.
    pub place: Vec<Key<'a>>,
}

/// Why a path has ended before its first wildcard, filter or list. Only Valkey reports that.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Miss {
    NoArray,
    NoObject,
    NoParent,
    OutOfBounds,
    NoContainer,
}

#[derive(Default)]
pub(crate) struct Selection<'a> {
    pub matches: Vec<Match<'a>>,
    /// The places of the members that the last name would add.
    pub vacant: Vec<Vec<Key<'a>>>,
    pub miss: Option<Miss>,
}

pub(crate) struct Selector<'a> {
    document: Document<'a>,
    rules: Rules,
    steps_left: u64,
    nesting: usize,
    /// The place of the current value, if places are tracked.
    place: Option<Vec<Key<'a>>>,
    found: Selection<'a>,
    patterns: Option<HashMap<&'a [u8], Option<Pattern>>>,
}

type Done<T = ()> = Result<T, Error>;

/// The steps that the search for one child counts for. It may scan a piece.
fn search_steps(parent: Value<'_>) -> usize {
    match parent.tag {
        ARRAY | OBJECT => 1 + parent.count() / 32,
        PARTS | WIDE => 4,
        _ => 1,
    }
}

impl<'a> Selector<'a> {
    pub fn new(document: Document<'a>, rules: Rules, tracks_places: bool) -> Selector<'a> {
        let steps_left = if rules.is_trusted {
            u64::MAX
        } else {
            STEPS_MIN + STEPS_PER_BYTE * document.0.bytes()
        };
        let (place, found) = (tracks_places.then(Vec::new), Selection::default());
        Selector {
            document,
            rules,
            steps_left,
            nesting: 0,
            place,
            found,
            patterns: None,
        }
    }

    pub fn select(&mut self, steps: &'a [Step<'a>]) -> Done<Selection<'a>> {
        self.walk(self.document.value(0), steps, true)?;
        let mut found = std::mem::take(&mut self.found);
        // Each match leads to a result of about its own size.
        eagle_budget::need(size_of_val(&found.matches[..]));
        let descends = steps.iter().any(|step| matches!(step, Step::Descend));
        if descends {
            found.vacant.clear();
        }
        let may_repeat = found.matches.len() > 1 && (descends || self.place.is_some());
        if may_repeat && self.rules.drops_repeated_matches() {
            // A value is known by its address.
            let mut seen = HashSet::new();
            found
                .matches
                .retain(|found| seen.insert(found.value.body.as_ptr()));
        }
        Ok(found)
    }

    pub fn spend(&mut self, steps: usize) -> Done {
        eagle_budget::spend(steps);
        let left = self
            .steps_left
            .checked_sub(steps as u64)
            .filter(|_| self.nesting <= NESTING_MAX);
        self.steps_left = left.ok_or(crate::TOO_MUCH_WORK)?;
        Ok(())
    }

    fn enter(
        &mut self,
        key: Key<'a>,
        child: Value<'a>,
        steps: &'a [Step<'a>],
        is_single: bool,
    ) -> Done {
        self.place.iter_mut().for_each(|place| place.push(key));
        self.walk(child, steps, is_single)?;
        self.place.as_mut().and_then(Vec::pop);
        Ok(())
    }

    fn walk(&mut self, value: Value<'a>, steps: &'a [Step<'a>], is_single: bool) -> Done {
        if steps.is_empty() {
            let place = self.place.clone().unwrap_or_default();
            self.spend(MATCH_STEPS + place.len())?;
            self.found.matches.push(Match { value, place });
            return Ok(());
        }
        self.nesting += 1;
        self.spend(search_steps(value))?;
        if let Some(miss) = self.step(value, steps, is_single)?.filter(|_| is_single) {
            self.found.miss = Some(miss);
        }
        self.nesting -= 1;
        Ok(())
    }

    fn children(&self, parent: Value<'a>) -> impl Iterator<Item = (Key<'a>, Value<'a>)> + use<'a> {
        let is_array = parent.kind() == Kind::Array;
        let keyed = move |(at, (name, child))| {
            (
                if is_array {
                    Key::Index(at)
                } else {
                    Key::Name(name)
                },
                child,
            )
        };
        self.document.children(parent, 0).enumerate().map(keyed)
    }

    fn step(
        &mut self,
        value: Value<'a>,
        steps: &'a [Step<'a>],
        is_single: bool,
    ) -> Done<Option<Miss>> {
        let rest = &steps[1..];
        let kind = value.kind();
        match &steps[0] {
            Step::Name(_) | Step::Names(_) if kind != Kind::Object => {
                return Ok(Some(Miss::NoObject));
            }
            Step::Index(_) | Step::Indexes(_) | Step::Slice { .. } if kind != Kind::Array => {
                return Ok(Some(Miss::NoArray));
            }
            Step::All if !value.is_container() => return Ok(Some(Miss::NoContainer)),
            Step::Name(name) => match (self.document.member(value, name), &self.place) {
                (Some(child), _) => self.enter(Key::Name(name), child, rest, is_single)?,
                (None, Some(place)) if rest.is_empty() => {
                    let place = [place, &[Key::Name(name)][..]].concat();
                    self.spend(MATCH_STEPS + place.len())?;
                    self.found.vacant.push(place);
                }
                (None, _) => return Ok(Some(Miss::NoParent)),
            },
            Step::Names(names) => {
                self.spend(names.len() * search_steps(value))?;
                for name in names {
                    if let Some(child) = self.document.member(value, name) {
                        self.enter(Key::Name(name), child, rest, false)?;
                    }
                }
            }
            Step::Index(index) => return self.element(value, *index, rest, is_single),
            Step::Indexes(indexes) => indexes
                .iter()
                .try_for_each(|index| self.element(value, *index, rest, false).map(drop))?,
            &Step::Slice { start, end, step } => {
                let len = value.count() as i64;
                let [start, end] = [start, end]
                    .map(|at| if at < 0 { at + len } else { at }.clamp(0, len) as usize);
                let stride = step.unsigned_abs() as usize;
                if step < 0 {
                    (end + 1..=start)
                        .rev()
                        .step_by(stride)
                        .try_for_each(|at| self.element(value, at as i64, rest, false).map(drop))?;
                } else {
                    self.spend(end.saturating_sub(start))?;
                    for (at, (_, child)) in (start..end)
                        .zip(self.document.children(value, start))
                        .step_by(stride)
                    {
                        self.enter(Key::Index(at), child, rest, false)?;
                    }
                }
            }
            Step::All => self
                .children(value)
                .try_for_each(|(key, child)| self.enter(key, child, rest, false))?,
            Step::Descend if value.is_container() => {
                self.walk(value, rest, false)?;
                self.children(value)
                    .try_for_each(|(key, child)| self.enter(key, child, steps, false))?;
            }
            Step::Descend => {}
            Step::Filter(filter)
                if kind == Kind::Array || self.rules.filter_tests_members_of_object() =>
            {
                let one_by_one = self.rules.lists_matches_by_alternative();
                let size = if one_by_one { 1 } else { filter.len() };
                for (at, alternatives) in filter.chunks(size).enumerate() {
                    for (key, child) in self.children(value) {
                        if self.passes(alternatives, child)?
                            && !self.passes(&filter[..at], child)?
                        {
                            self.enter(key, child, rest, false)?;
                        }
                    }
                }
            }
            Step::Filter(filter) if self.passes(filter, value)? => {
                self.walk(value, rest, is_single)?
            }
            Step::Filter(_) => {}
        }
        Ok(None)
    }

    fn element(
        &mut self,
        array: Value<'a>,
        index: i64,
        rest: &'a [Step<'a>],
        is_single: bool,
    ) -> Done<Option<Miss>> {
        self.spend(search_steps(array))?;
        let index = if index < 0 {
            (index + array.count() as i64).max(self.rules.lowest_index())
        } else {
            index
        };
        match usize::try_from(index)
            .ok()
            .and_then(|at| self.document.element(array, at))
        {
            Some(child) => self
                .enter(Key::Index(index as usize), child, rest, is_single)
                .map(|()| None),
            None => Ok(Some(Miss::OutOfBounds)),
        }
    }

    fn passes(&mut self, alternatives: &'a [Vec<Test<'a>>], value: Value<'a>) -> Done<bool> {
        'alternatives: for tests in alternatives {
            for test in tests {
                if !self.holds(test, value)? {
                    continue 'alternatives;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn holds(&mut self, test: &'a Test<'a>, value: Value<'a>) -> Done<bool> {
        self.spend(1)?;
        let (left, relation, right) = match test {
            Test::Group(group) => return self.passes(group, value),
            Test::Exists(term) => return Ok(!self.values(term, value)?.is_empty()),
            Test::Compare(left, relation, right) => (
                self.values(left, value)?,
                *relation,
                self.values(right, value)?,
            ),
        };
        // In Redis, `!=` also holds for a missing value, and for one of another type.
        let is_negated = relation == "!=" && self.rules.unequal_holds_for_missing();
        for (left, right) in left
            .iter()
            .flat_map(|left| right.iter().map(move |right| (left.value, right.value)))
        {
            if self.relates(left, if is_negated { "==" } else { relation }, right)? {
                return Ok(!is_negated);
            }
        }
        Ok(is_negated)
    }

    fn values(&mut self, term: &'a Term<'a>, current: Value<'a>) -> Done<Vec<Match<'a>>> {
        let (start, steps) = match term {
            Term::Literal(bytes) => {
                return Ok(vec![Match {
                    value: Value::of(bytes),
                    place: Vec::new(),
                }]);
            }
            Term::Current(steps) => (current, steps),
            Term::Root(steps) => (self.document.value(0), steps),
        };
        let (place, outer) = (self.place.take(), std::mem::take(&mut self.found.matches));
        self.walk(start, steps, false)?;
        self.place = place;
        let found = std::mem::replace(&mut self.found.matches, outer);
        // These matches are dropped at once, so they count as one step each.
        self.steps_left += ((MATCH_STEPS - 1) * found.len()) as u64;
        Ok(found)
    }

    fn relates(&mut self, left: Value<'a>, relation: &str, right: Value<'a>) -> Done<bool> {
        self.spend(1 + left.body.len().min(right.body.len()) / 64)?;
        let order = match (left.kind(), left.integer(), right.integer()) {
            (kind, ..) if kind != right.kind() => return Ok(false),
            (Kind::String, ..) if relation == "=~" => return self.is_match(left.body, right.body),
            (Kind::Array | Kind::Object, ..)
                if relation != "==" || left.count() != right.count() =>
            {
                return Ok(false);
            }
            (Kind::Array | Kind::Object, ..) => {
                self.spend(self.document.measure(left).values)?;
                return Ok(self.document.equal(left, right, false));
            }
            (Kind::Null, ..) if !self.rules.null_is_ordered() => return Ok(relation == "=="),
            (Kind::Null | Kind::Boolean, ..) => left.tag.cmp(&right.tag),
            (Kind::String, ..) => left.body.cmp(right.body),
            (Kind::Number, Some(left), Some(right)) => left.cmp(&right),
            (Kind::Number, ..) => left
                .float()
                .partial_cmp(&right.float())
                .unwrap_or(Ordering::Equal),
        };
        Ok(match order {
            Ordering::Less => matches!(relation, "<" | "<=" | "!="),
            Ordering::Equal => matches!(relation, "==" | "<=" | ">="),
            Ordering::Greater => matches!(relation, ">" | ">=" | "!="),
        })
    }

    /// An invalid pattern matches nothing.
    fn is_match(&mut self, text: &[u8], pattern: &'a [u8]) -> Done<bool> {
        const KEPT_MAX: usize = 16;
        eagle_budget::spend_bytes(pattern.len());
        let is_known = self.patterns.get_or_insert_default().contains_key(pattern);
        self.spend(text.len() + if is_known { 0 } else { PATTERN_STEPS })?;
        let patterns = self.patterns.get_or_insert_default();
        if !is_known && patterns.len() == KEPT_MAX {
            patterns.clear();
        }
        let compiled = patterns
            .entry(pattern)
            .or_insert_with(|| Pattern::compile(pattern));
        Ok(compiled
            .as_mut()
            .is_some_and(|pattern| pattern.is_match(text)))
    }
}
