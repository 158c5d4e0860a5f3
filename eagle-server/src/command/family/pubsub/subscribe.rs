//! SUBSCRIBE, UNSUBSCRIBE, and the same for patterns and shard channels.
//!
//! These commands reply with one confirmation for each channel. Confirmations are push messages, so they are sent even
//! if the client has turned replies off (CLIENT REPLY).

use crate::command::notify::deliver::follow_slots;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::permission::may_access_channel;
use crate::command::request::spec::{
    ChannelWords, Command, Docs, Flags, Handler, KeyFlags, KeySpec, Traits,
};
use crate::command::run::routing::{listen_elsewhere, scope_events};
use crate::pubsub::{Confirmation, Topic};
use crate::session::ReplyMode;
use eagle_core::resp::Writer;
use eagle_core::store::key_slot;
use std::sync::atomic::Ordering;

const FLAGS: &[Flags] = &[Flags::PUBSUB, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE];

const SHARD_CHANNELS: &[KeySpec] = &[KeySpec::range(1, -1, 1, &[KeyFlags::NOT_KEY])];

const fn row(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs).flags(FLAGS)
}

/// SUBSCRIBE channel [channel ...] -- subscribes to channels.
pub(super) const SUBSCRIBE: Command = row(
    "subscribe",
    -2,
    subscribe,
    Docs::new("pubsub", "2.0.0", "Receive the messages of some channels")
        .complexity("O(N) for N named channels")
        .syntax("channel [channel ...]"),
)
.is(Traits::AMONG_MESSAGES)
.channels(ChannelWords::ALL)
.forwarded(Forwarding::Events {
    are_patterns: false,
});

fn subscribe(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    subscribe_to(cx, Topic::Channel, args.rest())
}

/// UNSUBSCRIBE [channel ...] -- unsubscribes from these channels, or from all.
pub(super) const UNSUBSCRIBE: Command = row(
    "unsubscribe",
    -1,
    unsubscribe,
    Docs::new("pubsub", "2.0.0", "Leave some channels, or all")
        .complexity("O(N) for N subscriptions that end")
        .syntax("[channel [channel ...]]"),
)
.is(Traits::AMONG_MESSAGES)
.channels(ChannelWords::ALL.open());

fn unsubscribe(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    unsubscribe_from(cx, Topic::Channel, args.rest())
}

/// PSUBSCRIBE pattern [pattern ...] -- subscribes to all channels that match a pattern.
pub(super) const PSUBSCRIBE: Command = row(
    "psubscribe",
    -2,
    psubscribe,
    Docs::new(
        "pubsub",
        "2.0.0",
        "Receive the messages of all channels whose names fit glob patterns",
    )
    .complexity("O(N) for N named patterns")
    .syntax("<pattern ...>"),
)
.is(Traits::AMONG_MESSAGES)
.channels(ChannelWords::PATTERNS)
.forwarded(Forwarding::Events { are_patterns: true });

fn psubscribe(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    subscribe_to(cx, Topic::Pattern, args.rest())
}

/// PUNSUBSCRIBE [pattern ...] -- unsubscribes from these patterns, or from all.
pub(super) const PUNSUBSCRIBE: Command = row(
    "punsubscribe",
    -1,
    punsubscribe,
    Docs::new("pubsub", "2.0.0", "Leave some patterns, or all")
        .complexity("O(N) for N subscriptions that end")
        .syntax("[pattern [pattern ...]]"),
)
.is(Traits::AMONG_MESSAGES)
.channels(ChannelWords::PATTERNS.open());

fn punsubscribe(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    unsubscribe_from(cx, Topic::Pattern, args.rest())
}

/// SSUBSCRIBE shardchannel [shardchannel ...] -- subscribes to shard channels. Each belongs to the hash slot of its
/// name.
pub(super) const SSUBSCRIBE: Command = row(
    "ssubscribe",
    -2,
    ssubscribe,
    Docs::new(
        "pubsub",
        "7.0.0",
        "Receive the messages of some shard channels",
    )
    .complexity("O(N) for N named channels")
    .syntax("shardchannel [shardchannel ...]"),
)
.keys(SHARD_CHANNELS)
.forwarded(Forwarding::Listen)
.is(Traits::AMONG_MESSAGES)
.channels(ChannelWords::ALL);

