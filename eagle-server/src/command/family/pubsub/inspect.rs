//! PUBSUB: lists active channels and counts subscribers.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, subcommand_syntax};
use crate::command::request::forwarding::{Forwarding, Gather};
use crate::command::request::spec::{ChannelWords, Command, Docs, Flags, Handler, help_row};
use crate::command::run::routing::wants_one_server;
use crate::session::hung_up;

/// PUBSUB -- container.
pub(super) const PUBSUB: Command = Command::new(
    "pubsub",
    -2,
    help,
    Docs::new("pubsub", "2.8.0", "Inspect channels and their subscribers")
        .complexity("Each subcommand has its own cost"),
)
.subcommands(&[
    &CHANNELS,
    &HELP,
    &NUMPAT,
    &NUMSUB,
    &SHARDCHANNELS,
    &SHARDNUMSUB,
]);

const fn row(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs).flags(&[Flags::PUBSUB, Flags::LOADING, Flags::STALE])
}

const CHANNELS: Command = row(
    "channels",
    -2,
    channels,
    Docs::new("pubsub", "2.8.0", "Name the channels that have subscribers")
        .complexity("O(N) for N channels with subscribers")
        .syntax("[pattern]"),
)
.forwarded(Forwarding::Tally(Gather::Names))
.channels(ChannelWords::PATTERNS.open());

fn channels(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    active(cx, args, false)
}

const SHARDCHANNELS: Command = row(
    "shardchannels",
    -2,
    shardchannels,
    Docs::new(
        "pubsub",
        "7.0.0",
        "Name the shard channels that have subscribers",
    )
    .complexity("O(N) for N channels with subscribers")
    .syntax("[pattern]"),
)
.forwarded(Forwarding::Tally(Gather::Names))
.channels(ChannelWords::PATTERNS.open());

fn shardchannels(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    active(cx, args, true)
}

/// Removes the subscriptions of clients that have disconnected, in case their own threads have not noticed yet.
fn forget_gone(cx: &Context<'_>) {
    let mut clients = cx.node.clients.broker.subscribers();
    clients.retain(|client| client.id != cx.session.info.id);
    for client in hung_up(&clients) {
        cx.node.forget_listener(client);
    }
}

/// The pattern of all channels in the client's namespace, if it lives in one.
fn all_own(cx: &Context<'_>) -> Option<Vec<u8>> {
    cx.session.namespace().map(|own| own.kept(b"*"))
}

fn active(cx: &mut Context<'_>, args: Args<'_>, sharded: bool) -> Outcome {
    if args.len() > 1 {
        return Err(subcommand_syntax("PUBSUB", args.argv()[1]));
    }
    forget_gone(cx);
    let own = all_own(cx);
    let pattern = args.rest().first().copied().or(own.as_deref());
    let (mut names, count) = (
        cx.node.clients.broker.active(sharded, pattern),
        shard_counter(cx),
    );
    names.retain(|name| !sharded || count(name) > 0);
    cx.out.array(names.len());
    for name in names {
        cx.out.bulk(cx.said(&name));
    }
    Ok(Flow::Done)
}

const NUMSUB: Command = row(
    "numsub",
    -2,
    numsub,
    Docs::new(
        "pubsub",
        "2.8.0",
        "Count the subscribers of each named channel",
    )
    .complexity("O(N) for N named channels")
    .syntax("[channel [channel ...]]"),
)
.forwarded(Forwarding::Tally(Gather::Counts))
.channels(ChannelWords::ALL.open());

fn numsub(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let broker = &cx.node.clients.broker;
    reply_counts(cx, args, |name| broker.listeners(name))
}

const SHARDNUMSUB: Command = row(
    "shardnumsub",
    -2,
    shardnumsub,
    Docs::new(
        "pubsub",
        "7.0.0",
        "Count the subscribers of each named shard channel",
    )
    .complexity("O(N) for N named channels")
    .syntax("[shardchannel [shardchannel ...]]"),
)
.forwarded(Forwarding::Tally(Gather::Counts))
.channels(ChannelWords::ALL.open());

fn shardnumsub(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let count = shard_counter(cx);
    reply_counts(cx, args, count)
}

/// Counts the subscribers of a shard channel. In a sum over all nodes, another node's subscription does not count: its clients do.
fn shard_counter<'n>(cx: &Context<'n>) -> impl Fn(&[u8]) -> usize + use<'n> {
    let broker = &cx.node.clients.broker;
    let is_summed = cx.session.info.is_node() || wants_one_server(&cx.config, cx.session);
    move |name| match is_summed {
        true => broker.shard_listeners_but_nodes(name),
        false => broker.shard_listeners(name),
    }
}

fn reply_counts(cx: &mut Context<'_>, args: Args<'_>, count: impl Fn(&[u8]) -> usize) -> Outcome {
    forget_gone(cx);
    let names = args.rest();
    cx.out.array(names.len() * 2);
    for name in names {
        cx.out.bulk(cx.said(name));
        cx.out.integer(count(name) as i64);
    }
    Ok(Flow::Done)
}

const NUMPAT: Command = row(
    "numpat",
    2,
    numpat,
    Docs::new(
        "pubsub",
        "2.8.0",
        "Count the different patterns that have subscribers",
    )
    .complexity("O(1)"),
)
.forwarded(Forwarding::Tally(Gather::Patterns));

fn numpat(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    forget_gone(cx);
    let broker = &cx.node.clients.broker;
    let count = match cx.session.namespace() {
        None => broker.pattern_count(),
        Some(own) => broker.patterns_below(own.prefix()),
    };
    cx.reply_integer(count as i64)
}

const HELP: Command = help_row("pubsub", "6.2.0", help);

fn help(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if args.argv().len() != 2 {
        return Err(errors::wrong_arity("pubsub|help"));
    }
    cx.reply_help(&[
        "CHANNELS [<pattern>]",
        "    Name the channels that have subscribers: all, or those that fit a glob pattern.",
        "NUMPAT",
        "    Count the different patterns that have subscribers.",
        "NUMSUB [<channel> ...]",
        "    Count the subscribers of each named channel. Those of patterns do not count.",
        "SHARDCHANNELS [<pattern>]",
        "    Do the same as CHANNELS, for shard channels.",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    Count the subscribers of each named shard channel.",
    ])
}
