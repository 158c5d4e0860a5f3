//! The file of a node whose cluster exists at the start of a run.

use crate::world::{HostIndex, ip_of};
use eagle_cluster::moves::ranges_text;
use eagle_cluster::{NodeId, SlotSet};

/// Returns the text of `nodes.conf` for the host `own`, as if the cluster had run before. `shard_of` gives each host's primary.
pub fn nodes_conf(
    ids: &[NodeId],
    own: HostIndex,
    epoch: usize,
    shard_of: impl Fn(HostIndex) -> HostIndex,
    slots_of: impl Fn(HostIndex) -> SlotSet,
) -> String {
    let line = |host: HostIndex| {
        let (id, ip, shard) = (ids[host], ip_of(host), shard_of(host));
        let myself = if host == own { "myself," } else { "" };
        let role = match host == shard {
            true => "master -".to_owned(),
            false => format!("slave {}", ids[shard]),
        };
        let (epoch, slots) = (shard + 1, ranges_text(&slots_of(host), " "));
        let line = format!("{id} {ip}:7000@17000 {myself}{role} 0 1 {epoch} connected {slots}");
        line.trim_end().to_owned() + "\n"
    };
    let (lines, shard) = (
        String::from_iter((0..ids.len()).map(line)),
        ids[shard_of(own)],
    );
    format!("{lines}vars currentEpoch {epoch} lastVoteEpoch 0 shardId {shard}\n")
}
