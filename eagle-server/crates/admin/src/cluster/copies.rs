//! For each shard that is down, lists the copies of its data, and the command that brings it back with the least loss.

use crate::access::Access;
use crate::overview::{Entry, Overview};
use eagle_base::position::Order;
use eagle_cluster::NodeFlags;
use eagle_cluster::lossless::Report;
use eagle_metrics::health::listed;

fn report_of(node: &Entry) -> Option<&Report> {
    node.answer.as_ref().ok()?.copy.as_ref()
}

/// Returns true for a replica with `cluster-replica-no-failover yes`.
fn is_barred(node: &Entry) -> bool {
    let flags = node.line.flags;
    flags.contains(NodeFlags::REPLICA) && flags.contains(NodeFlags::NOFAILOVER)
}

/// Returns the lines of the report for one shard whose `primary` is not serving requests.
pub(super) fn lines(overview: &Overview, primary: &Entry, access: &Access) -> Vec<String> {
    let is_in_shard = |node: &&Entry| {
        node.line.id == primary.line.id || node.line.primary == Some(primary.line.id)
    };
    // A primary that was replaced while it was down is listed as a primary without slots until it is back. So any such node may be a former
    // primary of this shard, and have a copy of its data.
    let may_be_former = |node: &&Entry| {
        node.answer.is_err()
            && node.line.slots.is_empty()
            && !node.line.flags.contains(NodeFlags::REPLICA)
            && !overview.is_witness(node)
    };
    let all = || overview.nodes.iter();
    let nodes = Vec::from_iter(all().filter(is_in_shard).chain(all().filter(may_be_former)));
    let copies = nodes
        .iter()
        .filter_map(|node| Some((*node, report_of(node)?)));
    let copies = Vec::from_iter(copies.filter(|(_, report)| !report.is_unreadable()));
    let best = (copies.iter()).reduce(|best, next| {
        let wins_tie = is_barred(best.0) && !is_barred(next.0) && !best.1.is_better_than(next.1);
        if wins_tie || next.1.is_better_than(best.1) {
            next
        } else {
            best
        }
    });
    let Some((best, best_report)) = best else {
        return Vec::new();
    };
    let mut lines = vec![format!(
        "The shard of {} does not serve. Its copies:",
        primary.name
    )];
    for node in &nodes {
        let text = match report_of(node) {
            None if node.line.flags.contains(NodeFlags::FAIL) => "marked as failed".to_owned(),
            None if node.answer.is_err() => "no answer".to_owned(),
            None => "it tells no position".to_owned(),
            Some(report) => describe(report, best_report),
        };
        lines.push(format!("  {:<22} {text}", node.name));
    }
    // Some nodes do not report the state of their copy of the data: Redis, Valkey, earlier EagleDB releases, and nodes that are still
    // loading. Such a node may have a better copy than all those listed, so give no recommendation.
    if (nodes.iter()).any(|node| node.answer.is_ok() && report_of(node).is_none()) {
        lines.push("Not all copies can be compared here. Start the primary; its log then names the best copy.".to_owned());
        return lines;
    }
    let silent = Vec::from_iter(nodes.iter().filter(|node| node.answer.is_err()));
    if silent.is_empty() {
        lines.push("All its nodes answer, so it chooses the best copy itself. If it does not, the primary's log says why.".to_owned());
        return lines;
    }
    let names = listed(&Vec::from_iter(silent.iter().map(|node| node.name.clone())));
    let (host, port) = best.name.rsplit_once(':').unwrap_or_default();
    let client = format!(
        "redis-cli -h {} -p {port}{} cluster",
        host.trim_matches(['[', ']']),
        access.options_to_type()
    );
    let command = match best.line.id == primary.line.id {
        true => Vec::from_iter(
            silent
                .iter()
                .map(|node| format!("{client} forget {}", node.line.id)),
        )
        .join("; "),
        false => format!("{client} failover takeover"),
    };
    lines.extend([
        format!("Start {names}, and the shard returns with its best copy."),
        "Nodes cannot find each other if all have new addresses. Introduce each such node, which loses nothing:".to_owned(),
        format!("    {client} meet NEW_IP NEW_PORT"),
        "Only if you cannot bring them back, this command loses least:".to_owned(),
        format!("    {command}"),
        match best_report.position.written {
            0 if best_report.keys == 0 => format!("It loses all keys of the shard, which only {names} can have."),
            offset => format!("It loses the writes after offset {offset}, if there are any. Only {names} can have them."),
        },
    ]);
    if is_barred(best) {
        lines.push(format!(
            "{} has cluster-replica-no-failover, but no other node that answers has an equal copy.",
            best.name
        ));
    }
    if access.password().is_some() {
        lines.push("redis-cli takes the password from the variable REDISCLI_AUTH.".to_owned());
    }
    lines
}

fn describe(report: &Report, best: &Report) -> String {
    let (position, keys) = (&report.position, report.keys);
    let Some(term) = position.last_written_term() else {
        return match keys {
            _ if report.is_unreadable() => "its pool cannot be opened".to_owned(),
            0 => "no data".to_owned(),
            _ => format!("{keys} keys, from files without a position"),
        };
    };
    let relation = match position.compare(&best.position) {
        Order::Equal | Order::Ahead => "the best copy".to_owned(),
        Order::Behind => {
            let bytes = best.position.written.saturating_sub(position.written);
            format!("{bytes} bytes of writes behind")
        }
        Order::Diverged => "diverged in an earlier term".to_owned(),
    };
    format!(
        "term {term:.8}, offset {}, {keys} keys: {relation}",
        position.written
    )
}
