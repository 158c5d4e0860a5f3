//! Checks of replication: the primary of this node, and its replicas.

use super::{Case, cluster, size};
use crate::command::service::replication::primary::lacks_replicas;
use crate::node::Node;
use crate::repl::{Doubt, History, LinkPhase, Phase, Replica};
use eagle_base::clock::{steady_ms, steady_s};
use eagle_metrics::health::{Finding, Reason, listed};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A replica is behind if it has not confirmed so many bytes,
const BEHIND_BYTES: u64 = 64 << 20;
/// or has said nothing for so long. It reports once a second.
const BEHIND_S: u64 = 10;

pub(super) fn primary(case: &Case<'_>) -> Option<Finding> {
    let link = case.node.replication.following.link()?;
    let replication = &case.config.replication;
    let primary = format!("{}:{}", link.primary.host, link.primary.port);
    if link.is_up() {
        // The link is given up only after `repl-timeout`. A primary that lives pings.
        let silent_s = link.silent_s(steady_s());
        let is_silent = silent_s > 2 * u64::from(replication.repl_ping_replica_period) + BEHIND_S;
        let detail = || format!("{primary} has sent nothing for {silent_s} s.");
        return is_silent.then(|| Finding::warning(Reason::PrimaryLost, detail()));
    }
    let has_copy = link.data_age_ms(steady_ms()).is_some();
    let reads = match (has_copy, replication.replica_serve_stale_data) {
        (_, false) => "Reads are refused with MASTERDOWN",
        _ if case.node.replication.doubt.is(Doubt::NoCopy)
            && !replication.replica_serve_before_sync =>
        {
            "This replica has no complete copy of its data, so reads are refused with LOADING"
        }
        (true, true) => "Reads return stale data",
        (false, true) => "This replica has no complete copy of its data",
    };
    let finding = match link.phase() {
        LinkPhase::Sync => {
            let detail = format!("{primary} is sending a snapshot. {reads}.");
            Finding::warning(Reason::PrimaryLost, detail)
        }
        // The primary may wait for more replicas before it begins the snapshot.
        _ if link.is_first_attempt() => {
            let detail = format!("The synchronisation with {primary} is about to begin. {reads}.");
            Finding::warning(Reason::PrimaryLost, detail)
        }
        _ => {
            let refusal = link.refusal.lock().map(str::to_owned);
            let cause = refusal.or_else(|| link.obstacle());
            let cause = cause.map(|cause| format!(": {cause}"));
            let detail = format!(
                "There is no link to {primary}{}. {reads}.",
                cause.unwrap_or_default()
            );
            Finding::critical(Reason::PrimaryLost, detail)
        }
    };
    // If the primary is dead, all its replicas have old data. Together they are better than none.
    let is_left_out = cluster::has_living_primary(case);
    Some(finding.sending_away(is_left_out || !has_copy || !replication.replica_serve_stale_data))
}

pub(super) fn data_lost(case: &Case<'_>) -> Option<Finding> {
    let detail = "Commands are refused with MISCONF. Promote that replica, and make this server its replica. To go on without those \
                  data, send this server REPLICAOF NO ONE.";
    let is_held = case.node.replication.doubt.is(Doubt::Lost);
    is_held.then(|| Finding::critical(Reason::DataLost, detail).sending_away(true))
}

pub(super) fn too_few(case: &Case<'_>) -> Option<Finding> {
    lacks_replicas(case.node, case.config).then(|| {
        let wanted = case.config.replication.min_replicas_to_write;
        let detail =
            format!("Writes are refused with NOREPLICAS: min-replicas-to-write is {wanted}.");
        Finding::critical(Reason::TooFewReplicas, detail)
    })
}

/// Tools that take a snapshot or read the stream name no port.
fn is_server(replica: &Replica) -> bool {
    replica.acknowledges && replica.offer.port != 0
}

/// Returns the connected replicas, without those that the cluster has forgotten. The connection of a replica that has lost power stays
/// open until `repl-timeout`.
fn unforgotten(node: &Node) -> Vec<Arc<Replica>> {
    let mut replicas = node.replication.replicas.all();
    let Some(topology) = node.cluster.as_ref().map(|cluster| cluster.topology()) else {
        return replicas;
    };
    let nodes = || topology.nodes().map(|(_, other)| other);
    let mut ids = node.stats.replica_ids.lock();
    ids.retain(|client, _| replicas.iter().any(|it| it.client.id == *client));
    replicas.retain(|replica| {
        if let Some(id) = ids.get(&replica.client.id) {
            return nodes().any(|other| other.id == *id);
        }
        let name = replica.name();
        let mut own = nodes().filter(|other| other.primary == Some(topology.myself()));
        let member = own.find(|other| cluster::address_of(other) == name);
        ids.extend(member.map(|member| (replica.client.id, member.id)));
        true
    });
    replicas
}

