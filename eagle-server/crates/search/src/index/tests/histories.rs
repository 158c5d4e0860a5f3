//! Generated queries equal a plain scan, amid changes, expiry, seals, merges and reopening.

use super::generate::{self, Dice, NUMBER, TAGS, TITLE};
use super::plain::{Corpus, Plain, distance};
use super::{count, hits, reopen, settle};
use crate::Slots;
use crate::document::{Document, SortValue};
use crate::index::{Change, Frequencies, Hit, Index, Merge, Order, Scope, Scorer, Sorted, Wanted};
use crate::query::{Node, Query};
use bytes::Bytes;
use rand::SeedableRng;
use std::collections::{BTreeMap, BTreeSet};

const SLOTS: u16 = 7;

/// A key of the model. Many keys share a value, so that the plain scan is quick.
#[derive(Clone)]
struct Entry {
    key: Vec<u8>,
    slot: u16,
    value: usize,
    expiry: Option<u64>,
    field_expiry: Option<u64>,
    changed_at: usize,
}

impl Entry {
    fn is_in(&self, scope: &Scope) -> bool {
        self.expiry.is_none_or(|expiry| expiry >= scope.now_ms)
            && scope.slots.is_none_or(|slots| slots.contains(self.slot))
            && scope.may_read.is_none_or(|may_read| may_read(&self.key))
    }
}

struct History {
    dice: Dice,
    values: Vec<Plain>,
    entries: Vec<Option<Entry>>,
    changes: usize,
    index: Index,
    merges: Vec<Merge>,
    stored: BTreeMap<u64, Bytes>,
}

impl History {
    fn new(seed: u64, keys: usize) -> History {
        println!("seed {seed}");
        let mut dice = Dice(SeedableRng::seed_from_u64(seed));
        let schema = generate::schema(if seed % 5 == 2 { "NOFREQS" } else { "" }, seed % 3 == 1);
        let values = (0..60)
            .map(|_| Plain::new(&schema, dice.document(&schema)))
            .collect();
        History {
            dice,
            values,
            entries: vec![None; keys],
            changes: 0,
            index: Index::new(schema.into()),
            merges: Vec::new(),
            stored: BTreeMap::new(),
        }
    }

    fn change(&mut self, number: usize) -> Change {
        let (key, old) = (
            format!("k{number}").into_bytes(),
            self.entries[number].take(),
        );
        let value = match (self.dice.below(16), &old) {
            (0 | 1, _) => return Change::Remove(key),
            (2, _) => {
                return Change::Failed {
                    key,
                    error: "bad".into(),
                };
            }
            (3..10, Some(old)) => old.value,
            _ => self.dice.skewed(self.values.len()),
        };
        self.changes += 1;
        let changed_at = old
            .filter(|old| old.value == value)
            .map_or(self.changes, |old| old.changed_at);
        let [expiry, field_expiry] =
            [3, 9].map(|odds| self.dice.one_in(odds).then(|| self.dice.below(100) as u64));
        let slot = number as u16 % SLOTS;
        self.entries[number] = Some(Entry {
            key: key.clone(),
            slot,
            value,
            expiry,
            field_expiry,
            changed_at,
        });
        Change::Put(Document {
            key,
            slot,
            expiry,
            field_expiry,
            digest: value as u64,
            ..self.values[value].document.clone()
        })
    }

    fn apply(&mut self, numbers: impl IntoIterator<Item = usize>) {
        let changes: Vec<_> = numbers
            .into_iter()
            .map(|number| self.change(number))
            .collect();
        if self.dice.one_in(8) {
            self.index.apply(changes.clone());
        }
        self.index.apply(changes);
    }

    fn step(&mut self) {
        match self.dice.below(24) {
            0..3 => {
                self.index.seal();
                for (number, bytes) in self.index.parts() {
                    let copy = self
                        .stored
                        .entry(number)
                        .or_insert_with(|| Bytes::copy_from_slice(&bytes));
                    assert!(*copy == bytes);
                    self.index.adopt(number, copy.clone());
                }
                assert!(
                    self.index
                        .parts()
                        .iter()
                        .all(|(number, bytes)| self.stored[number].as_ptr() == bytes.as_ptr())
                );
            }
            3..7 => self.merges.extend(self.index.plan_merge(
                !self.dice.one_in(3),
                self.dice.one_in(2),
                usize::MAX,
            )),
            7..10 if !self.merges.is_empty() => self.finish_merge(),
            10 if self.merges.is_empty() => reopen(&mut self.index),
            11 => {
                let slot = self.dice.below(SLOTS.into()) as u16;
                self.index.remove_slots(&Slots::from_iter([slot]));
                self.entries
                    .iter_mut()
                    .for_each(|entry| drop(entry.take_if(|entry| entry.slot == slot)));
            }
            12 => {
                let snapshot = (self.index.clone(), self.entries.clone());
                self.apply(0..5);
                (self.index, self.entries) = snapshot;
            }
            _ => {
                let count = self
                    .dice
                    .pick(&[1, 1, 2, 5, 20, self.entries.len().min(300) / 2]);
                let numbers: BTreeSet<_> = (0..count)
                    .map(|_| self.dice.below(self.entries.len()))
                    .collect();
                self.apply(numbers);
            }
        }
    }

