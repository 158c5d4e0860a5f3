//! Combining sets: SINTER, SUNION, SDIFF, and the variants that store the result.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::lookup::write_text;
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, Handler, KeyFlags, KeySpec, Scope,
};
use eagle_base::config::special::EventClasses;
use eagle_core::store::set_algebra::{Operand, difference, intersection, union};
use eagle_core::store::{Text, Ttl};
use std::collections::HashSet;

const SOURCES_FROM_1: &[KeySpec] = &[KeySpec::range(1, -1, 1, &[KeyFlags::RO, KeyFlags::ACCESS])];
const SOURCES_FROM_2: KeySpec = KeySpec::range(2, -1, 1, &[KeyFlags::RO, KeyFlags::ACCESS]);

/// The common part of the rows for commands that return the result.
const fn replying(name: &'static str, handler: Handler, docs: Docs) -> Command {
    Command::new(name, -2, handler, docs.syntax("key [key ...]"))
        .flags(&[Flags::READONLY])
        .scope(Scope::Keys)
        .family(Categories::SET)
        .keys(SOURCES_FROM_1)
        .tips(&["nondeterministic_output_order"])
}

/// The common part of the rows for commands that store the result.
const fn storing(name: &'static str, handler: Handler, docs: Docs) -> Command {
    Command::new(name, -3, handler, docs.syntax("destination key [key ...]"))
        .flags(&[Flags::WRITE, Flags::DENYOOM])
        .family(Categories::SET)
        .keys(
            const {
                &[
                    KeySpec::index(1, &[KeyFlags::OW, KeyFlags::UPDATE]),
                    SOURCES_FROM_2,
                ]
            },
        )
}

/// SINTER key [key ...] -- returns the members that are in all sets.
pub(super) const SINTER: Command = replying(
    "sinter",
    sinter,
    Docs::new("set", "1.0.0", "List the members that all of the sets have")
        .complexity("O(K * N) for K sets, of which the smallest has N members"),
);

fn sinter(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let members = all_common(cx, args.rest())?;
    reply_members(cx, &members)
}

/// SINTERSTORE destination key [key ...] -- stores the members that are in all sets. Returns their number.
pub(super) const SINTERSTORE: Command = Command::new(
    "sinterstore",
    -3,
    sinterstore,
    Docs::new(
        "set",
        "1.0.0",
        "Save the members that all of the sets have under a key",
    )
    .complexity("O(K * N) for K sets, of which the smallest has N members")
    .syntax("destination key [key ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::SET)
.keys(&[
    KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE]),
    SOURCES_FROM_2,
]);

fn sinterstore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let target = args.word()?;
    let members = all_common(cx, args.rest())?;
    store(cx, target, &members, "sinterstore")
}

/// SUNION key [key ...] -- returns the members that are in any of the sets.
pub(super) const SUNION: Command = replying(
    "sunion",
    sunion,
    Docs::new("set", "1.0.0", "List the members that any of the sets has")
        .complexity("O(N) for N members of all sets together"),
);

fn sunion(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let members = union(&operands(cx, args.rest())?, intset_entries_max(cx));
    reply_members(cx, &members)
}

/// SUNIONSTORE destination key [key ...] -- stores the members that are in any of the sets. Returns their number.
pub(super) const SUNIONSTORE: Command = storing(
    "sunionstore",
    sunionstore,
    Docs::new(
        "set",
        "1.0.0",
        "Save the members that any of the sets has under a key",
    )
    .complexity("O(N) for N members of all sets together"),
);

fn sunionstore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let target = args.word()?;
    let members = union(&operands(cx, args.rest())?, intset_entries_max(cx));
    store(cx, target, &members, "sunionstore")
}

/// SDIFF key [key ...] -- returns the members of the first set that are in none of the others.
pub(super) const SDIFF: Command = replying(
    "sdiff",
    sdiff,
    Docs::new(
        "set",
        "1.0.0",
        "List the members that only the first of the sets has",
    )
    .complexity("At most O(N) for N members of all sets together"),
);

fn sdiff(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let members = difference(&operands(cx, args.rest())?, intset_entries_max(cx));
    reply_members(cx, &members)
}

/// SDIFFSTORE destination key [key ...] -- stores the members of the first set that are in none of the others. Returns
/// their number.
pub(super) const SDIFFSTORE: Command = storing(
    "sdiffstore",
    sdiffstore,
    Docs::new(
        "set",
        "1.0.0",
        "Save the members that only the first of the sets has under a key",
    )
    .complexity("At most O(N) for N members of all sets together"),
);

fn sdiffstore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let target = args.word()?;
    let members = difference(&operands(cx, args.rest())?, intset_entries_max(cx));
    store(cx, target, &members, "sdiffstore")
}

/// Returns the sets at `keys`, `None` for each key that does not exist.
pub(super) fn operands<'v, 'a>(
    cx: &'v Context<'a>,
    keys: &[&'v [u8]],
) -> Result<Vec<Option<Operand<'v, 'a>>>, CommandError> {
    let set = |key: &&'v [u8]| cx.noted(Operand::find(&cx.view, cx.db(), key));
    keys.iter().map(set).collect()
}

/// Looks up the sets at `keys`. A key that is given more than once appears only once in the result.
pub(super) fn distinct_operands<'v, 'a>(
    cx: &'v Context<'a>,
    keys: &[&'v [u8]],
) -> Result<Vec<Option<Operand<'v, 'a>>>, CommandError> {
    /// Up to this many keys, a linear search for duplicates is faster than a hash set.
    const SEARCHED_MAX: usize = 16;
    let (mut sets, mut seen, mut place) = (operands(cx, keys)?, HashSet::new(), 0);
    sets.retain(|_| {
        let (before, key) = (&keys[..place], keys[place]);
        place += 1;
        match keys.len() {
            ..=SEARCHED_MAX => !before.contains(&key),
            _ => seen.insert(key),
        }
    });
    Ok(sets)
}

fn all_common<'a>(cx: &Context<'a>, keys: &[&[u8]]) -> Result<Vec<Text<'a>>, CommandError> {
    let sets = distinct_operands(cx, keys)?;
    let mut members = Vec::new();
    intersection(&sets, usize::MAX, &mut |member| members.push(member));
    Ok(members)
}

fn intset_entries_max(cx: &Context<'_>) -> usize {
    cx.node.keyspace.settings().set_intset_entries_max()
}

fn reply_members(cx: &mut Context<'_>, members: &[Text<'_>]) -> Outcome {
    cx.out.set(members.len());
    members
        .iter()
        .for_each(|member| write_text(cx.out, *member));
    Ok(Flow::Done)
}

/// Replaces the value at `target` with a set of these members, or deletes the key if there are none. Replies with
/// their number.
fn store(
    cx: &mut Context<'_>,
    target: &[u8],
    members: &[Text<'_>],
    event: &'static str,
) -> Outcome {
    let db = cx.db();
    let existed = members.is_empty() && cx.view.find(db, target).is_some();
    cx.view.set_set(db, target, members, Ttl::Clear)?;
    if existed {
        cx.notify(EventClasses::GENERIC, "del", target);
    } else if !members.is_empty() {
        cx.notify(EventClasses::SET, event, target);
    }
    cx.reply_integer(members.len() as i64)
}
