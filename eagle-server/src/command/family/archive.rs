//! ARCHIVE: the requests of `eagledb archive` and `eagledb standby`.
//!
//! The archiver reads the backlog as an ordinary client. It is no replica, so no client waits for it, and only large commits are kept for it.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{
    Command, Docs, Family, Flags, KeyFlags, KeySpec, Scope, Traits, help_row,
};
use crate::command::run::archived::{run_request, run_stream, timeless};
use crate::command::service::standby;
use crate::node::Node;
use eagle_core::store::Access;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub const FAMILY: Family = Family {
    name: "archive",
    commands: &[&ARCHIVE],
};

/// The most bytes in one reply.
const READ_BYTES_MAX: i64 = 4 << 20;
const LOCK_WAIT_MAX: Duration = Duration::from_millis(20);

/// ARCHIVE -- container.
const ARCHIVE: Command = Command::new(
    "archive",
    -2,
    help,
    Docs::new(
        "server",
        "7.0.0",
        "Exchange writes and progress with an archiver or a standby",
    )
    .complexity("Each subcommand has its own cost"),
)
.subcommands(&[&APPLY, &HELP, &READ, &REPORT])
.is(Traits::LEAVES_NAMESPACE);

/// ARCHIVE READ offset|START count -- replies the replication IDs, each with its end; the offset; and the bytes from there on, or
/// null if the backlog lacks them. START is the head of the stream, where the marks are then repeated. A standby tells its head
/// only while no command has a slot, since a script may have begun before `standby-mode` was set.
const READ: Command = Command::new(
    "read",
    4,
    read,
    Docs::new("server", "7.0.0", "Read a part of the replication backlog")
        .complexity("O(N) for N bytes in the reply")
        .syntax("offset:string count:integer"),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_MULTI])
.forwarded(Forwarding::Here);

fn read(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const RANGE: CommandError = CommandError::new("ERR offset or count is out of range");
    let node = cx.node;
    let asked = match args.accept("START") {
        true => None,
        false => Some(args.integer_in(0..=i64::MAX, RANGE)? as u64),
    };
    let count = args.integer_in(0..=READ_BYTES_MAX, RANGE)? as u64;
    if !cx.thread.with_config(|config| config.archive.archive_mode) {
        return Err(CommandError::new("ERR archive-mode is off"));
    }
    if !node.keeps_stream() {
        return Err(CommandError::new(
            "TRYAGAIN This node is a replica, or has no backlog yet",
        ));
    }
    if asked.is_none()
        && node.is_standby()
        && node.keyspace.try_lock(Access::All, LOCK_WAIT_MAX).is_none()
    {
        return Err(CommandError::new("TRYAGAIN A command is still running"));
    }
    let identity = node.replication.history.identity();
    let offset = asked.unwrap_or_else(|| node.keyspace.ring_head());
    if asked.is_none() {
        node.archiving().marks.repeat();
    }
    if count > 0 {
        node.mark_idle_stream(Duration::ZERO);
    }
    let bytes = backlog(node, &mut cx.session.backlog_reader, offset, count);
    if node.replication.history.identity() != identity || !node.keeps_stream() {
        return Err(CommandError::new("TRYAGAIN The stream has changed"));
    }
    cx.out.array(3);
    cx.out.array(2 * identity.names().count());
    for (id, end) in identity.names() {
        cx.out.bulk(id);
        // A replication offset counts from 1, and the offsets here count from 0.
        cx.out.integer(i64::try_from(end - 1).unwrap_or(-1));
    }
    cx.out.integer(offset as i64);
    match bytes {
        Some(bytes) => cx.reply_bulk(&bytes),
        None => cx.reply_null(),
    }
}

/// Up to `count` bytes of the stream; `None` if the backlog does not have `offset`.
fn backlog(
    node: &Node,
    last: &mut Option<Box<eagle_core::pmem::RingReader>>,
    offset: u64,
    count: u64,
) -> Option<Vec<u8>> {
    /// No further large commit is kept for an archiver that is so far behind.
    const BEHIND_BYTES_MAX: u64 = 256 << 20;
    // An empty read fails if the stream has been replaced.
    let mut reader =
        match last.take_if(|last| last.position() == offset && last.read(&mut []).is_ok()) {
            Some(reader) => reader,
            None => Box::new(
                node.keyspace
                    .ring_polling_reader(offset, BEHIND_BYTES_MAX)?,
            ),
        };
    let len = node.keyspace.ring_head().checked_sub(offset)?.min(count);
    let mut bytes = vec![0; len as usize];
    let len = reader.read(&mut bytes).ok()?;
    bytes.truncate(len);
    *last = Some(reader);
    Some(bytes)
}