    fn finish_merge(&mut self) {
        let merge = self.merges.swap_remove(self.dice.below(self.merges.len()));
        let before = self.index.parts();
        self.index.install(merge.run(1, &|| true).unwrap());
        assert!(self.index.parts() != before);
    }

    fn check(&mut self, queries: usize) {
        let mut entries: Vec<_> = self.entries.iter().flatten().collect();
        entries.sort_by_key(|entry| entry.changed_at);
        assert_eq!(self.index.stats().documents, entries.len() as u64);
        for turn in 0..queries {
            let dice = &mut self.dice;
            let slots: Slots = (0..SLOTS).filter(|_| !dice.one_in(5)).collect();
            let scope = Scope {
                now_ms: dice.skewed(110) as u64 * dice.below(2) as u64,
                slots: dice.one_in(3).then_some(&slots),
                may_read: dice.one_in(4).then_some(&|key| !key.ends_with(b"3")),
                ..Scope::default()
            };
            let scan = Scan {
                index: &self.index,
                values: &self.values,
                entries: &entries,
                scope,
            };
            if turn == 0 {
                scan.check_lists();
            }
            scan.check_query(dice);
        }
    }
}

struct Scan<'a> {
    index: &'a Index,
    values: &'a [Plain],
    entries: &'a [&'a Entry],
    scope: Scope<'a>,
}

impl Scan<'_> {
    fn visible(&self) -> impl Iterator<Item = &Entry> {
        self.entries
            .iter()
            .copied()
            .filter(|entry| entry.is_in(&self.scope))
    }

    fn check_lists(&self) {
        let Scan { index, scope, .. } = self;
        let lapsed = self.entries.iter().filter(|entry| {
            entry
                .field_expiry
                .is_some_and(|expiry| expiry < scope.now_ms)
        });
        assert_eq!(
            index.lapsed(scope.now_ms),
            Vec::from_iter(lapsed.map(|entry| entry.key.clone()))
        );
        let values: BTreeSet<_> = self.visible().map(|entry| entry.value).collect();
        let terms = values
            .into_iter()
            .flat_map(|value| self.values[value].terms.keys());
        let tags: BTreeSet<_> = terms
            .filter(|term| term.0)
            .map(|term| term.1.clone())
            .collect();
        assert_eq!(index.tag_values(TAGS, scope).unwrap(), Vec::from_iter(tags));
        let keys = ["k1", "k13", "k4500", "k5", "other"].map(Vec::from);
        let expected = self
            .visible()
            .filter(|entry| keys.contains(&entry.key))
            .count();
        assert_eq!(
            count(index, &super::query(Node::Keys(keys.into())), scope),
            Ok(expected as u64)
        );
    }

    /// For each value that matches, its score and its distances.
    fn evaluate(&self, query: &Query, scorer: Scorer) -> Vec<Option<(f64, [Option<f64>; 2])>> {
        let (schema, mut copies) = (self.index.schema(), vec![0.0; self.values.len()]);
        for entry in self.entries.iter().filter(|entry| {
            self.scope
                .slots
                .is_none_or(|slots| slots.contains(entry.slot))
        }) {
            copies[entry.value] += 1.0;
        }
        let corpus = Corpus::new(schema, scorer, self.values.iter().zip(copies));
        let evaluate = |plain: &Plain| {
            let nearest = query
                .knn
                .as_ref()
                .and_then(|knn| distance(schema, &plain.document, knn.field, &knn.vector));
            let range = match query.root.children() {
                [Node::VectorRange(range), ..] => range
                    .distance
                    .and(distance(
                        schema,
                        &plain.document,
                        range.field,
                        &range.vector,
                    ))
                    .filter(|distance| *distance <= range.radius),
                _ => None,
            };
            let is_scored =
                query.knn.is_none() || query.root != Node::All || scorer == Scorer::DocScore;
            (
                if is_scored {
                    corpus.score(plain, &query.root)
                } else {
                    0.0
                },
                [nearest, range],
            )
        };
        self.values
            .iter()
            .map(|plain| {
                query
                    .matches(schema, &plain.document)
                    .then(|| evaluate(plain))
            })
            .collect()
    }

    /// The sum of the frequencies of shards with one slot each.
    fn sharded(&self, query: &Query) -> Frequencies {
        let mut sum = Frequencies::default();
        for slot in
            (0..SLOTS).filter(|slot| self.scope.slots.is_none_or(|slots| slots.contains(*slot)))
        {
            sum.add(
                &self
                    .index
                    .frequencies(
                        query,
                        &Scope {
                            slots: Some(&Slots::from_iter([slot])),
                            ..self.scope
                        },
                    )
                    .unwrap(),
            );
        }
        sum
    }

    fn check_query(&self, dice: &mut Dice) {
        use Scorer::*;
        let query = dice.query();
        let scorer = dice.pick(&[
            Bm25Std,
            Bm25Std,
            Bm25StdTanh(4.0),
            Bm25,
            TfIdf,
            TfIdfDocNorm,
            DisMax,
            DocScore,
        ]);
        let results = self.evaluate(&query, scorer);
        let mut expected: Vec<_> = self
            .visible()
            .filter_map(|entry| Some((entry, results[entry.value]?)))
            .collect();
        if let Some(knn) = &query.knn {
            expected.sort_by_key(|(_, (_, distances))| distances[0].map(f64::to_bits));
            expected.truncate(knn.k);
        }
        let frequencies = dice.one_in(10).then(|| self.sharded(&query));
        let wanted = Wanted {
            scorer: Some(scorer),
            frequencies: frequencies.as_ref(),
        };
        let found = hits(self.index, &query, &self.scope, &wanted);
        assert_eq!(found.len(), expected.len(), "{query:?}");
        assert_eq!(
            count(self.index, &query, &self.scope),
            Ok(expected.len() as u64),
            "{query:?}"
        );
        let field = dice.pick(&[TITLE, NUMBER]);
        for (hit, (entry, (score, distances))) in found.iter().zip(expected) {
            assert_eq!(
                (hit.key(), hit.slot(), hit.digest()),
                (&entry.key[..], entry.slot, entry.value as u64),
                "{query:?}"
            );
            assert!(
                (hit.score() - score).abs() <= score * 1e-6,
                "{scorer:?}: {} for {score}, {query:?}",
                hit.score()
            );
            assert_eq!([hit.distance(0), hit.distance(1)], distances, "{query:?}");
            let document = &self.values[entry.value].document;
            let sorted = document.fields[field].sort.map(|value| match value {
                SortValue::Number(number) => Sorted::Number(number),
                SortValue::Text(span) => Sorted::Text(document.text(span)),
            });
            assert_eq!(hit.sort_value(field), sorted);
        }
        let (descending, distance) = (dice.one_in(2), dice.below(2));
        let order = dice.pick(&[
            Order::Score,
            Order::Field { field, descending },
            Order::Distance {
                distance,
                descending,
            },
        ]);
        let limit = dice.pick(&[1, 3, 10, 200, usize::MAX]);
        let top = self
            .index
            .top(&query, &self.scope, &wanted, order, limit)
            .unwrap();
        assert_eq!(top.total, found.len() as u64);
        assert!(
            top.hits
                .iter()
                .map(Hit::order)
                .eq(sorted(&found, order).take(limit)),
            "{order:?}, {query:?}"
        );
    }
}

