//! Moving several elements between lists at once: LMOVEM and BLMOVEM. From Redis 8.10.

use super::pop::{drop_elements, parse_end, pop_word};
use super::push::push_event;
use crate::command::request::args::Args;
use crate::command::request::blocking::{self, Block, Nothing, Served};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::{Forwarding, Timeout};
use crate::command::request::lookup::write_text;
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use crate::session::Awaited;
use eagle_base::clock::steady_ms;
use eagle_base::config::special::EventClasses;
use eagle_core::store::{End, Kind, Stash};

const COMPLEXITY: &str = "O(N) for N moved elements";
const KEYS: &[KeySpec] = &[
    KeySpec::index(1, &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::DELETE]),
    KeySpec::index(2, &[KeyFlags::RW, KeyFlags::INSERT]),
];

/// LMOVEM source destination <LEFT | RIGHT> <LEFT | RIGHT> [<COUNT count | EXACTLY count> <OBO | BULK>] -- moves
/// elements from one list to another. Returns them in their new order, or null.
pub(super) const LMOVEM: Command = Command::new(
    "lmovem",
    -5,
    lmovem,
    Docs::new("list", "8.10.0", "Transfer several elements from an end of one list to an end of another")
        .complexity(COMPLEXITY)
        .syntax("source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> how-many=[selector=<COUNT count | EXACTLY exactly:integer> ordering=<OBO | BULK>]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::LIST)
.keys(KEYS);

fn lmovem(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (source, destination) = (args.word()?, args.word()?);
    let ends = (parse_end(args.word()?)?, parse_end(args.word()?)?);
    if !Batch::parse(ends, args)?.transfer(cx, source, destination)? {
        cx.out.null_array();
    }
    Ok(Flow::Done)
}

/// BLMOVEM source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout [<COUNT count | EXACTLY count> <OBO | BULK>] --
/// LMOVEM; waits until there are enough elements. It keeps none from other clients meanwhile.
pub(super) const BLMOVEM: Command = Command::new(
    "blmovem",
    -6,
    blmovem,
    Docs::new("list", "8.10.0", "Transfer several elements between lists, and wait until there are enough")
        .complexity(COMPLEXITY)
        .syntax("source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> timeout:double how-many=[selector=<COUNT count | EXACTLY exactly:integer> ordering=<OBO | BULK>]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::BLOCKING])
.family(Categories::LIST)
.keys(KEYS)
.forwarded(Forwarding::Wait(Timeout::At(5)));

fn blmovem(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (source, destination) = (args.word()?, args.word()?);
    let ends = (parse_end(args.word()?)?, parse_end(args.word()?)?);
    let deadline_ms = blocking::seconds_in(cx.config.dialect(), args.word()?, steady_ms())?;
    let batch = Batch::parse(ends, args)?;
    if batch.transfer(cx, source, destination)? {
        return Ok(Flow::Done);
    }
    let growth = (batch.count_min > 1).then(|| cx.node.clients.blocked.await_growth());
    let target: Box<[u8]> = destination.into();
    cx.block(
        args.argv(),
        Block {
            keys: &[source],
            awaited: Awaited::kind(Kind::List),
            line: None,
            deadline_ms,
            also_locked: &[destination],
            nothing: Nothing::NullArray,
            serve: Box::new(move |cx, source| {
                // Kept for as long as the client waits.
                let _growth = &growth;
                Ok(match batch.transfer(cx, source, &target)? {
                    true => Served::Done,
                    false => Served::Waits,
                })
            }),
        },
    )
}

/// Which elements are moved, and where to.
#[derive(Clone, Copy, Debug)]
struct Batch {
    from: End,
    to: End,
    /// With fewer elements in the source, none is moved.
    count_min: u64,
    count_max: u64,
    /// `BULK`: the elements keep their order. Else they are pushed in the order in which they were popped.
    keeps_order: bool,
}

impl Batch {
    fn parse((from, to): (End, End), mut args: Args<'_>) -> Result<Batch, CommandError> {
        const NO_COUNT: CommandError = CommandError::new("ERR count should be greater than 0");
        let (mut count, mut is_exact, mut keeps_order) = (1, false, false);
        if !args.is_empty() {
            is_exact = args.accept("EXACTLY");
            if !(is_exact || args.accept("COUNT")) || args.len() != 2 {
                return Err(errors::SYNTAX);
            }
            let given = args.integer_in(1..=i64::MAX, NO_COUNT);
            count = given.map_err(|_| NO_COUNT)? as u64;
            keeps_order = args.accept("BULK");
            if !keeps_order && !args.accept("OBO") {
                return Err(errors::SYNTAX);
            }
        }
        Ok(Batch {
            from,
            to,
            count_min: if is_exact { count } else { 1 },
            count_max: count,
            keeps_order,
        })
    }

    /// Moves the elements and replies them. Returns whether there were enough.
    fn transfer(
        self,
        cx: &mut Context<'_>,
        source: &[u8],
        destination: &[u8],
    ) -> Result<bool, CommandError> {
        let db = cx.db();
        let list = cx.view.list(db, source)?;
        let Some(list) = list.filter(|list| list.len() >= self.count_min) else {
            return Ok(false);
        };
        let (len, count) = (list.len(), self.count_max.min(list.len()));
        let first = match self.from {
            End::Head => 0,
            End::Tail => len - count,
        };
        // The elements in their new order, or from the last to the first.
        let is_reversed = self.from == self.to && !self.keeps_order;
        let taken = |is_backwards: bool| match is_backwards == is_reversed {
            true => list.iter_from(first),
            false => list.iter_back_from(first + count - 1),
        };
        // A list that gets its own elements back is never empty in between, so that it keeps its expiry.
        let is_in_place = source == destination && self.from == self.to;
        let end = match is_in_place && count == len {
            true => self.to.other(),
            false => self.to,
        };
        let mut elements = Stash::default();
        taken(end == End::Head).show_texts(count, |element| {
            elements.push(element.as_bytes(&mut itoa::Buffer::new()))
        });
        cx.out.array(count as usize);
        taken(false).show_texts(count, |element| write_text(cx.out, element));
        if is_in_place && count < len {
            self.pop(cx, source, count)?;
            push(cx, destination, elements, end)?;
            cx.notify(EventClasses::LIST, push_event(self.to), destination);
        } else {
            push(cx, destination, elements, end)?;
            cx.notify(EventClasses::LIST, push_event(self.to), destination);
            self.pop(cx, source, count)?;
        }
        Ok(true)
    }

    fn pop(self, cx: &mut Context<'_>, key: &[u8], count: u64) -> Result<(), CommandError> {
        drop_elements(cx, key, self.from, count)?;
        let mut digits = itoa::Buffer::new();
        let words = [pop_word(self.from), key, digits.format(count).as_bytes()];
        cx.effects.instead(cx.session.db, &words);
        Ok(())
    }
}

/// Pushes elements at an end, one after another. Replicas get pushes, which every version knows.
fn push(cx: &mut Context<'_>, key: &[u8], elements: Stash, end: End) -> Result<(), CommandError> {
    let db = cx.db();
    let name: &[u8] = match end {
        End::Head => b"LPUSH",
        End::Tail => b"RPUSH",
    };
    if elements.is_long() {
        cx.view.compress_strings(true);
    }
    elements.try_for_each_batch(|batch| {
        cx.effects.instead(db, &[&[name, key], batch].concat());
        cx.view.list_push(db, key, batch, end).map(drop)
    })?;
    cx.note_grown(key);
    Ok(())
}
