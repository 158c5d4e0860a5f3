//! SENTINEL: what clients ask of a sentinel, answered from the cluster's topology.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Command, Docs, Family, Flags};
use crate::command::service::sentinel::{NoService, Service};
use eagle_cluster::lossless::{Rules, Sighting};
use eagle_cluster::outbound::{Client, Login, error_text};
use eagle_cluster::state::Takeover;
use eagle_cluster::{NodeFlags, NodeIndex};
use std::time::Duration;

pub const FAMILY: Family = Family {
    name: "sentinel",
    commands: &[&SENTINEL],
};

/// How long the chosen replica has to accept a failover.
const ACCEPT_WAIT_MAX: Duration = Duration::from_secs(5);

const UNKNOWN_NAME: CommandError = CommandError::new("ERR No such master with that name");

const ANY_TIME: &[Flags] = &[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE];

const fn docs(summary: &'static str) -> Docs {
    Docs::new("server", "2.8.4", summary).complexity("O(N) for N nodes")
}

type Handler = fn(&mut Context<'_>, Args<'_>) -> Outcome;

/// A subcommand without arguments.
const fn plain(name: &'static str, handler: Handler, summary: &'static str) -> Command {
    Command::new(name, 2, handler, docs(summary))
        .flags(ANY_TIME)
        .forwarded(Forwarding::Here)
}

/// A subcommand that takes the name of the service.
const fn named(name: &'static str, handler: Handler, summary: &'static str) -> Command {
    Command::new(name, 3, handler, docs(summary).syntax("master-name:string"))
        .flags(ANY_TIME)
        .forwarded(Forwarding::Here)
}

/// SENTINEL -- container.
const SENTINEL: Command = Command::new(
    "sentinel",
    -2,
    help,
    Docs::new(
        "server",
        "2.8.4",
        "Ask a node of one shard what clients ask a sentinel",
    )
    .complexity("Each subcommand has its own cost"),
)
.subcommands(&[
    &named(
        "ckquorum",
        check_quorum,
        "Check that enough nodes live to elect a primary",
    ),
    &Command::new(
        "failover",
        3,
        failover,
        docs("Let a replica take over, once it has all writes").syntax("master-name:string"),
    )
    .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI])
    .forwarded(Forwarding::Here),
    &named(
        "get-master-addr-by-name",
        address,
        "Tell the host and port of the primary",
    ),
    &named(
        "get-primary-addr-by-name",
        address,
        "Do the same as GET-MASTER-ADDR-BY-NAME, under Valkey's name",
    ),
    &plain("help", help, "List the subcommands with their syntax"),
    &named("master", primary, "Describe the primary"),
    &plain(
        "masters",
        primaries,
        "Describe the primary, as the only item of a list",
    ),
    &plain("myid", my_id, "Tell this node's ID in the cluster"),
    &plain(
        "primaries",
        primaries,
        "Do the same as MASTERS, under Valkey's name",
    ),
    &named(
        "primary",
        primary,
        "Do the same as MASTER, under Valkey's name",
    ),
    &named("replicas", replicas, "Describe each replica"),
    &named(
        "sentinels",
        sentinels,
        "Describe each other node as a sentinel",
    ),
    &named(
        "slaves",
        replicas,
        "Do the same as REPLICAS, under its older name",
    ),
]);

/// `None` while the cluster has not formed.
fn service(cx: &Context<'_>) -> Result<Option<Service>, CommandError> {
    match Service::of(cx.node) {
        Ok(service) => Ok(Some(service)),
        Err(NoService::NoShard) => Ok(None),
        Err(NoService::IsOff) => Err(CommandError::new(
            "ERR This server does not answer as a sentinel: cluster-sentinel-name is not set",
        )),
        Err(NoService::SeveralShards) => Err(CommandError::new(
            "ERR This cluster has several shards, and a client of Sentinel can use only one",
        )),
    }
}

fn service_called(cx: &Context<'_>, mut args: Args<'_>) -> Result<Option<Service>, CommandError> {
    let name = args.word()?;
    Ok(service(cx)?.filter(|service| service.name.as_bytes() == name))
}

/// Null makes a client ask the next sentinel. Like Sentinel, a node with a majority names a dead primary until another is elected:
/// ioredis gives up for good if `+switch-master` comes while it is still asking.
fn address(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    match service_called(cx, args)?.filter(|service| !service.is_in_doubt()) {
        Some(service) => {
            let (host, port) = service.address(service.primary, &cx.session.info);
            cx.out.array(2);
            cx.out.bulk(&host);
            cx.out.bulk(port.to_string());
        }
        None => cx.out.null_array(),
    }
    Ok(Flow::Done)
}

/// Clients take this reply for the last word, so a node that doubts the primary gives an error.
fn primary(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let service = service_called(cx, args)?.ok_or(UNKNOWN_NAME)?;
    if service.is_down(service.primary) {
        return Err(CommandError::new(
            "IDONTKNOW This node knows no working primary",
        ));
    }
    describe(cx, &service, service.primary, Role::Primary);
    Ok(Flow::Done)
}

