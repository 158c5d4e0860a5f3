//! INFO health, which only EagleDB has: the judgement, and a line for each finding, the worst first.

use crate::command::request::context::Context;
use crate::command::service::health::examine;
use eagle_metrics::info::Report;

pub(super) fn health(report: &mut Report, cx: &Context<'_>) {
    let judgement = examine(cx.node);
    report.field("health_status", judgement.level().name());
    report.field("health_ready", u8::from(judgement.unready().is_none()));
    report.field("health_findings", judgement.findings.len());
    for found in &judgement.findings {
        // Clients split such a line at each comma and equals sign.
        let detail = found.detail.replace(',', ";").replace('=', " ");
        report.field(
            &format!("finding_{}", found.reason.name()),
            format_args!(
                "level={},since={},summary={},detail={detail}",
                found.level.name(),
                found.since_s,
                found.reason.summary()
            ),
        );
    }
}
