//! CLUSTER SHARED: settings for the whole cluster, and reports on all shared values.

use super::migrate_slots::error;
use super::{cluster, docs};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError, one_line};
use crate::command::request::permission;
use crate::command::request::spec::{Command, Flags};
use crate::command::request::table::{Lookup, table};
use crate::command::service::sharing::{Recorder, apply_values};
use bytes::Bytes;
use eagle_base::config::topic::sharing::why_per_node;
use eagle_base::config::{Caller, directive};
use eagle_cluster::NodeFlags;
use eagle_cluster::sharing::{Key, Kind, revocations};

pub(super) const SHARED: Command = Command::new(
    "shared",
    -3,
    shared,
    docs(
        "7.0.0",
        "Set directives for the whole cluster, or report on shared users, libraries and settings",
        "O(N) for N bytes of shared values",
        "subcommand=<SET set=<parameter value ...> | UNSET unset=<parameter ...> | LIST | STATUS>",
    ),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE])
.secretive();

fn shared(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const FIRST_ARGUMENT: usize = 3;
    // A value may be a password.
    (FIRST_ARGUMENT..args.argv().len()).for_each(|position| cx.session.redact(position));
    cluster(cx)?;
    let action = args.word()?.to_ascii_lowercase();
    match (&action[..], args.rest()) {
        (b"set", words @ [_, _, ..]) if words.len().is_multiple_of(2) => {
            set(cx, words.as_chunks().0)
        }
        (b"unset", names @ [_, ..]) => unset(cx, names),
        (b"list", []) => list(cx),
        (b"status", []) => status(cx),
        _ => Err(errors::SYNTAX),
    }
}

/// Fails unless the client may also run CONFIG SET. It also fails if CONFIG was renamed, because the new name is a secret and the client
/// cannot prove here that it knows it. `what_needs` is the beginning of the error message.
pub(super) fn require_config_set(cx: &Context<'_>, what_needs: &str) -> Result<(), CommandError> {
    let argv: &[&[u8]] = &[b"config", b"set", b"", b""];
    let Lookup::Found(entry) = table().lookup(argv) else {
        return Err(error(format!(
            "{what_needs} CONFIG, which is renamed or disabled on this node"
        )));
    };
    permission::require(cx, entry, argv)
}

fn recorder<'a>(cx: &Context<'a>) -> Result<Recorder<'a>, CommandError> {
    require_config_set(cx, "Shared settings need")?;
    let recorder = Recorder::of(cx)?.ok_or_else(|| {
        error("Shared settings need cluster-sharing yes, and a node that belongs to a cluster")
    })?;
    recorder.check_grant()?;
    Ok(recorder)
}

fn key_of(name: &str) -> Key {
    (Kind::Setting, Bytes::copy_from_slice(name.as_bytes()))
}

/// Sets all directives or none. A value that this node refuses is not shared.
fn set(cx: &mut Context<'_>, pairs: &[[&[u8]; 2]]) -> Outcome {
    let mut recorder = recorder(cx)?;
    let mut rows = Vec::new();
    for [name, _] in pairs {
        let row = directive::find(name)
            .ok_or_else(|| error(format!("Unknown directive '{}'", one_line(name))))?;
        if let Some(why) = why_per_node(row) {
            return Err(error(format!("'{}' cannot be shared: {why}", row.name)));
        }
        rows.push(row);
    }
    let (config, caller) = (&cx.node.config, Caller::default());
    let before = config.snapshot();
    let pairs: Vec<(&[u8], &[u8])> = pairs.iter().map(|[name, value]| (*name, *value)).collect();
    let outcome = config.set_many(&pairs, caller);
    outcome.map_err(|why| error(one_line(why.to_string().as_bytes())))?;
    let after = config.snapshot();
    let changes = rows
        .iter()
        .map(|row| (key_of(row.name), Some(Bytes::from(after.show(row)))));
    if let Err(error) = recorder.record(changes.collect()) {
        for row in rows {
            let _ = config.set_many(&[(row.name.as_bytes(), &before.show(row)[..])], caller);
        }
        return Err(error);
    }
    cx.session.closing |= apply_values(cx.node, &mut recorder.state, Some(cx.session.info.id));
    cx.reply_ok()
}