fn primaries(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    match service(cx)? {
        Some(service) => describe_all(cx, &service, vec![service.primary], Role::Primary),
        None => {
            cx.out.array(0);
            Ok(Flow::Done)
        }
    }
}

fn replicas(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let service = service_called(cx, args)?.ok_or(UNKNOWN_NAME)?;
    describe_all(cx, &service, service.replicas().collect(), Role::Replica)
}

fn sentinels(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let service = service_called(cx, args)?.ok_or(UNKNOWN_NAME)?;
    describe_all(cx, &service, service.sentinels().collect(), Role::Sentinel)
}

fn my_id(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    service(cx)?;
    let cluster = cx.node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
    cx.reply_bulk(cluster.look(|state| state.my_id()).as_bytes())
}

fn check_quorum(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let service = service_called(cx, args)?.ok_or(UNKNOWN_NAME)?;
    let cluster = cx.node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
    let (usable, majority) = service.votes();
    let obstacle = if !cluster.look(Rules::has_seats) {
        "Without a witness or a second replica, no replica can be elected"
    } else if usable < majority {
        "They are no majority"
    } else {
        cx.out
            .simple(format!("OK {usable} usable Sentinels. They are a majority"));
        return Ok(Flow::Done);
    };
    Err(CommandError::owned(format!(
        "NOQUORUM {usable} usable Sentinels. {obstacle}"
    )))
}

#[derive(Clone, Copy)]
enum Role {
    Primary,
    Replica,
    Sentinel,
}

fn describe_all(
    cx: &mut Context<'_>,
    service: &Service,
    nodes: Vec<NodeIndex>,
    role: Role,
) -> Outcome {
    cx.out.array(nodes.len());
    for index in nodes {
        describe(cx, service, index, role);
    }
    Ok(Flow::Done)
}

/// The fields are those of Sentinel, in its order, as some clients read them by position.
fn describe(cx: &mut Context<'_>, service: &Service, index: NodeIndex, role: Role) {
    let (topology, client) = (&service.topology, &cx.session.info);
    let ((host, port), id) = (
        service.address(index, client),
        topology.node(index).id.to_string(),
    );
    let (name, kind) = match role {
        Role::Primary => (service.name.clone(), "master"),
        Role::Replica => (format!("{host}:{port}"), "slave"),
        Role::Sentinel => (id.clone(), "sentinel"),
    };
    let flags = match service.is_down(index) {
        true => format!("s_down,{kind},disconnected"),
        false => kind.to_owned(),
    };
    let (seen, timeout_ms) = (
        sighting(cx, service, index),
        cx.config.cluster.cluster_node_timeout,
    );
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
    if service.is_down(index) {
        fields.push(number(
            "s-down-time",
            seen.silent_ms.saturating_sub(timeout_ms),
        ));
    }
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
                number("num-other-sentinels", service.sentinels().count() as u64),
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
    cx.out.map(fields.len());
    for (name, value) in &fields {
        cx.out.bulk(name);
        cx.out.bulk(value);
    }
}

fn sighting(cx: &Context<'_>, service: &Service, index: NodeIndex) -> Sighting {
    let (cluster, id) = (cx.node.cluster.as_ref(), &service.topology.node(index).id);
    cluster
        .and_then(|cluster| cluster.look(|state| state.sighting(id)))
        .unwrap_or_default()
}

/// Sends CLUSTER FAILOVER to a replica. As in Sentinel, the reply comes before the roles have changed.
fn failover(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let service = service_called(cx, args)?.ok_or(UNKNOWN_NAME)?;
    let topology = &service.topology;
    let may_lead = |index: &NodeIndex| {
        !service.is_down(*index) && !topology.node(*index).flags.contains(NodeFlags::NOFAILOVER)
    };
    let rank = |index: &NodeIndex| {
        (
            sighting(cx, &service, *index).is_linked,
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
        let cluster = cx.node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
        let begun = cluster.act(|state, now_ms| state.fail_over(Takeover::Agreed, now_ms));
        begun.map_err(|why| CommandError::owned(format!("NOGOODSLAVE {why}")))?;
        return cx.reply_ok();
    }
    let (replica, login) = (topology.node(chosen).clone(), cx.node.login());
    Ok(Flow::Later(Box::pin(async move {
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
    })))
}

async fn ask_to_take_over(host: &str, port: u16, login: &Login) -> Result<(), String> {
    let client = Client::connect(host, port, login).await;
    let mut client = client.map_err(|error| error.to_string())?;
    let reply = client.call(&[b"CLUSTER", b"FAILOVER"]).await;
    error_text(&reply.map_err(|error| error.to_string())?).map_or(Ok(()), Err)
}

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "GET-MASTER-ADDR-BY-NAME <name>",
        "    Return the host and port of the primary, or null if this node has no majority.",
        "MASTER <name>",
        "    Describe the primary.",
        "MASTERS",
        "    The same, as the only item of a list.",
        "REPLICAS <name>",
        "    Describe each replica.",
        "SENTINELS <name>",
        "    Describe each other node.",
        "CKQUORUM <name>",
        "    Check that enough nodes live to elect a primary.",
        "FAILOVER <name>",
        "    Let a replica take over, once it has all writes.",
        "MYID",
        "    Return this node's ID in the cluster.",
    ])
}
