//! MONITOR: shows a client all commands as they are run.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Command, Docs, Family, Flags, Traits};
use std::sync::atomic::Ordering;

pub const FAMILY: Family = Family {
    name: "monitor",
    commands: &[&MONITOR],
};

/// MONITOR -- sends this client all commands from now on.
const MONITOR: Command = Command::new(
    "monitor",
    1,
    monitor,
    Docs::new(
        "server",
        "1.0.0",
        "Turn this connection into a live feed of the commands that run",
    ),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE])
.is(Traits::LEAVES_NAMESPACE);

fn monitor(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    if cx.session.in_exec {
        return Err(CommandError::new(
            "ERR MONITOR isn't allowed for DENY BLOCKING client",
        ));
    }
    let info = &cx.session.info;
    if info.monitors.load(Ordering::Relaxed) {
        // Redis does not reply to a second MONITOR.
        return Ok(Flow::Done);
    }
    cx.node.clients.monitors.add(info);
    cx.reply_ok()
}
