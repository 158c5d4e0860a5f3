//! The commands that select series by their labels.
//!
//! Each node [reads](Query::read) its own series. One node makes the [reply](Query::reply) from those of all nodes. It sorts them by
//! key first, so a reply does not depend on where the keys are, not even in its rounding.

use crate::aggregate::{Accumulator, Aggregator};
use crate::edit::look;
use crate::labels::{Filter, labels, put_label};
use crate::options::{after, is, position};
use crate::range::{ROW_BYTES_MAX, Range, TOO_MANY_ROWS};
use crate::series::LABELS;
use crate::wire::{put_text, put_words, take_text, take_words};
use crate::{Error, Keys, Pieces, Result, Sample, Words, refusal, reply, rules};
use eagle_core::resp::Writer;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

const SELECTED_LABELS_MAX: usize = 50;

enum Shown {
    All,
    Selected(Vec<Vec<u8>>),
}

impl Shown {
    fn parse(words: Words<'_>) -> Result<Shown> {
        const ENDS: [&str; 9] = [
            "AGGREGATION",
            "LIMIT",
            "GROUPBY",
            "REDUCE",
            "FILTER",
            "FILTER_BY_VALUE",
            "FILTER_BY_TS",
            "COUNT",
            "EXCLUDEEMPTY",
        ];
        let rest = match (
            position(words, "WITHLABELS"),
            after(words, "SELECTED_LABELS"),
        ) {
            (Some(_), Some(_)) => {
                return Err(refusal!(
                    "cannot accept WITHLABELS and SELECT_LABELS together"
                ));
            }
            (Some(_), None) => return Ok(Shown::All),
            (None, None) => return Ok(Shown::Selected(Vec::new())),
            (None, Some(rest)) => rest,
        };
        match rest
            .iter()
            .take_while(|word| !ENDS.iter().any(|end| is(word, end)))
            .count()
        {
            0 => Err(refusal!("SELECT_LABELS should have at least 1 parameter")),
            len @ 1..=SELECTED_LABELS_MAX => Ok(Shown::Selected(
                rest[..len].iter().map(|name| name.to_vec()).collect(),
            )),
            _ => Err(refusal!("reached max size for SELECT_LABELS")),
        }
    }

    fn reply(&self, out: &mut Writer, piece: &[u8]) {
        let Shown::Selected(names) = self else {
            return reply::labels(out, labels(piece));
        };
        reply::entries(out, names.len());
        for wanted in names {
            match labels(piece).find(|(name, _)| name.eq_ignore_ascii_case(wanted)) {
                Some((name, value)) => reply::label(out, name, Some(value)),
                None => reply::label(out, wanted, None),
            }
        }
    }
}

struct Grouping {
    label: Vec<u8>,
    reducer: Aggregator,
    is_reverse: bool,
    count: usize,
}

impl Grouping {
    /// Parses the words after GROUPBY. The series of a group are always aggregated forwards, so this may change `range`.
    fn parse(words: Words<'_>, range: &mut Range) -> Result<Grouping> {
        let ([label, _, reducer], Some(1)) = (words, position(words, "REDUCE")) else {
            return Err(Error::Arity);
        };
        let reducer = Aggregator::parse(reducer).filter(|reducer| {
            !matches!(
                reducer,
                Aggregator::First | Aggregator::Last | Aggregator::Twa
            )
        });
        let reducer = reducer.ok_or(refusal!("Invalid reducer type"))?;
        let grouping = Grouping {
            label: label.to_vec(),
            reducer,
            is_reverse: range.is_reverse,
            count: range.count,
        };
        match range.aggregators() {
            [_, _, ..] => {
                return Err(refusal!(
                    "GROUPBY is not allowed when multiple aggregators are specified"
                ));
            }
            [_] if range.is_reverse => (range.is_reverse, range.count) = (false, usize::MAX),
            _ => {}
        }
        Ok(grouping)
    }

