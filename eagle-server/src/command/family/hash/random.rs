//! HRANDFIELD: random fields, with or without repetition.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::sample::{
    Draw, REPLY_BYTES_MAX, REPLY_TOO_LONG, distinct_pairs, drawing,
};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};
use eagle_core::resp::{Protocol, Writer};

/// HRANDFIELD key [count [WITHVALUES]] -- one or several random fields.
pub(super) const HRANDFIELD: Command = Command::new(
    "hrandfield",
    -2,
    hrandfield,
    Docs::new("hash", "6.2.0", "Draw fields of a hash at random")
        .complexity("O(N) for N fields in the reply")
        .syntax("key options=[count [WITHVALUES]]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output"]);

fn hrandfield(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    if args.is_empty() {
        remove_expired(cx, key)?;
        let hash = cx.noted(cx.view.hash(cx.db(), key))?;
        let hash = hash.filter(|hash| hash.live_len() > 0);
        cx.out
            .bulk_or_null(hash.map(|hash| hash.random(&mut rand::random::<u64>).0));
        return Ok(Flow::Done);
    }
    let draw = Draw::parse(args, "WITHVALUES")?;
    remove_expired(cx, key)?;
    let Some(hash) = cx.noted(cx.view.hash(cx.db(), key))? else {
        cx.out.array(0);
        return Ok(Flow::Done);
    };
    let len = hash.live_len() as usize;
    if len == 0 {
        cx.out.array(0);
        return Ok(Flow::Done);
    }
    let mut reply = PairWriter {
        out: cx.out,
        with_values: draw.with_values,
    };
    let rng = &mut rand::random::<u64>;
    let mut random = drawing(
        draw.count,
        hash.is_sequential(),
        || hash.iter(),
        || hash.random(rng),
    );
    if draw.repeat {
        let start = reply.out.len();
        reply.begin(draw.count);
        for _ in 0..draw.count {
            reply.push(random());
            if reply.out.has_overflowed() {
                break;
            }
            if reply.out.len() - start > REPLY_BYTES_MAX {
                return Err(REPLY_TOO_LONG);
            }
        }
        return Ok(Flow::Done);
    }
    reply.begin(draw.count.min(len));
    distinct_pairs(
        draw.count,
        len,
        || hash.iter(),
        random,
        |pair| reply.push(pair),
    );
    Ok(Flow::Done)
}

/// Deletes the expired fields of a hash, so that drawing need not skip them. Not while writes are paused.
fn remove_expired(cx: &mut Context<'_>, key: &[u8]) -> Result<(), CommandError> {
    let db = cx.db();
    let hash = cx.view.hash(db, key).ok().flatten();
    let has_expired = hash.is_some_and(|hash| hash.may_have_expired());
    if has_expired && cx.view.may_write() && !cx.node.keeps_expired() {
        cx.view.hash_lapse_all(db, key)?;
    }
    Ok(())
}

/// Writes fields, or fields with values: pairs in RESP3, one flat array in RESP2.
struct PairWriter<'w> {
    out: &'w mut Writer,
    with_values: bool,
}

impl PairWriter<'_> {
    fn nested(&self) -> bool {
        self.with_values && self.out.protocol() == Protocol::Resp3
    }

    fn begin(&mut self, count: usize) {
        let flat = self.with_values && !self.nested();
        self.out.array(if flat { 2 * count } else { count });
    }

    fn push(&mut self, (field, value): (&[u8], &[u8])) {
        if self.nested() {
            self.out.array(2);
        }
        self.out.bulk(field);
        if self.with_values {
            self.out.bulk(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::request::errors;
    use crate::command::request::sample::COUNT_OUT_OF_RANGE;

    fn parse(line: &str) -> Result<Draw, CommandError> {
        let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
        Draw::parse(Args::new(&words, 0), "WITHVALUES")
    }

    #[test]
    fn a_negative_count_repeats() {
        assert_eq!(
            parse("-5 withvalues"),
            Ok(Draw {
                count: 5,
                repeat: true,
                with_values: true
            })
        );
        assert_eq!(
            parse("5"),
            Ok(Draw {
                count: 5,
                repeat: false,
                with_values: false
            })
        );
    }

    #[test]
    fn counts_that_would_overflow_are_refused() {
        assert_eq!(parse("-9223372036854775808"), Err(COUNT_OUT_OF_RANGE));
        assert_eq!(
            parse("-4611686018427387904 WITHVALUES"),
            Err(errors::OUT_OF_RANGE)
        );
        assert_eq!(
            parse("4611686018427387903 WITHVALUES").map(|draw| draw.with_values),
            Ok(true)
        );
        assert_eq!(parse("x"), Err(errors::NOT_INTEGER));
        assert_eq!(parse("5 values"), Err(errors::SYNTAX));
        assert_eq!(parse("5 WITHVALUES 6"), Err(errors::SYNTAX));
    }
}
