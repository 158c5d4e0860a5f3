//! Rows as replies, at once or through a cursor.

use std::collections::{BTreeSet, VecDeque};

use eagle_json::Parsed;
use eagle_json::read::{Node, Typed};

use super::Warnings;
use super::plan::Property;
use super::row::Row;
use crate::Reply;
use crate::expression::{Value, number_text};
use crate::limits::TIMED_OUT;

/// The parts of a row that the reply shows.
#[derive(Clone, Default)]
pub(super) struct Layout {
    /// The columns of the key, and of WITHSCORES, WITHPAYLOADS and WITHSORTKEYS.
    pub key: Option<usize>,
    pub score: Option<usize>,
    pub payload: Option<usize>,
    pub sort_key: Option<usize>,
    /// The column of EXPLAINSCORE.
    pub explanation: Option<usize>,
    /// None with NOCONTENT.
    pub properties: Option<Vec<Property>>,
    /// FORMAT EXPAND
    pub is_expanded: bool,
}

impl Layout {
    /// The memory that the reply to a row takes, beside the fields of its hash.
    pub fn bytes(&self, row: &Row) -> usize {
        let bytes = |property: &Property| {
            size_of::<Reply>() + property.name.len() + row.values[property.column].bytes()
        };
        self.properties.iter().flatten().map(bytes).sum()
    }

    /// The reply of FT.SEARCH and FT.AGGREGATE.
    pub fn reply(
        &self,
        total: u64,
        rows: impl Iterator<Item = Row>,
        warnings: Warnings,
        resp3: bool,
    ) -> Reply {
        if !resp3 {
            let parts = rows.flat_map(|row| self.parts(row)).map(|(_, part)| part);
            return Reply::Array([Reply::count(total)].into_iter().chain(parts).collect());
        }
        let empty = || Reply::Array(Vec::new());
        let results = rows.map(|row| Reply::map(self.parts(row).chain([("values", empty())])));
        Reply::map([
            ("attributes", empty()),
            (
                "format",
                Reply::Simple(if self.is_expanded { "EXPAND" } else { "STRING" }),
            ),
            ("results", Reply::Array(results.collect())),
            ("total_results", Reply::count(total)),
            ("warning", warnings.reply(TIMED_OUT)),
        ])
    }

    fn parts(&self, row: Row) -> impl Iterator<Item = (&'static str, Reply)> {
        let parts = [
            self.key
                .map(|column| ("id", self.value(&row.values[column]))),
            self.score.map(|column| ("score", self.score(&row, column))),
            self.payload
                .map(|column| ("payload", self.value(row.values[column].plain()))),
            self.sort_key
                .map(|column| ("sortkey", sort_key(&row.values[column]))),
            self.properties
                .is_some()
                .then(|| ("extra_attributes", Reply::Map(self.content(row)))),
        ];
        parts.into_iter().flatten()
    }

    fn score(&self, row: &Row, column: usize) -> Reply {
        let score = Reply::Double(row.number(column));
        match self.explanation.and_then(|at| row.values[at].as_text()) {
            Some(text) => {
                let lines = Vec::from_iter(text.split(|byte| *byte == b'\n'));
                Reply::Array(vec![score, explanation(&lines, 0)])
            }
            None => score,
        }
    }

    /// A row of FT.HYBRID, whose score is in this column.
    pub fn hybrid_row(&self, row: Row, score: usize) -> Reply {
        let explained = self
            .explanation
            .map(|_| (Reply::bulk("score"), self.score(&row, score)));
        Reply::Map(explained.into_iter().chain(self.content(row)).collect())
    }

    /// The properties of a row, and then the other fields of its hash.
    fn content(&self, mut row: Row) -> Vec<(Reply, Reply)> {
        let properties = self
            .properties
            .iter()
            .flatten()
            .filter(|property| !row.values[property.column].is_missing());
        if !row.fields.is_empty() {
            let names: BTreeSet<_> = properties.clone().map(|property| &property.name).collect();
            row.fields.retain(|(name, _)| !names.contains(name));
        }
        let properties = properties
            .map(|Property { name, column }| (Reply::bulk(name), self.value(&row.values[*column])));
        let fields = row
            .fields
            .into_iter()
            .map(|(name, value)| (Reply::Bulk(name), Reply::Bulk(value)));
        properties.chain(fields).collect()
    }

