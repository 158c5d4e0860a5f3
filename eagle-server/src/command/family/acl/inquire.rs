//! ACL subcommands that change no user.

use super::{admin, hide_user_names, open};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::conditions;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError, subcommand_syntax};
use crate::command::request::permission;
use crate::command::request::spec::{Command, Docs};
use crate::command::request::table::{Lookup, table};
use eagle_acl::{Denial, KeyUse, Numbered, Selector, User, roles_of};
use eagle_base::config::Differences;
use eagle_core::resp::Writer;
use eagle_core::text::c_string::c_string;
use std::sync::Arc;

/// ACL WHOAMI -- the name of the connection's user.
pub(super) const WHOAMI: Command = open(
    "whoami",
    2,
    whoami,
    Docs::new(
        "server",
        "6.0.0",
        "Name the user that this connection is logged in as",
    )
    .complexity("O(1)"),
);

fn whoami(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.out.bulk(cx.session.user.name());
    Ok(Flow::Done)
}

/// ACL USERS -- the names of all users.
pub(super) const USERS: Command = admin(
    "users",
    2,
    users,
    Docs::new("server", "6.0.0", "List all users by name").complexity("O(N) for N users"),
);

fn users(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let users = cx.node.clients.acl.all();
    cx.out.array(users.len());
    users.iter().for_each(|user| cx.out.bulk(user.name()));
    Ok(Flow::Done)
}

/// ACL LIST -- all roles and users, in the format of the configuration file.
pub(super) const LIST: Command = admin(
    "list",
    2,
    list,
    Docs::new("server", "6.0.0", "Show each user as a line of an ACL file")
        .complexity("O(N) for N rules of all users"),
);

fn list(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let (roles, lines) = (
        cx.node.clients.acl.role_lines(),
        cx.node.clients.acl.lines(),
    );
    cx.out.array(roles.len() + lines.len());
    for line in roles {
        cx.out.bulk_parts(&[b"role ", &line]);
    }
    for line in lines {
        cx.out.bulk_parts(&[b"user ", &line]);
    }
    Ok(Flow::Done)
}

/// ACL GETUSER username -- a user's rules, by kind.
pub(super) const GETUSER: Command = admin(
    "getuser",
    3,
    getuser,
    Docs::new("server", "6.0.0", "Show the flags, password hashes and rights of one user")
        .complexity("O(N) for N rules of the user")
        .syntax("username")
        .history(&[
            ("6.2.0", "The reply has `channels`."),
            (
                "7.0.0",
                "The reply has `selectors`. `keys` and `channels` are texts of rules, and no longer arrays.",
            ),
        ]),
);

fn getuser(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    hide_user_names(cx, &args);
    let Some(identity) = cx.node.clients.acl.find(args.word()?) else {
        return cx.reply_null();
    };
    let user = identity.user();
    let dialect = cx.config.dialect();
    // The servers of the dialects have no roles, so the field appears only if it is needed.
    let roles = Some(roles_of(&user)).filter(|roles| !roles.is_empty());
    let fields = permission_fields(&user, dialect) + usize::from(roles.is_some());
    cx.out.map(2 + fields);
    cx.out.bulk("flags");
    let flags = user.flags(dialect);
    cx.out.set(flags.len());
    flags.iter().for_each(|flag| cx.out.bulk(flag));
    cx.out.bulk("passwords");
    let hashes = user.password_hashes();
    cx.out.array(hashes.len());
    hashes.iter().for_each(|hash| cx.out.bulk(hash));
    reply_permissions(cx.out, &user, dialect);
    if let Some(roles) = roles {
        cx.out.bulk("roles");
        cx.out.array(roles.len());
        roles.iter().for_each(|name| cx.out.bulk(name));
    }
    Ok(Flow::Done)
}

/// How many fields [`reply_permissions`] writes.
pub(super) fn permission_fields(user: &User, dialect: &Differences) -> usize {
    selector_fields(user.root(), dialect) + 1
}

