//! Merging the shards' parts, and the steps that follow.

use super::group::Groups;
use super::hybrid::Hybrid;
use super::output::Paging;
use super::plan::{Step, map_row};
use super::profile::milliseconds;
use super::row::{Budget, Order, Row};
use super::{Command, Cursor, MISMATCH, Outcome, Partial, Request, Warnings};
use crate::expression::Value;
use crate::schema::Dictionary;
use crate::{Deadline, Error, Reply};

/// The rows between two steps.
struct Table {
    rows: Vec<Row>,
    /// It also counts the rows that a limit has removed.
    total: u64,
}

impl From<Vec<Row>> for Table {
    fn from(rows: Vec<Row>) -> Table {
        Table {
            total: rows.len() as u64,
            rows,
        }
    }
}

impl Table {
    fn run(mut self, step: &Step, budget: &mut Budget) -> Result<Table, Error> {
        match step {
            Step::Map(_) => {
                for mut row in std::mem::take(&mut self.rows) {
                    budget.release(row.bytes());
                    if map_row(std::slice::from_ref(step), &mut row, budget)? {
                        budget.hold(row.bytes())?;
                        self.rows.push(row);
                    } else {
                        self.total = self.total.saturating_sub(1);
                    }
                }
            }
            Step::Page(page) => {
                page.order.keep(&mut self.rows, page.end(), budget);
                self.rows
                    .drain(..page.offset.min(self.rows.len()))
                    .for_each(|row| budget.release(row.bytes()));
                self.renumber();
            }
            Step::Group(grouping) => {
                let mut groups = Groups::new(grouping);
                for row in self.rows {
                    budget.release(row.bytes());
                    groups.add(&row, budget)?;
                }
                return groups.into_rows(budget).map(Table::from);
            }
        }
        Ok(self)
    }

    /// Makes later steps keep the present order.
    fn renumber(&mut self) {
        self.rows
            .iter_mut()
            .zip(0..)
            .for_each(|(row, order)| (row.part, row.order) = (0, order));
    }
}

impl Request {
    /// Makes the result from the parts of all shards. Their order breaks ties between rows.
    #[cfg(any(test, feature = "fuzzing"))]
    pub fn finish(&self, parts: Vec<Partial>, deadline: Deadline) -> Result<Outcome, Error> {
        self.finish_with(parts, &[], deadline)
    }

    /// The same for a request with [`Request::dictionaries`].
    pub fn finish_with(
        &self,
        parts: Vec<Partial>,
        dictionaries: &[Dictionary],
        deadline: Deadline,
    ) -> Result<Outcome, Error> {
        let budget = &mut Budget::new(self.settings.memory_max, deadline);
        let shards = self
            .profile
            .map(|profile| parts.iter().map(|part| profile.shard(self, part)).collect());
        let mut warnings = Warnings::default();
        parts.iter().for_each(|part| warnings.add(part.warnings));
        let reply = match &self.command {
            Command::Spellcheck(check) => check.reply(self, parts, dictionaries, budget)?,
            Command::Explain { as_lines: false } => Reply::bulk(self.query.explain(&self.schema)),
            Command::Explain { as_lines: true } => Reply::Array(
                self.query
                    .explain(&self.schema)
                    .split('\n')
                    .map(Reply::bulk)
                    .collect(),
            ),
            Command::TagValues(_) => {
                let mut all = self.join(parts, budget)?;
                all.tags.sort();
                all.tags.dedup();
                Reply::Set(all.tags.into_iter().map(Reply::Bulk).collect())
            }
            Command::Search(highlights) => {
                let Table { mut rows, total } = self.table(parts, budget)?;
                rows.iter_mut()
                    .try_for_each(|row| highlights.apply(self, row, budget))?;
                self.layout
                    .reply(total, rows.into_iter(), warnings, self.settings.resp3)
            }
            Command::Aggregate(paging) => {
                let Table { rows, total } = self.table(parts, budget)?;
                let most = self.settings.aggregate_results_max;
                if rows.len() > most {
                    return Err(format!(
                        "SEARCH_LIMIT_OVER The result exceeds the maximum of {most} rows"
                    )
                    .into());
                }
                match paging {
                    Some(paging) => {
                        return Ok(Outcome::Cursor(Cursor::new(
                            self.layout.clone(),
                            *paging,
                            total,
                            rows,
                            warnings,
                        )));
                    }
                    None => {
                        self.layout
                            .reply(total, rows.into_iter(), warnings, self.settings.resp3)
                    }
                }
            }
            Command::Hybrid(hybrid) => {
                let warned = warnings.reply("Timeout limit was reached (SEARCH)");
                if let Some(paging) = hybrid.paging {
                    let cursors =
                        self.cursors(hybrid, paging, self.join(parts, budget)?, budget)?;
                    return Ok(Outcome::Rankings(cursors.into(), warned));
                }
                let Table { rows, total } = self.table(parts, budget)?;
                let results = rows
                    .into_iter()
                    .map(|row| self.layout.hybrid_row(row, hybrid.combined_score));
                Reply::map([
                    ("total_results", Reply::count(total)),
                    ("results", Reply::Array(results.collect())),
                    ("warnings", warned),
                    ("execution_time", milliseconds(self.started.elapsed())),
                ])
            }
        };
        Ok(Outcome::Reply(match self.profile.zip(shards) {
            Some((profile, shards)) => profile.reply(self, reply, shards),
            None => reply,
        }))
    }

