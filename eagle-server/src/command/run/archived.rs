//! Running a piece of another server's replication stream, inside the view of an ARCHIVE APPLY.
//!
//! Requests with keys run as those of a primary do: nothing expires for them, and no limit of clients applies. Their effects go into
//! this node's own stream. In a cluster, requests without keys run as a client's do, so that new indexes spread to all nodes.

use super::nested::{self, Caller};
use crate::command::request::Request;
use crate::command::request::args::parse_integer;
use crate::command::request::context::Context;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::Flags;
use crate::command::request::table::{Lookup, table};
use crate::session::Origin;
use eagle_base::propagation::parse_request;
use eagle_core::resp::{Ahead, Limits};
use eagle_core::store::{HashedKeys, Intent, PREFETCH_MAX};
use smallvec::SmallVec;
use std::sync::atomic::Ordering;

/// Calls `work` in the state that [`run_request`] needs.
pub(in crate::command) fn timeless<T>(
    cx: &mut Context<'_>,
    work: impl FnOnce(&mut Context<'_>) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let clock_ms = &cx.node.keyspace.settings().timeless_clock_ms;
    clock_ms.store(cx.now_ms, Ordering::Relaxed);
    cx.view.set_now_ms(0);
    let outcome = nested::enclose(cx, Caller::Archive, work);
    cx.view.set_now_ms(cx.now_ms);
    outcome
}

/// Runs the writes among these encoded requests, up to the first that fails.
pub(in crate::command) fn run_stream(
    cx: &mut Context<'_>,
    mut stream: &[u8],
) -> Result<(), CommandError> {
    let mut ahead = Ahead::default();
    while !stream.is_empty() && cx.again.is_none() {
        if ahead.is_empty() && ahead.find(stream, PREFETCH_MAX, &Limits::REPLICATION) > 1 {
            let (keyspace, known) = (&cx.node.keyspace, &mut HashedKeys::default());
            // Nearly all writes name their key first.
            let keys = ahead.keys(stream, |_| (1, None));
            keyspace.prefetch_for(Intent::Change, &keyspace.pin(), cx.db(), keys, known);
        }
        let (argv, len): (SmallVec<&[u8], 16>, usize) = match ahead.take() {
            Some(len) => (ahead.argv(stream).iter().collect(), len),
            // Long requests are not found ahead.
            None => {
                parse_request(stream).map_or((SmallVec::new(), 0), |(argv, len)| (argv.into(), len))
            }
        };
        if argv.is_empty() {
            return Err(CommandError::new("ERR The requests are damaged"));
        }
        run_request(cx, &argv)?;
        stream = &stream[len..];
    }
    Ok(())
}

/// Runs a write or a SELECT, and skips any other known request.
pub(in crate::command) fn run_request(
    cx: &mut Context<'_>,
    argv: &[&[u8]],
) -> Result<(), CommandError> {
    let Lookup::Found(entry) = table().lookup_written(argv) else {
        return Err(errors::unknown_command(&argv[..1]));
    };
    if !entry.command.accepts(argv.len()) {
        return Err(errors::wrong_arity(&entry.full_name));
    }
    if argv[0].eq_ignore_ascii_case(b"select") {
        let db = cx.parse_db(i32::try_from(parse_integer(argv[1])?).unwrap_or(-1))?;
        cx.session.select(db);
        return Ok(());
    }
    if !entry.has(Flags::WRITE) || entry.has(Flags::ADMIN) {
        return Ok(());
    }
    let request = Request::with_key(entry, argv, None);
    if let Some(cluster) = &cx.node.cluster {
        let topology = cx.thread.topology(cluster);
        if let Some(key) = request.keys().find(|key| !topology.is_mine(key.slot)) {
            return Err(CommandError::owned(format!(
                "TRYAGAIN Slot {} is not served by this node",
                key.slot
            )));
        }
    }
    let reply_at = cx.out.mark();
    let origin = match cx.node.cluster.is_some() && !request.has_keys() {
        true => Origin::Client,
        false => Origin::Primary,
    };
    let outer = cx.origin();
    cx.session.origin = origin;
    nested::call(cx, Caller::Archive, &request);
    cx.session.origin = outer;
    let error = cx.out.since(reply_at).strip_prefix(b"-");
    let error = error.map(|error| errors::one_line(error.trim_ascii_end()));
    cx.out.truncate(reply_at);
    error.map_or(Ok(()), |error| {
        let name = &entry.full_name;
        // The write has succeeded at its source. Unless it lacks room here, the data differ.
        Err(CommandError::owned(match error.starts_with("OOM") {
            true => error,
            false => format!("DIVERGED '{name}' has failed: {error}"),
        }))
    })
}
