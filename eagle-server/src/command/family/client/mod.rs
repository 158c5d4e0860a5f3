//! CLIENT: the container, and the connection's own properties.

mod filter;
mod hold;
mod in_cluster;
mod others;

use super::tracking;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{
    Categories, Command, Docs, Family, Flags, Handler, Traits, help_row,
};
use crate::session::ReplyMode;
use std::sync::atomic::Ordering::Relaxed;

pub const FAMILY: Family = Family {
    name: "client",
    commands: &[&CLIENT],
};

/// CLIENT -- container.
const CLIENT: Command = Command::new(
    "client",
    -2,
    help,
    Docs::new(
        "connection",
        "2.4.0",
        "A container for client connection commands",
    )
    .complexity("Depends on subcommand."),
)
.subcommands(&[
    &tracking::CACHING,
    &CAPA,
    &GETNAME,
    &tracking::GETREDIR,
    &HELP,
    &ID,
    &IMPORT_SOURCE,
    &others::INFO,
    &others::KILL,
    &others::LIST,
    &in_cluster::LOSSLESS,
    &in_cluster::NAMESPACE,
    &NO_EVICT,
    &NO_TOUCH,
    &hold::PAUSE,
    &REPLY,
    &in_cluster::ROUTING,
    &SETINFO,
    &SETNAME,
    &tracking::TRACKING,
    &tracking::TRACKINGINFO,
    &hold::UNBLOCK,
    &hold::UNPAUSE,
])
.is(Traits::KEEPS_CACHING);

const OWN: &[Flags] = &[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE];
const ADMIN: &[Flags] = &[Flags::ADMIN, Flags::NOSCRIPT, Flags::LOADING, Flags::STALE];

pub(super) const fn own(
    name: &'static str,
    arity: i16,
    handler: Handler,
    since: &'static str,
    summary: &'static str,
) -> Command {
    Command::new(
        name,
        arity,
        handler,
        Docs::new("connection", since, summary).complexity("O(1)"),
    )
    .flags(OWN)
    .family(Categories::CONNECTION)
}

const fn admin(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs)
        .flags(ADMIN)
        .family(Categories::CONNECTION)
}

const HELP: Command = help_row("connection", "5.0.0", help).family(Categories::CONNECTION);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "CACHING (YES|NO)",
        "    Enable/disable tracking of the keys for next command in OPTIN/OPTOUT modes.",
        "CAPA <capability> [<capability> ...]",
        "    Say what this client understands. REDIRECT: a replica may send it to its primary.",
        "IMPORT-SOURCE (ON|OFF)",
        "    In import-mode, let this connection see expired keys.",
        "GETREDIR",
        "    Return the client ID we are redirecting to when tracking is enabled.",
        "GETNAME",
        "    Return the name of the current connection.",
        "ID",
        "    Return the ID of the current connection.",
        "INFO",
        "    Return information about the current client connection.",
        "KILL <ip:port>",
        "    Kill connection made from <ip:port>.",
        "KILL <option> <value> [<option> <value> [...]]",
        "    Kill connections. Options are:",
        "    * ADDR (<ip:port>|<unixsocket>:0)",
        "      Kill connections made from the specified address",
        "    * LADDR (<ip:port>|<unixsocket>:0)",
        "      Kill connections made to specified local address",
        "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
        "      Kill connections by type.",
        "    * USER <username>",
        "      Kill connections authenticated by <username>.",
        "    * SKIPME (YES|NO)",
        "      Skip killing current connection (default: yes).",
        "    * ID <id>, NAME <name>, IP <ip>, DB <db>, LIB-NAME <name>, LIB-VER <version>",
        "      Kill connections that have this value.",
        "    * FLAGS <letters>, CAPA <letters>",
        "      Kill connections that have all of these.",
        "    * MAXAGE <seconds>, IDLE <seconds>",
        "      Kill connections that are at least this old, or idle for at least this long.",
        "    All but SKIPME, MAXAGE and IDLE select the others if NOT- is put before them.",
        "LIST [options ...]",
        "    Return information about client connections. It takes the options of KILL.",
        "UNPAUSE",
        "    Stop the current client pause, resuming traffic.",
        "PAUSE <timeout> [WRITE|ALL]",
        "    Suspend all, or just write, clients for <timeout> milliseconds.",
        "REPLY (ON|OFF|SKIP)",
        "    Control the replies sent to the current connection.",
        "LOSSLESS (ON|OFF|DEFAULT)",
        "    Choose whether replies wait for the synchronous replicas (cluster-lossless).",
        "ROUTING (REDIRECT|PROXY|DEFAULT)",
        "    What becomes of this connection's keys that another node serves.",
        "SETNAME <name>",
        "    Assign the name <name> to the current connection.",
        "SETINFO (LIB-NAME|LIB-VER) <value>",
        "    Set the name or version of the client library.",
        "UNBLOCK <clientid> [TIMEOUT|ERROR]",
        "    Unblock the specified blocked client.",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
        "         [OPTIN] [OPTOUT] [NOLOOP]",
        "    Control server assisted client side caching.",
        "TRACKINGINFO",
        "    Report tracking status for the current connection.",
        "NO-EVICT (ON|OFF)",
        "    Protect current client connection from eviction.",
        "NO-TOUCH (ON|OFF)",
        "    Do not alter the last access time of keys.",
    ])
}

const ID: Command = own(
    "id",
    2,
    id,
    "5.0.0",
    "Returns the client ID for the current connection",
);