    fn reply(&self, out: &mut Writer, shown: &Shown, found: &[Found]) {
        let mut groups: BTreeMap<&[u8], Vec<&Found>> = BTreeMap::new();
        for series in found {
            if let Some((_, value)) = labels(&series.labels).find(|(name, _)| *name == self.label) {
                groups.entry(value).or_default().push(series);
            }
        }
        reply::entries(out, groups.len());
        for (value, members) in groups {
            let (is_resp3, reducer) = (reply::is_resp3(out), self.reducer.name().as_bytes());
            let (sources, mut piece): (Vec<_>, _) = (
                members.iter().map(|series| &series.key[..]).collect(),
                Vec::new(),
            );
            put_label(&mut piece, &self.label, value);
            if !is_resp3 || !matches!(shown, Shown::All) {
                put_label(&mut piece, b"__reducer__", reducer);
                put_label(&mut piece, b"__source__", &sources.join(&b','));
            }
            reply::entry(
                out,
                &[&self.label, value].join(&b'='),
                if is_resp3 { 4 } else { 2 },
            );
            shown.reply(out, &piece);
            annotate(out, "reducers", &[reducer]);
            annotate(out, "sources", &sources);
            self.reduce(out, &members);
        }
    }

    fn reduce(&self, out: &mut Writer, members: &[&Found]) {
        let count: usize = members.iter().map(|series| series.times.len()).sum();
        // Sorting takes half as much again.
        eagle_budget::need(count * size_of::<Sample>() * 3 / 2);
        let rows = members
            .iter()
            .flat_map(|series| series.times.iter().zip(&series.values));
        let mut samples: Vec<_> = rows.map(|(&time, &value)| Sample { time, value }).collect();
        samples.sort_by_key(|sample| {
            if self.is_reverse {
                !sample.time
            } else {
                sample.time
            }
        });
        let rows = || {
            samples
                .chunk_by(|one, next| one.time == next.time)
                .take(self.count)
        };
        out.array(rows().count());
        for row in rows() {
            let mut state = Accumulator::new(self.reducer);
            state.add(row);
            let empty = if self.reducer.counts() { 0.0 } else { f64::NAN };
            reply::row(out, row[0].time, &[state.result().unwrap_or(empty)]);
        }
    }
}

/// Writes a named list, which only RESP3 has.
fn annotate(out: &mut Writer, name: &str, items: &[&[u8]]) {
    if reply::is_resp3(out) {
        out.map(1);
        out.bulk(name);
        out.array(items.len());
        items.iter().for_each(|item| out.bulk(item));
    }
}

enum Wanted {
    Names,
    /// The values of this label, or the names of all labels.
    Labels(Option<Vec<u8>>),
    Last {
        wants_latest: bool,
    },
    Rows(Box<Range>, Layout),
}

/// Which entries a reply with rows has.
enum Layout {
    EachSeries,
    SeriesWithRows,
    Groups(Grouping),
}

/// The part of a piece of labels that TS.QUERYLABELS needs: one label, or all names.
fn listed_labels(piece: &[u8], wanted: Option<&[u8]>) -> Vec<u8> {
    let mut listed = Vec::new();
    for (name, value) in labels(piece) {
        match wanted {
            None => put_label(&mut listed, name, b""),
            Some(wanted) if name == wanted => put_label(&mut listed, name, value),
            Some(_) => {}
        }
    }
    listed
}

/// The result of a query for one series.
#[derive(Default)]
pub struct Found {
    /// The name that the client knows.
    pub key: Vec<u8>,
    labels: Vec<u8>,
    times: Vec<u64>,
    /// The same number of values for each time.
    values: Vec<f64>,
}

impl Found {
    /// Appends it to a message for another node.
    pub fn put(&self, message: &mut Vec<u8>) {
        eagle_budget::need(8 * (self.times.len() + self.values.len()));
        put_text(message, &self.key);
        put_text(message, &self.labels);
        put_words(message, &[self.times.len() as u64]);
        put_words(message, &self.times);
        self.values
            .iter()
            .for_each(|value| put_words(message, &[value.to_bits()]));
    }
}

/// Reads the labels of a series, and none of its other pieces.
fn with_labels<T>(keys: &impl Keys, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
    Some(read(keys.get(key).ok()??.at_or_after(LABELS)?.1))
}

pub struct Query {
    filter: Filter,
    shown: Shown,
    wanted: Wanted,
    row_bytes: Cell<usize>,
}

impl Query {
    /// `name` is that of one of the five commands, in lower case.
    pub fn parse(name: &str, words: Words<'_>) -> Result<Query> {
        let (shown, filter, wanted) = match name {
            "ts.queryindex" => (
                Shown::Selected(Vec::new()),
                Filter::parse(words)?,
                Wanted::Names,
            ),
            "ts.querylabels" => Query::parse_labels(words)?,
            "ts.mget" => {
                let matchers = after(words, "FILTER").ok_or(Error::Arity)?;
                (
                    Shown::parse(words)?,
                    Filter::parse(matchers)?,
                    Wanted::Last {
                        wants_latest: position(words, "LATEST").is_some(),
                    },
                )
            }
            _ => Query::parse_range(words, name == "ts.mrevrange")?,
        };
        Ok(Query {
            filter,
            shown,
            wanted,
            row_bytes: Cell::new(0),
        })
    }

