//! AROP: one figure for the elements in a range of an array.

use super::{READS, SINCE, between, find, index};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, Scope};
use eagle_core::text::integer::parse_i64;
use eagle_core::text::long_double::LongDouble;
use eagle_rdb::array::double_of;

/// AROP key start end operation -- returns the sum, the least or the greatest of the numbers, their bits combined, or
/// how many elements exist or have a value.
pub(super) const AROP: Command = Command::new(
    "arop",
    -5,
    arop,
    Docs::new(
        "array",
        SINCE,
        "Reduce a range of an array to one figure, such as a sum or a count",
    )
    .complexity("O(log N + M) for N elements, M of them in the range")
    .syntax("key start end operation=<SUM | MIN | MAX | AND | OR | XOR | MATCH value | USED>"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

#[derive(Clone, Copy)]
enum Operation {
    /// Combines the elements that are numbers.
    Numbers(fn(LongDouble, LongDouble) -> LongDouble),
    /// Combines the whole parts of those that fit in 64 bits.
    Bits(fn(i64, i64) -> i64),
    Match,
    Used,
}

const OPERATIONS: [(&str, Operation); 8] = [
    ("sum", Operation::Numbers(|a, b| a + b)),
    ("min", Operation::Numbers(|a, b| if b < a { b } else { a })),
    ("max", Operation::Numbers(|a, b| if b > a { b } else { a })),
    ("and", Operation::Bits(|a, b| a & b)),
    ("or", Operation::Bits(|a, b| a | b)),
    ("xor", Operation::Bits(|a, b| a ^ b)),
    ("match", Operation::Match),
    ("used", Operation::Used),
];

fn arop(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const UNKNOWN: CommandError = CommandError::new("ERR unknown operation");
    const NO_VALUE: CommandError = CommandError::new("ERR MATCH requires a value argument");
    let (key, start, end) = (args.word()?, index(args.word()?)?, index(args.word()?)?);
    let operation = OPERATIONS.into_iter().find(|(word, _)| args.accept(word));
    let (_, operation) = operation.ok_or(UNKNOWN)?;
    match (operation, args.len()) {
        (Operation::Match, 0 | 2..) => return Err(NO_VALUE),
        (Operation::Match, _) | (_, 0) => {}
        _ => return Err(errors::wrong_arity(&cx.entry.full_name)),
    }
    let values = between(find(cx, key)?, start, end).map(|element| element.1);
    match operation {
        Operation::Numbers(combine) => {
            let result = values.filter_map(number).reduce(combine);
            cx.out
                .bulk_or_null(result.map(LongDouble::print_significant));
        }
        Operation::Bits(combine) => {
            let whole = |value| parse_i64(value).or_else(|| number(value)?.truncated());
            match values.filter_map(whole).reduce(combine) {
                Some(bits) => cx.out.integer(bits),
                None => cx.out.null(),
            }
        }
        Operation::Match => {
            let wanted = args.word()?;
            cx.out
                .integer(values.filter(|value| *value == wanted).count() as i64);
        }
        Operation::Used => cx.out.integer(values.count() as i64),
    }
    Ok(Flow::Done)
}

/// The number that a value is. What Redis keeps as a double has only the digits of one.
fn number(value: &[u8]) -> Option<LongDouble> {
    let integer = parse_i64(value).map(LongDouble::from);
    integer
        .or_else(|| double_of(value).map(LongDouble::of_double))
        .or_else(|| LongDouble::parse(value))
}
