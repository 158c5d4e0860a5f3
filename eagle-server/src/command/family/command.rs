//! COMMAND: information for clients about all commands.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::describe::{write_docs, write_info, write_key_flags};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::keys::{self, KeyRefs};
use crate::command::request::spec::{Categories, Command, Docs, Family, Flags, Handler, help_row};
use crate::command::request::table::{Entry, Lookup, table};
use crate::command::request::types::modules;
use eagle_core::text::glob;

pub const FAMILY: Family = Family {
    name: "command",
    commands: &[&COMMAND],
};

const NONDETERMINISTIC: &[&str] = &["nondeterministic_output_order"];

const fn row(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs)
        .flags(&[Flags::LOADING, Flags::STALE])
        .family(Categories::CONNECTION)
}

/// COMMAND -- the details of every command.
const COMMAND: Command = row(
    "command",
    -1,
    all,
    Docs::new(
        "server",
        "2.8.13",
        "Describe the commands that this server knows",
    )
    .complexity("O(N) for N rows of the command table"),
)
.tips(NONDETERMINISTIC)
.subcommands(&[
    &COUNT,
    &DOCS,
    &GETKEYS,
    &GETKEYSANDFLAGS,
    &HELP,
    &INFO,
    &LIST,
]);

fn all(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.out.array(table().top_level().count());
    for entry in table().top_level() {
        write_info(cx.out, table(), entry, cx.config.dialect());
    }
    Ok(Flow::Done)
}

/// COMMAND COUNT -- the number of commands, without subcommands.
const COUNT: Command = row(
    "count",
    2,
    count,
    Docs::new(
        "server",
        "2.8.13",
        "Count the commands that this server knows",
    )
    .complexity("O(1)"),
);

fn count(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_integer(table().top_level().count() as i64)
}

/// COMMAND INFO [command-name ...] -- the details of these commands.
const INFO: Command = row(
    "info",
    -2,
    info,
    Docs::new(
        "server",
        "2.8.13",
        "Show the arity, flags and key positions of commands",
    )
    .complexity("O(N) for N commands in the reply")
    .syntax("[command-name ...]")
    .history(&[("7.0.0", "Without a name, it describes every command.")]),
)
.tips(NONDETERMINISTIC);

fn info(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if args.is_empty() {
        return all(cx, args);
    }
    cx.out.array(args.len());
    for name in args.rest() {
        match table().by_full_name(name) {
            Some(entry) => write_info(cx.out, table(), entry, cx.config.dialect()),
            None => cx.out.null(),
        }
    }
    Ok(Flow::Done)
}

/// COMMAND DOCS [command-name ...] -- the documentation of these commands.
const DOCS: Command = row(
    "docs",
    -2,
    docs,
    Docs::new(
        "server",
        "7.0.0",
        "Show the purpose, cost and syntax of commands",
    )
    .complexity("O(N) for N commands in the reply")
    .syntax("[command-name ...]"),
)
.tips(NONDETERMINISTIC);

fn docs(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let entries: Vec<&Entry> = if args.is_empty() {
        table().top_level().collect()
    } else {
        args.rest()
            .iter()
            .filter_map(|name| table().by_full_name(name))
            .collect()
    };
    cx.out.map(entries.len());
    for entry in entries {
        write_docs(cx.out, table(), entry);
    }
    Ok(Flow::Done)
}

/// COMMAND LIST [FILTERBY ...] -- the names of all commands, or of those that match a filter.
const LIST: Command = row(
    "list",
    -2,
    list,
    Docs::new(
        "server",
        "7.0.0",
        "Name all commands, or those of a module, category or pattern",
    )
    .complexity("O(N) for N rows of the command table")
    .syntax("[FILTERBY filterby=<MODULE module-name | ACLCAT category | PATTERN pattern>]"),
)
.tips(NONDETERMINISTIC);

fn list(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let entries: Vec<&Entry> = match args.rest() {
        [] => table().entries().iter().collect(),
        [keyword, kind, value] if keyword.eq_ignore_ascii_case(b"FILTERBY") => {
            filtered(cx, kind, value)?
        }
        _ => return Err(errors::SYNTAX),
    };
    cx.out.array(entries.len());
    for entry in entries {
        cx.out.bulk(&entry.full_name);
    }
    Ok(Flow::Done)
}

