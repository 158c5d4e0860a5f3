//! LATENCY: recorded latency spikes.

mod doctor;
mod graph;

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Command, Docs, Family, Flags, Handler, Traits};
use crate::command::request::table::{Entry, table};
use eagle_core::text::c_string::c_string;
use std::collections::HashMap;

pub const FAMILY: Family = Family {
    name: "latency",
    commands: &[&LATENCY],
};

/// LATENCY -- container.
const LATENCY: Command = Command::new(
    "latency",
    -2,
    help,
    Docs::new(
        "server",
        "2.8.13",
        "Inspect the delays that the server has measured",
    )
    .complexity("Each subcommand has its own cost"),
)
.subcommands(&[
    &DOCTOR, &GRAPH, &HELP, &HISTOGRAM, &HISTORY, &LATEST, &RESET,
])
.is(Traits::OF_SERVER);

const fn row(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs)
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE])
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ])
}

/// LATENCY LATEST -- the newest spike of each event.
const LATEST: Command = row(
    "latest",
    2,
    latest,
    Docs::new(
        "server",
        "2.8.13",
        "Show the last and the longest delay of each event",
    )
    .complexity("O(1)"),
);

fn latest(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let events = cx.node.stats.latency.events();
    cx.out.array(events.len());
    for (name, event) in events {
        let (time, latest_ms) = event.samples.last().copied().unwrap_or_default();
        let has_totals = cx.config.dialect().latency_has_totals;
        cx.out.array(if has_totals { 6 } else { 4 });
        cx.out.bulk(name);
        cx.out.integer(time as i64);
        cx.out.integer(latest_ms as i64);
        cx.out.integer(event.max_ms as i64);
        if has_totals {
            cx.out.integer(event.sum_ms as i64);
            cx.out.integer(event.count as i64);
        }
    }
    Ok(Flow::Done)
}

/// LATENCY HISTORY event -- the spikes of an event, oldest first.
const HISTORY: Command = row(
    "history",
    3,
    history,
    Docs::new(
        "server",
        "2.8.13",
        "List the recorded delays of one event, with their times",
    )
    .complexity("O(1)")
    .syntax("event"),
);

fn history(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let event = cx
        .node
        .stats
        .latency
        .event(args.word()?)
        .unwrap_or_default();
    cx.out.array(event.samples.len());
    for (time, ms) in event.samples {
        cx.out.array(2);
        cx.out.integer(time as i64);
        cx.out.integer(ms as i64);
    }
    Ok(Flow::Done)
}

/// LATENCY GRAPH event -- the spikes of an event as a graph.
const GRAPH: Command = row(
    "graph",
    3,
    graph,
    Docs::new(
        "server",
        "2.8.13",
        "Draw the recorded delays of one event as text",
    )
    .complexity("O(1)")
    .syntax("event"),
);

fn graph(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let Some(event) = cx.node.stats.latency.event(name) else {
        return Err(CommandError::quoting(&[
            b"ERR No samples available for event '",
            c_string(name),
            b"'",
        ]));
    };
    let text = graph::draw(&String::from_utf8_lossy(name), &event, cx.now_ms / 1000);
    cx.out.verbatim(b"txt", text);
    Ok(Flow::Done)
}

/// LATENCY DOCTOR -- a report on the spikes in plain text.
const DOCTOR: Command = row(
    "doctor",
    2,
    doctor,
    Docs::new(
        "server",
        "2.8.13",
        "Explain the recorded delays, and give advice",
    )
    .complexity("O(1)"),
);

fn doctor(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let text = doctor::report(&cx.node.stats.latency.events(), &cx.config.monitoring);
    cx.out.verbatim(b"txt", text);
    Ok(Flow::Done)
}

/// LATENCY RESET [event [event ...]] -- deletes the spikes of these events, or of all.
const RESET: Command = row(
    "reset",
    -2,
    reset,
    Docs::new(
        "server",
        "2.8.13",
        "Forget the delays of some events, or of all",
    )
    .complexity("O(1)")
    .syntax("[event [event ...]]"),
)
.tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]);

fn reset(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let latency = &cx.node.stats.latency;
    let forgotten: usize = match args.rest() {
        [] => latency.reset(None),
        events => events.iter().map(|event| latency.reset(Some(event))).sum(),
    };
    cx.reply_integer(forgotten as i64)
}

/// LATENCY HISTOGRAM [command [command ...]] -- the cumulative distribution of execution times.
const HISTOGRAM: Command = row(
    "histogram",
    -2,
    histogram,
    Docs::new(
        "server",
        "7.0.0",
        "Show how the run times of commands are spread",
    )
    .complexity("O(N) for N commands in the reply")
    .syntax("[command [command ...]]"),
);

fn histogram(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let mut wanted: Vec<&Entry> = Vec::new();
    if args.is_empty() {
        wanted.extend(table().entries());
    }
    for name in args.rest() {
        let Some(entry) = table().by_full_name(name) else {
            continue;
        };
        wanted.push(entry);
        wanted.extend(entry.subcommands.iter().map(|id| &table().entries()[*id]));
    }
    // Summing the buckets of a command takes long, and a request can name a command a million times.
    let mut known: HashMap<usize, (u64, Vec<(u64, u64)>)> = HashMap::new();
    wanted.retain(|entry| {
        let summary = known.entry(entry.id).or_insert_with(|| {
            let latencies = cx.node.stats.workers.latencies(entry.id);
            (latencies.total(), latencies.doublings())
        });
        summary.0 > 0
    });
    cx.out.map(wanted.len());
    for entry in wanted {
        let (calls, steps) = &known[&entry.id];
        cx.out.bulk(&entry.full_name);
        cx.out.map(2);
        cx.out.bulk("calls");
        cx.out.integer(*calls as i64);
        cx.out.bulk("histogram_usec");
        cx.out.map(steps.len());
        for (bound_us, count) in steps {
            cx.out.integer(*bound_us as i64);
            cx.out.integer(*count as i64);
        }
    }
    Ok(Flow::Done)
}

const HELP: Command = Command::new(
    "help",
    2,
    help,
    Docs::new("server", "2.8.13", "List the subcommands with their syntax").complexity("O(1)"),
)
.flags(&[Flags::LOADING, Flags::STALE]);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "DOCTOR",
        "    Explain the recorded delays, and give advice.",
        "GRAPH <event>",
        "    Draw the recorded delays of one event as text.",
        "HISTORY <event>",
        "    List the recorded delays of one event, with their times.",
        "LATEST",
        "    Show the last and the longest delay of each event.",
        "RESET [<event> ...]",
        "    Forget the delays of some events, or of all.",
        "HISTOGRAM [COMMAND ...]",
        "    Show how the run times of these commands, or of all, are spread.",
    ])
}
