//! PUBLISH and SPUBLISH.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{ChannelWords, Command, Docs, Flags, KeyFlags, KeySpec};

const FLAGS: &[Flags] = &[
    Flags::PUBSUB,
    Flags::LOADING,
    Flags::STALE,
    Flags::FAST,
    Flags::MAY_REPLICATE,
];

/// PUBLISH channel message -- sends a message to all subscribers. Returns how many of this node's clients received it.
pub(super) const PUBLISH: Command = Command::new(
    "publish",
    3,
    publish,
    Docs::new(
        "pubsub",
        "2.0.0",
        "Send a message to a channel's subscribers, on all nodes",
    )
    .complexity("O(R + P) for R receivers and P patterns that share plain text with the channel")
    .syntax("channel message"),
)
.flags(FLAGS)
.forwarded(Forwarding::Anywhere)
.channels(ChannelWords::FIRST);

fn publish(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    publish_as(cx, args, false)
}

/// SPUBLISH shardchannel message -- sends a message to all subscribers of a shard channel.
pub(super) const SPUBLISH: Command = Command::new(
    "spublish",
    3,
    spublish,
    Docs::new(
        "pubsub",
        "7.0.0",
        "Send a message to a shard channel's subscribers, within its shard",
    )
    .complexity("O(R) for R receivers")
    .syntax("shardchannel message"),
)
.flags(FLAGS)
.keys(&[KeySpec::index(1, &[KeyFlags::NOT_KEY])])
.channels(ChannelWords::FIRST);

fn spublish(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    publish_as(cx, args, true)
}

fn publish_as(cx: &mut Context<'_>, mut args: Args<'_>, sharded: bool) -> Outcome {
    let (channel, message) = (args.word()?, args.word()?);
    let receivers = cx.publish(channel, message, sharded);
    if cx.node.cluster.is_none() {
        // Subscribers may also be connected to replicas. In a cluster, the cluster bus delivers the message to them
        // instead.
        let word: &[u8] = if sharded { b"SPUBLISH" } else { b"PUBLISH" };
        cx.effects.instead(cx.db(), &[word, channel, message]);
    }
    cx.reply_integer(receivers as i64)
}
