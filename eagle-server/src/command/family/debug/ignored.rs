//! Switches for inner parts of Redis and Valkey that EagleDB does not have. Their suites turn them around tests that are about
//! something else, so they are accepted, and change nothing.

use super::{Subcommand, refusal, subcommand};
use crate::command::request::context::{Context, Outcome};

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    switch(
        "CLIENT-ENFORCE-REPLY-LIST",
        &[
            "CLIENT-ENFORCE-REPLY-LIST <0|1>",
            "    Ignored: all replies of a client go through one kind of buffer.",
        ],
    ),
    switch(
        "DICT-RESIZING",
        &[
            "DICT-RESIZING <0|1>",
            "    Ignored: a table grows by a segment at a time, and is never rehashed whole.",
        ],
    ),
    switch(
        "FORCE-FREE-PRIMARY-ASYNC",
        &[
            "FORCE-FREE-PRIMARY-ASYNC <0|1>",
            "    Ignored: the link to a primary is always closed by its own thread.",
        ],
    ),
    switch(
        "HASHTABLE-CAN-ABORT-SHRINK",
        &[
            "HASHTABLE-CAN-ABORT-SHRINK <0|1>",
            "    Ignored: no table is ever half shrunk.",
        ],
    ),
    subcommand(
        "INTERNAL_SECRET",
        (0, 0),
        |cx, _| cx.reply_integer(0),
        &[
            "INTERNAL_SECRET",
            "    Always 0: nodes have no secret for internal connections, as those of Redis 8 do.",
        ],
    ),
    subcommand(
        "REPLYBUFFER",
        (2, 2),
        replybuffer,
        &[
            "REPLYBUFFER (PEAK-RESET-TIME|RESIZING) <value>",
            "    Checked and ignored: reply buffers are not resized.",
        ],
    ),
];

const fn switch(name: &'static str, help: &'static [&'static str]) -> Subcommand {
    subcommand(name, (1, 1), |cx, _| cx.reply_ok(), help)
}

fn replybuffer(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let is = |name: &str| words[1].eq_ignore_ascii_case(name.as_bytes());
    if is("resizing") || is("peak-reset-time") {
        cx.reply_ok()
    } else {
        Err(refusal(words[0]))
    }
}