fn id(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_integer(cx.session.info.id as i64)
}

const GETNAME: Command = own(
    "getname",
    2,
    getname,
    "2.6.9",
    "Get the current connection name",
);

fn getname(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let name = cx.session.info.name();
    if name.is_empty() {
        cx.reply_null()
    } else {
        cx.reply_bulk(name.as_bytes())
    }
}

const SETNAME: Command = {
    let mut row = own(
        "setname",
        3,
        setname,
        "2.6.9",
        "Set the current connection name",
    );
    row.docs = row.docs.syntax("connection-name");
    row
};

fn setname(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.session.info.set_name(check_name(args.word()?)?);
    cx.reply_ok()
}

/// A name that can stand in CLIENT LIST: printable ASCII without spaces.
pub(super) fn check_name(name: &[u8]) -> Result<&str, CommandError> {
    const REFUSED: CommandError = CommandError::new(
        "ERR Client names cannot contain spaces, newlines or special characters.",
    );
    printable(name).ok_or(REFUSED)
}

fn printable(name: &[u8]) -> Option<&str> {
    std::str::from_utf8(name)
        .ok()
        .filter(|name| name.bytes().all(|byte| byte.is_ascii_graphic()))
}

const SETINFO: Command = {
    let mut row = own(
        "setinfo",
        4,
        setinfo,
        "7.2.0",
        "Set client or connection specific info",
    );
    row.docs = row.docs.syntax("<LIB-NAME libname | LIB-VER libver>");
    row
};

fn setinfo(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let attribute = args.word()?;
    let value = args.word()?;
    let refused = || {
        let name = errors::one_line(attribute);
        CommandError::owned(format!(
            "ERR {name} cannot contain spaces, newlines or special characters."
        ))
    };
    if attribute.eq_ignore_ascii_case(b"lib-name") {
        cx.session
            .info
            .set_library_name(printable(value).ok_or_else(refused)?);
    } else if attribute.eq_ignore_ascii_case(b"lib-ver") {
        cx.session
            .info
            .set_library_version(printable(value).ok_or_else(refused)?);
    } else {
        let attribute = errors::one_line(attribute);
        return Err(CommandError::owned(format!(
            "ERR Unrecognized option '{attribute}'"
        )));
    }
    cx.reply_ok()
}

const REPLY: Command = {
    let mut row = own(
        "reply",
        3,
        reply,
        "3.2.0",
        "Instruct the server whether to reply to commands",
    );
    row.docs = row.docs.syntax("<ON | OFF | SKIP>");
    row
};

fn reply(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if args.accept("ON") {
        cx.session.reply = ReplyMode::On;
        return cx.reply_ok();
    }
    if args.accept("OFF") {
        cx.session.reply = ReplyMode::Off;
    } else if args.accept("SKIP") {
        if cx.session.reply != ReplyMode::Off {
            cx.session.reply = ReplyMode::SkipNext;
        }
    } else {
        return Err(errors::SYNTAX);
    }
    Ok(Flow::Done)
}

fn parse_on_off(args: &mut Args<'_>) -> Result<bool, CommandError> {
    if args.accept("ON") {
        Ok(true)
    } else if args.accept("OFF") {
        Ok(false)
    } else {
        Err(errors::SYNTAX)
    }
}

const NO_EVICT: Command = {
    let docs = Docs::new(
        "connection",
        "7.0.0",
        "Set client eviction mode for the current connection",
    )
    .complexity("O(1)")
    .syntax("enabled=<ON | OFF>");
    admin("no-evict", 3, no_evict, docs)
};

fn no_evict(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.session
        .info
        .no_evict
        .store(parse_on_off(&mut args)?, Relaxed);
    cx.reply_ok()
}

const NO_TOUCH: Command = {
    let mut row = own(
        "no-touch",
        3,
        no_touch,
        "7.2.0",
        "Controls whether commands sent by the client will alter the LRU/LFU of the keys they access.",
    );
    row.docs = row.docs.syntax("<ON | OFF>");
    row
};

fn no_touch(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.session
        .info
        .no_touch
        .store(parse_on_off(&mut args)?, Relaxed);
    cx.reply_ok()
}

/// CLIENT CAPA capability [capability ...] -- what the client understands. Unknown names are ignored: they may be of
/// later versions.
const CAPA: Command = {
    let mut row = own(
        "capa",
        -3,
        capa,
        "8.0.0",
        "Tell the server which of its abilities this client can use",
    );
    row.docs = row.docs.syntax("capability...");
    row.flags(&[Flags::ALLOW_BUSY])
};

fn capa(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if args
        .rest()
        .iter()
        .any(|word| word.eq_ignore_ascii_case(b"redirect"))
    {
        cx.session.info.takes_redirects.store(true, Relaxed);
    }
    cx.reply_ok()
}

/// CLIENT IMPORT-SOURCE <ON | OFF> -- marks the connection of a tool that copies another server to this one.
const IMPORT_SOURCE: Command = {
    let summary = "Let this connection see expired keys while the server is in import mode";
    let mut row = own("import-source", 3, import_source, "8.1.0", summary);
    row.docs = row.docs.syntax("enabled=<ON | OFF>");
    row
};

fn import_source(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let imports = parse_on_off(&mut args);
    if imports != Ok(false) && !cx.config.memory.import_mode {
        return Err(CommandError::new("ERR Server is not in import mode"));
    }
    cx.session.imports = imports?;
    cx.session.info.imports.store(cx.session.imports, Relaxed);
    cx.reply_ok()
}