    fn parse_labels(words: Words<'_>) -> Result<(Shown, Filter, Wanted)> {
        let (label, rest) = match words {
            [what, rest @ ..] if is(what, "LABELS") => (None, rest),
            [what, label, rest @ ..] if is(what, "VALUES") => (Some(label.to_vec()), rest),
            [what, ..] if !is(what, "VALUES") => {
                return Err(refusal!("unknown subtype, must be one of LABELS|VALUES"));
            }
            _ => return Err(Error::Arity),
        };
        let filter = match rest {
            [] => Filter::default(),
            [word, ..] if !is(word, "FILTER") => {
                return Err(refusal!("unknown argument, expected FILTER"));
            }
            [_] => return Err(refusal!("FILTER given with no filter expressions")),
            [_, matchers @ ..] => Filter::parse(matchers)?,
        };
        Ok((Shown::Selected(Vec::new()), filter, Wanted::Labels(label)))
    }

    fn parse_range(words: Words<'_>, is_reverse: bool) -> Result<(Shown, Filter, Wanted)> {
        // After GROUPBY, the word is the name of a label.
        let is_option = |pair: &[&[u8]]| is(pair[1], "EXCLUDEEMPTY") && !is(pair[0], "GROUPBY");
        let excludes_empty = words.windows(2).any(is_option);
        // The module takes the option before FILTER, and its manual has it at the end.
        let is_last = words.windows(2).next_back().is_some_and(is_option);
        let words = &words[..words.len() - usize::from(is_last)];
        let mut range = Range::parse(words, is_reverse)?;
        let start = position(words, "FILTER").ok_or(refusal!("missing FILTER argument"))? + 1;
        let shown = Shown::parse(words)?;
        let filter = match words.get(start..position(words, "GROUPBY").unwrap_or(words.len())) {
            None => return Err(refusal!("GROUPBY should always come after filter")),
            Some([]) => return Err(refusal!("missing labels for filter argument")),
            Some(matchers) => Filter::parse(matchers)?,
        };
        let layout = match (after(words, "GROUPBY"), excludes_empty) {
            (Some(_), true) => return Err(refusal!("EXCLUDEEMPTY is not allowed with GROUPBY")),
            (Some(rest), false) => Layout::Groups(Grouping::parse(rest, &mut range)?),
            (None, true) => Layout::SeriesWithRows,
            (None, false) => Layout::EachSeries,
        };
        Ok((shown, filter, Wanted::Rows(Box::new(range), layout)))
    }

    /// Whether it reads more than the labels of a series.
    pub fn reads_samples(&self) -> bool {
        !matches!(self.wanted, Wanted::Names | Wanted::Labels(_))
    }

    /// A series that matches has a tag of each of these lists.
    pub fn tags(&self) -> Vec<Vec<Vec<u8>>> {
        self.filter.tags()
    }

    /// The values in a row.
    fn width(&self) -> usize {
        match &self.wanted {
            Wanted::Rows(range, _) => range.aggregators().len().max(1),
            _ => 1,
        }
    }

    /// Whether the key is a series with the [tags](Query::tags), so that the index names it rightly.
    pub fn has_tags(&self, keys: &impl Keys, key: &[u8]) -> bool {
        with_labels(keys, key, |labels| self.filter.has_tags(labels)) == Some(true)
    }