/// ARCHIVE REPORT name value [name value ...] -- stores figures for INFO, the metrics and the health report.
const REPORT: Command = Command::new(
    "report",
    -4,
    report,
    Docs::new(
        "server",
        "7.0.0",
        "Report the progress of an archive or a standby",
    )
    .complexity("O(1)")
    .syntax("figure=<name:string value:integer> [figure=<name:string value:integer> ...]"),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE])
.forwarded(Forwarding::Here);

fn report(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const RANGE: CommandError = CommandError::new("ERR value is out of range");
    let archiving = cx.node.archiving();
    let mut report = archiving.report.lock();
    let before = *report;
    while !args.is_empty() {
        let name = args.word()?;
        let value = args.integer_in(0..=i64::MAX, RANGE)? as u64;
        match name {
            b"archived" => report.archived_ms = value,
            b"idle-until" => report.idle_until_ms = value,
            b"interval" => report.interval_ms = value,
            b"id" => report.id = value,
            b"segment" => report.segment = value,
            b"has-snapshot" => report.has_snapshot = value != 0,
            b"next" => report.next_ms = value,
            b"gaps" => report.gaps = value,
            b"gap-end" => report.gap_end_ms = value,
            b"damaged" => report.is_damaged = value != 0,
            b"snapshot-failed" => report.has_snapshot_failed = value != 0,
            b"stopped" => report.is_stopped = value != 0,
            b"applied" => report.applied_ms = value,
            b"delay" => report.delay_ms = value,
            b"reloading" => archiving.is_reloading.store(value != 0, Ordering::Relaxed),
            // A later version may report more.
            _ => {}
        }
    }
    if (report.archived_ms, report.idle_until_ms) != (before.archived_ms, before.idle_until_ms) {
        report.archived_at = Some(Instant::now());
    }
    if report.applied_ms != before.applied_ms {
        report.applied_at = Some(Instant::now());
    }
    drop(report);
    cx.reply_ok()
}

/// ARCHIVE APPLY key expected new requests -- if the string `key` of database 0 is `expected`, runs the encoded requests and sets
/// it to `new`, all or nothing. An empty string stands for a missing key. Replies the key's value afterwards.
/// As for a replica, `maxmemory` does not apply: the source has evicted already.
const APPLY: Command = Command::new(
    "apply",
    6,
    apply,
    Docs::new("server", "7.0.0", "Apply archived writes to a standby")
        .complexity("Depends on the writes")
        .syntax("key expected:string new:string requests:string"),
)
.flags(&[
    Flags::WRITE,
    Flags::ADMIN,
    Flags::NOSCRIPT,
    Flags::NO_MULTI,
    Flags::SKIP_SLOWLOG,
])
.keys(&[KeySpec::index(2, &[KeyFlags::RW, KeyFlags::UPDATE])])
.is(Traits::FEEDS_STANDBY)
.scope(Scope::All);

fn apply(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let &[key, expected, new, requests] = args.rest() else {
        return Err(errors::SYNTAX);
    };
    if !cx.node.is_standby() {
        return Err(CommandError::new("ERR standby-mode is off"));
    }
    let present = cx.view.string(0, key)?.map(|value| value.into_vec());
    let present = present.unwrap_or_default();
    if standby::is_position_outdated(cx.node, key, &present) {
        return Err(CommandError::new(
            "TRYAGAIN standby-mode has been off, and the position is about to be deleted",
        ));
    }
    if present != expected {
        return cx.reply_bulk(&present);
    }
    timeless(cx, |cx| {
        // The key is absent while the requests run, so that SWAPDB does not move it.
        run_request(cx, &[b"SELECT", b"0"])?;
        run_request(cx, &[b"DEL", key])?;
        run_stream(cx, requests)?;
        if !new.is_empty() && cx.again.is_none() {
            run_request(cx, &[b"SELECT", b"0"])?;
            run_request(cx, &[b"SET", key, new])?;
        }
        Ok(())
    })?;
    cx.reply_bulk(new)
}

/// ARCHIVE HELP -- lists the subcommands.
const HELP: Command = help_row("server", "7.0.0", help);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "APPLY <key> <expected> <new> <requests>",
        "    On a standby: run the requests and set the key, if it has the expected value.",
        "READ (<offset>|START) <count>",
        "    Return the replication IDs and up to <count> bytes of the backlog.",
        "REPORT <name> <value> [<name> <value> ...]",
        "    Store the progress of an archive or a standby, for INFO archive.",
    ])
}
