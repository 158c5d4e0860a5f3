//! The entry of the trial type in the table of data types.

use crate::command::request::types::pieces::{Change, GONE, Pieces};
use crate::command::request::types::{DataType, Followers, Samples, stored_encoding};
use crate::repl::Rule;
use eagle_base::config::EventClasses;
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, ValueType, View};
use eagle_rdb::module_type::{Budget, Codec, Coding, Module};
use eagle_rdb::{Lack, VERSION_MAX};

pub(in crate::command) const TYPE: DataType = DataType {
    id: ValueType::TRIAL,
    family: &super::FAMILY,
    category: "trial",
    events: EventClasses::MODULE,
    encoding: stored_encoding,
    free_effort: |cx, entry| cx.effort_by_length(entry, 1),
    histogram: Some("trials_items"),
    coding: Coding::Module(&CODEC),
    digest_number: 5,
    digest: |digest, view, db, key, _| {
        let records = view.trial_records(db, key, 0)?.ok_or(GONE)?;
        records.for_each(|record| digest.mix(record));
        Ok(())
    },
    pieces: || Box::new(Position(0)),
    followers: Followers {
        // As if Redis 8.8 had the type.
        lack: |to| (to.format.version != VERSION_MAX).then_some(Lack::Type("trial values")),
        is_affected: |_, _, _| true,
        rule: |_, _| Rule::Pass,
    },
    samples: Samples {
        small: &[
            &["TRIAL.PUSH k a"],
            &["TRIAL.PUSH k a b"],
            &["TRIAL.PUSH k ab"],
        ],
        grow: |number, filler| format!("TRIAL.PUSH k {number}{filler}"),
        changes: &["TRIAL.PUSH k a b"],
        reads: &["TRIAL.GET k 0"],
    },
};

/// The fields of a value are the number of its records, and then each record.
const CODEC: Codec = Codec {
    name: "trialtype",
    module: Module {
        in_redis: ("trial", 1),
        in_valkey: ("trial", 1),
    },
    module_copies: true,
    version: 1,
    older: None,
    reads: 1..=1,
    save: || {
        let mut position = Position(0);
        Box::new(move |fields, view, db, key, budget| {
            if position.0 == 0 {
                fields.number(view.value_len(db, key).ok_or(GONE)?);
            }
            position.visit(view, db, key, budget, |record| fields.string(record))
        })
    },
    load: |loader, _| {
        for _ in 0..loader.number()? {
            let record = loader.string()?;
            loader.store(&|view, db, key| view.trial_push(db, key, &[&record]))?;
        }
        Ok(())
    },
    rewrite: || {
        let mut position = Position(0);
        Box::new(move |out, view, db, key, budget| {
            position.visit(view, db, key, budget, |record| push(out, key, record))
        })
    },
};

fn push(out: &mut Vec<u8>, key: &[u8], record: &[u8]) {
    request(out, &[b"TRIAL.PUSH", key, record]);
}

/// The position of the next record to write.
struct Position(u64);

impl Position {
    /// Visits the records of one piece. Returns whether they were the last ones.
    fn visit(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        budget: &mut Budget,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        for record in view.trial_records(db, key, self.0)?.ok_or(GONE)? {
            if budget.is_spent() {
                return Ok(false);
            }
            budget.spend_block(record.len());
            visit(record);
            self.0 += 1;
        }
        Ok(true)
    }
}

impl Pieces for Position {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let budget = &mut Budget::piece(false);
        self.visit(view, db, key, budget, |record| push(out, key, record))
    }

    /// New records are at the end, so a later piece has them.
    fn follow(&mut self, change: &Change<'_>, _: &mut Vec<u8>) -> bool {
        change.entry.command.name == "trial.push"
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}
