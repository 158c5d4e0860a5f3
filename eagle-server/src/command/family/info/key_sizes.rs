//! INFO keysizes: how many keys of each type there are of which size.

use crate::command::request::context::{Again, Context};
use crate::command::request::types::histogram_names;
use crate::command::service::key_sizes::count_all;
use eagle_metrics::info::Report;
use eagle_metrics::key_sizes::bin_name;

/// Up to so many keys are counted while the client, and all others, wait.
const COUNTED_AT_ONCE_MAX: u64 = 4096;

/// Counts the keys now, if they are few. That needs all slots; without them, the command is run again.
pub(super) fn count_if_few(cx: &mut Context<'_>) {
    let databases = cx.config.databases();
    let keys: u64 = (0..databases).map(|db| cx.view.len(db as u8)).sum();
    let is_loading = cx.node.files.loading.current().is_some();
    if keys > COUNTED_AT_ONCE_MAX || is_loading || cx.session.namespace().is_some() {
        return;
    }
    if cx.view.may_write() {
        let counts = count_all(&mut cx.view, databases);
        cx.node.stats.key_sizes.replace(counts, cx.now_ms);
    } else {
        cx.again = Some(Again::WithAll);
    }
}

/// Shows the latest count. If it is not of this instant, says how old it is and asks for a new one.
pub(super) fn key_sizes(report: &mut Report, cx: &Context<'_>) {
    // The count includes the keys of other namespaces.
    if cx.session.namespace().is_some() {
        return;
    }
    let Some((counts, at_ms)) = cx.node.stats.key_sizes.latest() else {
        cx.node.stats.key_sizes.ask();
        return report.field("keysizes_age_seconds", -1);
    };
    for ((db, kind), bins) in counts.iter() {
        let filled = bins.iter().enumerate().filter(|(_, keys)| **keys > 0);
        let filled: Vec<String> = filled
            .map(|(bin, keys)| format!("{}={keys}", bin_name(bin)))
            .collect();
        report.field(
            &format!("db{db}_distrib_{}", histogram_names()[*kind]),
            filled.join(","),
        );
    }
    if at_ms < cx.now_ms {
        cx.node.stats.key_sizes.ask();
        report.field("keysizes_age_seconds", (cx.now_ms - at_ms) / 1000);
    }
}
