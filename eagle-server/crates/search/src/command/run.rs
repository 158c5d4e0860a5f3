//! A shard's part of a request.

use std::borrow::Cow;
use std::cell::Cell;
use std::time::Instant;

use super::group::Groups;
use super::load::{Loaded, Loader};
use super::plan::{Origin, Page, Step, map_row};
use super::row::{Budget, Order, Row};
use super::scan::Scan;
use super::{Command, Partial, Request, Shard};
use crate::index::Scope;
use crate::query::Query;
use crate::{Deadline, Error};

impl Request {
    /// Runs the request on a shard.
    ///
    /// `None` says that a key of the result has changed since the state of the index: the caller runs it again on a newer one.
    /// On the last try, and in aggregations, such a key is tested against the query instead.
    pub fn run(&self, shard: &Shard) -> Result<Option<Partial>, Error> {
        let started = Instant::now();
        shard.scope.deadline.check()?;
        let mut run = Run {
            request: self,
            shard,
            steps: self.shard_steps(),
            rechecks: shard.is_last_try || matches!(self.command, Command::Aggregate(_)),
            budget: Budget::new(self.settings.memory_max, shard.scope.deadline),
            part: Partial::default(),
        };
        match run.all() {
            Ok(()) => Ok(Some(Partial {
                time: started.elapsed(),
                ..run.part
            })),
            Err(Stop::Outdated) => Ok(None),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// The steps that shards run. Only the last one may be other than APPLY or FILTER; the merge completes it.
    pub(super) fn shard_steps(&self) -> &[Step] {
        let steps = &self.plan.steps[..];
        // No shard knows which of its rows are among the nearest of all, or the best score of all.
        let lacks_best_score = self.normalized_score().is_some_and(|score| {
                !matches!(steps, [Step::Page(page), ..] if page.order == Order::by_score(score))
            });
        if lacks_best_score
            || self.query.knn.is_some()
            || matches!(self.command, Command::Hybrid(_))
        {
            return &[];
        }
        steps
            .split_inclusive(|step| !matches!(step, Step::Map(_)))
            .next()
            .unwrap_or_default()
    }

    /// The order and the count of KNN.
    pub(super) fn nearest(&self) -> Option<(Order, usize)> {
        let knn = self.query.knn.as_ref()?;
        Some((
            Order::by_distance(self.plan.position(&Origin::Distance(knn.distance))?),
            knn.k,
        ))
    }
}

enum Stop {
    Outdated,
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

struct Run<'a> {
    request: &'a Request,
    shard: &'a Shard<'a>,
    steps: &'a [Step],
    /// Whether a key that has changed is tested against the query.
    rechecks: bool,
    budget: Budget,
    part: Partial,
}

impl<'a> Run<'a> {
    fn all(&mut self) -> Result<(), Stop> {
        let (request, shard) = (self.request, self.shard);
        let end = request
            .returns_after()
            .and_then(|time| Instant::now().checked_add(time));
        let scope = Scope {
            deadline: Deadline([end, shard.scope.deadline.0].into_iter().flatten().min()),
            ..*shard.scope
        };
        let (query, is_late) = (self.narrowed(&request.query)?, Cell::new(false));
        let scan = Scan {
            request,
            shard,
            query: &query,
            is_scored: request.is_scored(),
            scope: &scope,
            is_late: &is_late,
        };
        match (&request.command, request.nearest(), self.steps.last()) {
            (Command::Explain { .. }, ..) => {}
            (Command::Spellcheck(check), ..) => self.part = check.run(shard, &mut self.budget)?,
            (Command::TagValues(field), ..) => {
                self.part.tags = shard.index.tag_values(*field, shard.scope)?;
                self.budget
                    .hold(self.part.tags.iter().map(Vec::len).sum())?;
            }
            (Command::Hybrid(hybrid), ..) => {
                let nearest = self.narrowed(&hybrid.nearest)?;
                let vectors = Scan {
                    query: &nearest,
                    is_scored: false,
                    ..scan
                };
                self.part.nearest = self.winners(
                    vectors,
                    &Order::by_distance(hybrid.vector_score),
                    hybrid.nearest_count(),
                )?;
                self.part.warnings.is_vsim_late = is_late.take();
                self.part.rows =
                    self.winners(scan, &Order::by_score(hybrid.text_score), hybrid.window)?;
            }
            (_, Some((order, k)), _) => self.part.rows = self.winners(scan, &order, k)?,
            (.., Some(Step::Page(page))) => {
                self.part.rows = self.winners(scan, &page.order, page.end())?
            }
            (.., Some(Step::Group(grouping))) => {
                let mut groups = Groups::new(grouping);
                let loader = match request.plan.uses_all_fields() {
                    true => Loader::of_everything(request),
                    false => self.loader_of_inputs(),
                };
                self.each(scan, &loader, |row, budget| groups.add(row, budget))?;
                self.part.groups = groups.into_states();
            }
            _ => {
                let mut rows = Vec::new();
                self.each(scan, &Loader::of_everything(request), |row, budget| {
                    budget
                        .hold(row.bytes())
                        .map(|()| rows.push(std::mem::take(row)))
                })?;
                self.part.rows = rows;
            }
        }
        if let Some(column) = request.layout.explanation {
            scan.explain(&mut self.part.rows, column, &mut self.budget)?;
        }
        self.part.warnings.is_late = is_late.get();
        Ok(())
    }

    /// The query within `search-max-prefix-expansions`.
    fn narrowed(&mut self, query: &'a Query) -> Result<Cow<'a, Query>, Error> {
        let Some(count) = self.request.settings.tuning.expansions_max else {
            return Ok(Cow::Borrowed(query));
        };
        let narrowed = self.shard.index.narrowed(query, count, self.shard.scope)?;
        self.part.warnings.has_cut_patterns |= narrowed.is_some();
        Ok(narrowed.map_or(Cow::Borrowed(query), Cow::Owned))
    }

    /// Visits the rows that pass the shard's APPLY and FILTER steps, and counts them.
    fn each(
        &mut self,
        scan: Scan,
        loader: &Loader,
        mut visit: impl FnMut(&mut Row, &mut Budget) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (part, budget) = (&mut self.part, &mut self.budget);
        (part.matches, part.total) = (0, 0);
        scan.each(|row| {
            part.matches += 1;
            if loader.load(row, scan.query, self.shard, budget)? != Loaded::Gone
                && map_row(self.steps, row, budget)?
            {
                part.total += 1;
                visit(row, budget)?;
            }
            Ok(())
        })
    }

    /// The first rows in an order. They have only the values that were needed to find them.
    fn candidates(&mut self, scan: Scan, order: &Order, count: usize) -> Result<Vec<Row>, Error> {
        if self.steps.len() <= 1
            && let Some((total, rows)) = scan.top(order, count, &mut self.budget)?
        {
            (self.part.matches, self.part.total) = (total, total);
            return Ok(rows);
        }
        let (mut rows, mut is_full) = (Vec::new(), false);
        self.each(scan, &self.loader_of_inputs(), |row, budget| {
            if count == 0 || is_full && order.compare(row, &rows[count - 1]).is_gt() {
                return Ok(());
            }
            budget.hold(row.bytes())?;
            rows.push(std::mem::take(row));
            if rows.len() / 2 >= count {
                order.keep(&mut rows, count, budget);
                is_full = true;
            }
            Ok(())
        })?;
        order.keep(&mut rows, count, &mut self.budget);
        Ok(rows)
    }

    /// The first rows in an order, with all their values.
    fn winners(&mut self, scan: Scan, order: &Order, count: usize) -> Result<Vec<Row>, Stop> {
        if self.rechecks {
            return Ok(self.rechecked_winners(scan, order, count)?);
        }
        let mut rows = self.candidates(scan, order, count)?;
        let (mut skipped, mut needed) = (0, count);
        if let Some(page) = self.final_page() {
            page.order.keep(&mut rows, count, &mut self.budget);
            (skipped, needed) = (page.offset, page.count);
        }
        let loader = Loader::of_everything(self.request);
        for row in rows.iter_mut().skip(skipped).take(needed) {
            if self.complete(row, scan.query, &loader)? != Loaded::Same {
                return Err(Stop::Outdated);
            }
        }
        Ok(rows)
    }

    /// The page of the reply, if this shard can tell its rows without reading keys.
    fn final_page(&self) -> Option<Page> {
        let Request {
            command: Command::Search(_),
            plan,
            ..
        } = self.request
        else {
            return None;
        };
        let [Step::Page(page)] = &plan.steps[..] else {
            return None;
        };
        let reads_keys = page
            .order
            .keys
            .iter()
            .any(|key| self.request.source(key.column).is_some());
        (self.shard.is_alone && !reads_keys).then(|| page.clone())
    }

    /// Takes ever more candidates, until enough of them still match.
    fn rechecked_winners(
        &mut self,
        scan: Scan,
        order: &Order,
        count: usize,
    ) -> Result<Vec<Row>, Error> {
        let loader = Loader::of_everything(self.request);
        let (mut query, mut wanted) = (Cow::Borrowed(scan.query), count);
        loop {
            let candidates = self.candidates(
                Scan {
                    query: &query,
                    ..scan
                },
                order,
                wanted,
            )?;
            let (mut rows, has_more) = (Vec::new(), candidates.len() == wanted);
            for mut row in candidates {
                let is_needed = rows.len() < count;
                if is_needed && self.complete(&mut row, scan.query, &loader)? != Loaded::Gone {
                    rows.push(row);
                } else {
                    self.part.total -= u64::from(is_needed);
                    self.budget.release(row.bytes());
                }
            }
            if rows.len() == count || !has_more || scan.is_late.get() {
                return Ok(rows);
            }
            self.budget.release(rows.iter().map(Row::bytes).sum());
            wanted = wanted.saturating_mul(4);
            if let Some(knn) = &mut query.to_mut().knn {
                knn.k = wanted;
            }
        }
    }

    /// Loads a candidate, and repeats its steps: all its values then come from one state of its key.
    fn complete(&mut self, row: &mut Row, query: &Query, loader: &Loader) -> Result<Loaded, Error> {
        let budget = &mut self.budget;
        budget.release(row.bytes());
        let loaded = loader.load(row, query, self.shard, budget)?;
        let passes = loaded != Loaded::Gone && map_row(self.steps, row, budget)?;
        budget.hold(row.bytes())?;
        Ok(if passes { loaded } else { Loaded::Gone })
    }

    fn loader_of_inputs(&self) -> Loader<'a> {
        Loader::of_columns(self.request, self.steps.iter().flat_map(Step::inputs))
    }
}
