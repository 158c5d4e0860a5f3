//! The matches of a query as rows, with the values that the index has.

use super::plan::Origin;
use super::row::{Budget, Order, Row};
use super::{Request, Shard};
use crate::Error;
use crate::expression::Value;
use crate::index::{self, Hit, Scope, Sorted, Wanted};
use crate::limits::TIMED_OUT;
use crate::query::Query;
use std::cell::Cell;

#[derive(Clone, Copy)]
pub(super) struct Scan<'a> {
    pub request: &'a Request,
    pub shard: &'a Shard<'a>,
    pub query: &'a Query,
    pub is_scored: bool,
    /// That of the shard, with an earlier deadline if the request returns a part of its result.
    pub scope: &'a Scope<'a>,
    /// Set if a scan has ended at that deadline.
    pub is_late: &'a Cell<bool>,
}

impl<'a> Scan<'a> {
    /// Visits all matches. The memory of a row is used again, unless `visit` takes it.
    pub fn each(self, mut visit: impl FnMut(&mut Row) -> Result<(), Error>) -> Result<(), Error> {
        let mut row = Row::default();
        let outcome = self
            .shard
            .index
            .search(self.query, self.scope, &self.wanted(), &mut |hit| {
                self.fill(&mut row, hit);
                visit(&mut row).map(|()| true)
            });
        self.forgive(outcome)
    }

    /// Passes over the end of the scan's own time. The shard's deadline still holds.
    fn forgive(self, outcome: Result<(), Error>) -> Result<(), Error> {
        match outcome {
            Err(error) if error == TIMED_OUT && self.request.returns_after().is_some() => {
                self.is_late.set(true);
                self.shard.scope.deadline.check()
            }
            other => other,
        }
    }

    /// The number of matches and the first of them, if the index knows the order.
    pub fn top(
        self,
        order: &Order,
        count: usize,
        budget: &mut Budget,
    ) -> Result<Option<(u64, Vec<Row>)>, Error> {
        let order = match order.keys[..] {
            _ if count == 0 => index::Order::Score,
            // Without a scorer, all matches are tied.
            [] if !self.is_scored => index::Order::Score,
            [key] if self.request.source(key.column).is_none() => {
                match (&self.request.plan.columns[key.column], key.is_descending) {
                    (Origin::Score, true) if !order.is_newest_first => index::Order::Score,
                    (&Origin::Index(field), descending) => {
                        index::Order::Field { field, descending }
                    }
                    (&Origin::Distance(distance), descending) => index::Order::Distance {
                        distance,
                        descending,
                    },
                    _ => return Ok(None),
                }
            }
            _ => return Ok(None),
        };
        let found =
            self.shard
                .index
                .top_so_far(self.query, self.scope, &self.wanted(), order, count);
        let (top, outcome) = match found {
            Ok(found) => found,
            Err(error) => return self.forgive(Err(error)).map(|()| Some((0, Vec::new()))),
        };
        self.forgive(outcome)?;
        let rows = top.hits.iter().map(|hit| {
            let mut row = Row::default();
            self.fill(&mut row, hit);
            budget.hold(row.bytes()).map(|()| row)
        });
        Ok(Some((top.total, rows.collect::<Result<_, _>>()?)))
    }

    /// Fills the column of EXPLAINSCORE.
    pub fn explain(
        self,
        rows: &mut [Row],
        column: usize,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let Shard { index, scope, .. } = self.shard;
        let keys = Vec::from_iter(rows.iter().map(|row| &row.key[..]));
        let mut texts = index.explain_scores(self.query, scope, &self.wanted(), &keys)?;
        for row in rows {
            let text = texts.remove(&row.key[..]).unwrap_or_default();
            budget.hold(text.len())?;
            row.values[column] = Value::Text(text.into());
        }
        Ok(())
    }

    fn wanted(self) -> Wanted<'a> {
        Wanted {
            scorer: self.request.scorer().filter(|_| self.is_scored),
            frequencies: self.shard.frequencies,
        }
    }

    fn fill(self, row: &mut Row, hit: &Hit) {
        let key = hit.key();
        key.clone_into(&mut row.key);
        (row.digest, row.order) = (hit.digest(), hit.order());
        row.fields.clear();
        row.values.clear();
        row.values
            .extend(self.request.plan.columns.iter().map(|origin| {
                match *origin {
                    Origin::Key => Value::text(
                        key.strip_prefix(&self.request.settings.key_prefix[..])
                            .unwrap_or(key),
                    ),
                    Origin::Score if self.is_scored => Value::Number(hit.score()),
                    _ => indexed_value(origin, hit).unwrap_or_default(),
                }
            }));
    }
}

/// The value of a column of distances or of sort values. `None` for other columns.
pub(super) fn indexed_value(origin: &Origin, hit: &Hit) -> Option<Value> {
    Some(match *origin {
        Origin::Distance(at) => hit.distance(at).map_or(Value::Missing, Value::Number),
        Origin::Index(field) => match hit.sort_value(field) {
            Some(Sorted::Number(number)) => Value::Number(number),
            Some(Sorted::Text(text)) => Value::text(text),
            None => Value::Missing,
        },
        _ => return None,
    })
}