/// Replies how many of the directives were shared. Nodes keep their present values until they restart.
fn unset(cx: &mut Context<'_>, names: &[&[u8]]) -> Outcome {
    let mut recorder = recorder(cx)?;
    let is_named = |key: &Key| {
        let own =
            |name: &&[u8]| directive::find(name).is_some_and(|row| key.1 == row.name.as_bytes());
        names
            .iter()
            .any(|name| own(name) || key.1.eq_ignore_ascii_case(name))
    };
    let entries = recorder.state.catalogue().iter();
    let named = entries
        .filter(|(key, entry)| key.0 == Kind::Setting && entry.value.is_some() && is_named(key));
    let changes: Vec<_> = named.map(|(key, _)| (key.clone(), None)).collect();
    let count = changes.len();
    recorder.record(changes)?;
    cx.reply_integer(count as i64)
}

fn list(cx: &mut Context<'_>) -> Outcome {
    let catalogue = cluster(cx)?.lock_shared().catalogue().clone();
    let out = &mut *cx.out;
    let values = || (catalogue.iter()).filter(|(key, _)| revocations::user_of(key).is_none());
    out.array(values().count());
    for ((kind, name), entry) in values() {
        let is_open = |row: &directive::Directive| !row.flags.has(directive::Flags::SENSITIVE);
        let is_shown = *kind == Kind::Setting && directive::find(name).is_some_and(is_open);
        out.map(6);
        out.bulk("kind");
        out.bulk(kind.word());
        out.bulk("name");
        out.bulk(name);
        out.bulk("value");
        out.bulk_or_null(entry.value.as_ref().filter(|_| is_shown));
        out.bulk("removed");
        out.integer(i64::from(entry.value.is_none()));
        out.bulk("version");
        out.integer(entry.version.time_ms as i64);
        out.bulk("origin");
        out.bulk(entry.version.origin.as_bytes());
    }
    Ok(Flow::Done)
}

fn status(cx: &mut Context<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    let shares = cx.node.config.load().sharing.cluster_sharing;
    if !shares {
        return Err(error("cluster-sharing is off on this node"));
    }
    let (topology, state) = (cluster.topology(), cluster.lock_shared());
    let out = &mut *cx.out;
    out.array(topology.nodes().count());
    for (index, node) in topology.nodes() {
        let report = match index == topology.myself() {
            true => Some(state.own_report()),
            false => state.report_of(&node.id),
        };
        let (word, problems) = match report {
            _ if node
                .flags
                .intersects(NodeFlags::FAIL.with(NodeFlags::PFAIL)) =>
            {
                ("unreachable", Vec::new())
            }
            None => ("not-covered", vec![NOT_COVERED.to_owned()]),
            Some(report) if !report.is_current => ("differs", report.problems),
            Some(report) if !report.problems.is_empty() => ("incomplete", report.problems),
            Some(_) if state.passwords.differ_at(&node.id) => {
                ("differs", vec![OTHER_PASSWORDS.to_owned()])
            }
            Some(_) => ("ok", Vec::new()),
        };
        out.map(4);
        out.bulk("id");
        out.bulk(node.id.as_bytes());
        out.bulk("address");
        out.bulk(format!("{}:{}", node.ip.as_str(), node.port));
        out.bulk("state");
        out.bulk(word);
        out.bulk("problems");
        out.array(problems.len());
        problems.iter().for_each(|problem| out.bulk(problem));
    }
    Ok(Flow::Done)
}

const OTHER_PASSWORDS: &str = "its default user has other passwords (requirepass), or the cluster-bus-secret is being changed";
const NOT_COVERED: &str = "it sends no status: it is Redis, Valkey or an earlier EagleDB, or lacks cluster-sharing or the cluster-bus-secret";
