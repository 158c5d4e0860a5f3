//! `redis`: the server's API for scripts, and the smaller one for libraries while they are being loaded.

use super::super::source::sha1_hex;
use super::super::stack::{Error, Held, Native, Raised, Result, Stack, Value};
use super::super::{host, raise, reply};
use super::args::to_integer;
use super::register::register_function;
use super::{push_library, register, set_texts};
use crate::Refusal;
use eagle_core::resp::Protocol;
use eagle_core::text::c_string::c_string;
use eagle_core::text::double::{DoubleForm, DoubleText};
use smallvec::SmallVec;

const API: &[(&str, Native)] = &[
    ("call", |stack| command(stack, OnError::Raise)),
    ("pcall", |stack| command(stack, OnError::Return)),
    ("setresp", setresp),
    ("sha1hex", sha1hex),
    ("error_reply", error_reply),
    ("status_reply", status_reply),
    ("set_repl", set_repl),
    ("acl_check_cmd", acl_check_cmd),
];

/// Functions for scripts (EVAL) only, not for function libraries. There is no debugger.
const API_OF_SCRIPTS: &[(&str, Native)] = &[
    ("breakpoint", |stack| stack.return_boolean(false)),
    ("debug", |_| Ok(0)),
    ("replicate_commands", |stack| stack.return_boolean(true)),
];

const REPL_AOF: u32 = 1;
const REPL_REPLICA: u32 = 2;

/// Pushes the table `redis`.
pub(super) fn push(stack: &mut Stack<'_>, is_eval: bool) -> Result<()> {
    let table = push_library(stack, API)?;
    if is_eval {
        register(stack, table, API_OF_SCRIPTS)?;
    }
    for (name, flags) in [
        ("REPL_NONE", 0),
        ("REPL_AOF", REPL_AOF),
        ("REPL_SLAVE", REPL_REPLICA),
        ("REPL_REPLICA", REPL_REPLICA),
        ("REPL_ALL", REPL_AOF | REPL_REPLICA),
    ] {
        set_number(stack, table, name, flags)?;
    }
    common(stack, table)
}

/// Pushes the table `redis` of a library that is being loaded.
pub(crate) fn push_registering(stack: &mut Stack<'_>) -> Result<()> {
    let table = push_library(stack, &[("register_function", register_function)])?;
    common(stack, table)
}

fn set_number(stack: &mut Stack<'_>, table: usize, name: &str, number: u32) -> Result<()> {
    stack.push_number(number.into())?;
    stack.set_named(table, name)
}

fn common(stack: &mut Stack<'_>, table: usize) -> Result<()> {
    register(stack, table, &[("log", log)])?;
    for (level, name) in (0..).zip(["DEBUG", "VERBOSE", "NOTICE", "WARNING"]) {
        set_number(stack, table, &format!("LOG_{name}"), level)?;
    }
    let dialect = stack.state().dialect;
    let set_version = |stack: &mut Stack<'_>, name: &str, version: &str| {
        set_texts(stack, table, &[(&format!("{name}_VERSION"), version)])?;
        set_number(
            stack,
            table,
            &format!("{name}_VERSION_NUM"),
            version_number(version),
        )
    };
    if let Some((name, version)) = dialect.valkey_in_scripts {
        set_texts(stack, table, &[("SERVER_NAME", name)])?;
        set_version(stack, "VALKEY", version)?;
    }
    set_version(stack, "REDIS", dialect.version_in_scripts)
}

/// The version as a number, with one byte per part.
fn version_number(version: &str) -> u32 {
    version
        .split('.')
        .filter_map(|part| part.parse::<u32>().ok())
        .fold(0, |number, part| number << 8 | part)
}

/// An error table for `text`, with `redis.` replaced by the dialect's name for the API table.
pub(super) fn refusal(stack: &Stack<'_>, text: &str) -> Error {
    let name = stack.state().dialect.script_api_name;
    raise::table(text.replace("redis.", name).as_bytes())
}

/// What to do with an error reply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnError {
    Raise,
    Return,
}

/// Calls `run` with the arguments as the words of a command. Strings stay where Lua has them. The error is for the
/// script.
#[inline]
fn with_words<T>(
    stack: &Stack<'_>,
    run: impl FnOnce(&[&[u8]]) -> T,
) -> std::result::Result<T, &'static str> {
    let dialect = stack.state().dialect;
    if stack.arguments() == 0 {
        return Err(dialect.script_calls_nothing);
    }
    let mut numbers = SmallVec::<(usize, DoubleText), 6>::new();
    let mut words = SmallVec::<&[u8], 16>::new();
    for at in 0..stack.arguments() {
        words.push(match stack.value(at + 1) {
            Value::String(text) => text,
            Value::Number(number) => {
                numbers.push((at, argument_text(dialect.double_form, number)));
                &[]
            }
            _ => return Err(dialect.script_calls_wrong_type),
        });
    }
    for (at, text) in &numbers {
        words[*at] = text.as_bytes();
    }
    Ok(run(&words))
}

/// Returns the text with which a script passes `number` to a command. Redis 8 and Valkey pass a negative zero as `0`, so that it is a valid
/// integer. Unlike in replies, all versions keep the sign of a NaN.
#[inline]
fn argument_text(form: DoubleForm, number: f64) -> DoubleText {
    match form {
        DoubleForm::Short if number == 0.0 => DoubleText::new(0.0),
        _ if number.is_nan() => DoubleText::new(number),
        _ => form.text(number),
    }
}

