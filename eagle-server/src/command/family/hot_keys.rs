//! HOTKEYS: finds the keys whose commands take the most time or bytes on this node.

use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Command, Docs, Family, Flags, Traits};
use crate::session::{HotKeysRun, HotKeysTerms, Metric};
use eagle_cluster::{SLOT_COUNT, SlotSet};
use eagle_core::resp::Writer;

pub const FAMILY: Family = Family {
    name: "hotkeys",
    commands: &[&HOTKEYS],
};

const ADMIN: &[Flags] = &[Flags::ADMIN, Flags::NOSCRIPT];
const TO_ONE_NODE: &[&str] = &["request_policy:special"];

const fn docs(summary: &'static str, complexity: &'static str) -> Docs {
    Docs::new("server", "8.6.0", summary).complexity(complexity)
}

/// HOTKEYS -- container.
const HOTKEYS: Command = Command::new(
    "hotkeys",
    -2,
    help,
    docs(
        "Find the keys that take the most time or bytes",
        "Each subcommand has its own cost",
    ),
)
.subcommands(&[&GET, &HELP, &RESET, &START, &STOP])
.is(Traits::OF_SERVER);

/// HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot ...] -- begins to count.
const START: Command = Command::new(
    "start",
    -2,
    start,
    docs("Begin to count the cost of keys", "O(1)").syntax("metrics=<METRICS count [CPU] [NET]> [COUNT k:integer] [DURATION seconds] [SAMPLE ratio:integer] slots=[SLOTS count slot [slot ...]]"),
)
.flags(ADMIN)
.tips(TO_ONE_NODE);

fn start(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (terms, now_ms) = (parse_terms(cx, &mut args), cx.now_ms);
    cx.node.clients.monitors.with_hot_keys(now_ms, |run| {
        if run.as_ref().is_some_and(HotKeysRun::is_active) {
            return Err(CommandError::new(
                "ERR hotkey tracking session already in progress",
            ));
        }
        *run = Some(HotKeysRun::new(terms?, now_ms));
        Ok(())
    })?;
    cx.reply_ok()
}

/// The next word as a number from 1 to `max`.
fn number(args: &mut Args<'_>, max: u32, refusal: &'static str) -> Result<u32, CommandError> {
    let number = args
        .integer()
        .ok()
        .and_then(|number| u32::try_from(number).ok());
    number
        .filter(|number| (1..=max).contains(number))
        .ok_or(CommandError::new(refusal))
}

fn parse_terms(cx: &Context<'_>, args: &mut Args<'_>) -> Result<HotKeysTerms, CommandError> {
    let mut terms = HotKeysTerms {
        metrics: parse_metrics(args)?,
        count: 10,
        duration_ms: None,
        sample_ratio: 1,
        slots: None,
    };
    while args.len() > 1 {
        if args.accept("count") {
            terms.count = number(args, 64, "ERR COUNT must be between 1 and 64")? as usize;
        } else if args.accept("duration") {
            let seconds = number(
                args,
                1_000_000,
                "ERR DURATION must be between 1 and 1000000",
            )?;
            terms.duration_ms = Some(1000 * u64::from(seconds));
        } else if args.accept("sample") {
            terms.sample_ratio =
                number(args, i32::MAX as u32, "ERR SAMPLE ratio must be positive")?;
        } else if !args.accept("slots") {
            break;
        } else if !cx.is_clustered() {
            return Err(CommandError::new(
                "ERR SLOTS parameter cannot be used in non-cluster mode",
            ));
        } else if terms.slots.is_some() {
            return Err(CommandError::new("ERR SLOTS parameter already specified"));
        } else {
            terms.slots = Some(parse_slots(args, &served_slots(cx))?);
        }
    }
    args.is_empty().then_some(terms).ok_or(errors::SYNTAX)
}

