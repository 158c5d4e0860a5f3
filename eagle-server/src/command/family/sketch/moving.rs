//! Filters and sketches in a slot migration.
//!
//! A small value goes as in an append-only file. A large one goes as parts of its stored bytes, by `BF.PIECE` and its like. An item that
//! is added to a Bloom filter or a count-min sketch meanwhile changes only words that follow from the item, so the next piece repeats
//! those. Any other change starts the value again.

use super::files::Rewriting;
use super::run::{KINDS, Stored, id_of, store};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::types::pieces::{Change, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};
use eagle_core::text::integer::parse_u64;
use eagle_rdb::module_type::Budget;
use eagle_sketch::{BYTES_MAX, Bytes, Edit, Kind};
use std::borrow::Cow;

/// Values of up to this length go in one piece.
const WHOLE_BYTES_MAX: u64 = 2 * STEP_BYTES as u64;

/// The most bytes of followed requests that wait for the next piece.
const FOLLOWED_BYTES_MAX: usize = 16 << 20;

/// The most parts in one request.
const PARTS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Sending {
    /// The type and the length of the value at the last piece.
    seen: Option<(Kind, u64)>,
    sent: u64,
    /// The arguments of the followed requests. Some are no items, which only repeats more words.
    items: Vec<Box<[u8]>>,
    followed_bytes: usize,
}

impl Pieces for Sending {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let value = Stored::at(view, db, key)?;
        let (kind, len, from) = (value.kind(), value.bytes(), self.sent);
        if from == 0 && len <= WHOLE_BYTES_MAX {
            return Ok(Rewriting::default().write(out, &value, key, &mut Budget::unlimited()));
        }
        self.sent = Some(from + STEP_BYTES as u64)
            .filter(|end| *end < kind.indivisible_from(&value))
            .unwrap_or(len);
        (self.seen, self.followed_bytes) = (Some((kind, len)), 0);
        let mut ranges = Vec::new();
        if from == 0 || self.sent == len || !self.items.is_empty() {
            ranges = kind.frame(&value);
        }
        let mut words: Vec<u64> = Vec::new();
        for item in self.items.drain(..) {
            kind.words_of_item(&value, &item, &mut |at| {
                words.extend((at < from).then_some(at))
            });
        }
        words.sort_unstable();
        words.dedup();
        ranges.extend(words.iter().map(|at| *at..at + 8));
        ranges.push(from..self.sent);
        // Bits and counters only grow here, and the target begins with zeros.
        let parts = ranges
            .into_iter()
            .map(|range| (range.start.to_string(), value.read(range)));
        let parts: Vec<_> = parts
            .filter(|(_, bytes)| bytes.iter().any(|byte| *byte != 0))
            .collect();
        let (name, len_text) = (piece_name(kind), len.to_string());
        for parts in parts.chunks(PARTS_MAX) {
            let mut words = vec![
                name.as_bytes(),
                key,
                id_of(kind).name().as_bytes(),
                len_text.as_bytes(),
            ];
            words.extend(parts.iter().flat_map(|(at, bytes)| [at.as_bytes(), bytes]));
            request(out, &words);
        }
        Ok(self.sent == len)
    }

    fn follow(&mut self, change: &Change<'_>, _: &mut Vec<u8>) -> bool {
        self.followed_bytes += change.bytes.len();
        let adds_items = matches!(
            change.entry.command.name,
            "bf.add" | "bf.madd" | "bf.insert" | "cms.incrby"
        );
        let follows = adds_items && self.followed_bytes <= FOLLOWED_BYTES_MAX;
        if follows {
            self.items
                .extend(change.argv.iter().skip(2).map(|item| Box::from(*item)));
        }
        follows
    }

    fn fits(&self, view: &View<'_>, db: u8, key: &[u8]) -> bool {
        let fits = |value: Stored<'_>| {
            self.seen
                .is_none_or(|(kind, len)| value.kind() == kind && value.bytes() >= len)
        };
        Stored::at(view, db, key).is_ok_and(fits)
    }
}

fn piece_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Bloom | Kind::ValkeyBloom => "BF.PIECE",
        Kind::Cuckoo => "CF.PIECE",
        Kind::CountMin => "CMS.PIECE",
        Kind::TopK => "TOPK.PIECE",
        Kind::TDigest => "TDIGEST.PIECE",
    }
}

/// BF.PIECE key type length [offset bytes ...] -- sets the length of a value, and writes parts of its stored bytes. These are not
/// checked, so clients may not send it.
pub(super) fn piece(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if cx.origin().is_client() {
        return Err(CommandError::new(
            "ERR only a slot migration may send this command",
        ));
    }
    let (db, key, name, len) = (cx.db(), args.word()?, args.word()?, args.word()?);
    let kind = KINDS
        .into_iter()
        .find(|kind| id_of(*kind).name().as_bytes() == name);
    let len = parse_u64(len).filter(|len| (1..=BYTES_MAX).contains(len) && len.is_multiple_of(8));
    let (Some(kind), Some(len), (parts, [])) = (kind, len, args.rest().as_chunks::<2>()) else {
        return Err(errors::SYNTAX);
    };
    let runs = parts.iter().map(|[at, bytes]| {
        let at = parse_u64(at).filter(|at| at.saturating_add(bytes.len() as u64) <= len)?;
        Some((at, Cow::Borrowed(*bytes)))
    });
    let edit = Edit {
        len,
        runs: runs.collect::<Option<_>>().ok_or(errors::SYNTAX)?,
        ..Edit::default()
    };
    store(&mut cx.view, db, key, kind, &edit)?;
    cx.reply_ok()
}
