//! FCALL, FCALL_RO.

use super::eval::{FLAGS, FLAGS_RO};
use super::{KEYS_NOTED, KEYS_RO_NOTED};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Categories, Command, Docs, Scope, Traits};
use crate::command::run::script::{Script, execute, given, keys_said};
use eagle_core::text::integer::parse_i64;
use eagle_script::{Given, current_libraries};

const DEPENDS: &str = "The cost of the function and of the commands that it calls";

/// FCALL function numkeys [key ...] [arg ...] -- calls a function of a library.
pub(super) const FCALL: Command = Command::new(
    "fcall",
    -3,
    fcall,
    Docs::new(
        "scripting",
        "7.0.0",
        "Run a function of a loaded library atomically",
    )
    .complexity(DEPENDS)
    .syntax("function numkeys [key ...] [arg ...]"),
)
.flags(FLAGS)
.keys(KEYS_NOTED)
.scope(Scope::Keys)
.family(Categories::SCRIPTING)
.is(Traits::SCRIPT_BY_NAME);

/// FCALL_RO function numkeys [key ...] [arg ...] -- calls a function that only reads.
pub(super) const FCALL_RO: Command = Command::new(
    "fcall_ro",
    -3,
    fcall,
    Docs::new(
        "scripting",
        "7.0.0",
        "Run a function that has the flag no-writes",
    )
    .complexity(DEPENDS)
    .syntax("function numkeys [key ...] [arg ...]"),
)
.flags(FLAGS_RO)
.keys(KEYS_RO_NOTED)
.scope(Scope::Keys)
.family(Categories::SCRIPTING)
.is(Traits::SCRIPT_BY_NAME);

fn fcall(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let name = args.word()?;
    let argv = args.argv();
    let libraries = current_libraries(&cx.node.scripts.functions);
    let Some((library, function)) = libraries.function(name) else {
        return Err(CommandError::new("ERR Function not found"));
    };
    let given = given(&mut args, |word| {
        parse_i64(word).ok_or(CommandError::new("ERR Bad number of keys provided"))
    })?;
    let script = Script {
        name: function.name.as_str().into(),
        flags: function.flags,
        is_eval: false,
        has_variables: library.has_variables,
    };
    let said;
    let given = match cx.session.namespace() {
        None => given,
        Some(_) => {
            said = keys_said(cx, given.keys);
            Given {
                keys: &said,
                ..given
            }
        }
    };
    cx.session.script_time = None;
    let thread = cx.thread.clone();
    let scripts = &thread.node.scripts;
    let _common = library.has_variables.then(|| scripts.common.lock());
    execute(cx, argv, &script, |host| {
        let engines = &thread.engines;
        engines.run_function(scripts, library, function, given, host)
    })
}
