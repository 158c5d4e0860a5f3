//! CLUSTER LEASE and CLUSTER HOTKEYS, which only EagleDB has. `eagledb cluster` and other nodes send them.

use super::{O_1, cluster, docs};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Command, Flags, Traits};
use crate::command::service::key_names;
use eagle_base::clock::steady_ms;
use eagle_cluster::NodeId;
use std::collections::BTreeSet;
use std::time::Duration;

const FLAGS: &[Flags] = &[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE];

const LEASE_MS_MAX: i64 = 3_600_000;
const HOLDER_BYTES_MAX: usize = 256;
/// How long keys are sampled after CLUSTER HOTKEYS.
const SAMPLING_MS: u64 = 60_000;

/// CLUSTER LEASE ACQUIRE milliseconds holder -- replies OK, or with the other holder.
/// CLUSTER LEASE RESERVE node-id ... -- notes nodes that a command adds or removes. UNRESERVE forgets some, or all.
/// CLUSTER LEASE STATUS -- replies with the holder, and the reserved nodes that are in the cluster.
pub(super) const LEASE: Command = Command::new(
    "lease",
    -3,
    lease,
    docs(
        "7.0.0",
        "Keep two programs from reshaping the cluster at the same time",
        "O(N) for N nodes",
        "action=<ACQUIRE acquire=<milliseconds:integer holder> | RESERVE | UNRESERVE | STATUS> [node-id ...]",
    ),
)
.flags(FLAGS)
.is(Traits::LEAVES_NAMESPACE);

fn lease(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let topology = cluster(cx)?.topology();
    let clients = &cx.node.clients.registry;
    let (lease, is_connected) = (&clients.lease, |id| clients.find(id).is_some());
    if args.accept("ACQUIRE") {
        let (duration, holder) = (duration(args.integer()?)?, holder(args.word()?)?);
        args.finish()?;
        if let Err(other) = lease.acquire(holder, cx.session.info.id, duration, is_connected) {
            return cx.reply_bulk(other.as_bytes());
        }
    } else if args.accept("RESERVE") {
        lease.reserve(&node_ids::<Vec<_>>(&args)?);
    } else if args.accept("UNRESERVE") {
        let ids: BTreeSet<NodeId> = node_ids(&args)?;
        lease.unreserve(|id| ids.is_empty() || ids.contains(id));
    } else if args.accept("STATUS") {
        args.finish()?;
        let known: BTreeSet<NodeId> = topology.nodes().map(|(_, node)| node.id).collect();
        let mut reserved = lease.reserved();
        reserved.retain(|id| known.contains(id));
        cx.out.map(2);
        cx.out.bulk("holder");
        cx.out.bulk_or_null(lease.holder(is_connected));
        cx.out.bulk("reserved");
        cx.out.array(reserved.len());
        reserved.iter().for_each(|id| cx.out.bulk(id.as_bytes()));
        return Ok(Flow::Done);
    } else {
        return Err(errors::SYNTAX);
    }
    cx.reply_ok()
}

fn duration(ms: i64) -> Result<Duration, CommandError> {
    match ms {
        1..=LEASE_MS_MAX => Ok(Duration::from_millis(ms as u64)),
        _ => Err(CommandError::owned(format!(
            "ERR a lease lasts from 1 to {LEASE_MS_MAX} milliseconds"
        ))),
    }
}

/// The holder is shown in terminals and logs.
fn holder(word: &[u8]) -> Result<&str, CommandError> {
    let is_plain = |text: &&str| {
        (1..=HOLDER_BYTES_MAX).contains(&text.len())
            && text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
    };
    str::from_utf8(word).ok().filter(is_plain).ok_or_else(|| {
        CommandError::owned(format!(
            "ERR the holder must have from 1 to {HOLDER_BYTES_MAX} printable ASCII characters"
        ))
    })
}

fn node_ids<T: FromIterator<NodeId>>(args: &Args<'_>) -> Result<T, CommandError> {
    let ids = args.rest().iter().map(|word| NodeId::parse(word));
    let ids: Option<T> = ids.collect();
    ids.ok_or(CommandError::new("ERR Invalid node name"))
}

/// CLUSTER HOTKEYS -- replies with this node's hottest keys, and samples requests for another minute. So the first reply is empty.
/// `public` tells whether the status page of another node may show the names.
pub(super) const HOTKEYS: Command = Command::new(
    "hotkeys",
    2,
    hot_keys,
    docs(
        "7.0.0",
        "List the hottest keys of this node, and sample requests for another minute",
        O_1,
        "",
    ),
)
.flags(FLAGS)
.is(Traits::LEAVES_NAMESPACE)
.tips(&["nondeterministic_output"]);

fn hot_keys(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cluster(cx)?;
    let sampler = &cx.node.clients.monitors.key_samples;
    sampler.want(steady_ms() + SAMPLING_MS);
    let (hot, _) = sampler.ranking();
    cx.out.map(2);
    cx.out.bulk("public");
    cx.out.integer(key_names::are_shown(cx.node, true).into());
    cx.out.bulk("keys");
    cx.out.array(hot.len());
    for key in &hot {
        let numbers = [
            ("name-is-cut", u64::from(key.name.is_cut)),
            ("db", key.name.db.into()),
            ("slot", key.name.slot.into()),
            ("requests-per-second", key.per_s.ceil() as u64),
        ];
        cx.out.map(1 + numbers.len());
        cx.out.bulk("name");
        cx.out.bulk(&key.name.head);
        for (name, number) in numbers {
            cx.out.bulk(name);
            cx.out.unsigned(number);
        }
    }
    Ok(Flow::Done)
}
