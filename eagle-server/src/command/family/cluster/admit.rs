//! The command CLUSTER ADMIT-FOREIGN. `eagledb move` sends it to this node before nodes of Redis or Valkey join the same cluster.

use super::migrate_slots::error;
use super::shared::require_config_set;
use super::{O_1, cluster, docs};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::spec::{Command, Flags};
use crate::command::service::foreign_nodes;

pub(super) const ADMIT_FOREIGN: Command = Command::new(
    "admit-foreign",
    2,
    admit_foreign,
    docs(
        "7.0.0",
        "Do without the bus secret and lossless failover, until the nodes of Redis and Valkey have left",
        O_1,
        "",
    ),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE]);

fn admit_foreign(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    require_config_set(cx, "This command needs")?;
    let bus = &cx.node.config.load().bus_secret;
    if bus.cluster_bus_port_protected_mode && !cx.config.tls.tls_cluster {
        return Err(error(
            "cluster-bus-port-protected-mode forbids a bus without a secret and without TLS",
        ));
    }
    foreign_nodes::admit(cx.node, cluster)
        .map_err(|why| error(format!("Can't store the admission: {why}")))?;
    cx.reply_ok()
}