/// Writes the fields that users and roles have in common.
pub(super) fn reply_permissions(out: &mut Writer, user: &User, dialect: &Differences) {
    reply_selector(out, user.root(), dialect);
    out.bulk("selectors");
    out.array(user.further_selectors().len());
    for selector in user.further_selectors() {
        out.map(selector_fields(selector, dialect));
        reply_selector(out, selector, dialect);
    }
}

fn shows_databases(selector: &Selector, dialect: &Differences) -> bool {
    dialect.shows_databases_of_users || !selector.databases().are_all()
}

/// How many fields [`reply_selector`] writes.
fn selector_fields(selector: &Selector, dialect: &Differences) -> usize {
    3 + usize::from(shows_databases(selector, dialect))
}

fn reply_selector(out: &mut Writer, selector: &Selector, dialect: &Differences) {
    out.bulk("commands");
    out.bulk(selector.command_rules_in(permission::catalogue(), dialect));
    out.bulk("keys");
    out.bulk(selector.key_rules());
    out.bulk("channels");
    out.bulk(selector.channel_rules());
    if shows_databases(selector, dialect) {
        out.bulk("databases");
        out.bulk(selector.databases().rule());
    }
}

/// ACL CAT [category] -- the categories, or the commands of one.
pub(super) const CAT: Command = open(
    "cat",
    -2,
    cat,
    Docs::new(
        "server",
        "6.0.0",
        "Name all categories, or the commands that belong to one",
    )
    .complexity("O(N) for N rows of the command table")
    .syntax("[categoryname]"),
);

fn cat(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let catalogue = permission::catalogue();
    match args.rest() {
        [] => {
            let names = catalogue.categories();
            cx.out.array(names.len());
            names.iter().for_each(|name| cx.out.bulk(name));
        }
        [name] => {
            let bit = catalogue.category(name).ok_or_else(|| {
                let name = &name[..name.len().min(128)];
                CommandError::quoting(&[b"ERR Unknown category '", name, b"'"])
            })?;
            cx.out.array(catalogue.in_category(bit).count());
            for id in catalogue.in_category(bit) {
                cx.out.bulk(catalogue.rows()[id].name);
            }
        }
        _ => return Err(subcommand_syntax("ACL", args.argv()[1])),
    }
    Ok(Flow::Done)
}

/// ACL GENPASS [bits] -- random hex digits with this many bits.
pub(super) const GENPASS: Command = open(
    "genpass",
    -2,
    genpass,
    Docs::new(
        "server",
        "6.0.0",
        "Make a password of random hexadecimal digits",
    )
    .complexity("O(1)")
    .syntax("[bits:integer]"),
);