    fn join(&self, parts: Vec<Partial>, budget: &mut Budget) -> Result<Partial, Error> {
        let mut all = Partial::default();
        for (at, mut part) in parts.into_iter().enumerate() {
            for row in part.rows.iter_mut().chain(&mut part.nearest) {
                row.part = at;
                if row.values.len() != self.plan.columns.len() {
                    return Err(MISMATCH.into());
                }
                budget.hold(row.bytes())?;
            }
            all.total = all.total.saturating_add(part.total);
            all.warnings.add(part.warnings);
            all.rows.extend(part.rows);
            all.nearest.extend(part.nearest);
            all.groups.extend(part.groups);
            all.tags.extend(part.tags);
        }
        Ok(all)
    }

    /// The rows after the last step.
    fn table(&self, parts: Vec<Partial>, budget: &mut Budget) -> Result<Table, Error> {
        let mut table = self.merge(self.join(parts, budget)?, budget)?;
        for step in &self.plan.steps[self.shard_steps().len()..] {
            table = table.run(step, budget)?;
        }
        self.hold_reply(&table.rows, budget).map(|()| table)
    }

    /// The reply takes the place of the rows, so only its growth counts.
    fn hold_reply(&self, rows: &[Row], budget: &mut Budget) -> Result<(), Error> {
        let growth = rows
            .iter()
            .map(|row| self.layout.bytes(row).saturating_sub(row.bytes()));
        budget.hold(growth.sum())
    }

    /// The best rows by text and by vector.
    fn rankings(&self, hybrid: &Hybrid, all: Partial, budget: &mut Budget) -> [Vec<Row>; 2] {
        let (mut rows, mut nearest) = (all.rows, all.nearest);
        Order::by_score(hybrid.text_score).keep(&mut rows, hybrid.window, budget);
        Order::by_distance(hybrid.vector_score).keep(&mut nearest, hybrid.nearest_count(), budget);
        self.normalize(&mut rows);
        hybrid.score_vectors(&mut nearest);
        [rows, nearest]
    }

    /// A cursor for each of the rankings, whose rows have the score of that ranking alone.
    fn cursors(
        &self,
        hybrid: &Hybrid,
        paging: Paging,
        all: Partial,
        budget: &mut Budget,
    ) -> Result<[Cursor; 2], Error> {
        let warnings = all.warnings;
        let [by_text, by_vector] = self.rankings(hybrid, all, budget);
        let mut open = |mut rows: Vec<Row>, score: usize| {
            for row in &mut rows {
                row.values[hybrid.combined_score] = row.values[score].clone();
            }
            self.hold_reply(&rows, budget).map(|()| {
                Cursor::new(
                    self.layout.clone(),
                    paging,
                    rows.len() as u64,
                    rows,
                    warnings,
                )
            })
        };
        Ok([
            open(by_text, hybrid.text_score)?,
            open(by_vector, hybrid.vector_score)?,
        ])
    }

    /// The rows after the shards' steps.
    fn merge(&self, all: Partial, budget: &mut Budget) -> Result<Table, Error> {
        if let Command::Hybrid(hybrid) = &self.command {
            return Ok(hybrid.fuse(self.rankings(hybrid, all, budget)).into());
        }
        let (total, mut rows) = (all.total, all.rows);
        if let Some((order, k)) = self.nearest() {
            order.keep(&mut rows, k, budget);
            self.normalize(&mut rows);
            let mut table = Table::from(rows);
            if matches!(self.command, Command::Aggregate(_)) {
                table.renumber();
            }
            return Ok(table);
        }
        self.normalize(&mut rows);
        match self.shard_steps().last() {
            Some(page @ Step::Page(_)) => Table { rows, total }.run(page, budget),
            Some(Step::Group(grouping)) => {
                let mut groups = Groups::new(grouping);
                for (key, states) in all.groups {
                    groups.merge(key, states.into_iter(), budget)?;
                }
                groups.into_rows(budget).map(Table::from)
            }
            _ => {
                Order::default().keep(&mut rows, usize::MAX, budget);
                Ok(rows.into())
            }
        }
    }

    fn normalize(&self, rows: &mut [Row]) {
        let Some(column) = self.normalized_score() else {
            return;
        };
        let best = rows
            .iter()
            .map(|row| row.number(column))
            .fold(f64::MIN_POSITIVE, f64::max);
        for row in rows {
            row.values[column] = Value::Number(row.number(column) / best);
        }
    }
}
