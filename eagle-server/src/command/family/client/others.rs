//! CLIENT INFO, LIST and KILL: showing connections, and ending them.

use super::filter::{Filter, is_later_keyword, parse_kind};
use super::{admin, own};
use crate::command::request::args::Args;
use crate::command::request::client_line::describe_without;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Command, Docs, Scope};
use crate::session::ClientInfo;
use eagle_core::text::integer;
use std::sync::Arc;

pub(super) const INFO: Command = {
    let mut row = own(
        "info",
        2,
        info,
        "6.2.0",
        "Returns information about the current client connection.",
    );
    row.tips = &["nondeterministic_output"];
    row
};

fn info(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let mut text = String::new();
    describe(cx, &args, &cx.session.info, &mut text);
    cx.out.verbatim(b"txt", text);
    Ok(Flow::Done)
}

/// The line of `client`, in the reply to the request `args`.
fn describe(cx: &Context<'_>, args: &Args<'_>, client: &ClientInfo, text: &mut String) {
    let manners = cx.config.manners();
    let is_left_out =
        client.id == cx.session.info.id && !manners.query_buffer_holds_running_request;
    let running_bytes = if is_left_out { args.request_bytes() } else { 0 };
    describe_without(running_bytes, cx.now_ms, client, manners, text);
}

pub(super) const LIST: Command = {
    let docs = Docs::new("connection", "2.4.0", "Get the list of client connections")
        .complexity("O(N) where N is the number of client connections")
        .syntax("[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>]{5.0.0} [ID id=<client-id [client-id ...]>]{6.2.0}")
        .history(&[
            ("2.8.12", "Added unique client `id` field."),
            ("5.0.0", "Added optional `TYPE` filter."),
            ("6.0.0", "Added `user` field."),
            ("6.2.0", "Added `argv-mem`, `tot-mem`, `laddr` and `redir` fields and the optional `ID` filter."),
            ("7.0.0", "Added `resp`, `multi-mem`, `rbs` and `rbp` fields."),
            ("7.0.3", "Added `ssub` field."),
        ]);
    admin("list", -2, list, docs).tips(&["nondeterministic_output"])
};

fn list(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let mut text = String::new();
    for client in listed(cx, args)? {
        describe(cx, &args, &client, &mut text);
        // Only here is a client marked as one of TLS: there are libraries that parse CLIENT INFO and ACL LOG, and refuse
        // a field that they do not know.
        if client.is_tls {
            text.insert_str(text.len() - 1, " tls=yes");
        }
    }
    cx.out.verbatim(b"txt", text);
    Ok(Flow::Done)
}

/// The clients that the arguments of CLIENT LIST select.
fn listed(cx: &Context<'_>, mut args: Args<'_>) -> Result<Vec<Arc<ClientInfo>>, CommandError> {
    let mut present = cx.node.clients.present(cx.session.info.id);
    let Some((_, before_last)) = args.rest().split_last() else {
        return Ok(present);
    };
    if before_last.is_empty() {
        return Err(errors::SYNTAX);
    }
    // Redis knows TYPE alone and ID alone, and has errors of its own for them.
    if cx.config.manners().client_ids_add_up
        || before_last.iter().any(|word| is_later_keyword(word))
    {
        let filter = Filter::of_list(cx, args)?;
        present.retain(|client| filter.matches(client));
    } else if args.len() == 2 && args.accept("TYPE") {
        let kind = parse_kind(args.word()?)?;
        present.retain(|client| client.kind() == kind);
    } else if args.accept("ID") {
        return by_ids(&present, args.rest());
    } else {
        return Err(errors::SYNTAX);
    }
    Ok(present)
}

/// Those of `present`, which are in the order of their ids, that `ids` name; in the order of `ids`.
fn by_ids(
    present: &[Arc<ClientInfo>],
    ids: &[&[u8]],
) -> Result<Vec<Arc<ClientInfo>>, CommandError> {
    let mut named = Vec::new();
    for word in ids {
        let id = integer::parse_i64(word).ok_or(CommandError::new("ERR Invalid client ID"))?;
        // No client has the number 0, which stands for those below it, too.
        let id = u64::try_from(id).unwrap_or(0);
        if let Ok(at) = present.binary_search_by_key(&id, |client| client.id) {
            named.push(present[at].clone());
        }
    }
    Ok(named)
}

pub(super) const KILL: Command = {
    let docs = Docs::new("connection", "2.4.0", "Kill the connection of a client")
        .complexity("O(N) where N is the number of client connections")
        .syntax(
            "filter=<ip:port{,2.8.12} | new-format=<[ID client-id]{2.8.12} | [TYPE \
             normal_master_slave_pubsub=<NORMAL | MASTER{3.2.0} | SLAVE | REPLICA{5.0.0} | PUBSUB>]{2.8.12} | \
             [USER username] | [ADDR ip:port] | [LADDR ip:port]{6.2.0} | [SKIPME yes/no] ...>>",
        )
        .history(&[
            ("2.8.12", "Added new filter format."),
            ("2.8.12", "`ID` option."),
            ("3.2.0", "Added `master` type in for `TYPE` option."),
            ("5.0.0", "Replaced `slave` `TYPE` with `replica`. `slave` still supported for backward compatibility."),
            ("6.2.0", "`LADDR` option."),
        ]);
    // With all slots locked, so that nothing a killed client has sent is run behind the reply.
    admin("kill", -3, kill, docs).scope(Scope::All)
};

fn kill(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if let [address] = args.rest() {
        return match kill_matching(cx, &Filter::of_address(address)) {
            0 => Err(CommandError::new("ERR No such client")),
            _ => cx.reply_ok(),
        };
    }
    let filter = Filter::of_kill(cx, args)?;
    let killed = kill_matching(cx, &filter);
    cx.reply_integer(killed as i64)
}

/// Ends the matching clients; the one that asks gets its reply first.
fn kill_matching(cx: &mut Context<'_>, filter: &Filter) -> usize {
    let (node, mut killed) = (cx.node, 0);
    let mut matching = node.clients.present(cx.session.info.id);
    matching.retain(|client| filter.matches(client));
    for client in matching {
        if client.id == cx.session.info.id {
            cx.session.closing = true;
            killed += 1;
        } else {
            killed += usize::from(node.clients.end(&client));
            // Its own thread may take its time to notice, and PUBLISH would count it until then.
            node.broker.leave(&client);
        }
    }
    killed
}
