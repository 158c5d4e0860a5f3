//! The replies to the subcommands of SENTINEL, on any port.

use crate::command::request::errors::{self, CommandError};
use crate::command::service::sentinel::{NoService, Service, has_port, note_named, sighting};
use crate::node::Node;
use eagle_cluster::outbound::{Client, Login, error_text};
use eagle_cluster::state::ClusterState;
use eagle_cluster::state::Takeover;
use eagle_cluster::{Entrance, NodeFlags, NodeIndex};
use eagle_core::resp::Writer;
use std::time::Duration;

/// The longest time that SENTINEL FAILOVER waits for the chosen replica to accept the failover.
const ACCEPT_WAIT_MAX: Duration = Duration::from_secs(5);

const UNKNOWN_NAME: CommandError = CommandError::new("ERR No such master with that name");

/// The context of a SENTINEL request: the node that answers, and how the client has connected to that node.
pub(super) struct Asker<'a> {
    pub node: &'a Node,
    pub entrance: Entrance,
}

#[derive(Clone, Copy)]
enum Role {
    Primary,
    Replica,
    Sentinel,
}

impl Asker<'_> {
    /// Writes the reply to a SENTINEL subcommand. `name` is the name of the monitored primary, if the subcommand takes one.
    pub fn answer(
        &self,
        subcommand: &[u8],
        name: &[u8],
        out: &mut Writer,
    ) -> Result<(), CommandError> {
        let node = self.node;
        let named = || service_called(node, name)?.ok_or(UNKNOWN_NAME);
        match &subcommand.to_ascii_lowercase()[..] {
            b"get-master-addr-by-name" | b"get-primary-addr-by-name" => {
                self.address(service_called(node, name)?, out);
            }
            b"master" | b"primary" => self.primary(&named()?, out)?,
            b"masters" | b"primaries" => match service(node)? {
                Some(service) => {
                    self.describe_all(&service, vec![service.primary], Role::Primary, out)
                }
                None => out.array(0),
            },
            b"replicas" | b"slaves" => {
                let service = named()?;
                self.describe_all(&service, service.replicas().collect(), Role::Replica, out);
            }
            b"sentinels" => {
                let service = named()?;
                self.describe_all(&service, service.sentinels(node), Role::Sentinel, out);
            }
            b"ckquorum" => out.simple(check_quorum(node, &named()?)?),
            b"myid" => {
                service(node)?;
                let cluster = node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
                out.bulk(cluster.look(|state| state.my_id()).as_bytes());
            }
            _ => return Err(errors::unknown_subcommand("SENTINEL", subcommand)),
        }
        Ok(())
    }

    /// Replies with the primary's address, or with null, which makes the client ask the next sentinel.
    ///
    /// If the primary is dead and this node reaches a majority, it returns the dead primary's address until a new one is elected, as
    /// Sentinel does. The library ioredis needs this: it stops for good if `+switch-master` arrives while it is still asking for the
    /// address.
    fn address(&self, service: Option<Service>, out: &mut Writer) {
        let Some(service) = service.filter(|service| !service.is_in_doubt()) else {
            return out.null_array();
        };
        let (host, port) = service.address(service.primary, self.entrance);
        out.array(2);
        out.bulk(&host);
        out.bulk(port.to_string());
    }

    /// Replies to SENTINEL MASTER. If this node is not sure which node is the primary, it replies with an error, because a client that gets
    /// a description asks no other sentinel. With `cluster-sentinel-port`, a node that reaches a majority describes even a dead primary, as
    /// Sentinel does.
    fn primary(&self, service: &Service, out: &mut Writer) -> Result<(), CommandError> {
        let is_unknown = match has_port(self.node) {
            true => service.is_in_doubt(),
            false => service.is_down(service.primary),
        };
        if is_unknown {
            return Err(CommandError::new(
                "IDONTKNOW This node knows no working primary",
            ));
        }
        self.describe(service, service.primary, Role::Primary, out);
        Ok(())
    }

    fn describe_all(&self, service: &Service, nodes: Vec<NodeIndex>, role: Role, out: &mut Writer) {
        out.array(nodes.len());
        for index in nodes {
            self.describe(service, index, role, out);
        }
    }

    /// Writes the fields that describe one primary, replica or sentinel. They are the same fields as in Sentinel and in the same order,
    /// because some clients read them by position.
    fn describe(&self, service: &Service, index: NodeIndex, role: Role, out: &mut Writer) {
        let (node, topology, client) = (self.node, &service.topology, self.entrance);
        let (host, port) = match role {
            Role::Sentinel => service.sentinel_address(node, index, client),
            _ => service.address(index, client),
        };
        let id = topology.node(index).id.to_string();
        let (name, kind) = match role {
            Role::Primary => (service.name.clone(), "master"),
            Role::Replica => (format!("{host}:{port}"), "slave"),
            Role::Sentinel => (id.clone(), "sentinel"),
        };
        let is_down = match role {
            Role::Sentinel => service.is_silent(index),
            _ => service.is_down(index),
        };
        let has_failed = matches!(role, Role::Primary) && service.has_failed();
        let flags = match is_down {
            true if has_failed => format!("s_down,o_down,{kind},disconnected"),
            true => format!("s_down,{kind},disconnected"),
            false => kind.to_owned(),
        };
        let seen = sighting(node, service, index);
        let timeout_ms = node.config.load().cluster.cluster_node_timeout;
        let number = |name, value: u64| (name, value.to_string());
        let mut fields = vec![
            ("name", name),
            ("ip", host),
            ("port", port.to_string()),
            ("runid", id),
            ("flags", flags),
            number("link-pending-commands", u64::from(seen.pinged_ms > 0)),
            number("link-refcount", 1),
            number("last-ping-sent", seen.pinged_ms),
            number("last-ok-ping-reply", seen.silent_ms),
            number("last-ping-reply", seen.silent_ms),
        ];
        let down_ms = seen.silent_ms.saturating_sub(timeout_ms);
        fields.extend(is_down.then(|| number("s-down-time", down_ms)));
        fields.extend(has_failed.then(|| number("o-down-time", down_ms)));
        fields.push(number("down-after-milliseconds", timeout_ms));
        let reported = [
            number("info-refresh", seen.silent_ms),
            ("role-reported", kind.to_owned()),
            number("role-reported-time", seen.silent_ms),
        ];
        match role {
            Role::Primary => {
                fields.extend(reported);
                fields.extend([
                    number("config-epoch", seen.config_epoch),
                    number("num-slaves", service.replicas().count() as u64),
                    number("num-other-sentinels", service.sentinels(node).len() as u64),
                    number("quorum", service.votes().1 as u64),
                    number("failover-timeout", 2 * timeout_ms),
                    number("parallel-syncs", service.replicas().count() as u64),
                ]);
            }
            Role::Replica => {
                let is_linked =
                    seen.is_linked && !service.is_down(index) && !service.is_down(service.primary);
                let may_lead = !topology.node(index).flags.contains(NodeFlags::NOFAILOVER);
                let (host, port) = service.address(service.primary, client);
                fields.extend(reported);
                fields.extend([
                    number("master-link-down-time", 0),
                    (
                        "master-link-status",
                        if is_linked { "ok" } else { "err" }.to_owned(),
                    ),
                    ("master-host", host),
                    ("master-port", port.to_string()),
                    number("slave-priority", if may_lead { 100 } else { 0 }),
                    number("slave-repl-offset", seen.offset),
                    number("replica-announced", 1),
                ]);
            }
            Role::Sentinel => fields.extend([
                number("last-hello-message", seen.silent_ms),
                ("voted-leader", "?".to_owned()),
                number("voted-leader-epoch", 0),
            ]),
        }
        out.map(fields.len());
        for (name, value) in &fields {
            out.bulk(name);
            out.bulk(value);
        }
    }
}

