//! CLIENT ROUTING, NAMESPACE and LOSSLESS, which only EagleDB has: where the keys of a connection are, how they are reached,
//! and whether its replies wait for replicas.

use super::own;
use crate::audit::Kind;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::permission::check_user;
use crate::command::request::spec::{Command, Flags};
use crate::command::request::table::{Lookup, table};
use crate::command::run::routing;
use crate::session::Routing;
use eagle_base::process::reconfigure::allow_more_descriptors;
use eagle_cluster::Namespace;

/// With these nodes begin a connection, also if it is to end a slow script.
const BETWEEN_NODES: &[Flags] = &[
    Flags::NOSCRIPT,
    Flags::LOADING,
    Flags::STALE,
    Flags::ALLOW_BUSY,
];

/// CLIENT ROUTING <REDIRECT | PROXY | DEFAULT | NODE> -- EagleDB's own: what this connection wants done with
/// keys that another node serves; DEFAULT goes by `cluster-routing`. NODE is REDIRECT for a node that forwards commands.
pub(super) const ROUTING: Command = {
    let mut row = own(
        "routing",
        3,
        routing,
        "7.0.0",
        "Choose whether commands for other nodes are redirected or forwarded",
    );
    row.docs = row.docs.syntax("<REDIRECT | PROXY | DEFAULT | NODE>");
    row.flags(BETWEEN_NODES)
};

fn routing(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.session.routing = if args.accept("REDIRECT") {
        Some(Routing::Redirect)
    } else if args.accept("NODE") {
        welcome_node(cx);
        Some(Routing::Redirect)
    } else if args.accept("PROXY") {
        if cx.is_clustered() && !routing::may_choose(&cx.config, cx.session) {
            return Err(CommandError::new(
                "NOPERM this user may not choose CLIENT ROUTING PROXY (cluster-routing-client)",
            ));
        }
        Some(Routing::Proxy)
    } else if args.accept("DEFAULT") {
        None
    } else {
        return Err(errors::SYNTAX);
    };
    cx.session.info.hide_cluster(false);
    cx.reply_ok()
}

/// Marks the connection as another node's. It then leaves its place among `maxclients`, if the process can have more open files. Its
/// user must be allowed CLIENT KILL, with which it could make room anyway.
fn welcome_node(cx: &Context<'_>) {
    const UNCOUNTED_MAX: usize = 1 << 16;
    const KILL: &[&[u8]] = &[b"client", b"kill", b"id", b"0"];
    let client = &cx.session.info;
    client.set_node();
    let may_kill = matches!(table().lookup(KILL), Lookup::Found(entry) if check_user(&cx.session.user, entry, KILL).is_ok());
    if cx.is_clustered() && may_kill {
        let uncounted = cx.node.clients.registry.uncounted() + 1;
        // This node opens about as many connections as it accepts.
        if uncounted <= UNCOUNTED_MAX && allow_more_descriptors(&cx.config, 2 * uncounted as u64) {
            cx.node.clients.registry.stop_counting(client.id);
        }
    }
}

/// CLIENT LOSSLESS <ON | OFF | DEFAULT> -- EagleDB's own: whether the replies of this connection wait for the synchronous
/// replicas; DEFAULT goes by `cluster-lossless`.
pub(super) const LOSSLESS: Command = {
    let mut row = own(
        "lossless",
        3,
        lossless,
        "7.0.0",
        "Choose whether replies wait for the synchronous replicas",
    );
    row.docs = row.docs.syntax("<ON | OFF | DEFAULT>");
    row
};

fn lossless(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.session.lossless = if args.accept("ON") {
        if !cx.thread.lossless.is_on() {
            return Err(CommandError::new(
                "ERR cluster-lossless is off at this node",
            ));
        }
        Some(true)
    } else if args.accept("OFF") {
        Some(false)
    } else if args.accept("DEFAULT") {
        None
    } else {
        return Err(errors::SYNTAX);
    };
    cx.reply_ok()
}

/// CLIENT NAMESPACE [name [user]] -- EagleDB's own: the namespace in which the keys of this connection are; an empty name
/// leaves it. Nodes tell each other so for whom they forward commands.
pub(super) const NAMESPACE: Command = {
    let mut row = own(
        "namespace",
        -2,
        namespace,
        "7.0.0",
        "Return the namespace of the connection, or choose another one",
    );
    row.docs = row.docs.syntax("arguments=[name [user]]");
    row.flags(BETWEEN_NODES)
};

fn namespace(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if args.is_empty() {
        return match cx.session.namespace() {
            Some(namespace) => cx.reply_bulk(namespace.name().as_bytes()),
            None => cx.reply_null(),
        };
    }
    if !cx.session.user.is_unrestricted() {
        return Err(CommandError::new(
            "NOPERM only users who may do everything choose their namespace; 'user-namespaces' says where others live",
        ));
    }
    let name = args.word()?;
    let user = match args.is_empty() {
        true => cx.session.user.clone(),
        false => {
            let name = args.word()?;
            let user = cx.node.clients.acl.find(name);
            user.ok_or_else(|| {
                CommandError::quoting(&[b"ERR this node knows no user '", name, b"'"])
            })?
        }
    };
    args.finish()?;
    let namespace = match name {
        [] => None,
        name => {
            let name = std::str::from_utf8(name).ok();
            let found = name.and_then(|name| Namespace::of(name, user.name()));
            Some(found.ok_or(CommandError::new(
                "ERR Invalid name of a namespace, or there are too many",
            ))?)
        }
    };
    cx.session.log_in(user);
    cx.session.audit(Kind::Login, "forward", "ok");
    cx.session.lives_in = namespace;
    cx.session.is_at_home = false;
    cx.reply_ok()
}