fn genpass(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    const BITS_DEFAULT: i64 = 256;
    const BITS_MAX: i64 = 4096;
    let bits = match args.rest() {
        [] => BITS_DEFAULT,
        [bits] => parse_integer(bits)?,
        _ => return Err(subcommand_syntax("ACL", args.argv()[1])),
    };
    if !(1..=BITS_MAX).contains(&bits) {
        return Err(CommandError::owned(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
             {BITS_MAX}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut bytes = [0u8; BITS_MAX as usize / 8];
    rand::fill(&mut bytes[..]);
    let text = hex::encode(&bytes[..digits.div_ceil(2)]);
    cx.reply_bulk(&text.as_bytes()[..digits])
}

/// ACL LOG [count | RESET] -- what was denied lately; 10 entries by default.
pub(super) const LOG: Command = admin(
    "log",
    -2,
    log,
    Docs::new(
        "server",
        "6.0.0",
        "Show recent refusals of logins and commands, or forget them",
    )
    .complexity("O(N) for N entries in the reply")
    .syntax("operation=[count | RESET]"),
);

fn log(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    const COUNT_DEFAULT: usize = 10;
    let log = &cx.node.clients.acl.log;
    let count = match args.rest() {
        [] => COUNT_DEFAULT,
        [word] if word.eq_ignore_ascii_case(b"reset") => {
            log.reset();
            return cx.reply_ok();
        }
        [word] => usize::try_from(parse_integer(word)?).unwrap_or(0),
        _ => return Err(subcommand_syntax("ACL", args.argv()[1])),
    };
    let entries = log.newest_numbered(count);
    let has_ids = cx.config.dialect().acl_log_has_ids;
    cx.out.array(entries.len());
    for Numbered {
        id,
        first_at_ms,
        entry,
    } in entries
    {
        cx.out.map(if has_ids { 10 } else { 7 });
        cx.out.bulk("count");
        cx.out.integer(entry.count as i64);
        cx.out.bulk("reason");
        cx.out.bulk(entry.reason.name());
        cx.out.bulk("context");
        cx.out.bulk(entry.place.name());
        cx.out.bulk("object");
        cx.out.bulk(&entry.object);
        cx.out.bulk("username");
        cx.out.bulk(&entry.username);
        cx.out.bulk("age-seconds");
        cx.out
            .double(cx.now_ms.saturating_sub(entry.at_ms) as f64 / 1000.0);
        cx.out.bulk("client-info");
        cx.out.bulk(&entry.client);
        if has_ids {
            cx.out.bulk("entry-id");
            cx.out.integer(id as i64);
            cx.out.bulk("timestamp-created");
            cx.out.integer(first_at_ms as i64);
            cx.out.bulk("timestamp-last-updated");
            cx.out.integer(entry.at_ms as i64);
        }
    }
    Ok(Flow::Done)
}

/// ACL DRYRUN username command [arg ...] -- whether a user would be allowed to run a command.
pub(super) const DRYRUN: Command = admin(
    "dryrun",
    -4,
    dryrun,
    Docs::new(
        "server",
        "7.0.0",
        "Check a request against a user's rights, and do not run it",
    )
    .complexity("O(K * P) for K keys or channels and P patterns of the user")
    .syntax("username command [arg ...]"),
);

fn dryrun(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let Some(identity) = cx.node.clients.acl.find(name) else {
        return Err(CommandError::quoting(&[
            b"ERR User '",
            name,
            b"' not found",
        ]));
    };
    let argv = args.rest();
    let Lookup::Found(entry) = table().lookup(argv) else {
        return Err(CommandError::quoting(&[
            b"ERR Command '",
            argv[0],
            b"' not found",
        ]));
    };
    let has_conditions = conditions::are_valid(entry, argv);
    if !entry.command.accepts(argv.len()) && !has_conditions {
        return Err(errors::wrong_arity(&entry.full_name));
    }
    let mut request = permission::request_of(cx.session, &cx.config, entry, argv);
    let user = Arc::clone(&identity.user());
    let mut outcome = user.check(permission::catalogue(), &request);
    // As EXEC does, check the key of each condition by itself.
    let mut position = 2;
    for words in conditions::of(argv).filter(|_| has_conditions) {
        request.keys.clear();
        request.keys.push(KeyUse {
            position,
            reads: true,
            writes: false,
        });
        outcome = outcome.and_then(|()| user.check(permission::catalogue(), &request));
        position += words.len();
    }
    let denial = match outcome {
        Ok(()) => return cx.reply_ok(),
        Err(denial) => denial,
    };
    // Redis prints the arguments as C strings.
    let what: [&[u8]; 3] = match denial {
        Denial::Command => [b"run the '", entry.full_name.as_bytes(), b"' command"],
        Denial::Key(position) => [b"access the '", c_string(argv[position]), b"' key"],
        Denial::Channel(position) => [b"access the '", c_string(argv[position]), b"' channel"],
        Denial::Database(position) => [b"access database ", c_string(argv[position]), b""],
    };
    let who = match cx.config.dialect().denials_name_user {
        true => [b"User ", name].concat(),
        false => b"This user".to_vec(),
    };
    cx.out
        .bulk_parts(&[&who, b" has no permissions to ", &what.concat()]);
    Ok(Flow::Done)
}
