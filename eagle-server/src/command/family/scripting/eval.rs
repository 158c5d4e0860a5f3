//! EVAL, EVALSHA, EVAL_RO, EVALSHA_RO.

use super::script::NO_DEBUGGER;
use super::{KEYS, KEYS_NOTED, KEYS_RO, KEYS_RO_NOTED};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Categories, Command, Docs, Flags, Scope, Traits};
use crate::command::run::script::{Script, execute, given, keys_said};
use eagle_script::{Given, Script as Compiled, Sha};

const DEPENDS: &str = "The cost of the script and of the commands that it calls";

pub(super) const FLAGS: &[Flags] = &[
    Flags::NOSCRIPT,
    Flags::STALE,
    Flags::SKIP_MONITOR,
    Flags::MAY_REPLICATE,
    Flags::NO_MANDATORY_KEYS,
    Flags::MOVABLE_KEYS,
];
pub(super) const FLAGS_RO: &[Flags] = &[
    Flags::READONLY,
    Flags::NOSCRIPT,
    Flags::STALE,
    Flags::SKIP_MONITOR,
    Flags::NO_MANDATORY_KEYS,
    Flags::MOVABLE_KEYS,
];

/// EVAL script numkeys [key ...] [arg ...] -- runs a script.
pub(super) const EVAL: Command = Command::new(
    "eval",
    -3,
    eval,
    Docs::new(
        "scripting",
        "2.6.0",
        "Run the text of a Lua script atomically",
    )
    .complexity(DEPENDS)
    .syntax("script numkeys [key ...] [arg ...]"),
)
.flags(FLAGS)
.keys(KEYS_NOTED)
.scope(Scope::Keys)
.family(Categories::SCRIPTING)
.is(Traits::SCRIPT_BY_BODY);

/// EVALSHA sha1 numkeys [key ...] [arg ...] -- runs a script from the cache.
pub(super) const EVALSHA: Command = Command::new(
    "evalsha",
    -3,
    evalsha,
    Docs::new(
        "scripting",
        "2.6.0",
        "Run a cached Lua script, named by its SHA-1",
    )
    .complexity(DEPENDS)
    .syntax("sha1 numkeys [key ...] [arg ...]"),
)
.flags(FLAGS)
.keys(KEYS)
.scope(Scope::Keys)
.family(Categories::SCRIPTING)
.is(Traits::SCRIPT_BY_SHA);

/// EVAL_RO script numkeys [key ...] [arg ...] -- runs a script that only reads.
pub(super) const EVAL_RO: Command = Command::new(
    "eval_ro",
    -3,
    eval,
    Docs::new(
        "scripting",
        "7.0.0",
        "Run the text of a Lua script that may not write",
    )
    .complexity(DEPENDS)
    .syntax("script numkeys [key ...] [arg ...]"),
)
.flags(FLAGS_RO)
.keys(KEYS_RO_NOTED)
.scope(Scope::Keys)
.family(Categories::SCRIPTING)
.is(Traits::SCRIPT_BY_BODY);

/// EVALSHA_RO sha1 numkeys [key ...] [arg ...] -- runs a script from the cache that only reads.
pub(super) const EVALSHA_RO: Command = Command::new(
    "evalsha_ro",
    -3,
    evalsha,
    Docs::new(
        "scripting",
        "7.0.0",
        "Run a cached Lua script that may not write, named by its SHA-1",
    )
    .complexity(DEPENDS)
    .syntax("sha1 numkeys [key ...] [arg ...]"),
)
.flags(FLAGS_RO)
.keys(KEYS_RO)
.scope(Scope::Keys)
.family(Categories::SCRIPTING)
.is(Traits::SCRIPT_BY_SHA);

pub(super) fn no_script(cx: &Context<'_>) -> CommandError {
    CommandError::new(cx.config.dialect().no_script)
}

fn eval(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if cx.session.wants_debugger {
        // redis-cli sends the script although SCRIPT DEBUG was refused.
        return Err(NO_DEBUGGER);
    }
    let body = args.word()?;
    let argv = args.argv();
    let given = given(&mut args, parse_integer)?;
    let compiled = cx.thread.engines.script(&cx.node.scripts, body)?;
    run(cx, argv, &compiled, given)
}

fn evalsha(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let sha = args.word()?;
    let argv = args.argv();
    if sha.len() != size_of::<Sha>() {
        return Err(no_script(cx));
    }
    let given = given(&mut args, parse_integer)?;
    let named = cx.thread.engines.script_named(&cx.node.scripts, sha)?;
    let compiled = named.ok_or_else(|| no_script(cx))?;
    run(cx, argv, &compiled, given)
}

fn run(cx: &mut Context<'_>, argv: &[&[u8]], compiled: &Compiled, given: Given<'_>) -> Outcome {
    let script = Script {
        name: compiled.name().into(),
        flags: compiled.source().flags,
        is_eval: true,
        has_variables: false,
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
    execute(cx, argv, &script, |host| {
        let scripts = &thread.node.scripts;
        Ok(thread.engines.run_script(scripts, compiled, given, host))
    })
}
