//! Vector sets as requests, for slot migrations and append-only files.
//!
//! The elements go in the order of their names, each by `VSET.PIECE` with its stored vector and the names of the neighbours that have
//! gone before it. So the target gets the same links without a search. An element that changes after it was sent is sent again.

use super::read::neighbours;
use super::words::{self, Added};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::types::pieces::{Change, GONE, Pieces};
use eagle_base::propagation::request;
use eagle_core::store::types::vector_set::{ElementRef, VectorSetRef};
use eagle_core::store::{StoreError, View};
use eagle_core::text::integer::parse_u64;
use eagle_rdb::module_type::Budget;
use eagle_vector_set::{Addition, Form, MAX_LEVEL, Placement, capacity};
use std::collections::BTreeSet;

/// The target misses some of the links that changes make between sent elements. So the set is sent again if it has had more than one
/// change for this many elements.
const ELEMENTS_PER_CHANGE: u32 = 8;

#[derive(Default)]
pub(super) struct Sending {
    /// The greatest name that was sent.
    last: Option<Vec<u8>>,
    /// The names up to `last` that VADD has written since.
    stale: BTreeSet<Vec<u8>>,
    /// How many elements the target has at least. Without any it has no key, and so no matrix.
    arrived: u32,
    changes_left: u32,
}

impl Sending {
    /// Appends the requests of one piece, and returns whether it was the last.
    pub fn write(
        &mut self,
        out: &mut Vec<u8>,
        set: &VectorSetRef<'_>,
        key: &[u8],
        budget: &mut Budget,
    ) -> bool {
        while let Some(name) = self.stale.pop_first() {
            if let Some(element) = set.find(&name) {
                budget.spend_block(self.write_element(out, set, key, &element));
            }
            if budget.is_spent() {
                return false;
            }
        }
        let next = self.last.as_deref().map(|last| [last, &[0]].concat());
        if next.is_none() {
            self.changes_left = set.count() / ELEMENTS_PER_CHANGE;
        }
        for element in set.starting_at(&next.unwrap_or_default()) {
            if budget.is_spent() {
                return false;
            }
            budget.spend_block(self.write_element(out, set, key, &element));
            self.last = Some(element.name.to_vec());
            self.arrived += 1;
        }
        true
    }

    fn is_sent(&self, name: &[u8]) -> bool {
        Some(name) <= self.last.as_deref()
    }

    /// Returns the bytes of the request.
    fn write_element(
        &self,
        out: &mut Vec<u8>,
        set: &VectorSetRef<'_>,
        key: &[u8],
        element: &ElementRef<'_>,
    ) -> usize {
        let form = Form::of(set)
            .numbers()
            .map(|number| number.to_string())
            .join(",");
        let matrix = if self.arrived == 0 { set.matrix() } else { &[] };
        let level = |level| {
            let mut neighbours = neighbours(set, element, level);
            neighbours.retain(|neighbour| self.is_sent(neighbour.name));
            (neighbours.len().to_string(), neighbours)
        };
        let levels: Vec<_> = (0..=element.level).map(level).collect();
        let mut words = vec![
            &b"VSET.PIECE"[..],
            key,
            form.as_bytes(),
            matrix,
            element.name,
            element.vector,
            element.attributes,
        ];
        for (count, neighbours) in &levels {
            words.push(count.as_bytes());
            words.extend(neighbours.iter().map(|neighbour| neighbour.name));
        }
        let start = out.len();
        request(out, &words);
        out.len() - start
    }
}

impl Pieces for Sending {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let set = view.vector_set(db, key)?.ok_or(GONE)?;
        Ok(self.write(out, &set, key, &mut Budget::piece(false)))
    }

    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        match (change.entry.command.name, change.argv) {
            ("vsetattr", _) => return change.pass_on(out),
            _ if self.changes_left == 0 => return false,
            ("vrem", _) => {
                self.arrived = self.arrived.saturating_sub(1);
                change.pass_on(out);
            }
            ("vadd", argv) => match Added::read(&mut Args::new(argv, 2)) {
                Ok(added) if self.is_sent(added.name) => _ = self.stale.insert(added.name.to_vec()),
                Ok(_) => {}
                Err(_) => return false,
            },
            _ => return false,
        }
        self.changes_left -= 1;
        true
    }

    /// The followed changes are too few to have emptied the set, so it is still the same one.
    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}

fn parse_form(word: &[u8]) -> Option<Form> {
    let numbers: Vec<_> = word
        .splitn(4, |&byte| byte == b',')
        .map(parse_u64)
        .collect::<Option<_>>()?;
    Form::from_numbers(numbers.try_into().ok()?)
}

/// Splits words into the names of each level, which follow their count.
fn parse_levels<'a>(mut rest: &'a [&'a [u8]], m: usize) -> Option<Vec<&'a [&'a [u8]]>> {
    let mut levels = Vec::new();
    while let [count, after @ ..] = rest {
        let names;
        (names, rest) = after.split_at_checked(parse_u64(count)? as usize)?;
        if levels.len() > MAX_LEVEL || names.len() > capacity(m, levels.len()) {
            return None;
        }
        levels.push(names);
    }
    Some(levels)
}

/// VSET.PIECE -- adds or replaces an element. All arguments are checked, so a client may replay an append-only file.
pub(super) fn piece(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (db, key) = (cx.db(), args.word()?);
    let (form, matrix) = (
        parse_form(args.word()?).ok_or(errors::SYNTAX)?,
        args.word()?,
    );
    let (name, vector, attributes) = (
        words::text(&mut args)?,
        args.word()?,
        Some(words::text(&mut args)?),
    );
    let levels = parse_levels(args.rest(), form.m).ok_or(errors::SYNTAX)?;
    if !form.admits(vector) || ![0, 4 * form.matrix_len()].contains(&matrix.len()) {
        return Err(words::INVALID_VECTOR);
    }
    if cx
        .view
        .vector_set(db, key)?
        .is_some_and(|set| Form::of(&set) != form)
    {
        return Err(CommandError::new("ERR the vector set has other settings"));
    }
    let addition = Addition {
        form,
        matrix,
        name,
        vector,
        attributes,
        placement: Placement::Beside(&levels),
    };
    eagle_vector_set::add(&mut cx.view, db, key, &addition)?;
    cx.reply_ok()
}