fn ssubscribe(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if cx.session.in_exec {
        return Err(CommandError::new(
            "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client",
        ));
    }
    let channels = args.rest();
    if cx.forwards() {
        cx.session.info.follows_slots.store(true, Ordering::Relaxed);
    }
    subscribe_to(cx, Topic::ShardChannel, channels)?;
    if let Some(cluster) = &cx.node.cluster {
        // The slot may have moved to another shard after the gates checked it. Its subscribers were removed then, so
        // this client must not stay subscribed either.
        let topology = cluster.topology();
        let is_lost = |slot: u16| {
            !topology.is_my_shards(slot) && channels.iter().any(|channel| key_slot(channel) == slot)
        };
        if channels.iter().any(|channel| is_lost(key_slot(channel))) {
            follow_slots(cx.node, is_lost);
        }
    }
    Ok(Flow::Done)
}

/// SUNSUBSCRIBE [shardchannel ...] -- unsubscribes from these shard channels, or from all.
pub(super) const SUNSUBSCRIBE: Command = row(
    "sunsubscribe",
    -1,
    sunsubscribe,
    Docs::new("pubsub", "7.0.0", "Leave some shard channels, or all")
        .complexity("O(N) for N subscriptions that end")
        .syntax("[shardchannel [shardchannel ...]]"),
)
.keys(SHARD_CHANNELS)
.forwarded(Forwarding::Unlisten)
.is(Traits::AMONG_MESSAGES)
.channels(ChannelWords::ALL.open());

fn sunsubscribe(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    unsubscribe_from(cx, Topic::ShardChannel, args.rest())?;
    if cx.session.info.follows_slots.load(Ordering::Relaxed) {
        cx.node.peers.relay.look();
    }
    Ok(Flow::Done)
}

fn subscribe_to(cx: &mut Context<'_>, topic: Topic, names: &[&[u8]]) -> Outcome {
    let info = cx.session.info.clone();
    let elsewhere = scope_events(cx.node, &cx.config, cx.session, topic, names);
    for name in names {
        let count = cx.node.clients.broker.subscribe(&info, topic, name);
        confirm(cx, Confirmation::Subscribed, topic, Some(name), count);
    }
    info.subscriptions.set_subscribed();
    if !elsewhere.is_empty() {
        listen_elsewhere(cx.node, &info);
    }
    // ACL SETUSER disconnects the subscribers of a channel that the user may no longer access. A client that passed
    // the check before, but was not subscribed yet at that moment, is disconnected here.
    let (user, is_pattern) = (&cx.session.user, topic == Topic::Pattern);
    let is_allowed = |name: &&[u8]| may_access_channel(user, name, is_pattern);
    cx.session.closing |= !names.iter().all(is_allowed);
    Ok(Flow::Done)
}

fn unsubscribe_from(cx: &mut Context<'_>, topic: Topic, names: &[&[u8]]) -> Outcome {
    let info = cx.session.info.clone();
    let broker = &cx.node.clients.broker;
    let all: Vec<Box<[u8]>>;
    let names: Vec<&[u8]> = if names.is_empty() {
        all = broker.names(&info, topic);
        all.iter().map(|name| &**name).collect()
    } else {
        names.to_vec()
    };
    for name in &names {
        let count = broker.unsubscribe(&info, topic, name);
        confirm(cx, Confirmation::Unsubscribed, topic, Some(name), count);
    }
    if names.is_empty() {
        let subscriptions = &info.subscriptions;
        let count = match topic {
            Topic::Channel | Topic::Pattern => subscriptions.channels() + subscriptions.patterns(),
            Topic::ShardChannel => subscriptions.shard_channels(),
        };
        let count = count as usize;
        confirm(cx, Confirmation::Unsubscribed, topic, None, count);
    }
    info.subscriptions.set_subscribed();
    Ok(Flow::Done)
}

fn confirm(
    cx: &mut Context<'_>,
    confirmation: Confirmation,
    topic: Topic,
    name: Option<&[u8]>,
    count: usize,
) {
    let name = name.map(|name| cx.said(name));
    if cx.session.reply == ReplyMode::On {
        // Messages of a channel must come after its subscribe confirmation and before its unsubscribe confirmation.
        if matches!(confirmation, Confirmation::Unsubscribed) {
            cx.take_mail();
        }
        confirmation.write(cx.out, topic, name, count);
    } else {
        let mut out = Writer::new(cx.out.protocol());
        confirmation.write(&mut out, topic, name, count);
        cx.node.send(&cx.session.info, out.take());
    }
}