    fn value(&self, value: &Value) -> Reply {
        match value {
            Value::Missing | Value::Null => Reply::Null,
            Value::Number(number) if self.is_expanded => match *number as i64 {
                integer if integer as f64 == *number => Reply::Integer(integer),
                _ => Reply::Double(*number),
            },
            Value::Number(_) | Value::Text(_) => Reply::Bulk(value.to_text().into()),
            Value::List(items) => Reply::Array(items.iter().map(|item| self.value(item)).collect()),
            Value::Map(map) => Reply::Map(
                map.iter()
                    .map(|(name, value)| (Reply::bulk(name), self.value(value)))
                    .collect(),
            ),
            Value::Selection(selection) => {
                match self.is_expanded.then(|| Parsed::stored(&selection.all)) {
                    Some(Ok(parsed)) => expanded(Node::root(&parsed)),
                    _ => Reply::bulk(&selection.all),
                }
            }
        }
    }
}

/// The first line, and then a list of its details, if it has any. Those are the lines with more tabs in front.
fn explanation(lines: &[&[u8]], depth: usize) -> Reply {
    /// Deeper than any query. The lines may come from another node.
    const DEPTH_MAX: usize = 128;
    let head = Reply::bulk(lines[0].trim_ascii_start());
    if lines.len() == 1 || depth == DEPTH_MAX {
        return head;
    }
    let details = lines[1..].chunk_by(|_, next| next.get(depth + 1) == Some(&b'\t'));
    let details = details.map(|lines| explanation(lines, depth + 1));
    Reply::Array(vec![head, Reply::Array(details.collect())])
}

fn sort_key(value: &Value) -> Reply {
    match value.plain() {
        Value::Number(number) => Reply::bulk(format!("#{}", number_text(*number, 17))),
        Value::Text(text) => Reply::Bulk([b"$", &text[..]].concat()),
        _ => Reply::Null,
    }
}

fn expanded(node: Node) -> Reply {
    match node.typed() {
        Typed::Null => Reply::Null,
        Typed::Boolean(is_true) => Reply::Boolean(is_true),
        Typed::Integer(number) => Reply::Integer(number),
        Typed::Float(number) => Reply::Double(number),
        Typed::String(text) => Reply::bulk(text),
        Typed::Array => Reply::Array(node.children().map(|(_, child)| expanded(child)).collect()),
        Typed::Object => Reply::Map(
            node.children()
                .map(|(name, child)| (Reply::bulk(name), expanded(child)))
                .collect(),
        ),
    }
}

/// The options of WITHCURSOR.
#[derive(Clone, Copy)]
pub(super) struct Paging {
    pub count: usize,
    pub idle_ms: u64,
}

/// The rows of an aggregation that have not been read yet. Later writes do not change them.
pub struct Cursor {
    layout: Layout,
    paging: Paging,
    total: u64,
    rows: VecDeque<Row>,
    bytes: usize,
    warnings: Warnings,
}

impl Cursor {
    pub(super) fn new(
        layout: Layout,
        paging: Paging,
        total: u64,
        rows: Vec<Row>,
        warnings: Warnings,
    ) -> Cursor {
        Cursor {
            layout,
            paging,
            total,
            bytes: rows.iter().map(Row::bytes).sum(),
            rows: rows.into(),
            warnings,
        }
    }

    /// The next rows, followed by `id`, or by zero if they do not fill the page. Also returns whether the cursor has ended.
    /// A count holds for later reads too.
    pub fn read(&mut self, count: Option<usize>, id: u64, resp3: bool) -> (Reply, bool) {
        self.paging.count = count
            .filter(|count| *count > 0)
            .unwrap_or(self.paging.count);
        let is_done = self.rows.len() < self.paging.count;
        let rows = self.rows.drain(..self.paging.count.min(self.rows.len()));
        let page = self.layout.reply(
            self.total,
            rows.inspect(|row| self.bytes -= row.bytes()),
            self.warnings,
            resp3,
        );
        if self.rows.is_empty() {
            // As in Redis, the empty page after a full one counts nothing.
            self.total = 0;
        }
        (
            Reply::Array(vec![page, Reply::count(if is_done { 0 } else { id })]),
            is_done,
        )
    }

    /// The memory that the rows take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The value of MAXIDLE, or else `u64::MAX`. The server applies its own limit.
    pub fn idle_ms(&self) -> u64 {
        self.paging.idle_ms
    }
}