    /// Returns `None` unless the key is a series that matches.
    pub fn read(&self, keys: &mut impl Keys, key: &[u8]) -> Result<Option<Found>> {
        let matched = match &self.wanted {
            Wanted::Labels(label) => with_labels(keys, key, |labels| {
                self.filter
                    .holds(labels)
                    .then(|| (listed_labels(labels, label.as_deref()), None))
            }),
            Wanted::Names => with_labels(keys, key, |labels| {
                self.filter.holds(labels).then_some((Vec::new(), None))
            }),
            _ => look(keys, key, |series| {
                let labels = series.labels();
                self.filter
                    .holds(labels)
                    .then(|| (labels.to_vec(), series.last()))
            })
            .ok(),
        };
        let Some((labels, last)) = matched.flatten() else {
            return Ok(None);
        };
        let mut found = Found {
            key: keys.shown(key).to_vec(),
            labels,
            ..Found::default()
        };
        let mut push = |time, values: &[f64]| {
            eagle_budget::spend(1);
            found.times.push(time);
            found.values.extend_from_slice(values);
            self.row_bytes
                .update(|bytes| bytes + 8 + size_of_val(values));
            self.row_bytes.get() <= ROW_BYTES_MAX
        };
        let mut latest = |is_wanted| {
            if is_wanted {
                rules::latest(keys, key)
            } else {
                Ok(None)
            }
        };
        match &self.wanted {
            Wanted::Names | Wanted::Labels(_) => {}
            Wanted::Last { wants_latest } => {
                if let Some(sample) = latest(*wants_latest)?.or(last) {
                    push(sample.time, &[sample.value]);
                }
            }
            Wanted::Rows(range, _) => {
                let latest = latest(range.wants_latest)?;
                look(keys, key, |series| range.rows(&series, latest, push))??;
            }
        }
        if self.row_bytes.get() > ROW_BYTES_MAX {
            return Err(TOO_MANY_ROWS);
        }
        Ok(Some(found))
    }

    /// Takes a series from a message that [`Found::put`] has written for the same query.
    pub fn take(&self, message: &mut &[u8]) -> Option<Found> {
        let (key, labels, [rows]) = (
            take_text(message)?.to_vec(),
            take_text(message)?.to_vec(),
            take_words(message)?,
        );
        eagle_budget::spend(1);
        let mut word = || take_words(message).map(|[word]| word);
        let times: Vec<u64> = (0..rows).map(|_| word()).collect::<Option<_>>()?;
        let values = (0..times.len() * self.width())
            .map(|_| word().map(f64::from_bits))
            .collect::<Option<_>>()?;
        Some(Found {
            key,
            labels,
            times,
            values,
        })
    }

    /// Applies a user's key patterns. A list of names or labels leaves keys out; other queries fail, as partial results would be wrong.
    pub fn restrict(&self, found: &mut Vec<Found>, may_read: impl Fn(&[u8]) -> bool) -> Result<()> {
        let before = found.len();
        found.retain(|series| may_read(&series.key));
        if found.len() == before || !self.reads_samples() {
            return Ok(());
        }
        Err(Error::Text(
            "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
        ))
    }

    /// A series that two nodes have found counts once.
    pub fn reply(&self, out: &mut Writer, mut found: Vec<Found>) {
        found.sort_by(|one, other| one.key.cmp(&other.key));
        found.dedup_by(|one, other| one.key == other.key);
        match &self.wanted {
            Wanted::Names => {
                out.set(found.len());
                found.iter().for_each(|series| out.bulk(&series.key));
            }
            Wanted::Labels(label) => {
                let texts: BTreeSet<&[u8]> = found
                    .iter()
                    .flat_map(|series| labels(&series.labels))
                    .inspect(|_| eagle_budget::spend(1))
                    .map(|(name, value)| if label.is_some() { value } else { name })
                    .collect();
                out.set(texts.len());
                texts.iter().for_each(|text| out.bulk(text));
            }
            Wanted::Last { .. } => {
                reply::entries(out, found.len());
                for series in found {
                    reply::entry(out, &series.key, 2);
                    self.shown.reply(out, &series.labels);
                    match series.times[..] {
                        [time] => _ = reply::row(out, time, &series.values),
                        _ => out.array(0),
                    }
                }
            }
            Wanted::Rows(_, Layout::Groups(grouping)) => grouping.reply(out, &self.shown, &found),
            Wanted::Rows(range, layout) => {
                if matches!(layout, Layout::SeriesWithRows) {
                    found.retain(|series| !series.times.is_empty());
                }
                let names: Vec<_> = range
                    .aggregators()
                    .iter()
                    .map(|aggregator| aggregator.name().as_bytes())
                    .collect();
                reply::entries(out, found.len());
                for series in found {
                    reply::entry(out, &series.key, 2 + usize::from(reply::is_resp3(out)));
                    self.shown.reply(out, &series.labels);
                    annotate(out, "aggregators", &names);
                    out.array(series.times.len());
                    for (time, values) in
                        series.times.iter().zip(series.values.chunks(self.width()))
                    {
                        reply::row(out, *time, values);
                    }
                }
            }
        }
    }
}
