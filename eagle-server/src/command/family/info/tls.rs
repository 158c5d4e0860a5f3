//! INFO tls: who speaks TLS with this node, and when its certificates end. The fields of certificates have the names
//! that Valkey gives them.

use crate::command::request::context::Context;
use eagle_metrics::info::Report;

pub(super) fn tls(report: &mut Report, cx: &Context<'_>) {
    let (tally, context) = (&cx.node.process.tls.tally, cx.node.process.tls.context());
    let encrypted = super::process::census(cx).encrypted;
    report.integers(&[
        ("tls_port", u64::from(cx.config.tls.tls_port)),
        ("tls_connected_clients", encrypted as u64),
        ("tls_full_handshakes", tally.full_handshakes.get()),
        ("tls_resumed_handshakes", tally.resumed_handshakes.get()),
        ("tls_failed_handshakes", tally.failed_handshakes.get()),
        ("tls_reloads", tally.reloads.get()),
        ("tls_failed_reloads", tally.failed_reloads.get()),
        ("acl_access_denied_tls_cert", tally.unknown_users.get()),
    ]);
    for wanted in ["server", "client", "ca"] {
        let mut certificates = context.iter().flat_map(|context| context.certificates());
        let summary = certificates.find_map(|(role, summary)| (role == wanted).then_some(summary));
        let serial = summary.map_or("none", |summary| &summary.serial);
        let left_s = summary.map_or(0, |summary| summary.ends_at_s - (cx.now_ms / 1000) as i64);
        report.field(&format!("tls_{wanted}_cert_serial"), serial);
        report.field(
            &format!("tls_{wanted}_cert_expires_in_seconds"),
            left_s.max(0),
        );
    }
}
