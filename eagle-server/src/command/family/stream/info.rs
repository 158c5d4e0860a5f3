//! XINFO: describes streams, groups and consumers.

use super::consumer::{owner_and_time, shown_consumers};
use super::{idempotent, no_group, reply};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, subcommand_syntax};
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope, help_row,
};
use eagle_base::config::Differences;
use eagle_core::resp::Writer;
use eagle_core::store::{GroupRef, RELEASED, StreamId, StreamRef};

/// XINFO -- container.
pub(super) const XINFO: Command = Command::new(
    "xinfo",
    -2,
    help,
    Docs::new(
        "stream",
        "5.0.0",
        "Inspect a stream, its groups and their consumers",
    )
    .complexity("Each subcommand has its own cost"),
)
.subcommands(&[&CONSUMERS, &GROUPS, &HELP, &STREAM]);

/// XINFO CONSUMERS key group -- lists the consumers of a group.
const CONSUMERS: Command = Command::new(
    "consumers",
    4,
    consumers,
    Docs::new("stream", "5.0.0", "Describe each consumer of a group")
        .complexity("O(N log N) for N consumers")
        .syntax("key groupname"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::STREAM)
.keys(&[KeySpec::index(2, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output"]);

fn consumers(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, name) = (args.word()?, args.word()?);
    let stream = cx.noted(cx.view.stream(cx.db(), key))?;
    let stream = stream.ok_or(errors::NO_SUCH_KEY)?;
    let group = stream.group(name).ok_or_else(|| no_group(key, name))?;
    let (out, consumers) = (&mut *cx.out, shown_consumers(&group));
    let shows_activity = cx.config.dialect().shows_consumer_activity;
    let since = |at_ms: u64| (cx.now_ms as i64).wrapping_sub(at_ms as i64).max(0);
    out.array(consumers.len());
    for consumer in consumers {
        out.map(3 + usize::from(shows_activity));
        out.bulk("name");
        out.bulk(consumer.name());
        out.bulk("pending");
        out.integer(consumer.pending_len() as i64);
        out.bulk("idle");
        out.integer(since(consumer.seen_ms()));
        if shows_activity {
            out.bulk("inactive");
            out.integer(consumer.active_ms().map_or(-1, since));
        }
    }
    Ok(Flow::Done)
}

/// XINFO GROUPS key -- lists the groups of a stream.
const GROUPS: Command = Command::new(
    "groups",
    3,
    groups,
    Docs::new("stream", "5.0.0", "Describe each group of a stream")
        .complexity("O(N log N) for N groups")
        .syntax("key")
        .history(&[("7.0.0", "The reply has `lag` and `entries-read`.")]),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::STREAM)
.keys(&[KeySpec::index(2, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn groups(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let stream = cx.noted(cx.view.stream(cx.db(), key))?;
    let stream = stream.ok_or(errors::NO_SUCH_KEY)?;
    let (out, groups) = (&mut *cx.out, stream.groups());
    out.array(groups.len());
    for group in groups {
        out.map(6);
        out.bulk("name");
        out.bulk(group.name());
        out.bulk("consumers");
        let hidden = u64::from(group.consumer(RELEASED).is_some());
        out.integer((group.consumer_count() - hidden) as i64);
        out.bulk("pending");
        out.integer(group.pending_len() as i64);
        progress(out, &stream, &group, cx.config.dialect());
    }
    Ok(Flow::Done)
}

/// Writes how far a group has read.
fn progress(out: &mut Writer, stream: &StreamRef<'_>, group: &GroupRef<'_>, dialect: &Differences) {
    let lag = match dialect.lag_counts_trimmed {
        true => group.lag_with_trimmed(stream),
        false => group.lag(stream),
    };
    out.bulk("last-delivered-id");
    reply::id(out, group.last_id());
    for (name, figure) in [
        ("entries-read", group.entries_read().map(|read| read as i64)),
        ("lag", lag),
    ] {
        out.bulk(name);
        match figure {
            Some(figure) => out.integer(figure),
            None => out.null(),
        }
    }
}

/// XINFO STREAM key [FULL [COUNT count]] -- describes a stream; with FULL, also its groups and some entries.
const STREAM: Command = Command::new(
    "stream",
    -3,
    stream,
    Docs::new(
        "stream",
        "5.0.0",
        "Show the counters of a stream, and its first and last entries",
    )
    .complexity("O(log N) for a stream of N entries; with FULL, also the size of the reply")
    .syntax("key [FULL full=<[COUNT count]>]")
    .history(&[
        ("6.0.0", "Takes `FULL`."),
        (
            "7.0.0",
            "The reply has `entries-added`, `entries-read`, `lag`, `max-deleted-entry-id` and \
    `recorded-first-entry-id`.",
        ),
    ]),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::STREAM)
.keys(&[KeySpec::index(2, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn stream(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    /// How many entries are shown by default.
    const COUNT_DEFAULT: usize = 10;
    let key = args.word()?;
    let stream = cx.noted(cx.view.stream(cx.db(), key))?;
    let stream = stream.ok_or(errors::NO_SUCH_KEY)?;
    let options = args.len();
    let mut full = None;
    if options > 0 {
        let syntax = subcommand_syntax("XINFO", args.argv()[1]);
        let is_full = (options == 1 || options == 3) && args.accept("full");
        if !is_full || options == 3 && !args.accept("count") {
            return Err(syntax);
        }
        full = Some(match args.peek() {
            None => COUNT_DEFAULT,
            Some(count) => usize::try_from(parse_integer(count)?).unwrap_or(COUNT_DEFAULT),
        });
    }
    let (dialect, producers) = (cx.node.dialect(), stream.producers());
    let figures = (dialect.stream_info_has_all_counts || producers.is_some())
        .then(|| idempotent::figures(cx, producers.as_ref()));
    let out = &mut *cx.out;
    let figures = figures.as_ref().map_or(&[][..], |figures| figures);
    out.map(figures.len() + if full.is_some() { 9 } else { 10 });
    out.bulk("length");
    out.integer(stream.len() as i64);
    out.bulk("radix-tree-keys");
    out.integer(stream.node_count() as i64);
    out.bulk("radix-tree-nodes");
    let ids: Vec<[u8; 16]> = stream.node_ids().map(|id| id.to_be_bytes()).collect();
    out.integer(radix_nodes(&ids, 0) as i64);
    for (name, id) in [
        ("last-generated-id", stream.last_id()),
        ("max-deleted-entry-id", stream.max_deleted_id()),
    ] {
        out.bulk(name);
        reply::id(out, id);
    }
    out.bulk("entries-added");
    out.integer(stream.entries_added() as i64);
    out.bulk("recorded-first-entry-id");
    reply::id(out, stream.first_id());
    for (name, figure) in figures {
        out.bulk(name);
        out.integer(*figure as i64);
    }
    match full {
        None => {
            out.bulk("groups");
            out.integer(stream.group_count() as i64);
            for (name, id) in [
                ("first-entry", stream.first_entry_id()),
                ("last-entry", stream.last_entry_id()),
            ] {
                out.bulk(name);
                match id.and_then(|id| stream.get(id)) {
                    Some(entry) => reply::entry(out, &entry),
                    None => out.null(),
                }
            }
        }
        Some(count) => {
            let count = if count == 0 { usize::MAX } else { count };
            out.bulk("entries");
            reply::range(out, &stream, StreamId::MIN..=StreamId::MAX, count, false);
            out.bulk("groups");
            let groups = stream.groups();
            out.array(groups.len());
            for group in &groups {
                full_group(out, &stream, group, count, dialect);
            }
        }
    }
    Ok(Flow::Done)
}

/// Writes a group with its consumers, and at most `count` pending entries of each.
fn full_group(
    out: &mut Writer,
    stream: &StreamRef<'_>,
    group: &GroupRef<'_>,
    count: usize,
    dialect: &Differences,
) {
    out.map(7 + usize::from(dialect.stream_info_has_all_counts));
    out.bulk("name");
    out.bulk(group.name());
    progress(out, stream, group, dialect);
    out.bulk("pel-count");
    out.integer(group.pending_len() as i64);
    if dialect.stream_info_has_all_counts {
        out.bulk("nacked-count");
        let released = group.consumer(RELEASED);
        out.integer(released.map_or(0, |all| all.pending_len() as i64));
    }
    out.bulk("pending");
    let header = out.deferred();
    let mut shown = 0;
    for pending in group.pending_from(StreamId::MIN).take(count) {
        out.array(4);
        reply::id(out, pending.id);
        let (owner, delivered_ms) = owner_and_time(&pending);
        out.bulk(owner);
        out.integer(delivered_ms as i64);
        out.integer(pending.deliveries as i64);
        shown += 1;
    }
    out.finish_array(header, shown);
    out.bulk("consumers");
    let consumers = shown_consumers(group);
    out.array(consumers.len());
    for consumer in consumers {
        out.map(4 + usize::from(dialect.shows_consumer_activity));
        out.bulk("name");
        out.bulk(consumer.name());
        out.bulk("seen-time");
        out.integer(consumer.seen_ms() as i64);
        if dialect.shows_consumer_activity {
            out.bulk("active-time");
            out.integer(consumer.active_ms().map_or(-1, |at_ms| at_ms as i64));
        }
        out.bulk("pel-count");
        out.integer(consumer.pending_len() as i64);
        out.bulk("pending");
        let header = out.deferred();
        let mut shown = 0;
        for pending in consumer.pending_from(StreamId::MIN).take(count) {
            out.array(3);
            reply::id(out, pending.id);
            out.integer(pending.delivered_ms as i64);
            out.integer(pending.deliveries as i64);
            shown += 1;
        }
        out.finish_array(header, shown);
    }
}

/// Returns how many nodes a compressed radix tree with these keys has. Redis stores a stream in such a tree and
/// reports this number. The keys are sorted, and their first `depth` bytes are the same.
fn radix_nodes(keys: &[[u8; 16]], depth: usize) -> usize {
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
        return 1;
    };
    let rest = (&first[depth..], &last[depth..]);
    let shared = rest
        .0
        .iter()
        .zip(rest.1)
        .take_while(|(a, b)| a == b)
        .count();
    let branch = depth + shared;
    let own = usize::from(shared > 0);
    if branch == first.len() {
        // The end of a key is a separate node.
        return own + 1;
    }
    let children = keys.chunk_by(|a, b| a[branch] == b[branch]);
    let below: usize = children.map(|keys| radix_nodes(keys, branch + 1)).sum();
    own + 1 + below
}

const HELP: Command = help_row("stream", "5.0.0", help).family(Categories::STREAM);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "CONSUMERS <key> <groupname>",
        "    Describe each consumer of a group.",
        "GROUPS <key>",
        "    Describe each group of a stream.",
        "STREAM <key> [FULL [COUNT <count>]",
        "    Show the counters of a stream, and its first and last entries.",
        "    FULL lists its entries, groups and consumers.",
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_radix_tree_has_a_node_for_each_shared_run_and_each_branch() {
        let nodes = |ids: &[(u64, u64)]| {
            let keys: Vec<_> = ids
                .iter()
                .map(|&(ms, seq)| StreamId::new(ms, seq).to_be_bytes())
                .collect();
            radix_nodes(&keys, 0)
        };
        assert_eq!(nodes(&[]), 1);
        assert_eq!(nodes(&[(1, 1)]), 2);
        // A node for the shared bytes, one for the branch, and two for each key: its remaining bytes and its end.
        assert_eq!(nodes(&[(1, 0), (2, 0)]), 6);
        // The keys differ only in the last byte, so the ends follow the branch directly.
        assert_eq!(nodes(&[(1, 1), (1, 2)]), 4);
    }
}