/// Returns the shard that this node presents to Sentinel clients, or `None` while the cluster has not formed.
fn service(node: &Node) -> Result<Option<Service>, CommandError> {
    match Service::of(node) {
        Ok(service) => {
            note_named(node, &service);
            Ok(Some(service))
        }
        Err(NoService::NoShard) => Ok(None),
        Err(NoService::IsOff) => Err(CommandError::new(
            "ERR This server does not answer as a sentinel: cluster-sentinel-name is not set",
        )),
        Err(NoService::SeveralShards) => Err(CommandError::new(
            "ERR This cluster has several shards, and a client of Sentinel can use only one",
        )),
    }
}

fn service_called(node: &Node, name: &[u8]) -> Result<Option<Service>, CommandError> {
    Ok(service(node)?.filter(|service| service.name.as_bytes() == name))
}

fn check_quorum(node: &Node, service: &Service) -> Result<String, CommandError> {
    let cluster = node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
    let (usable, majority) = service.votes();
    let obstacle = if !cluster.look(ClusterState::has_voting_replicas) {
        "Without a witness or a second replica, no replica can be elected"
    } else if usable < majority {
        "They are no majority"
    } else {
        return Ok(format!("OK {usable} usable Sentinels. They are a majority"));
    };
    Err(CommandError::owned(format!(
        "NOQUORUM {usable} usable Sentinels. {obstacle}"
    )))
}