fn parse_metrics(args: &mut Args<'_>) -> Result<Vec<Metric>, CommandError> {
    if args.len() < 2 || !args.accept("metrics") {
        return Err(CommandError::new("ERR METRICS parameter is required"));
    }
    let mut metrics = Vec::new();
    for _ in 0..number(args, 2, "ERR METRICS count must be > 0 and <= 2")? {
        let mut known = [("CPU", Metric::Cpu), ("NET", Metric::Net)].into_iter();
        match known.find(|(name, _)| args.accept(name)) {
            Some((name, metric)) if metrics.contains(&metric) => {
                return Err(CommandError::owned(format!(
                    "ERR METRICS {name} defined more than once!"
                )));
            }
            Some((_, metric)) => metrics.push(metric),
            // As in Redis, an unknown metric is skipped.
            None if args.word().is_ok() => {}
            None => {
                return Err(CommandError::new(
                    "ERR METRICS count does not match number of metric types provided",
                ));
            }
        }
    }
    match metrics.is_empty() {
        true => Err(CommandError::new(
            "ERR METRICS no valid metrics passed. Supported: CPU|NET",
        )),
        false => Ok(metrics),
    }
}

fn parse_slots(args: &mut Args<'_>, served: &SlotSet) -> Result<SlotSet, CommandError> {
    let count = number(
        args,
        SLOT_COUNT.into(),
        "ERR SLOTS count must be between 1 and 16384",
    )? as usize;
    if args.len() < count {
        return Err(CommandError::new("ERR not enough slot numbers provided"));
    }
    let mut slots = SlotSet::new();
    for _ in 0..count {
        let slot = parse_integer(args.word()?)
            .ok()
            .and_then(|slot| u16::try_from(slot).ok());
        let slot = slot
            .filter(|slot| *slot < SLOT_COUNT)
            .ok_or(CommandError::new("ERR Invalid or out of range slot"))?;
        if !served.contains(slot) {
            return Err(CommandError::owned(format!(
                "ERR slot {slot} not handled by this node"
            )));
        }
        slots.insert(slot);
    }
    match slots.len() == count {
        true => Ok(slots),
        false => Err(CommandError::new("ERR duplicate slot number")),
    }
}

/// The slots of this node's shard; all slots outside a cluster.
fn served_slots(cx: &Context<'_>) -> SlotSet {
    let Some(cluster) = &cx.node.cluster else {
        return SlotSet::full();
    };
    let topology = cluster.topology();
    (0..SLOT_COUNT)
        .filter(|slot| topology.is_my_shards(*slot))
        .collect()
}

/// HOTKEYS STOP -- ends the counting, and keeps the figures.
const STOP: Command = Command::new(
    "stop",
    2,
    stop,
    docs("Stop counting, and keep the figures", "O(1)"),
)
.flags(ADMIN)
.tips(TO_ONE_NODE);

fn stop(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let now_ms = cx.now_ms;
    let stopped = cx.node.clients.monitors.with_hot_keys(now_ms, |run| {
        run.as_mut()
            .filter(|run| run.is_active())
            .map(|run| run.stop(now_ms))
    });
    match stopped {
        Some(()) => cx.reply_ok(),
        None => cx.reply_null(),
    }
}

/// HOTKEYS RESET -- deletes the figures.
const RESET: Command = Command::new("reset", 2, reset, docs("Delete the figures", "O(1)"))
    .flags(ADMIN)
    .tips(TO_ONE_NODE);

fn reset(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.node.clients.monitors.with_hot_keys(cx.now_ms, |run| {
        if run.as_ref().is_some_and(HotKeysRun::is_active) {
            return Err(CommandError::new(
                "ERR hotkey tracking session in progress, stop tracking first",
            ));
        }
        *run = None;
        Ok(())
    })?;
    cx.reply_ok()
}

/// HOTKEYS GET -- returns the figures of the present or last run.
const GET: Command = Command::new(
    "get",
    2,
    get,
    docs("Show the keys with the highest cost", "O(1)"),
)
.flags(ADMIN)
.tips(&[
    "nondeterministic_output",
    "request_policy:special",
    "response_policy:special",
]);

