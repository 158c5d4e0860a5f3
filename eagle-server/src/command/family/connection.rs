//! Connection commands: PING, ECHO, SELECT, QUIT, AUTH, HELLO, RESET. CLIENT has a folder of its own.

use super::client::check_name;
use super::info::data::with_primary;
use crate::audit::Kind;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::permission;
use crate::command::request::spec::{Categories, Command, Docs, Family, Flags, Traits};
use crate::command::service::moves;
use crate::command::service::sharing::is_hearing_too_much;
use crate::session::ReplyMode;
use eagle_core::resp::Protocol;
use std::sync::atomic::Ordering;

pub const FAMILY: Family = Family {
    name: "connection",
    commands: &[&PING, &ECHO, &SELECT, &QUIT, &AUTH, &HELLO, &RESET],
};

/// Commands that work before the client has authenticated.
const OPEN: &[Flags] = &[
    Flags::NOSCRIPT,
    Flags::LOADING,
    Flags::STALE,
    Flags::FAST,
    Flags::NO_AUTH,
    Flags::ALLOW_BUSY,
];

/// PING [message] -- whether the server is alive.
const PING: Command = Command::new(
    "ping",
    -1,
    ping,
    Docs::new("connection", "1.0.0", "Check that the server answers")
        .complexity("O(1)")
        .syntax("[message]"),
)
.flags(&[Flags::FAST])
.family(Categories::CONNECTION)
.tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
.forwarded(Forwarding::Anywhere)
.is(Traits::AMONG_MESSAGES)
.is(Traits::PROBES_DISK)
.is(Traits::REPEATABLE)
.is(Traits::FRAMES_STREAM)
.is(Traits::FRAMES_MOVE);

fn ping(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if args.len() > 1 {
        return Err(errors::wrong_arity("ping"));
    }
    if cx.session.info.subscriptions.any() && cx.out.protocol() == Protocol::Resp2 {
        // Among messages, which are arrays, it looks like one.
        cx.out.array(2);
        cx.out.bulk("pong");
        return cx.reply_bulk(args.word().unwrap_or_default());
    }
    match args.word() {
        Ok(message) => {
            moves::hear_ping(cx.node, cx.session, message);
            cx.reply_bulk(message)
        }
        Err(_) => {
            cx.out.simple("PONG");
            Ok(Flow::Done)
        }
    }
}

/// ECHO message -- the message.
const ECHO: Command = Command::new(
    "echo",
    2,
    echo,
    Docs::new("connection", "1.0.0", "Reply with the argument")
        .complexity("O(1)")
        .syntax("message"),
)
.flags(&[Flags::LOADING, Flags::STALE, Flags::FAST])
.family(Categories::CONNECTION)
.forwarded(Forwarding::Anywhere)
.is(Traits::REPEATABLE);

fn echo(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.reply_bulk(args.word()?)
}

/// SELECT index -- changes the database of this connection.
const SELECT: Command = Command::new(
    "select",
    2,
    select,
    Docs::new(
        "connection",
        "1.0.0",
        "Switch this connection to another database",
    )
    .complexity("O(1)")
    .syntax("index"),
)
.flags(&[Flags::LOADING, Flags::STALE, Flags::FAST])
.family(Categories::CONNECTION)
.is(Traits::REPEATABLE)
.is(Traits::FRAMES_STREAM)
.is(Traits::FRAMES_MOVE);

fn select(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let index = args.db_number()?;
    if cx.has_one_database() && index != 0 {
        return Err(CommandError::new(match cx.forwards() {
            // A proxied client sees one server, so name the directive that adds databases.
            true => {
                "ERR SELECT is not allowed in cluster mode: 'cluster-databases' in the configuration of all nodes gives it \
                 more databases than number 0"
            }
            false => "ERR SELECT is not allowed in cluster mode",
        }));
    }
    let db = cx.parse_db(index)?;
    cx.session.select(db);
    cx.reply_ok()
}

/// QUIT -- ends the connection after the reply.
const QUIT: Command = Command::new(
    "quit",
    -1,
    quit,
    Docs::new(
        "connection",
        "1.0.0",
        "Disconnect after the pending replies",
    )
    .complexity("O(1)"),
)
.flags(OPEN)
.family(Categories::CONNECTION)
.is(Traits::AMONG_MESSAGES)
.is(Traits::NEVER_QUEUED)
.is(Traits::ENDS_QUEUE);

