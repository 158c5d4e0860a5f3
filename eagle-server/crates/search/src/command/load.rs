//! Reading the values of a row from its key.

use eagle_json::read::{Node, Typed, print_array};

use super::plan::Origin;
use super::row::{Budget, Row};
use super::scan::indexed_value;
use super::{Request, Scoring, Shard};
use crate::document::{self, Document};
use crate::expression::{Selection, Value};
use crate::index::{Change, Index, Scope, Wanted};
use crate::query::Query;
use crate::schema::Source;
use crate::{Deadline, Error, Record};
use eagle_budget::query_bytes_max;

/// The state of a key, compared with its document in the index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Loaded {
    Same,
    /// It still matches. The row has its new values, but its former score.
    Changed,
    /// It is deleted, or matches no more.
    Gone,
}

struct Stored<'a> {
    column: usize,
    source: &'a Source,
    is_numeric: bool,
}

/// Fills some columns of rows.
pub(super) struct Loader<'a> {
    request: &'a Request,
    /// Sorted by source.
    stored: Vec<Stored<'a>>,
    loads_all: bool,
}

impl<'a> Loader<'a> {
    pub fn of_columns(request: &'a Request, columns: impl Iterator<Item = usize>) -> Loader<'a> {
        let stored = columns.filter_map(|column| {
            Some(Stored {
                column,
                source: request.source(column)?,
                is_numeric: matches!(
                    request.plan.columns[column],
                    Origin::Stored {
                        is_numeric: true,
                        ..
                    }
                ),
            })
        });
        let mut stored: Vec<_> = stored.collect();
        stored.sort_unstable_by_key(|stored| (&stored.source.text, stored.column));
        stored.dedup_by_key(|stored| stored.column);
        Loader {
            request,
            stored,
            loads_all: false,
        }
    }

    pub fn of_everything(request: &'a Request) -> Loader<'a> {
        let plan = &request.plan;
        Loader {
            loads_all: plan.uses_all_fields(),
            ..Loader::of_columns(request, 0..plan.columns.len())
        }
    }

    /// With nothing to load, the key is not read: the row then shows the state of the index.
    pub fn load(
        &self,
        row: &mut Row,
        query: &Query,
        shard: &Shard,
        budget: &mut Budget,
    ) -> Result<Loaded, Error> {
        if self.stored.is_empty() && !self.loads_all {
            return Ok(Loaded::Same);
        }
        let key = std::mem::take(&mut row.key);
        let schema = &self.request.schema;
        let (mut result, mut changed) = (Ok(Loaded::Gone), None);
        shard.keys.read(&key, &mut |record, may_differ| {
            if may_differ && !document::has_digest(schema, &record, row.digest) {
                changed = Some(Document::extract(schema, &record, query_bytes_max()));
            }
            result = self.fill(row, &record, budget).map(|()| Loaded::Same);
        })?;
        row.key = key;
        if let Scoring::Hamming(wanted) = &self.request.scoring
            && let Some(score) = self
                .stored
                .iter()
                .find(|stored| self.request.plan.columns[stored.column] == Origin::Score)
        {
            let value = &mut row.values[score.column];
            *value = Value::Number(hamming_score(value.as_text().unwrap_or_default(), wanted));
        }
        match (result?, changed) {
            (loaded, None) => Ok(loaded),
            (_, Some(Ok(Some(document)))) => {
                self.recheck(row, query, document, shard.scope.deadline)
            }
            (_, Some(Err(error))) if error == document::TOO_LARGE => Err(error),
            _ => Ok(Loaded::Gone),
        }
    }

    /// Tests a changed key against the query, and renews the values that the index gave to its row.
    ///
    /// The test searches an index of this one document, so it has the limits of any query. No writer waits for it.
    fn recheck(
        &self,
        row: &mut Row,
        query: &Query,
        document: Document,
        deadline: Deadline,
    ) -> Result<Loaded, Error> {
        let mut index = Index::new(self.request.schema.clone());
        index.apply(vec![Change::Put(document)]);
        let scope = Scope {
            deadline,
            ..Scope::default()
        };
        let mut loaded = Loaded::Gone;
        index.search(query, &scope, &Wanted::default(), &mut |hit| {
            for (origin, value) in self.request.plan.columns.iter().zip(&mut row.values) {
                if let Some(renewed) = indexed_value(origin, hit) {
                    *value = renewed;
                }
            }
            loaded = Loaded::Changed;
            Ok(false)
        })?;
        Ok(loaded)
    }

    fn fill(&self, row: &mut Row, record: &Record, budget: &mut Budget) -> Result<(), Error> {
        self.stored
            .iter()
            .for_each(|stored| row.values[stored.column] = Value::Missing);
        match record.value {
            crate::Value::Hash(fields) => self.fill_from_hash(row, fields, budget),
            crate::Value::Json(pieces) => {
                let (mut nodes, mut bytes) = (Vec::new(), 0);
                for stored in &self.stored {
                    let Some(path) = &stored.source.path else {
                        continue;
                    };
                    nodes.clear();
                    path.select(pieces, &mut nodes)?;
                    let value = json_value(&nodes, self.shows_all(stored.source, &nodes))?;
                    bytes += value.bytes();
                    budget.allow(bytes)?;
                    budget.work(pieces.bytes() as usize)?;
                    row.values[stored.column] = value;
                }
                Ok(())
            }
        }
    }

    /// Dialect 3 returns the values of a path as an array, except for the only value of a SORTABLE field.
    fn shows_all(&self, source: &Source, nodes: &[Node]) -> bool {
        let Request {
            schema,
            layout,
            shows_all_values,
            ..
        } = self.request;
        let is_sort_value = || {
            matches!(nodes, [node] if node.typed() != Typed::Array)
                && schema
                    .fields
                    .iter()
                    .any(|field| field.is_sortable && field.source == *source)
        };
        layout.is_expanded || *shows_all_values && !is_sort_value()
    }

    fn fill_from_hash(
        &self,
        row: &mut Row,
        fields: &[(&[u8], &[u8])],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let schema = &self.request.schema;
        let hidden = [
            &schema.score_field,
            &schema.language_field,
            &schema.payload_field,
        ];
        let mut bytes = 0;
        for &(name, text) in fields {
            let first = self
                .stored
                .partition_point(|stored| &stored.source.text[..] < name);
            for stored in self.stored[first..]
                .iter()
                .take_while(|stored| stored.source.text == name)
            {
                bytes += text.len();
                budget.allow(bytes)?;
                let text = Value::text(text);
                let number = stored.is_numeric.then(|| text.to_number()).flatten();
                row.values[stored.column] = number.map_or(text, Value::Number);
            }
            if self.loads_all
                && !hidden
                    .into_iter()
                    .flatten()
                    .any(|source| source.text == name)
            {
                bytes += name.len() + text.len();
                budget.allow(bytes)?;
                row.fields.push((name.to_vec(), text.to_vec()));
            }
        }
        budget.work(bytes + size_of_val(fields))
    }
}

fn hamming_score(payload: &[u8], wanted: &[u8]) -> f64 {
    if payload.is_empty() || payload.len() != wanted.len() {
        return 0.0;
    }
    let bits: f64 = payload
        .iter()
        .zip(wanted)
        .map(|(a, b)| f64::from((a ^ b).count_ones()))
        .sum();
    1.0 / (bits + 1.0)
}

fn json_value(nodes: &[Node], shows_all: bool) -> Result<Value, Error> {
    let Some(&node) = nodes.first() else {
        return Ok(Value::Missing);
    };
    if !shows_all {
        return single_value(node);
    }
    let first = match node.typed() {
        Typed::Array => node
            .children()
            .next()
            .map_or(Ok(Value::Null), |(_, child)| single_value(child))?,
        _ => single_value(node)?,
    };
    Ok(Value::Selection(Box::new(Selection {
        first,
        all: print_array(nodes)?,
    })))
}

fn single_value(node: Node) -> Result<Value, Error> {
    Ok(match node.typed() {
        Typed::Null => Value::Null,
        Typed::Boolean(is_true) => is_true.into(),
        Typed::Integer(number) => Value::Number(number as f64),
        Typed::Float(number) => Value::Number(number),
        Typed::String(text) => Value::text(text),
        Typed::Array | Typed::Object => Value::Text(node.print()?),
    })
}
