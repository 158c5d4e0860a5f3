//! BITOP: combining strings bit by bit, in chunks.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_base::config::special::EventClasses;
use eagle_core::bits::bitmap::{Operation, append_combined};
use eagle_core::store::{StringRead, Ttl};
use smallvec::SmallVec;
use std::ops::Range;

/// BITOP operation destkey key [key ...] -- combines the strings at the keys and stores the result. Returns its
/// length.
pub(super) const BITOP: Command = Command::new(
    "bitop",
    -4,
    bitop,
    Docs::new(
        "bitmap",
        "2.6.0",
        "Combine strings bit by bit into a destination key",
    )
    .complexity("O(K * N) for K strings of up to N bytes")
    .syntax("operation destkey key [key ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::BITMAP)
.keys(&[
    KeySpec::index(2, &[KeyFlags::OW, KeyFlags::UPDATE]),
    KeySpec::range(3, -1, 1, &[KeyFlags::RO, KeyFlags::ACCESS]),
]);

fn bitop(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const NOT_WANTS_ONE: CommandError =
        CommandError::new("ERR BITOP NOT must be called with a single source key.");
    let (name, target) = (args.word()?, args.word()?);
    let operation = match &name.to_ascii_lowercase()[..] {
        b"and" => Operation::And,
        b"or" => Operation::Or,
        b"xor" => Operation::Xor,
        b"not" => Operation::Not,
        b"diff" => Operation::OnlyFirst,
        b"diff1" => Operation::OnlyOthers,
        b"andor" => Operation::FirstAndAny,
        b"one" => Operation::One,
        _ => return Err(errors::SYNTAX),
    };
    let keys = args.rest();
    if operation == Operation::Not && keys.len() != 1 {
        return Err(NOT_WANTS_ONE);
    }
    let compares_first = matches!(
        operation,
        Operation::OnlyFirst | Operation::OnlyOthers | Operation::FirstAndAny
    );
    if compares_first && keys.len() < 2 {
        return Err(CommandError::quoting(&[
            b"ERR BITOP ",
            &name.to_ascii_uppercase(),
            b" must be called with at least two source keys.",
        ]));
    }
    let db = cx.db();
    let mut sources = Vec::with_capacity(keys.len());
    for key in keys {
        let found = cx.noted(cx.view.string_source(db, key))?;
        sources.push(found.unwrap_or_default());
    }
    let len = sources.iter().map(|source| source.bytes).max().unwrap_or(0);
    if len == 0 {
        if cx.view.remove(db, target)? {
            cx.notify(EventClasses::GENERIC, "del", target);
        }
    } else {
        let make = &mut |strings: &[StringRead<'_, '_>], range: Range<u64>, out: &mut Vec<u8>| {
            combine(out, operation, strings, &range);
        };
        cx.view
            .make_string_of(db, target, &sources, len, Ttl::Clear, make)?;
        cx.notify(EventClasses::STRING, "set", target);
    }
    if (compares_first || operation == Operation::One) && cx.effects.are_wanted() {
        replicate_result(cx, db, target, len)?;
    }
    cx.reply_integer(len as i64)
}

/// Appends the result for a range of the strings. Any number of them may be compressed, so only a few are read at a time.
fn combine(
    out: &mut Vec<u8>,
    operation: Operation,
    strings: &[StringRead<'_, '_>],
    range: &Range<u64>,
) {
    const GROUP_MAX: usize = 8;
    let combined = |operation, slices: &[&[u8]]| {
        let mut bytes = Vec::new();
        append_combined(&mut bytes, operation, slices);
        bytes
    };
    // One or two strings that have the same effect as all earlier groups.
    let mut earlier: Vec<Vec<u8>> = Vec::new();
    let mut groups = strings.chunks(GROUP_MAX).peekable();
    while let Some(group) = groups.next() {
        let parts: SmallVec<_, GROUP_MAX> = group
            .iter()
            .map(|string| string.part(range.clone()))
            .collect();
        let slices = Vec::from_iter(
            earlier
                .iter()
                .map(Vec::as_slice)
                .chain(parts.iter().map(|part| &part[..])),
        );
        earlier = match operation {
            _ if groups.peek().is_none() => return append_combined(out, operation, &slices),
            Operation::OnlyFirst | Operation::OnlyOthers | Operation::FirstAndAny => {
                vec![slices[0].to_vec(), combined(Operation::Or, &slices[1..])]
            }
            Operation::One => {
                let any = combined(Operation::Or, &slices);
                let several = combined(
                    Operation::OnlyFirst,
                    &[&any, &combined(Operation::One, &slices)],
                );
                vec![any, several]
            }
            Operation::And | Operation::Or | Operation::Xor | Operation::Not => {
                vec![combined(operation, &slices)]
            }
        };
    }
}

/// Replicates the result instead of the command. Valkey and Redis before 8.2 would drop an operation that they lack.
fn replicate_result(
    cx: &mut Context<'_>,
    db: u8,
    target: &[u8],
    len: u64,
) -> Result<(), CommandError> {
    let mut value = Vec::new();
    let found = cx.view.with_string(db, target, |string| {
        string.pieces(0..len, &mut |piece| {
            piece.for_each(|bytes| value.extend_from_slice(bytes));
        });
    })?;
    match found {
        Some(()) => cx.effects.instead(db, &[b"SET", target, &value]),
        None => cx.effects.removal_instead(db, target, false),
    }
    Ok(())
}