fn get(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let (served, now_ms) = (served_slots(cx), cx.now_ms);
    let prefix = cx
        .session
        .lives_in
        .map_or(&[][..], |namespace| namespace.prefix());
    cx.node
        .clients
        .monitors
        .with_hot_keys(now_ms, |run| match run {
            Some(run) => report(cx.out, run, &served, prefix, now_ms),
            None => cx.out.null(),
        });
    Ok(Flow::Done)
}

fn report(out: &mut Writer, run: &HotKeysRun, served: &SlotSet, prefix: &[u8], now_ms: u64) {
    let terms = &run.terms;
    let ([all, selected, sampled], [run_ms, user_ms, system_ms]) =
        (run.totals(), run.times_ms(now_ms));
    let [has_cpu, has_net] =
        [Metric::Cpu, Metric::Net].map(|metric| terms.metrics.contains(&metric));
    let selects = terms.slots.is_some();
    let samples = selects && terms.sample_ratio > 1;
    let us = |nanos: u64| nanos.div_ceil(1000);
    let figures = [
        (
            samples,
            "sampled-commands-selected-slots-us",
            us(sampled.nanos),
        ),
        (
            selects,
            "all-commands-selected-slots-us",
            us(selected.nanos),
        ),
        (true, "all-commands-all-slots-us", us(all.nanos)),
        (
            samples,
            "net-bytes-sampled-commands-selected-slots",
            sampled.bytes,
        ),
        (
            selects,
            "net-bytes-all-commands-selected-slots",
            selected.bytes,
        ),
        (true, "net-bytes-all-commands-all-slots", all.bytes),
        (true, "collection-start-time-unix-ms", run.started_ms),
        (true, "collection-duration-ms", run_ms),
        (has_cpu, "total-cpu-time-user-ms", user_ms),
        (has_cpu, "total-cpu-time-sys-ms", system_ms),
        (has_net, "total-net-bytes", sampled.bytes),
    ];
    let figures = figures.into_iter().filter(|(is_shown, ..)| *is_shown);
    // Clients join the arrays of several nodes.
    out.array(1);
    out.map(3 + figures.clone().count() + terms.metrics.len());
    out.bulk("tracking-active");
    out.integer(run.is_active().into());
    out.bulk("sample-ratio");
    out.integer(terms.sample_ratio.into());
    out.bulk("selected-slots");
    let slots = terms.slots.as_ref().unwrap_or(served);
    out.array(slots.ranges().count());
    for (first, last) in slots.ranges() {
        let ends = &[first, last][..1 + usize::from(first != last)];
        out.array(ends.len());
        ends.iter().for_each(|slot| out.integer((*slot).into()));
    }
    for (_, name, figure) in figures {
        out.bulk(name);
        out.integer(figure as i64);
    }
    for (metric, name, unit) in [
        (Metric::Cpu, "by-cpu-time-us", 1000),
        (Metric::Net, "by-net-bytes", 1),
    ] {
        if terms.metrics.contains(&metric) {
            let keys = run.heaviest(metric, prefix);
            out.bulk(name);
            out.array(2 * keys.len());
            for (key, weight) in keys {
                out.bulk(key);
                out.integer(weight.div_ceil(unit) as i64);
            }
        }
    }
}

/// HOTKEYS HELP.
const HELP: Command = Command::new(
    "help",
    2,
    help,
    docs("List the subcommands with their syntax", "O(1)"),
)
.flags(&[Flags::LOADING, Flags::STALE]);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]",
        "    Begin to count the time (CPU) or the bytes (NET) that the commands of each key take.",
        "    COUNT keys are reported, by default 10. With SAMPLE, one command in <ratio> is counted.",
        "STOP",
        "    Stop counting, and keep the figures.",
        "GET",
        "    Return the keys with the highest cost, and the totals.",
        "RESET",
        "    Delete the figures, after counting has stopped.",
    ])
}
