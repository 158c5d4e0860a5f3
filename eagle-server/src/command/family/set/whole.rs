//! Commands on whole sets: SCARD, SMEMBERS, SSCAN.

use super::entry::is_listpack_set;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::lookup::write_text;
use crate::command::request::scan::{O_SCAN, ScanOptions, Scanned, read_cursor};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};

/// SCARD key -- returns the number of members, 0 if the key does not exist.
pub(super) const SCARD: Command = Command::new(
    "scard",
    2,
    scard,
    Docs::new("set", "1.0.0", "Count the members of a set")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::SET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn scard(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let len = cx
        .noted(cx.view.set(cx.db(), key))?
        .map_or(0, |set| set.len());
    cx.reply_integer(len as i64)
}

/// SMEMBERS key -- returns all members.
pub(super) const SMEMBERS: Command = Command::new(
    "smembers",
    2,
    smembers,
    Docs::new("set", "1.0.0", "Read a whole set")
        .complexity("O(N) for a set of N members")
        .syntax("key"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output_order"]);

fn smembers(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let set = cx.noted(cx.view.set(cx.db(), key))?;
    cx.out.set(set.map_or(0, |set| set.len() as usize));
    for member in set.iter().flat_map(|set| set.iter()) {
        write_text(cx.out, member);
    }
    Ok(Flow::Done)
}

/// SSCAN key cursor [MATCH pattern] [COUNT count] -- returns some members and the next cursor.
pub(super) const SSCAN: Command = Command::new(
    "sscan",
    -3,
    sscan,
    Docs::new("set", "2.8.0", "Walk through a set, a few members per call")
        .complexity(O_SCAN)
        .syntax("key cursor [MATCH pattern] [COUNT count]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output"]);

fn sscan(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, cursor) = (
        args.word()?,
        read_cursor(args.word()?, cx.config.dialect())?,
    );
    let mut next = 0;
    let mut members = Vec::new();
    // If the key does not exist, the options are not checked, as in Redis.
    if let Some(set) = cx.noted(cx.view.set(cx.db(), key))? {
        let options = ScanOptions::parse(args, Scanned::Set, cx.config.dialect())?;
        let mut buffer = itoa::Buffer::new();
        // As in Redis, SSCAN returns a listpack set in one reply.
        let is_whole = cursor == 0 && is_listpack_set(cx, &set);
        let count = if is_whole { usize::MAX } else { options.count };
        next = cx.scan_table(cursor, |position| {
            set.scan(position, count, &mut |member| {
                if options.matches(member.as_bytes(&mut buffer)) {
                    members.push(member);
                }
            })
        })?;
    }
    cx.out.array(2);
    cx.out.bulk_display(next);
    cx.out.array(members.len());
    members
        .iter()
        .for_each(|member| write_text(cx.out, *member));
    Ok(Flow::Done)
}
