//! Dictionaries in snapshots, in append-only files, and in slot migrations.
//!
//! The fields of a value are the number of suggestions, and for each its text, its score, from version 1 on its payload, and from
//! version 2 on a number that only indexes use. Each string ends with an added zero byte.

use super::{read, write};
use crate::command::request::types::pieces::{Change, GONE, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};
use eagle_core::text::double::DoubleText;
use eagle_rdb::DecodeError;
use eagle_rdb::module_fields::{LoadFault, Loader};
use eagle_rdb::module_type::{Budget, Save};
use eagle_search::suggest::{Suggestion, name_of};

/// The name at which the next piece begins; empty before the first piece.
#[derive(Default)]
pub(super) struct Position(Vec<u8>);

impl Position {
    /// Visits the suggestions of one piece. Returns whether they were the last ones.
    fn visit(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        budget: &mut Budget,
        mut visit: impl FnMut(Suggestion<'_>),
    ) -> Result<bool, StoreError> {
        read(view, db, key, |dictionary| {
            dictionary.0.ok_or(GONE)?;
            for (name, suggestion) in dictionary.starting_at(&self.0) {
                if budget.is_spent() {
                    self.0 = name.to_vec();
                    return Ok(false);
                }
                budget.spend_block(name.len() + suggestion.payload.len());
                visit(suggestion);
            }
            Ok(true)
        })?
    }

    /// Appends the requests of one piece.
    pub fn rewrite(
        &mut self,
        out: &mut Vec<u8>,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        budget: &mut Budget,
    ) -> Result<bool, StoreError> {
        let mut add = |words: &[&[u8]]| request(out, &[&[&b"FT.SUGADD"[..], key], words].concat());
        if view.value_len(db, key) == Some(0) {
            // An ignored suggestion creates an empty dictionary.
            add(&[b"", b"0"]);
        }
        self.visit(
            view,
            db,
            key,
            budget,
            |Suggestion {
                 text,
                 score,
                 payload,
             }| {
                // Only an increment leads to a score of 0.
                let first = DoubleText::new(if score == 0.0 { 1.0 } else { score.into() });
                match payload {
                    [] => add(&[text, first.as_bytes()]),
                    _ => add(&[text, first.as_bytes(), b"PAYLOAD", payload]),
                }
                if score == 0.0 {
                    add(&[text, b"-1", b"INCR"]);
                }
            },
        )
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
        self.rewrite(out, view, db, key, &mut Budget::piece(false))
    }

    /// The target repeats the changes of the part that it has. A later piece brings the others.
    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        match (change.entry.command.name, change.argv) {
            ("ft.sugadd" | "ft.sugdel", [_, _, text, ..]) => {
                name_of(text) >= self.0 || change.pass_on(out)
            }
            _ => false,
        }
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}

pub(super) fn save() -> Save {
    let (mut position, mut is_first) = (Position::default(), true);
    Box::new(move |fields, view, db, key, budget| {
        if std::mem::take(&mut is_first) {
            fields.number(read(view, db, key, |dictionary| dictionary.count())?);
        }
        position.visit(view, db, key, budget, |suggestion| {
            fields.string(&[suggestion.text, &[0]].concat());
            fields.double(suggestion.score.into());
            fields.string(&[suggestion.payload, &[0]].concat());
        })
    })
}

fn string(loader: &mut Loader<'_>) -> Result<Vec<u8>, LoadFault> {
    let mut bytes = loader.string()?;
    bytes
        .pop()
        .ok_or(DecodeError::Corrupt("suggestion without its last byte"))?;
    Ok(bytes)
}

pub(super) fn load(loader: &mut Loader<'_>, version: u16) -> Result<(), LoadFault> {
    /// The work for a suggestion besides its bytes.
    const SUGGESTION_BYTES: usize = 128;
    let mut left = loader.number()?;
    loop {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        while left > 0 && bytes < STEP_BYTES {
            let text = string(loader)?;
            let score = loader.double()? as f32;
            let payload = if version >= 1 {
                string(loader)?
            } else {
                Vec::new()
            };
            if version >= 2 {
                loader.number()?;
            }
            bytes += SUGGESTION_BYTES + text.len() + payload.len();
            piece.push((text, score, payload));
            left -= 1;
        }
        loader.store(&|view, db, key| {
            write(view, db, key, &Vec::new())?;
            piece.iter().try_for_each(|(text, score, payload)| {
                let suggestion = Suggestion {
                    text,
                    score: *score,
                    payload,
                };
                let edits = read(view, db, key, |dictionary| dictionary.store(suggestion))?;
                write(view, db, key, &edits)
            })
        })?;
        if left == 0 {
            return Ok(());
        }
    }
}
