//! MODULE. Modules cannot be loaded, as they are native code that uses the internals of Redis. The list names those whose
//! types are built in.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Command, Docs, Family, Flags, Handler, help_row};
use crate::command::request::types::modules;

pub const FAMILY: Family = Family {
    name: "module",
    commands: &[&MODULE],
};

/// MODULE -- container.
const MODULE: Command = Command::new(
    "module",
    -2,
    help,
    Docs::new("server", "4.0.0", "Inspect the built-in modules")
        .complexity("Each subcommand has its own cost"),
)
.subcommands(&[&HELP, &LIST, &LOAD, &LOADEX, &UNLOAD]);

const fn loader(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs.complexity("O(1)")).flags(&[
        Flags::NO_ASYNC_LOADING,
        Flags::ADMIN,
        Flags::NOSCRIPT,
        Flags::PROTECTED,
    ])
}

const HELP: Command = help_row("server", "5.0.0", help);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "LIST",
        "    Name the built-in modules and their versions.",
        "LOAD <path> [<arg> ...]",
        "    Reply with an error, since EagleDB loads no modules.",
        "LOADEX <path> [[CONFIG NAME VALUE] [CONFIG NAME VALUE]] [ARGS ...]",
        "    Reply with an error, since EagleDB loads no modules.",
        "UNLOAD <name>",
        "    Reply with an error, since built-in modules cannot be removed.",
    ])
}

/// MODULE LIST -- lists the built-in modules.
const LIST: Command = Command::new(
    "list",
    2,
    list,
    Docs::new(
        "server",
        "4.0.0",
        "Name the built-in modules and their versions",
    )
    .complexity("O(1)"),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT])
.tips(&["nondeterministic_output_order"]);

fn list(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let modules = modules::listed(&cx.config);
    cx.out.array(modules.len());
    for (name, version) in modules {
        cx.out.map(4);
        ["name", name, "ver"]
            .iter()
            .for_each(|word| cx.out.bulk(word));
        cx.out.integer(version.into());
        ["path", "", "args"]
            .iter()
            .for_each(|word| cx.out.bulk(word));
        cx.out.array(0);
    }
    Ok(Flow::Done)
}

/// MODULE LOAD path [arg ...] -- always returns an error.
const LOAD: Command = loader(
    "load",
    -3,
    load,
    Docs::new(
        "server",
        "4.0.0",
        "Reply with an error, since EagleDB loads no modules",
    )
    .syntax("path [arg ...]"),
);

/// MODULE LOADEX path [CONFIG name value ...] [ARGS arg ...] -- always returns an error.
const LOADEX: Command = loader(
    "loadex",
    -3,
    load,
    Docs::new("server", "7.0.0", "Reply with an error, since EagleDB loads no modules")
        .syntax("path [CONFIG configs=<name value> [CONFIG configs=<name value> ...]] [ARGS args=<arg ...>]"),
);

fn load(_: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    tracing::warn!(
        "Module {} failed to load: EagleDB does not load modules",
        errors::one_line(args.word()?)
    );
    Err(CommandError::new(
        "ERR Error loading the extension. Please check the server logs.",
    ))
}

/// MODULE UNLOAD name -- always returns an error, as no module was loaded.
const UNLOAD: Command = loader(
    "unload",
    3,
    unload,
    Docs::new(
        "server",
        "4.0.0",
        "Reply with an error, since built-in modules cannot be removed",
    )
    .syntax("name"),
);

fn unload(_: &mut Context<'_>, _: Args<'_>) -> Outcome {
    Err(CommandError::new(
        "ERR Error unloading module: no such module with that name",
    ))
}
