//! INFO stats, commandstats, errorstats, latencystats: what the server has done.

use crate::command::request::context::Context;
use crate::command::request::table;
use eagle_base::config::dialect::ErrorOverflow;
use eagle_metrics::info::Report;
use eagle_metrics::{Counter, Rate, WorkerStats};
use std::sync::atomic::Ordering;

pub(super) fn stats(report: &mut Report, cx: &Context<'_>) {
    let node = cx.node;
    let sum = |counter: fn(&WorkerStats) -> &Counter| node.stats.workers.sum(counter);
    let kbps = |rate| node.stats.rates.per_second(rate) as f64 / 1024.0;
    report.integers(&[
        (
            "total_connections_received",
            sum(|worker| &worker.connections_received),
        ),
        (
            "total_commands_processed",
            sum(|worker| &worker.commands_processed),
        ),
        (
            "instantaneous_ops_per_sec",
            node.stats.rates.per_second(Rate::Commands),
        ),
        (
            "total_net_input_bytes",
            sum(|worker| &worker.net_input_bytes),
        ),
        (
            "total_net_output_bytes",
            sum(|worker| &worker.net_output_bytes),
        ),
        ("total_net_repl_input_bytes", 0),
        (
            "total_net_repl_output_bytes",
            sum(|worker| &worker.net_repl_output_bytes),
        ),
    ]);
    for (name, value) in [
        ("instantaneous_input_kbps", kbps(Rate::InputBytes)),
        ("instantaneous_output_kbps", kbps(Rate::OutputBytes)),
        ("instantaneous_input_repl_kbps", 0.0),
        ("instantaneous_output_repl_kbps", 0.0),
    ] {
        report.field(name, format_args!("{value:.2}"));
    }
    report.integers(&[
        (
            "rejected_connections",
            sum(|worker| &worker.connections_rejected),
        ),
        (
            "sync_full",
            node.replication.replicas.full.load(Ordering::Relaxed),
        ),
        (
            "sync_partial_ok",
            node.replication.replicas.partial.load(Ordering::Relaxed),
        ),
        (
            "sync_partial_err",
            node.replication.replicas.refused.load(Ordering::Relaxed),
        ),
        ("expired_keys", node.keyspace.counters().expired_keys),
    ]);
    report.field("expired_stale_perc", "0.00");
    let expire_cycle_ms = node.stats.expire_cycle_us.load(Ordering::Relaxed) / 1000;
    report.integers(&[
        ("expired_time_cap_reached_count", 0),
        ("expire_cycle_cpu_milliseconds", expire_cycle_ms),
        ("evicted_keys", node.stats.workers.evicted_keys.value()),
        (
            "evicted_clients",
            node.clients.registry.memory.evicted.load(Ordering::Relaxed),
        ),
        ("total_eviction_exceeded_time", 0),
        ("current_eviction_exceeded_time", 0),
        ("keyspace_hits", sum(|worker| &worker.keyspace_hits)),
        ("keyspace_misses", sum(|worker| &worker.keyspace_misses)),
        (
            "pubsub_channels",
            node.clients.broker.channel_count() as u64,
        ),
        (
            "pubsub_patterns",
            node.clients.broker.pattern_count() as u64,
        ),
        (
            "pubsubshard_channels",
            node.clients.broker.shard_channel_count() as u64,
        ),
        ("latest_fork_usec", 0),
        // The operations for which Redis would fork.
        (
            "total_forks",
            node.files.saving.past().begun + node.files.append_log.figures().past.rewrites,
        ),
        (
            "migrate_cached_sockets",
            node.peers.migrate_sockets_kept.load(Ordering::Relaxed) as u64,
        ),
        ("slave_expires_tracked_keys", 0),
        ("active_defrag_hits", node.stats.defrag.hits.value()),
        ("active_defrag_misses", node.stats.defrag.misses.value()),
        ("active_defrag_key_hits", node.stats.defrag.key_hits.value()),
        (
            "active_defrag_key_misses",
            node.stats.defrag.key_misses.value(),
        ),
        (
            "total_active_defrag_time",
            node.stats.defrag.total_us.load(Ordering::Relaxed) / 1000,
        ),
        (
            "current_active_defrag_time",
            node.stats.defrag.current_us.load(Ordering::Relaxed) / 1000,
        ),
        ("tracking_total_keys", node.clients.tracking.keys() as u64),
        ("tracking_total_items", node.clients.tracking.items() as u64),
        (
            "tracking_total_prefixes",
            node.clients.tracking.prefixes() as u64,
        ),
        ("unexpected_error_replies", node.stats.errors.unexpected()),
        ("total_error_replies", sum(|worker| &worker.error_replies)),
        ("dump_payload_sanitizations", 0),
        (
            "total_reads_processed",
            sum(|worker| &worker.reads_processed),
        ),
        (
            "total_writes_processed",
            sum(|worker| &worker.writes_processed),
        ),
        ("io_threaded_reads_processed", 0),
        ("io_threaded_writes_processed", 0),
        ("reply_buffer_shrinks", 0),
        ("reply_buffer_expands", 0),
    ]);
    if cx.config.dialect().eval_scripts_max.is_some() {
        report.field("evicted_scripts", node.scripts.sources.evicted());
    }
    super::later::stats(report, cx);
}

pub(super) fn commandstats(report: &mut Report, cx: &Context<'_>) {
    for id in cx.node.stats.workers.used_commands() {
        let totals = cx.node.stats.workers.command(id);
        if totals.calls + totals.rejected + totals.failed > 0 {
            report.command(&table().entries()[id].full_name, &totals);
        }
    }
}

pub(super) fn errorstats(report: &mut Report, cx: &Context<'_>) {
    let (overflowed, shown) = (
        cx.node.stats.errors.overflowed(),
        cx.config.dialect().error_overflow,
    );
    if overflowed > 0 && shown == ErrorOverflow::EndsCounting {
        return report.error(b"ERRORSTATS_DISABLED", 1);
    }
    for (code, count) in cx.node.stats.errors.counts() {
        report.error(&code, count);
    }
    if overflowed > 0 && shown == ErrorOverflow::CountedApart {
        report.error(b"ERRORSTATS_OVERFLOW", overflowed);
    }
}

pub(super) fn latencystats(report: &mut Report, cx: &Context<'_>) {
    let monitoring = &cx.config.monitoring;
    if !monitoring.latency_tracking {
        return;
    }
    for id in cx.node.stats.workers.used_commands() {
        let (entry, latencies) = (&table().entries()[id], cx.node.stats.workers.latencies(id));
        if latencies.total() > 0 {
            let percentiles = &monitoring.latency_tracking_info_percentiles;
            report.percentiles(&entry.full_name, &latencies, percentiles);
        }
    }
}

pub(super) fn hot_keys(report: &mut Report, cx: &Context<'_>) {
    cx.node.clients.monitors.with_hot_keys(cx.now_ms, |run| {
        if let Some(run) = run {
            report.field("hotkeys-tracking-active", u64::from(run.is_active()));
            // Redis shows the time that the counting itself takes. That is not measured here.
            report.field("hotkeys-cmd-cpu-time", 0);
        }
    });
}