fn quit(cx: &mut Context<'_>, _args: Args<'_>) -> Outcome {
    cx.session.closing = true;
    cx.session.info.end_after_reply();
    cx.reply_ok()
}

/// AUTH [username] password -- proves who the client is.
const AUTH: Command = Command::new(
    "auth",
    -2,
    auth,
    Docs::new(
        "connection",
        "1.0.0",
        "Log in with a password, as the default user or a named one",
    )
    .complexity("O(N) for a user with N passwords")
    .syntax("[username]{6.0.0} password")
    .history(&[("6.0.0", "Takes a user's name before the password.")]),
)
.flags(OPEN)
.secretive()
.family(Categories::CONNECTION);

pub(super) const NO_PASSWORD: CommandError = CommandError::new(
    "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
     configuration is correct?",
);

pub(super) const WRONG_PASSWORD: CommandError =
    CommandError::new("WRONGPASS invalid username-password pair or user is disabled.");

fn auth(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    (1..=args.len()).for_each(|position| cx.session.redact(position));
    if args.len() > 2 {
        return Err(errors::SYNTAX);
    }
    if args.len() == 1 && cx.node.clients.acl.default_user().user().is_nopass() {
        return Err(NO_PASSWORD);
    }
    let user = if args.len() == 2 {
        args.word()?
    } else {
        b"default"
    };
    authenticate(cx, args.argv()[0], user, args.word()?)?;
    cx.reply_ok()
}

/// Makes the client the user `name` if the password is right; `command` is what the client called it.
fn authenticate(
    cx: &mut Context<'_>,
    command: &[u8],
    name: &[u8],
    password: &[u8],
) -> Result<(), CommandError> {
    let Some(user) = cx.node.clients.acl.authenticate(name, password) else {
        permission::note_failed_login(cx.node, cx.session, name, command, cx.now_ms);
        return Err(WRONG_PASSWORD);
    };
    cx.session.log_in(user.clone());
    cx.session.audit(Kind::Login, "auth", "ok");
    cx.session.enter_namespace(&cx.config);
    // Whoever has deleted or replaced the user may have looked for its clients before this was one: it ends as they do.
    cx.session.closing |= user.is_gone();
    // The subscriptions are the new user's from now on. As after ACL SETUSER, a client ends if it may not hear them.
    let client = &cx.session.info;
    if client.subscriptions.any() && is_hearing_too_much(client, &user.user()) {
        cx.node.clients.broker.leave(client);
        cx.session.closing = true;
    }
    Ok(())
}

/// HELLO [protover [AUTH username password] [SETNAME clientname]] -- chooses the protocol version
/// and tells about the server.
const HELLO: Command = Command::new(
    "hello",
    -1,
    hello,
    Docs::new(
        "connection",
        "6.0.0",
        "Choose the protocol, optionally log in, and describe the server",
    )
    .complexity("O(1)")
    .syntax("arguments=[protover [AUTH <username password>] [SETNAME clientname]]")
    .history(&[(
        "6.2.0",
        "Without arguments, it replies and changes nothing.",
    )]),
)
.flags(OPEN)
.secretive()
.family(Categories::CONNECTION);

fn hello(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let protocol = read_hello(cx, &mut args).inspect_err(|_| {
        // What has not been understood may be a password, wherever it stands.
        let len = args.argv().len();
        (len - args.len()..len).for_each(|position| cx.session.redact(position));
    })?;
    if let Some(protocol) = protocol {
        cx.out.set_protocol(protocol);
        cx.session.info.set_protocol(protocol);
    }
    let product = cx.config.product();
    let has_zone = !cx.config.process.availability_zone.is_empty();
    cx.out.map(7 + usize::from(has_zone));
    cx.out.bulk("server");
    cx.out.bulk(product.name);
    cx.out.bulk("version");
    cx.out.bulk(product.version);
    cx.out.bulk("proto");
    cx.out.integer(cx.session.info.resp().into());
    cx.out.bulk("id");
    cx.out.integer(cx.session.info.id as i64);
    cx.out.bulk("mode");
    cx.out.bulk(if cx.shows_cluster() {
        "cluster"
    } else {
        "standalone"
    });
    cx.out.bulk("role");
    let is_replica =
        cx.node.replication.following.is_replica() || with_primary(cx, |_| ()).is_some();
    cx.out.bulk(if is_replica {
        "replica"
    } else {
        cx.role_of_primary()
    });
    cx.out.bulk("modules");
    cx.out.array(0);
    if has_zone {
        cx.out.bulk("availability_zone");
        cx.out.bulk(&cx.config.process.availability_zone);
    }
    Ok(Flow::Done)
}