fn sorted(hits: &[Hit], order: Order) -> impl Iterator<Item = u64> {
    let mut ranks = Vec::from_iter(hits.iter().map(|hit| match order {
        Order::Score => (Some(Sorted::Number(-hit.score())), hit.order()),
        Order::Field { field, .. } => (hit.sort_value(field), hit.order()),
        Order::Distance { distance, .. } => {
            (hit.distance(distance).map(Sorted::Number), hit.order())
        }
    }));
    ranks.sort_by(|one, other| one.partial_cmp(other).unwrap());
    if let Order::Field {
        descending: true, ..
    }
    | Order::Distance {
        descending: true, ..
    } = order
    {
        ranks.reverse();
    }
    ranks.sort_by_key(|(value, _)| value.is_none());
    ranks.into_iter().map(|(_, order)| order)
}

fn seeds() -> u64 {
    std::env::var("EAGLEDB_SEARCH_SEEDS").map_or(4, |count| count.parse().unwrap())
}

#[test]
fn queries_equal_a_plain_scan() {
    for seed in 0..seeds() {
        let mut history = History::new(seed, [400, 150, 40, 6][seed as usize % 4]);
        for _ in 0..70 {
            history.step();
            history.check(2);
        }
    }
}

#[test]
fn queries_equal_a_plain_scan_across_windows() {
    for seed in 0..seeds().div_ceil(4) {
        let mut history = History::new(seed, 11_000);
        history.apply(0..6000);
        history.check(20);
        history.apply(5500..11_000);
        history
            .merges
            .push(history.index.plan_merge(true, false, usize::MAX).unwrap());
        history.apply((0..11_000).step_by(23));
        history.finish_merge();
        for _ in 0..5 {
            (0..4).for_each(|_| history.step());
            history.check(8);
        }
        history.merges.clear();
        settle(&mut history.index, false);
        reopen(&mut history.index);
        history.check(8);
    }
}
