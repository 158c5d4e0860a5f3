//! Replies that come after the handler has returned.

use crate::command::notify::account::LateAccount;
use crate::command::request::context::{Context, Flow, Outcome, reply_error};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::Flags;
use crate::command::service::search::{peers, shared, spreading};
use crate::node::Thread;
use crate::session::has_hung_up;
use eagle_core::resp::{Protocol, Writer};
use serde::Serialize;
use std::rc::Rc;
use std::time::Duration;

pub(super) const OK: &[u8] = b"+OK\r\n";

const HUNG_UP: CommandError =
    CommandError::new("ERR The query was ended because the client has closed its connection");

/// Replies the result of `work`. The client's next request runs after it.
pub(super) fn later(
    cx: &Context<'_>,
    argv: &[&[u8]],
    work: impl AsyncFnOnce(Rc<Thread>) -> Result<Vec<u8>, CommandError> + 'static,
) -> Outcome {
    if !cx.may_block {
        return Err(CommandError::owned(format!(
            "ERR '{}' needs other nodes, so it is not allowed in a transaction or a script",
            cx.entry.full_name
        )));
    }
    let (thread, account) = (cx.thread.clone(), LateAccount::begin(cx, argv));
    Ok(Flow::Later(Box::pin(async move {
        let outcome = work(thread.clone()).await;
        account.end(&thread, outcome.is_err());
        outcome.unwrap_or_else(|error| {
            let mut out = Writer::new(Protocol::Resp2);
            reply_error(&thread, &mut out, &error);
            out.take().into()
        })
    })))
}

/// Like [`later`], but the work of a command that only reads ends when its client closes the connection.
pub(super) fn while_connected(
    cx: &Context<'_>,
    argv: &[&[u8]],
    work: impl AsyncFnOnce(Rc<Thread>) -> Result<Vec<u8>, CommandError> + 'static,
) -> Outcome {
    /// A client that has closed only its sending side still gets the reply of a shorter query.
    const PERIOD: Duration = Duration::from_millis(500);
    let client = cx.session.info.clone();
    let only_reads = !cx.entry.has(Flags::WRITE);
    let hangup = async move {
        tokio::time::sleep(PERIOD).await;
        while !has_hung_up(&client) {
            tokio::time::sleep(PERIOD).await;
        }
    };
    later(cx, argv, async move |thread| {
        tokio::select! {
            biased;
            reply = work(thread) => reply,
            () = hangup, if only_reads => Err(HUNG_UP),
        }
    })
}

/// The reply to another node.
pub(super) fn for_node(message: &impl Serialize) -> Vec<u8> {
    let mut out = Writer::new(Protocol::Resp2);
    out.bulk(peers::pack(message));
    out.take().into()
}

/// Ends a command that has recorded `entries` for the cluster. `reply` replies OK, and that is sent when all nodes have them.
/// After a transaction they spread in the background.
pub(in crate::command::family) fn spread_after(
    cx: &mut Context<'_>,
    argv: &[&[u8]],
    entries: Vec<u8>,
    reply: impl FnOnce(&mut Context<'_>) -> Outcome,
) -> Outcome {
    if entries.is_empty() {
        return reply(cx);
    }
    if !cx.may_block {
        return match shared::store(cx.node) {
            Ok(()) => reply(cx),
            Err(error) => cx.fail_late(&error),
        };
    }
    let mark = cx.out.mark();
    let flow = reply(cx)?;
    cx.out.truncate(mark);
    later(cx, argv, async move |thread| {
        let own = async {
            if let Flow::Later(work) = flow {
                work.await;
            }
        };
        let (spread, ()) = tokio::join!(spreading::spread(&thread, &entries), own);
        spread.map(|()| OK.to_vec())
    })
}