/// Does what the options of HELLO ask for: each at once, or the last of each kind when all were read. The protocol, if
/// one is chosen.
fn read_hello(cx: &mut Context<'_>, args: &mut Args<'_>) -> Result<Option<Protocol>, CommandError> {
    let protocol = args.peek().map(|_| read_protocol(args)).transpose()?;
    let is_deferred = cx.config.dialect().hello_is_all_or_nothing;
    let (mut login, mut name) = (None, None);
    while let Some(option) = args.peek() {
        if args.len() > 2 && args.accept("AUTH") {
            cx.session.redact(args.position());
            cx.session.redact(args.position() + 1);
            let (user, password) = (args.word()?, args.word()?);
            match is_deferred {
                true => login = Some((user, password)),
                false => authenticate(cx, args.argv()[0], user, password)?,
            }
        } else if args.len() > 1 && args.accept("SETNAME") {
            let checked = check_name(args.word()?)?;
            match is_deferred {
                true => name = Some(checked),
                false => cx.session.info.set_name(checked),
            }
        } else {
            return Err(unknown_hello_option(option));
        }
    }
    if let Some((user, password)) = login {
        authenticate(cx, args.argv()[0], user, password)?;
    }
    if !cx.session.authenticated {
        return Err(hello_needs_login(&cx.config));
    }
    if let Some(name) = name {
        cx.session.info.set_name(name);
    }
    Ok(protocol)
}

pub(super) fn unknown_hello_option(option: &[u8]) -> CommandError {
    CommandError::quoting(&[b"ERR Syntax error in HELLO option '", option, b"'"])
}

pub(super) fn hello_needs_login(config: &eagle_base::config::Config) -> CommandError {
    let form = match config.dialect().hello_is_all_or_nothing {
        true => "HELLO <proto>",
        false => "HELLO",
    };
    CommandError::owned(format!(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the {form} AUTH <user> \
         <pass> option can be used to authenticate the client and select the RESP protocol version at the \
         same time"
    ))
}

pub(super) fn read_protocol(args: &mut Args<'_>) -> Result<Protocol, CommandError> {
    match args.integer() {
        Ok(2) => Ok(Protocol::Resp2),
        Ok(3) => Ok(Protocol::Resp3),
        Ok(_) => Err(CommandError::new("NOPROTO unsupported protocol version")),
        Err(_) => Err(CommandError::new(
            "ERR Protocol version is not an integer or out of range",
        )),
    }
}

/// RESET -- makes the connection as good as new.
const RESET: Command = Command::new(
    "reset",
    1,
    reset,
    Docs::new(
        "connection",
        "6.2.0",
        "Put this connection back into the state of a new one",
    )
    .complexity("O(1)"),
)
.flags(OPEN)
.family(Categories::CONNECTION)
.is(Traits::AMONG_MESSAGES)
.is(Traits::NEVER_QUEUED)
.is(Traits::ENDS_QUEUE);

fn reset(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    if cx.session.info.is_replica.load(Ordering::Relaxed) {
        return Err(CommandError::new("ERR can only reset normal connections"));
    }
    cx.session
        .discard(&cx.node.clients.watch, cx.node.keyspace.watchers());
    cx.node.forget_listener(&cx.session.info);
    // Behind the reply the client expects no message. Without replies so far, little was expected.
    cx.out.set_bytes_max(usize::MAX);
    cx.take_mail();
    let session = &mut *cx.session;
    session.caching_said = false;
    session.select(0);
    session.reply = ReplyMode::On;
    session.asking = false;
    session.readonly = false;
    session.imports = false;
    session.change_fieldsets(std::mem::take);
    session.knows_cluster.set(false);
    (session.routing, session.lossless) = (None, None);
    session.log_out(cx.node.clients.acl.default_user());
    session.enter_namespace(&cx.config);
    session.info.set_name("");
    session.info.set_protocol(Protocol::Resp2);
    for flag in [
        &session.info.no_evict,
        &session.info.no_touch,
        &session.info.readonly,
        &session.info.imports,
    ] {
        flag.store(false, Ordering::Relaxed);
    }
    cx.out.set_protocol(Protocol::Resp2);
    cx.out.simple("RESET");
    Ok(Flow::Done)
}