/// Returns the replicas that are online and have all data. It omits a replica to which some data could not be sent.
pub(crate) fn complete_copies(node: &Node) -> Vec<Arc<Replica>> {
    let mut replicas = unforgotten(node);
    replicas.retain(|replica| {
        let lacks_nothing =
            (replica.account.as_ref()).is_none_or(|account| account.omissions().is_empty());
        is_server(replica) && replica.phase() == Phase::Online && lacks_nothing
    });
    replicas
}

pub(super) fn lost(case: &Case<'_>) -> Option<Finding> {
    let node = case.node;
    let mut known = node.stats.health.replicas.lock();
    // A cluster knows its replicas without this.
    if node.cluster.is_some() || node.replication.following.is_replica() {
        known.forget();
        return None;
    }
    let replicas = node.replication.replicas.all().into_iter();
    let online = replicas.filter(|replica| is_server(replica) && replica.phase() == Phase::Online);
    let names = known.follow(
        online.map(|replica| replica.name()).collect(),
        case.now_ms / 1000,
    );
    (!names.is_empty()).then(|| {
        let detail = format!(
            "{} left within the last hour. If that was intended, CONFIG RESETSTAT clears this finding.",
            listed(&names)
        );
        Finding::warning(Reason::ReplicaLost, detail)
    })
}

/// This node, if it has left out a write of its primary.
fn incomplete(case: &Case<'_>) -> Option<Finding> {
    if !case.node.replication.following.is_replica() || !History::is_incomplete(&case.node.keyspace)
    {
        return None;
    }
    let remedy = match case.config.replication.replica_skip_unknown_commands {
        true => "Set replica-skip-unknown-commands to no to start one",
        false if !case.config.replication.replica_read_only => {
            "Set replica-read-only to yes to start one, which deletes the keys that were written here"
        }
        false => "It requests one automatically",
    };
    let detail = format!(
        "This replica could not run a write of its primary; the log names it. It does not count for WAIT and is not \
         elected until it has had a full synchronisation. {remedy}."
    );
    Some(
        Finding::critical(Reason::ReplicaBehind, detail)
            .sending_away(cluster::has_living_primary(case)),
    )
}

/// This node, if lossless failover would not elect it.
fn catching_up(case: &Case<'_>) -> Option<Finding> {
    let detail = "This replica is not synchronous, so it cannot be elected.";
    let is_behind = case
        .node
        .stats
        .health
        .is_catching_up
        .load(Ordering::Relaxed)
        && cluster::has_living_primary(case);
    is_behind.then(|| Finding::warning(Reason::ReplicaBehind, detail).sending_away(true))
}

pub(super) fn behind(case: &Case<'_>) -> Option<Finding> {
    let own = incomplete(case).or_else(|| catching_up(case));
    own.or_else(|| replicas_behind(case))
}

fn replicas_behind(case: &Case<'_>) -> Option<Finding> {
    let written = case.node.keyspace.ring_head();
    let replicas = unforgotten(case.node);
    let servers = replicas.iter().filter(|replica| is_server(replica));
    let behind = servers.filter_map(|replica| {
        let bytes = written.saturating_sub(replica.acked());
        let silent_s = replica.lag_s(steady_s());
        let omissions = replica.account.as_ref().map(|account| account.omissions());
        let omissions = omissions.unwrap_or_default();
        let how = match replica.phase() {
            Phase::Online if !omissions.is_empty() => format!(
                "is not a full copy: its version cannot hold {}",
                omissions.names()
            ),
            Phase::Online if silent_s > BEHIND_S => format!("has been silent for {silent_s} s"),
            Phase::Online if bytes > BEHIND_BYTES => format!("lacks {}", size(bytes)),
            Phase::Online => return None,
            _ => "needs a full synchronization".to_owned(),
        };
        Some(format!("{} {how}", replica.name()))
    });
    let behind: Vec<String> = behind.collect();
    (!behind.is_empty()).then(|| Finding::warning(Reason::ReplicaBehind, listed(&behind) + "."))
}
