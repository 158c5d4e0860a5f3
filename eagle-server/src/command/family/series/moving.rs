//! Time series in a slot migration.
//!
//! A small series goes by RESTORE. A large one goes as its stored pieces, by `TS.PIECE`, oldest first. So samples that are appended
//! meanwhile need no work. Its rules come last, so that no rule writes to an incomplete series.

use super::files::rewrite;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::types::pieces::{Change, ELEMENT_BYTES, GONE, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};
use eagle_core::text::integer::parse_u64;
use eagle_rdb::module_type::Budget;
use eagle_series::{FIRST_CHUNK, HEAD, Head, LABELS, Series};

#[derive(Default)]
pub(super) struct Sending {
    /// The number of the first chunk that is not sent; zero before the first step.
    next: u64,
}

fn send_pieces(out: &mut Vec<u8>, key: &[u8], pieces: &[(u64, &[u8])]) {
    let numbers: Vec<_> = pieces
        .iter()
        .map(|(number, _)| number.to_string())
        .collect();
    let mut words = vec![b"TS.PIECE", key];
    words.extend(
        numbers
            .iter()
            .zip(pieces)
            .flat_map(|(number, (_, piece))| [number.as_bytes(), piece]),
    );
    request(out, &words);
}

impl Pieces for Sending {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let pieces = view.series(db, key)?.ok_or(GONE)?;
        let series = Series::new(&pieces);
        let (mut chunks, mut bytes, mut next) =
            (Vec::new(), 0, pieces.piece_from(self.next.max(FIRST_CHUNK)));
        while let Some((number, piece)) = next.filter(|_| bytes < STEP_BYTES) {
            chunks.push((number, piece));
            (bytes, next) = (
                bytes + piece.len() + ELEMENT_BYTES,
                pieces.piece_from(number + 1),
            );
        }
        match next {
            None if self.next == 0 => {
                return rewrite()(out, view, db, key, &mut Budget::unlimited());
            }
            None => send_pieces(
                out,
                key,
                &[&[(HEAD, &series.head.piece()[..])], &chunks[..]].concat(),
            ),
            Some((number, _)) => {
                if std::mem::replace(&mut self.next, number) == 0 {
                    send_pieces(
                        out,
                        key,
                        &[
                            (LABELS, series.labels()),
                            (HEAD, &Head::new(series.head.settings).piece()),
                        ],
                    );
                }
                send_pieces(out, key, &chunks);
            }
        }
        Ok(next.is_none())
    }

    fn follow(&mut self, change: &Change<'_>, _: &mut Vec<u8>) -> bool {
        match (change.entry.command.name, change.argv) {
            ("ts.add" | "ts.madd", [_, _, time, ..]) => {
                parse_u64(time).is_some_and(|time| time.saturating_add(FIRST_CHUNK) >= self.next)
            }
            (name, _) => matches!(name, "ts.incrby" | "ts.decrby"),
        }
    }

    fn fits(&self, view: &View<'_>, db: u8, key: &[u8]) -> bool {
        matches!(view.series(db, key), Ok(Some(pieces)) if pieces.piece_from(self.next).is_some_and(|(number, _)| number == self.next))
    }
}

/// TS.PIECE key number bytes [number bytes ...] -- writes stored pieces. Their bytes are not checked, so clients may not send it.
pub(super) fn piece(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if cx.origin().is_client() {
        return Err(CommandError::new(
            "ERR only a slot migration may send this command",
        ));
    }
    let (db, key) = (cx.db(), args.word()?);
    let pieces = args
        .rest()
        .chunks(2)
        .map(|pair| Some((parse_u64(pair[0])?, Some(*pair.get(1)?))));
    let pieces: Vec<_> = pieces.collect::<Option<_>>().ok_or(errors::SYNTAX)?;
    let has_head =
        cx.view.series(db, key)?.is_some() || matches!(pieces[..], [(LABELS, _), (HEAD, _), ..]);
    if !has_head || !pieces.is_sorted_by(|one, next| one.0 < next.0) {
        return Err(errors::SYNTAX);
    }
    cx.view.write_series(db, key, &pieces)?;
    cx.reply_ok()
}