/// Implements SENTINEL FAILOVER by running CLUSTER FAILOVER on the best replica. As in Sentinel, the reply comes before the roles have
/// changed. Returns a future with the reply, or `None` if the reply is OK.
pub(super) fn fail_over(
    node: &Node,
    name: &[u8],
) -> Result<Option<impl Future<Output = Vec<u8>> + use<>>, CommandError> {
    let service = service_called(node, name)?.ok_or(UNKNOWN_NAME)?;
    let topology = &service.topology;
    let may_lead = |index: &NodeIndex| {
        !service.is_down(*index) && !topology.node(*index).flags.contains(NodeFlags::NOFAILOVER)
    };
    let rank = |index: &NodeIndex| {
        (
            sighting(node, &service, *index).is_linked,
            *index == topology.myself(),
        )
    };
    let candidates = service.replicas().filter(may_lead);
    let Some(chosen) = candidates.max_by_key(rank) else {
        return Err(CommandError::new(
            "NOGOODSLAVE No suitable replica to promote",
        ));
    };
    if chosen == topology.myself() {
        let cluster = node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
        let begun = cluster.act(|state, now_ms| state.fail_over(Takeover::Agreed, now_ms));
        begun.map_err(|why| CommandError::owned(format!("NOGOODSLAVE {why}")))?;
        return Ok(None);
    }
    let (replica, login) = (topology.node(chosen).clone(), node.login());
    Ok(Some(async move {
        let (host, port) = (replica.ip.as_str(), replica.port);
        let asked = tokio::time::timeout(ACCEPT_WAIT_MAX, ask_to_take_over(host, port, &login));
        match asked.await.unwrap_or(Err("no answer in time".to_owned())) {
            Ok(()) => b"+OK\r\n".to_vec(),
            Err(cause) => {
                let cause = errors::one_line(cause.as_bytes());
                format!("-NOGOODSLAVE The replica {host}:{port} does not take over: {cause}\r\n")
                    .into_bytes()
            }
        }
    }))
}

async fn ask_to_take_over(host: &str, port: u16, login: &Login) -> Result<(), String> {
    let client = Client::connect(host, port, login).await;
    let mut client = client.map_err(|error| error.to_string())?;
    let reply = client.call(&[b"CLUSTER", b"FAILOVER"]).await;
    error_text(&reply.map_err(|error| error.to_string())?).map_or(Ok(()), Err)
}
