//! Metrics of TLS. There are none while it is off.

use crate::node::Node;
use eagle_metrics::export::{Exposition, MetricKind};
use eagle_tls::Count;

pub(super) fn tls(page: &mut Exposition, node: &Node) {
    let (tally, Some(context)) = (&node.process.tls.tally, node.process.tls.context()) else {
        return;
    };
    let sample = |(label, count): (&str, &Count)| (label.to_owned(), count.get() as f64);
    let clients = node.clients.registry.all();
    page.value(
        MetricKind::Gauge,
        "eagledb_tls_connected_clients",
        "Connections to the TLS port.",
        clients.iter().filter(|client| client.is_tls).count() as f64,
    );
    page.labelled(
        MetricKind::Counter,
        "eagledb_tls_handshakes_total",
        "Handshakes on the TLS port.",
        "outcome",
        [
            ("full", &tally.full_handshakes),
            ("resumed", &tally.resumed_handshakes),
            ("failed", &tally.failed_handshakes),
        ]
        .map(sample),
    );
    page.labelled(
        MetricKind::Counter,
        "eagledb_tls_reloads_total",
        "Changes of the files of certificates and keys.",
        "outcome",
        [
            ("taken", &tally.reloads),
            ("refused", &tally.failed_reloads),
        ]
        .map(sample),
    );
    let certificates = context.certificates();
    page.labelled(
        MetricKind::Gauge,
        "eagledb_tls_certificate_expiry_timestamp_seconds",
        "When a certificate in force expires; of a chain or of the authorities, the first to do so.",
        "certificate",
        certificates.map(|(role, summary)| (role.to_owned(), summary.ends_at_s as f64)),
    );
}
