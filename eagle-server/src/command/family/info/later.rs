//! The fields of INFO that came after Redis 7.0, as far as EagleDB has what they measure.

use super::process::one_line;
use crate::command::request::context::Context;
use crate::session::{Census, PauseMode, PausedBy};
use eagle_acl::Reason;
use eagle_base::clock::steady_ms;
use eagle_metrics::info::Report;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn versions(report: &mut Report, cx: &Context<'_>) {
    let dialect = cx.node.dialect();
    report.field("redis_version", dialect.redis_version);
    if dialect.info_has_valkey_fields {
        report.field("server_name", dialect.product.name);
        report.field("valkey_version", dialect.product.version);
        report.field("valkey_release_stage", "ga");
    }
}

pub(super) fn server(report: &mut Report, cx: &Context<'_>) {
    let (config, dialect) = (&cx.config, cx.config.dialect());
    let zone = &config.process.availability_zone;
    if dialect.info_has_valkey_fields {
        report.field("clients_hz", config.process.hz);
    }
    if dialect.info_has_valkey_fields || !zone.is_empty() {
        report.field("availability_zone", one_line(zone));
    }
    if !dialect.info_has_later_fields {
        return;
    }
    let network = &config.network;
    let addresses = network.bind.iter().map(|address| {
        let mark = if address.is_optional { "-" } else { "" };
        format!(",bind={mark}{}", address.host)
    });
    let addresses = one_line(&addresses.collect::<String>());
    let on_port = |name, port| (port != 0).then(|| format!("name={name}{addresses},port={port}"));
    let has_unix = !network.unixsocket.is_empty();
    let unix = has_unix.then(|| format!("name=unix,bind={}", one_line(&network.unixsocket)));
    let listeners = [
        on_port("tcp", network.port),
        unix,
        on_port("tls", config.tls.tls_port),
    ];
    for (index, listener) in listeners.iter().enumerate() {
        if let Some(listener) = listener {
            report.field(&format!("listener{index}"), listener);
        }
    }
}

pub(super) fn clients(report: &mut Report, cx: &Context<'_>, census: &Census) {
    if !cx.config.dialect().info_has_later_fields {
        return;
    }
    report.integers(&[
        ("pubsub_clients", census.subscribed),
        ("watching_clients", census.watching),
        ("total_watched_keys", cx.node.clients.watch.keys()),
        ("total_blocking_keys", census.awaited_keys),
        (
            "total_blocking_keys_on_nokey",
            census.keys_awaited_until_loss,
        ),
    ]);
    if cx.config.dialect().info_has_valkey_fields {
        pause(report, cx);
    }
}

fn pause(report: &mut Report, cx: &Context<'_>) {
    const REASONS: [(PausedBy, &str); 3] = [
        (PausedBy::Client, "client_pause"),
        (PausedBy::Server, "shutdown_in_progress"),
        (PausedBy::Failover, "failover_in_progress"),
    ];
    let (pause, now_ms) = (&cx.node.clients.pause, steady_ms());
    let reason = REASONS
        .iter()
        .find(|(by, _)| pause.is_asked_by(*by, now_ms));
    let cluster = cx.node.cluster.as_ref();
    let is_moving = cluster.is_some_and(|cluster| !cluster.jobs.paused.lock().is_empty());
    let (actions, left_ms) = match pause.current(now_ms) {
        None if is_moving => ("write", 0),
        None => ("none", 0),
        Some((until_ms, PauseMode::Write)) => ("write", until_ms - now_ms),
        Some((until_ms, PauseMode::All)) => ("all", until_ms - now_ms),
    };
    let otherwise = ["none", "slot_migration_in_progress"][usize::from(is_moving)];
    report.field("paused_reason", reason.map_or(otherwise, |(_, name)| name));
    report.field("paused_actions", actions);
    report.field("paused_timeout_milliseconds", left_ms);
}

pub(super) fn stats(report: &mut Report, cx: &Context<'_>) {
    let (node, dialect) = (cx.node, cx.config.dialect());
    if let Some(name) = dialect.expired_fields_in_info {
        report.field(name, node.keyspace.counters().expired_fields);
    }
    let denied = |reason| node.clients.acl.log.count(reason);
    if dialect.info_has_later_fields {
        let over_query_limit = node
            .stats
            .workers
            .sum(|worker| &worker.query_limit_disconnections);
        let over_output_limit = node
            .clients
            .registry
            .output_limit_disconnections
            .load(Relaxed);
        report.integers(&[
            ("client_query_buffer_limit_disconnections", over_query_limit),
            (
                "client_output_buffer_limit_disconnections",
                over_output_limit,
            ),
            ("acl_access_denied_auth", denied(Reason::Auth)),
            ("acl_access_denied_cmd", denied(Reason::Command)),
            ("acl_access_denied_key", denied(Reason::Key)),
            ("acl_access_denied_channel", denied(Reason::Channel)),
        ]);
    }
    if node.dialect().reports_as_redis_8_8 {
        let counts = &node.stats.later_counts;
        report.integers(&[
            (
                "expired_subkeys_active",
                counts.fields_expired_actively.load(Relaxed),
            ),
            (
                "expired_keys_active",
                counts.keys_expired_actively.load(Relaxed),
            ),
            ("slowlog_commands_count", counts.slow_commands.load(Relaxed)),
        ]);
        for (name, us) in [
            ("slowlog_commands_time_ms_max", &counts.slow_us_max),
            ("slowlog_commands_time_ms_sum", &counts.slow_us),
        ] {
            report.field(
                name,
                format_args!("{:.2}", us.load(Relaxed) as f64 / 1000.0),
            );
        }
    }
    if dialect.info_has_valkey_fields {
        report.field("acl_access_denied_tls_cert", denied(Reason::Certificate));
        report.field("acl_access_denied_db", denied(Reason::Database));
    }
}
