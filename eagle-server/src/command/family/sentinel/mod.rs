//! The SENTINEL command. It answers the questions of Sentinel clients from the cluster's topology.

mod answers;
mod port;

pub(crate) use port::{After, PortClient, PortFacts};

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Command, Docs, Family, Flags};
use crate::command::run::redirect::entrance;
use answers::Asker;

pub const FAMILY: Family = Family {
    name: "sentinel",
    commands: &[&SENTINEL],
};

const ANY_TIME: &[Flags] = &[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE];

const fn docs(summary: &'static str) -> Docs {
    Docs::new("server", "2.8.4", summary).complexity("O(N) for N nodes")
}

/// Defines a SENTINEL subcommand that takes no arguments.
const fn plain(name: &'static str, summary: &'static str) -> Command {
    Command::new(name, 2, ask, docs(summary))
        .flags(ANY_TIME)
        .forwarded(Forwarding::Here)
}

/// Defines a SENTINEL subcommand whose only argument is the name of the monitored primary.
const fn named(name: &'static str, summary: &'static str) -> Command {
    Command::new(name, 3, ask, docs(summary).syntax("master-name:string"))
        .flags(ANY_TIME)
        .forwarded(Forwarding::Here)
}

/// The container command SENTINEL, with its subcommands.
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
        "Tell the host and port of the primary",
    ),
    &named(
        "get-primary-addr-by-name",
        "Do the same as GET-MASTER-ADDR-BY-NAME, under Valkey's name",
    ),
    &plain("help", "List the subcommands with their syntax"),
    &named("master", "Describe the primary"),
    &plain(
        "masters",
        "Describe the primary, as the only item of a list",
    ),
    &plain("myid", "Tell this node's ID in the cluster"),
    &plain("primaries", "Do the same as MASTERS, under Valkey's name"),
    &named("primary", "Do the same as MASTER, under Valkey's name"),
    &named("replicas", "Describe each replica"),
    &named("sentinels", "Describe each other node as a sentinel"),
    &named("slaves", "Do the same as REPLICAS, under its older name"),
]);

/// Runs any SENTINEL subcommand except FAILOVER.
fn ask(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (question, name) = (args.argv()[1], args.peek().unwrap_or_default());
    if question.eq_ignore_ascii_case(b"help") {
        return help(cx, args);
    }
    let asker = Asker {
        node: cx.node,
        entrance: entrance(&cx.session.info),
    };
    asker.answer(question, name, cx.out)?;
    Ok(Flow::Done)
}

fn failover(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    match answers::fail_over(cx.node, args.word()?)? {
        None => cx.reply_ok(),
        Some(reply) => Ok(Flow::Later(Box::pin(reply))),
    }
}

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(HELP)
}

const HELP: &[&str] = &[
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
];
