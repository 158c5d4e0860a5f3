//! ZRANDMEMBER: random members of a sorted set.

use super::reply::ScoredWriter;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::sample::{
    Draw, REPLY_BYTES_MAX, REPLY_TOO_LONG, distinct_pairs, drawing,
};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};

/// ZRANDMEMBER key [count [WITHSCORES]] -- returns one or more random members. With a negative count, members may
/// repeat.
pub(super) const ZRANDMEMBER: Command = Command::new(
    "zrandmember",
    -2,
    zrandmember,
    Docs::new(
        "sorted-set",
        "6.2.0",
        "Draw members of a sorted set at random",
    )
    .complexity("O(N) for N members in the reply")
    .syntax("key options=[count [WITHSCORES]]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output"]);

fn zrandmember(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let rng = &mut rand::random::<u64>;
    if args.is_empty() {
        let zset = cx.noted(cx.view.zset(cx.db(), key))?;
        cx.out.bulk_or_null(zset.map(|zset| zset.random(rng).0));
        return Ok(Flow::Done);
    }
    let draw = Draw::parse(args, "WITHSCORES")?;
    let Some(zset) = cx.noted(cx.view.zset(cx.db(), key))? else {
        cx.out.array(0);
        return Ok(Flow::Done);
    };
    let mut reply = ScoredWriter::new(cx.out, &cx.config, draw.with_values);
    let mut random = drawing(
        draw.count,
        zset.is_sequential(),
        || zset.iter(),
        || zset.random(rng),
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
    let len = zset.len() as usize;
    reply.begin(draw.count.min(len));
    distinct_pairs(
        draw.count,
        len,
        || zset.iter(),
        random,
        |pair| reply.push(pair),
    );
    Ok(Flow::Done)
}
