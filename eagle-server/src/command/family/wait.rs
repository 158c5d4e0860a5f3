//! WAIT and WAITAOF: wait until the writes of this connection are at replicas, or in synced append-only files.

use crate::command::request::args::Args;
use crate::command::request::blocking::wait_refusal;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Categories, Command, Docs, Family, Flags};
use crate::command::service::confirmation::{Wanted, wait_on_replica};
use crate::command::service::replication::primary;
use crate::node::{Node, Thread};
use std::pin::pin;

pub const FAMILY: Family = Family {
    name: "wait",
    commands: &[&WAIT, &WAITAOF],
};

/// WAIT numreplicas timeout -- waits until this many replicas have acknowledged the connection's writes, or until the
/// timeout. Returns how many have.
const WAIT: Command = Command::new(
    "wait",
    3,
    wait,
    Docs::new(
        "generic",
        "3.0.0",
        "Block until enough replicas have confirmed this connection's writes",
    )
    .complexity("O(1)")
    .syntax("numreplicas:integer timeout:integer"),
)
.flags(&[Flags::NOSCRIPT])
.family(Categories::CONNECTION)
.tips(&["request_policy:all_shards", "response_policy:agg_min"])
.forwarded(Forwarding::Confirm);

fn wait(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    // Before the arguments are looked at, unlike in WAITAOF.
    if cx.node.replication.following.is_replica() {
        return Err(wait_on_replica(cx.node));
    }
    confirm(cx, args)
}

/// WAITAOF numlocal numreplicas timeout -- waits until the connection's writes are in the synced append-only files of this
/// node (if `numlocal` is 1) and of so many replicas, or until the timeout. Returns both numbers as they are then.
const WAITAOF: Command = Command::new(
    "waitaof",
    4,
    confirm,
    Docs::new(
        "generic",
        "7.2.0",
        "Block until this connection's writes are on disk, here or at replicas",
    )
    .complexity("O(1)")
    .syntax("numlocal:integer numreplicas:integer timeout:integer"),
)
.flags(&[Flags::BLOCKING])
.family(Categories::CONNECTION)
.tips(&["request_policy:all_shards", "response_policy:agg_min"])
.forwarded(Forwarding::Confirm);

fn confirm(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (wanted, timeout) = Wanted::parse(args.rest(), cx.now_ms)?;
    if let Some(error) = wanted.refusal(cx.node) {
        return Err(error);
    }
    let written = cx.session.written;
    let reached = wanted.reached(cx.node, written);
    if wanted.is_met_by(reached) || cx.session.in_exec || cx.session.in_script {
        if let Wanted::Synced { .. } = wanted {
            cx.out.array(2);
            cx.out.integer(reached.local.into());
        }
        return cx.reply_integer(reached.replicas);
    }
    if reached.replicas < wanted.replicas() {
        primary::ask_for_acks(cx.node, written);
    }
    let (info, unblocked) = (cx.session.info.clone(), cx.session.info.begin_wait());
    if let Some(error) = wanted.refusal(cx.node) {
        // The role has changed since the first look, and so perhaps before anybody could end the wait.
        return Err(error);
    }
    let thread = cx.thread.clone();
    Ok(Flow::Later(Box::pin(async move {
        let expired = async {
            match timeout {
                None => std::future::pending().await,
                Some(timeout) => tokio::time::sleep(timeout).await,
            }
        };
        let refusal = tokio::select! {
            ended = unblocked => ended.ok().and_then(|why| wait_refusal(&thread, &info, why)),
            outcome = until_met(&thread.node, wanted, written) => outcome.err().map(|error| error_reply(&thread, &error)),
            () = expired => None,
        };
        refusal.unwrap_or_else(|| wanted.reply(wanted.reached(&thread.node, written)))
    })))
}

/// Completes when the stream is where it is wanted, as far as `position`, or can no longer get there.
async fn until_met(node: &Node, wanted: Wanted, position: u64) -> Result<(), CommandError> {
    loop {
        let mut acknowledged = pin!(node.replication.replicas.acknowledged.notified());
        let mut synced = pin!(node.files.append_log.on_disk.changed.notified());
        // From here on no notification is missed, so it is safe to look.
        acknowledged.as_mut().enable();
        synced.as_mut().enable();
        if let Some(error) = wanted.lack_of_files(node) {
            return Err(error);
        }
        if wanted.is_met_by(wanted.reached(node, position)) {
            return Ok(());
        }
        tokio::select! {
            () = acknowledged => {}
            () = synced => {}
        }
    }
}

/// Counts an error, and returns it as a reply.
fn error_reply(thread: &Thread, error: &CommandError) -> Vec<u8> {
    thread.stats.error_replies.add(1);
    thread.node.stats.errors.record(error.code());
    format!("-{}\r\n", error.text()).into_bytes()
}