/// Implements `redis.call` and `redis.pcall`.
fn command(stack: &mut Stack<'_>, on_error: OnError) -> Result<usize> {
    if !host::is_set() {
        return Err(refusal(
            stack,
            "redis.call/pcall can only be called inside a script invocation",
        ));
    }
    // A coroutine may run on for a while after a stop.
    stack.check_stopped()?;
    stack.state().with_buffer(|reply| {
        let called = with_words(stack, |words| host::with(|host| host.call(words, reply)));
        match called {
            Ok(Some(Ok(()))) if reply.first() == Some(&b'-') => {
                let line = reply.split(|byte| *byte == b'\r').next();
                refuse(stack, on_error, line.unwrap_or_default(), true)
            }
            Ok(Some(Ok(()))) => reply::push(stack, reply),
            Ok(Some(Err(Refusal::Told(text)))) => refuse(stack, on_error, &text, true),
            // The host knows the reason.
            Ok(Some(Err(Refusal::Stop)) | None) => Err(stack.stop(Raised::Table {
                err: b"ERR Script stopped".to_vec(),
                counted: true,
            })),
            Err(text) => refuse(stack, on_error, text.as_bytes(), false),
        }
    })?;
    Ok(1)
}

/// Raises or pushes the error of a call.
#[cold]
fn refuse(stack: &mut Stack<'_>, on_error: OnError, text: &[u8], counted: bool) -> Result<()> {
    let err = raise::with_code(text);
    match on_error {
        OnError::Raise => Err(Error::new(Raised::Table { err, counted })),
        OnError::Return => stack.push_error_table(&err, counted),
    }
}

fn setresp(stack: &mut Stack<'_>) -> Result<usize> {
    if !host::is_set() {
        return Err(refusal(
            stack,
            "redis.setresp can only be called inside a script invocation",
        ));
    }
    if stack.arguments() != 1 {
        return Err(refusal(stack, "redis.setresp() requires one argument."));
    }
    let protocol = match lenient_integer(stack, 1) {
        2 => Protocol::Resp2,
        3 => Protocol::Resp3,
        _ => return Err(raise::table(b"RESP version must be 2 or 3.")),
    };
    host::with(|host| host.set_protocol(protocol));
    Ok(0)
}

/// An argument as an integer; 0 if it is not a number.
fn lenient_integer(stack: &Stack<'_>, index: usize) -> i64 {
    stack.as_number(index).map_or(0, to_integer)
}

fn sha1hex(stack: &mut Stack<'_>) -> Result<usize> {
    if stack.arguments() != 1 {
        return Err(raise::table(b"wrong number of arguments"));
    }
    let text = stack.as_string(1)?.unwrap_or_default();
    stack.return_string(&sha1_hex(text))
}

fn only_string<'a>(stack: &Stack<'a>) -> Option<&'a [u8]> {
    match stack.argument(1) {
        Some(Value::String(text)) if stack.arguments() == 1 => Some(text),
        _ => None,
    }
}

fn wrong_arguments(stack: &mut Stack<'_>) -> Result<usize> {
    let text = b"ERR wrong number or type of arguments";
    stack.push_error_table(text, false).and(Ok(1))
}

fn error_reply(stack: &mut Stack<'_>) -> Result<usize> {
    let Some(text) = only_string(stack).map(c_string) else {
        return wrong_arguments(stack);
    };
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let err = raise::with_code(&[b"-", text].concat());
    stack.push_error_table(&err, false).and(Ok(1))
}

fn status_reply(stack: &mut Stack<'_>) -> Result<usize> {
    if only_string(stack).is_none() {
        return wrong_arguments(stack);
    }
    let table = stack.push_table(0, 1)?;
    stack.push_held(Held::Ok)?;
    stack.push_copy(1)?;
    stack.set(table).and(Ok(1))
}

fn set_repl(stack: &mut Stack<'_>) -> Result<usize> {
    if !host::is_set() {
        return Err(refusal(
            stack,
            "redis.set_repl can only be called inside a script invocation",
        ));
    }
    if stack.arguments() != 1 {
        return Err(refusal(stack, stack.state().dialect.script_set_repl_error));
    }
    let flags = i32::try_from(lenient_integer(stack, 1)).unwrap_or(i32::MIN);
    if flags & !(REPL_AOF | REPL_REPLICA) as i32 != 0 {
        return Err(raise::table(
            b"Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ));
    }
    host::with(|host| host.set_replication(flags as u8));
    Ok(0)
}

fn acl_check_cmd(stack: &mut Stack<'_>) -> Result<usize> {
    if !host::is_set() {
        return Err(refusal(
            stack,
            "redis.acl_check_cmd can only be called inside a script invocation",
        ));
    }
    stack.check_stopped()?;
    let allowed = with_words(stack, |words| host::with(|host| host.may_run(words)));
    match allowed
        .map_err(|text| raise::table(text.as_bytes()))?
        .flatten()
    {
        Some(allowed) => stack.return_boolean(allowed),
        None => Err(refusal(
            stack,
            "Invalid command passed to redis.acl_check_cmd()",
        )),
    }
}

fn log(stack: &mut Stack<'_>) -> Result<usize> {
    if stack.arguments() < 2 {
        return Err(refusal(
            stack,
            "redis.log() requires two arguments or more.",
        ));
    }
    let Some(level) = stack.as_number(1) else {
        return Err(raise::table(
            b"First argument must be a number (log level).",
        ));
    };
    let mut texts = Vec::new();
    for index in 2..=stack.arguments() {
        texts.extend(stack.as_string(index)?.map(String::from_utf8_lossy));
    }
    let line = texts.join(" ");
    match to_integer(level) {
        0 => tracing::trace!("{line}"),
        1 => tracing::debug!("{line}"),
        2 => tracing::info!("{line}"),
        3 => tracing::warn!("{line}"),
        _ => {
            return Err(refusal(stack, stack.state().dialect.script_log_level_error));
        }
    }
    Ok(0)
}
