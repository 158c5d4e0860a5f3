//! CLUSTERSCAN, from Valkey 9.1: iterates over the keys of a whole cluster, slot by slot. Any client that follows
//! redirections can use it.
//!
//! A cursor is `fingerprint-{tag}-position`:
//!
//! - The tag belongs to the next slot, so the cursor is routed like a key.
//! - The position is in the table of that slot.
//! - The fingerprint tells whether the position is valid on this node: it is derived from the order in which the
//!   node's tables keep keys. With any other fingerprint, or 0, the slot is started again.
//!
//! The cursor `0` starts the iteration, and is returned at its end. A call continues with the following slots as long
//! as this node serves them and COUNT is not reached. Valkey sends the first call to the node that serves the slot of
//! the word `0`; here every node accepts it.
//!
//! While a slot is being moved, its keys do not leave in the order of the iteration, so a key that was not visited yet
//! may end up behind the cursor. So the fingerprint of such a slot is valid only on its own node, and the next node
//! starts the slot again.

use super::{cluster, docs};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::keys::KeyRef;
use crate::command::request::keys::KeyRefs;
use crate::command::request::scan::{ScanOptions, Scanned, check_kind, slot_of_pattern};
use crate::command::request::spec::{Categories, Command, Flags, KeyFlags, KeySpec, Traits};
use eagle_cluster::Topology;
use eagle_cluster::slot_tag::slot_tag;
use eagle_core::store::{SLOTS, key_slot};
use eagle_core::text::integer;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot] -- some keys, and the next cursor.
pub(super) const CLUSTERSCAN: Command = Command::new(
    "clusterscan",
    -2,
    clusterscan,
    docs(
        "9.1.0",
        "Walk through the keys of all shards, a few per call",
        "O(COUNT) per call, so O(N) to visit N keys",
        "cursor [MATCH match-pattern] [COUNT count] [TYPE type] [SLOT slot]",
    ),
)
.flags(&[Flags::READONLY, Flags::TOUCHES_ARBITRARY_KEYS])
.family(Categories::KEYSPACE)
.keys(&[KeySpec::index(1, &[KeyFlags::NOT_KEY])])
.find_keys(routed_words)
.tips(&[
    "nondeterministic_output",
    "request_policy:special",
    "response_policy:special",
])
.is(Traits::LEAVES_NAMESPACE);

/// The cursor determines the slot, except for the first cursor.
fn routed_words(argv: &[&[u8]]) -> KeyRefs {
    let cursor = argv.get(1).and_then(|word| Cursor::parse(word));
    let is_routed = matches!(cursor, Some(Cursor::At { .. }));
    let flags = KeyFlags::NOT_KEY;
    is_routed
        .then_some(KeyRef { position: 1, flags })
        .into_iter()
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cursor<'a> {
    Start,
    At {
        slot: u16,
        fingerprint: &'a [u8],
        position: u64,
    },
}

impl<'a> Cursor<'a> {
    fn parse(word: &'a [u8]) -> Option<Cursor<'a>> {
        if word == b"0" {
            return Some(Cursor::Start);
        }
        let dash = word.iter().position(|byte| *byte == b'-')?;
        let (fingerprint, rest) = word.split_at(dash);
        let rest = rest.strip_prefix(b"-{")?;
        let brace = rest.iter().position(|byte| *byte == b'}')?;
        let position = rest[brace..].strip_prefix(b"}-")?;
        if brace == 0 || fingerprint.is_empty() || fingerprint.contains(&b'{') {
            return None;
        }
        let digits = position.iter().skip_while(|byte| **byte == b'0');
        let digits: SmallVec<u8, 20> = digits.copied().collect();
        let position = match (&digits[..], position) {
            ([], [_, ..]) => 0,
            (digits, _) => integer::parse_u64(digits)?,
        };
        Some(Cursor::At {
            slot: key_slot(word),
            fingerprint,
            position,
        })
    }
}

/// A cursor for the start of a slot, valid on every node.
fn first_of(slot: u16) -> String {
    format!("0-{{{}}}-0", slot_tag(slot))
}

/// The cursor that ends the iteration.
const END: &str = "0";

fn clusterscan(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const INVALID: CommandError = CommandError::new("ERR Invalid cursor");
    const MISMATCH: CommandError = CommandError::new("ERR Cursor slot mismatch");
    let cluster = cluster(cx)?;
    let cursor = Cursor::parse(args.word()?).ok_or(INVALID)?;
    let (words, only) = take_slot(args)?;
    let options = ScanOptions::parse(Args::new(&words, 0), Scanned::Keys, cx.config.dialect())?;
    options.kind.map_or(Ok(()), check_kind)?;
    let implied = options.pattern.and_then(slot_of_pattern);
    let (slot, fingerprint, position) = match cursor {
        Cursor::Start => {
            let next = match (only, implied) {
                (Some(only), Some(implied)) if only != implied => END.to_owned(),
                (only, implied) => first_of(only.or(implied).unwrap_or(0)),
            };
            return reply(cx, &next, &[]);
        }
        Cursor::At {
            slot,
            fingerprint,
            position,
        } => (slot, fingerprint, position),
    };
    if only.is_some_and(|only| only != slot) {
        return Err(MISMATCH);
    }
    match implied {
        Some(implied) if implied > slot && only.is_none() => {
            return reply(cx, &first_of(implied), &[]);
        }
        Some(implied) if implied != slot => return reply(cx, END, &[]),
        _ => {}
    }
    let ends_with_slot = only.is_some() || implied.is_some();
    let topology = cluster.topology();
    let own = fingerprint_of(cx, &topology, slot);
    let position = if fingerprint == own.as_bytes() {
        position
    } else {
        0
    };
    let mut found = Vec::new();
    let next = walk(cx, &options, (slot, position), ends_with_slot, &mut found);
    reply(cx, &next, &found)
}

/// Collects keys from a position in a slot on, and from the slots after it. Returns the next cursor.
fn walk<'a>(
    cx: &Context<'a>,
    options: &ScanOptions<'_>,
    (mut slot, mut position): (u16, u64),
    ends_with_slot: bool,
    found: &mut Vec<&'a [u8]>,
) -> String {
    let Some(cluster) = &cx.node.cluster else {
        return END.to_owned();
    };
    let mut left = options.count;
    loop {
        let was_mine = cluster.topology().is_my_shards(slot);
        let (mark, mut visited) = (found.len(), 0);
        let (view, db) = (&cx.view, cx.db());
        let next = view.scan_slot(db, slot, position, left, &mut |entry, is_live| {
            visited += 1;
            options.take((view, db), entry, is_live, found);
        });
        let topology = cluster.topology();
        if was_mine && !topology.is_my_shards(slot) {
            // The slot has moved meanwhile, and its keys may be deleted already.
            found.truncate(mark);
            return first_of(slot);
        }
        if let Some(position) = next {
            let fingerprint = fingerprint_of(cx, &topology, slot);
            return format!("{fingerprint}-{{{}}}-{position}", slot_tag(slot));
        }
        left = left.saturating_sub(visited);
        let Some(next) = next_slot(cx, &topology, slot).filter(|_| !ends_with_slot) else {
            return END.to_owned();
        };
        if left == 0 || !topology.is_my_shards(next) {
            return first_of(next);
        }
        (slot, position) = (next, 0);
    }
}

