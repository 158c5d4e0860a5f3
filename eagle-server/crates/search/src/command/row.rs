//! The rows that pass through a request, their order, and the limits on them.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::expression::Value;
use crate::{Deadline, Error};
use eagle_budget::Claim;

/// A document that matches, or a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Row {
    pub key: Vec<u8>,
    #[serde(skip)]
    pub digest: u64,
    /// The position of the row's part in the merge. It breaks ties.
    #[serde(skip)]
    pub part: usize,
    /// Breaks ties within a part: it rises with the time of the document's last change.
    pub order: u64,
    /// One for each column.
    pub values: Vec<Value>,
    /// All fields of a hash, if the reply shows all.
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Row {
    pub fn bytes(&self) -> usize {
        let values: usize = self.values.iter().map(Value::bytes).sum();
        let fields: usize = self
            .fields
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum();
        size_of::<Row>() + self.key.len() + values + fields + size_of_val(&self.fields[..])
    }

    pub fn number(&self, column: usize) -> f64 {
        self.values[column].to_number().unwrap_or(0.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SortKey {
    pub column: usize,
    pub is_descending: bool,
}

impl SortKey {
    /// A missing value comes last in both directions.
    pub fn compare(self, a: &Value, b: &Value) -> Ordering {
        let by_value = || {
            if self.is_descending {
                b.cmp(a)
            } else {
                a.cmp(b)
            }
        };
        a.is_null().cmp(&b.is_null()).then_with(by_value)
    }
}

/// An order of rows. By default, it is that of their last change.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Order {
    pub keys: Vec<SortKey>,
    /// Whether the newer one of two equal rows comes first.
    pub is_newest_first: bool,
}

impl Order {
    /// The order of SORTBY, where ties follow the direction of the last key.
    pub fn by(keys: Vec<SortKey>) -> Order {
        Order {
            is_newest_first: keys.last().is_some_and(|key| key.is_descending),
            keys,
        }
    }

    pub fn by_score(column: usize) -> Order {
        Order {
            keys: vec![SortKey {
                column,
                is_descending: true,
            }],
            is_newest_first: false,
        }
    }

    pub fn by_distance(column: usize) -> Order {
        Order::by(vec![SortKey {
            column,
            is_descending: false,
        }])
    }

    pub fn compare(&self, a: &Row, b: &Row) -> Ordering {
        let mut orders = self
            .keys
            .iter()
            .map(|key| key.compare(&a.values[key.column], &b.values[key.column]));
        orders.find(|order| order.is_ne()).unwrap_or_else(|| {
            let age = (a.part, a.order).cmp(&(b.part, b.order));
            if self.is_newest_first {
                age.reverse()
            } else {
                age
            }
        })
    }

    /// Keeps the first `count` rows, and sorts them.
    pub fn keep(&self, rows: &mut Vec<Row>, count: usize, budget: &mut Budget) {
        if count < rows.len() {
            rows.select_nth_unstable_by(count, |a, b| self.compare(a, b));
            rows.drain(count..)
                .for_each(|row| budget.release(row.bytes()));
        }
        rows.sort_unstable_by(|a, b| self.compare(a, b));
    }
}

/// The memory and the time that a request has left on this node.
pub(super) struct Budget {
    held: usize,
    claim: Claim,
    memory_max: usize,
    deadline: Deadline,
    /// The bytes that were handled since the clock was last read.
    work: usize,
}

impl Budget {
    const WORK_PER_STEP: usize = 256;
    const WORK_PER_CHECK: usize = 64 << 10;

    pub fn new(memory_max: usize, deadline: Deadline) -> Budget {
        Budget {
            held: 0,
            claim: Claim::default(),
            memory_max,
            deadline,
            work: Budget::WORK_PER_CHECK,
        }
    }

    /// Counts a step that handles this many bytes.
    pub fn work(&mut self, bytes: usize) -> Result<(), Error> {
        self.work += Budget::WORK_PER_STEP + bytes;
        if self.work < Budget::WORK_PER_CHECK {
            return Ok(());
        }
        self.work = 0;
        self.deadline.check()
    }

    /// Fails unless there is room for this many bytes more.
    pub fn allow(&self, bytes: usize) -> Result<(), Error> {
        match self.held.saturating_add(bytes) <= self.memory_max {
            true => self.claim.raise_to(self.held.saturating_add(bytes)),
            false => Err(format!(
                "SEARCH_OOM The query needs more than its limit of {} bytes",
                self.memory_max
            )
            .into()),
        }
    }

    pub fn hold(&mut self, bytes: usize) -> Result<(), Error> {
        self.allow(bytes)?;
        self.held += bytes;
        self.work(bytes)
    }

    pub fn release(&mut self, bytes: usize) {
        self.held = self.held.saturating_sub(bytes);
    }
}