fn filtered(
    cx: &Context<'_>,
    kind: &[u8],
    value: &[u8],
) -> Result<Vec<&'static Entry>, CommandError> {
    let entries = table().entries().iter();
    Ok(match kind.to_ascii_uppercase().as_slice() {
        b"MODULE" => {
            let is_in = |entry: &&Entry| {
                let container = entry.full_name.split('|').next().unwrap_or_default();
                modules::of_types(&cx.config)
                    .any(|((name, _), of)| name.as_bytes() == value && of.has_command(container))
                    || modules::is_search(entry.command) && value == modules::SEARCH.0.as_bytes()
            };
            entries.filter(is_in).collect()
        }
        b"ACLCAT" => {
            let is_in = |entry: &&Entry| {
                let mut names = entry.category_names();
                names.any(|name| name.as_bytes().eq_ignore_ascii_case(value))
            };
            entries.filter(is_in).collect()
        }
        b"PATTERN" => {
            let matches = |entry: &&Entry| {
                glob::matches(value, entry.full_name.as_bytes(), glob::Case::Insensitive)
            };
            entries.filter(matches).collect()
        }
        _ => return Err(errors::SYNTAX),
    })
}

/// COMMAND GETKEYS command [argument ...] -- the keys among the arguments of a request.
const GETKEYS: Command = row(
    "getkeys",
    -4,
    key_names,
    Docs::new("server", "2.8.13", "Tell which words of a request are keys")
        .complexity("O(N) for a request of N words"),
);

fn key_names(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let request = args.rest();
    let keys = keys_of(cx, request)?;
    cx.out.array(keys.len());
    for key in keys {
        cx.out.bulk(request[key.position]);
    }
    Ok(Flow::Done)
}

/// COMMAND GETKEYSANDFLAGS command [argument ...] -- the keys of a request, and what the command does with each.
const GETKEYSANDFLAGS: Command = row(
    "getkeysandflags",
    -4,
    keys_with_flags,
    Docs::new(
        "server",
        "7.0.0",
        "Tell which words of a request are keys, and how it uses each",
    )
    .complexity("O(N) for a request of N words"),
);

fn keys_with_flags(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let request = args.rest();
    let keys = keys_of(cx, request)?;
    cx.out.array(keys.len());
    for key in keys {
        cx.out.array(2);
        cx.out.bulk(request[key.position]);
        write_key_flags(cx.out, key.flags);
    }
    Ok(Flow::Done)
}

fn keys_of(cx: &Context<'_>, request: &[&[u8]]) -> Result<KeyRefs, CommandError> {
    let Lookup::Found(entry) = table().lookup(request) else {
        return Err(CommandError::new("ERR Invalid command specified"));
    };
    let has_keys = entry.command.find_keys.is_some()
        || entry.command.keys.iter().any(|spec| {
            !spec
                .flags
                .has(crate::command::request::spec::KeyFlags::NOT_KEY)
        });
    if !has_keys {
        return Err(CommandError::new("ERR The command has no key arguments"));
    }
    if !entry.command.accepts(request.len()) {
        return Err(CommandError::new(
            "ERR Invalid number of arguments specified for command",
        ));
    }
    let is_geo = entry.command.family.has(Categories::GEO);
    let keys = match is_geo && cx.config.dialect().getkeys_names_last_destination {
        true => keys::find(entry, request),
        false => keys::find_declared(entry, request),
    };
    if keys.is_empty() && !entry.has(Flags::NO_MANDATORY_KEYS) {
        return Err(CommandError::new(
            "ERR Invalid arguments specified for command",
        ));
    }
    Ok(keys)
}

const HELP: Command = help_row("server", "5.0.0", help).family(Categories::CONNECTION);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "(no subcommand)",
        "    Do the same as INFO without a name.",
        "COUNT",
        "    Count the commands that this server knows.",
        "LIST",
        "    Name all commands and subcommands.",
        "INFO [<command-name> ...]",
        "    Show the arity, flags and key positions of these commands, or of all.",
        "DOCS [<command-name> ...]",
        "    Show the purpose, cost and syntax of these commands, or of all.",
        "GETKEYS <full-command>",
        "    Tell which words of a request are keys.",
        "GETKEYSANDFLAGS <full-command>",
        "    Tell which words of a request are keys, and how it uses each.",
    ])
}