/// The next slot after `slot` that has keys or belongs to another node; `None` if there is none.
fn next_slot(cx: &Context<'_>, topology: &Topology, slot: u16) -> Option<u16> {
    let next = slot + 1;
    let end = SLOTS as u16;
    let filled = (next < end)
        .then(|| cx.view.next_filled(cx.db(), next))
        .flatten();
    let filled = filled.unwrap_or(end);
    let foreign = (next..filled).find(|slot| !topology.is_my_shards(*slot));
    Some(foreign.unwrap_or(filled)).filter(|slot| *slot < end)
}

/// The fingerprint for positions in `slot`: it shows whether they are valid on this node.
fn fingerprint_of(cx: &Context<'_>, topology: &Topology, slot: u16) -> String {
    let order = cx.node.keyspace.slot_order(slot);
    if !topology.is_open(slot) {
        return order.to_string();
    }
    let node = topology.node(topology.myself()).id.to_string();
    (xxh3_64_with_seed(node.as_bytes(), order) | 1).to_string()
}

type Words<'a> = SmallVec<&'a [u8], 8>;

/// Removes `SLOT slot` from the options.
fn take_slot(mut args: Args<'_>) -> Result<(Words<'_>, Option<u16>), CommandError> {
    const TWICE: CommandError = CommandError::new("ERR SLOT option can only be specified once");
    const INVALID: CommandError = CommandError::new("ERR Invalid or out of range slot");
    let (mut others, mut slot) = (Words::new(), None);
    while !args.is_empty() {
        if args.accept("SLOT") {
            let number = integer::parse_i64(args.word()?).and_then(|n| u16::try_from(n).ok());
            let number = number.filter(|number| usize::from(*number) < SLOTS);
            if slot.replace(number.ok_or(INVALID)?).is_some() {
                return Err(TWICE);
            }
        } else {
            // Every other option has one value.
            others.push(args.word()?);
            others.extend(args.word());
        }
    }
    if others.len() % 2 == 1 {
        return Err(errors::SYNTAX);
    }
    Ok((others, slot))
}

fn reply(cx: &mut Context<'_>, cursor: &str, keys: &[&[u8]]) -> Outcome {
    cx.out.array(2);
    cx.out.bulk(cursor);
    cx.out.array(keys.len());
    keys.iter().for_each(|key| cx.out.bulk(key));
    Ok(Flow::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_read() {
        assert_eq!(Cursor::parse(b"0"), Some(Cursor::Start));
        let at = |fingerprint: &'static [u8], position| {
            Some(Cursor::At {
                slot: 0,
                fingerprint,
                position,
            })
        };
        assert_eq!(Cursor::parse(b"0-{06S}-0"), at(b"0", 0));
        assert_eq!(Cursor::parse(b"17-{06S}-009"), at(b"17", 9));
        for word in [
            &b"invalid"[..],
            b"",
            b"abc-def-ghi",
            b"0-",
            b"0-{0}",
            b"0-{0}-",
            b"0-{}-0",
            b"-{0}-0",
            b"{0-{1}-0",
            b"0-{0}-x",
            b"0-{0}-99999999999999999999",
        ] {
            assert_eq!(Cursor::parse(word), None, "{}", word.escape_ascii());
        }
    }

    #[test]
    fn patterns_with_a_tag_or_without_wildcards_have_a_slot() {
        assert_eq!(slot_of_pattern(b"{06S}-*"), Some(0));
        assert_eq!(slot_of_pattern(b"a{06S}?"), Some(0));
        assert_eq!(slot_of_pattern(b"key"), Some(key_slot(b"key")));
        for pattern in [&b"*{06S}"[..], b"{*}", b"{}*", b"\\{06S}*", b"{06S"] {
            let slot = slot_of_pattern(pattern);
            let expected = (pattern == b"{06S").then(|| key_slot(pattern));
            assert_eq!(slot, expected, "{}", pattern.escape_ascii());
        }
    }
}
