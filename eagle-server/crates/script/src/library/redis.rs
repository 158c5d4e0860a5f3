//! `redis`: the server's API for scripts, and the smaller one for libraries while they are being loaded.

use super::super::engine::unbounded;
use super::super::source::sha1_hex;
use super::super::state::InterpreterState;
use super::super::{convert, host, raise};
use super::args::{Arguments, as_number, as_string, to_integer};
use super::register::register_function;
use crate::Refusal;
use eagle_core::resp::Protocol;
use eagle_core::text::double::DoubleText;
use mlua::{BorrowedBytes, IntoLuaMulti, Lua, LuaString, MultiValue, Table, Value};
use smallvec::SmallVec;
use std::cell::Cell;

type ApiFunction = fn(&Lua, &Arguments) -> mlua::Result<MultiValue>;

const API: &[(&str, ApiFunction)] = &[
    ("setresp", setresp),
    ("sha1hex", sha1hex),
    ("error_reply", error_reply),
    ("status_reply", status_reply),
    ("set_repl", set_repl),
    ("acl_check_cmd", acl_check_cmd),
];

/// Functions for scripts (EVAL) only, not for function libraries. There is no debugger.
const API_OF_SCRIPTS: &[(&str, ApiFunction)] = &[
    ("breakpoint", |lua, _| false.into_lua_multi(lua)),
    ("debug", |lua, _| ().into_lua_multi(lua)),
    ("replicate_commands", |lua, _| true.into_lua_multi(lua)),
];

/// The largest reply buffer to keep between calls.
const BUFFER_BYTES_KEPT: usize = 64 * 1024;

thread_local! {
    /// An empty buffer for the reply of a call.
    static REPLY_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

const REPL_AOF: i64 = 1;
const REPL_REPLICA: i64 = 2;

/// The table `redis`.
pub(crate) fn api(lua: &Lua, is_eval: bool) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (name, on_error) in [("call", OnError::Raise), ("pcall", OnError::Return)] {
        let closure =
            lua.create_function(move |lua, args: MultiValue| command(lua, &args, on_error))?;
        table.raw_set(name, closure)?;
    }
    register(lua, &table, API)?;
    if is_eval {
        register(lua, &table, API_OF_SCRIPTS)?;
    }
    table.raw_set("REPL_NONE", 0)?;
    table.raw_set("REPL_AOF", REPL_AOF)?;
    table.raw_set("REPL_SLAVE", REPL_REPLICA)?;
    table.raw_set("REPL_REPLICA", REPL_REPLICA)?;
    table.raw_set("REPL_ALL", REPL_AOF | REPL_REPLICA)?;
    common(lua, &table)?;
    Ok(table)
}

/// The table `redis` while a library is being loaded.
pub(crate) fn loading(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    register(lua, &table, &[("register_function", register_function)])?;
    common(lua, &table)?;
    Ok(table)
}

fn common(lua: &Lua, table: &Table) -> mlua::Result<()> {
    register(lua, table, &[("log", log)])?;
    for (level, name) in ["DEBUG", "VERBOSE", "NOTICE", "WARNING"].iter().enumerate() {
        table.raw_set(format!("LOG_{name}"), level)?;
    }
    let manners = InterpreterState::of(lua).manners;
    let set_version = |name: &str, version: &str| {
        table.raw_set(format!("{name}_VERSION"), version)?;
        table.raw_set(format!("{name}_VERSION_NUM"), version_number(version))
    };
    if let Some((name, version)) = manners.valkey_in_scripts {
        table.raw_set("SERVER_NAME", name)?;
        set_version("VALKEY", version)?;
    }
    set_version("REDIS", manners.version_in_scripts)
}

/// The version as a number, with one byte per part.
fn version_number(version: &str) -> u32 {
    version
        .split('.')
        .filter_map(|part| part.parse::<u32>().ok())
        .fold(0, |number, part| number << 8 | part)
}

/// An error table for `text`, with `redis.` replaced by the dialect's name for the API table.
pub(super) fn refusal(lua: &Lua, text: &str) -> mlua::Error {
    let name = InterpreterState::of(lua).manners.script_api_name;
    raise::table(text.replace("redis.", name).as_bytes())
}

fn register(
    lua: &Lua,
    table: &Table,
    functions: &[(&'static str, ApiFunction)],
) -> mlua::Result<()> {
    for (name, function) in functions {
        let (name, function) = (*name, *function);
        let closure = lua.create_function(move |lua, args: MultiValue| {
            function(lua, &Arguments::new(lua, args))
        })?;
        table.raw_set(name, closure)?;
    }
    Ok(())
}

/// What to do with an error reply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnError {
    Raise,
    Return,
}

/// One argument of a command.
enum Word {
    Text(BorrowedBytes),
    Number(DoubleText),
}

impl Word {
    fn as_bytes(&self) -> &[u8] {
        match self {
            Word::Text(text) => text,
            Word::Number(text) => text.as_bytes(),
        }
    }
}

/// The arguments of a command.
type Words = SmallVec<[Word; 6]>;

/// Converts the arguments of a command. The error is for the script.
fn words<'a>(
    lua: &Lua,
    args: impl ExactSizeIterator<Item = &'a Value>,
    words: &mut Words,
) -> Result<(), &'static [u8]> {
    if args.len() == 0 {
        return Err(InterpreterState::of(lua)
            .manners
            .script_calls_nothing
            .as_bytes());
    }
    words.reserve(args.len());
    for value in args {
        words.push(match value {
            Value::String(text) => Word::Text(text.as_bytes()),
            Value::Integer(number) => Word::Number(number_text(lua, *number as f64)),
            Value::Number(number) => Word::Number(number_text(lua, *number)),
            _ => {
                return Err(InterpreterState::of(lua)
                    .manners
                    .script_calls_wrong_type
                    .as_bytes());
            }
        });
    }
    Ok(())
}

/// A number as the argument of a command.
fn number_text(lua: &Lua, number: f64) -> DoubleText {
    InterpreterState::of(lua).manners.double_form.text(number)
}

/// The arguments as byte slices.
fn argv(words: &Words) -> SmallVec<[&[u8]; 6]> {
    words.iter().map(Word::as_bytes).collect()
}

/// Implements `redis.call` and `redis.pcall`.
fn command(lua: &Lua, args: &MultiValue, on_error: OnError) -> mlua::Result<Value> {
    if !host::is_set() {
        return Err(refusal(
            lua,
            "redis.call/pcall can only be called inside a script invocation",
        ));
    }
    let refuse = |text: &[u8], counted: bool| match on_error {
        OnError::Raise => Err(mlua::Error::external(raise::Raised::Table {
            err: raise::with_code(text),
            counted,
        })),
        OnError::Return => {
            let table = raise::error_table(lua, &raise::with_code(text), counted)?;
            Ok(Value::Table(table))
        }
    };
    let mut given = Words::new();
    if let Err(text) = words(lua, args.iter(), &mut given) {
        return refuse(text, false);
    }
    let mut reply = REPLY_BUFFER.take();
    let called = host::with(|host| host.call(&argv(&given), &mut reply));
    drop(given);
    let value = match called {
        Some(Ok(())) => match reply.strip_prefix(b"-") {
            Some(error) => {
                let line = error
                    .split(|byte| *byte == b'\r')
                    .next()
                    .unwrap_or_default();
                refuse(&[b"-", line].concat(), true)
            }
            None => unbounded(lua, reply.len(), || convert::reply_to_lua(lua, &reply)),
        },
        Some(Err(Refusal::Told(text))) => refuse(&text, true),
        Some(Err(Refusal::Stop)) | None => Err(InterpreterState::of(lua).stop(lua)),
    };
    if reply.capacity() <= BUFFER_BYTES_KEPT {
        reply.clear();
        REPLY_BUFFER.set(reply);
    }
    value
}

fn setresp(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    if !host::is_set() {
        return Err(refusal(
            lua,
            "redis.setresp can only be called inside a script invocation",
        ));
    }
    if args.len() != 1 {
        return Err(refusal(lua, "redis.setresp() requires one argument."));
    }
    let protocol = match lenient_integer(lua, args, 1) {
        2 => Protocol::Resp2,
        3 => Protocol::Resp3,
        _ => return Err(raise::table(b"RESP version must be 2 or 3.")),
    };
    host::with(|host| host.set_protocol(protocol));
    ().into_lua_multi(lua)
}

/// An argument as an integer; 0 if it is not a number.
fn lenient_integer(lua: &Lua, args: &Arguments, index: usize) -> i64 {
    let number = args.get(index).and_then(|value| as_number(lua, value));
    number.map_or(0, to_integer)
}

fn sha1hex(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    if args.len() != 1 {
        return Err(raise::table(b"wrong number of arguments"));
    }
    let text = args.get(1).and_then(|value| as_string(lua, value));
    let sha = match &text {
        Some(text) => sha1_hex(&text.as_bytes()),
        None => sha1_hex(b""),
    };
    lua.create_string(sha)?.into_lua_multi(lua)
}

fn only_string(args: &Arguments) -> Option<&LuaString> {
    match args.get(1) {
        Some(Value::String(text)) if args.len() == 1 => Some(text),
        _ => None,
    }
}

fn wrong_arguments(lua: &Lua) -> mlua::Result<MultiValue> {
    let text = b"ERR wrong number or type of arguments";
    raise::error_table(lua, text, false)?.into_lua_multi(lua)
}

fn error_reply(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    let Some(text) = only_string(args) else {
        return wrong_arguments(lua);
    };
    let text = text.as_bytes();
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let err = raise::with_code(&[b"-", text].concat());
    raise::error_table(lua, &err, false)?.into_lua_multi(lua)
}

fn status_reply(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    let Some(text) = only_string(args) else {
        return wrong_arguments(lua);
    };
    let table = lua.create_table()?;
    table.raw_set("ok", text)?;
    table.into_lua_multi(lua)
}

fn set_repl(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    if !host::is_set() {
        return Err(refusal(
            lua,
            "redis.set_repl can only be called inside a script invocation",
        ));
    }
    if args.len() != 1 {
        return Err(refusal(
            lua,
            InterpreterState::of(lua).manners.script_set_repl_error,
        ));
    }
    let flags = i32::try_from(lenient_integer(lua, args, 1)).unwrap_or(i32::MIN);
    if flags & !(REPL_AOF | REPL_REPLICA) as i32 != 0 {
        return Err(raise::table(
            b"Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ));
    }
    host::with(|host| host.set_replication(flags as u8));
    ().into_lua_multi(lua)
}

fn acl_check_cmd(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    if !host::is_set() {
        return Err(refusal(
            lua,
            "redis.acl_check_cmd can only be called inside a script invocation",
        ));
    }
    let mut given = Words::new();
    words(lua, args.iter(), &mut given).map_err(raise::table)?;
    let allowed = host::with(|host| host.may_run(&argv(&given)));
    match allowed.flatten() {
        Some(allowed) => allowed.into_lua_multi(lua),
        None => Err(refusal(
            lua,
            "Invalid command passed to redis.acl_check_cmd()",
        )),
    }
}

fn log(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    if args.len() < 2 {
        return Err(refusal(lua, "redis.log() requires two arguments or more."));
    }
    let Some(level) = args.get(1).and_then(|value| as_number(lua, value)) else {
        return Err(raise::table(
            b"First argument must be a number (log level).",
        ));
    };
    let texts: Vec<String> = args
        .iter()
        .skip(1)
        .filter_map(|value| as_string(lua, value))
        .map(|text| String::from_utf8_lossy(&text.as_bytes()).into_owned())
        .collect();
    let line = texts.join(" ");
    match to_integer(level) {
        0 => tracing::trace!("{line}"),
        1 => tracing::debug!("{line}"),
        2 => tracing::info!("{line}"),
        3 => tracing::warn!("{line}"),
        _ => {
            return Err(refusal(
                lua,
                InterpreterState::of(lua).manners.script_log_level_error,
            ));
        }
    }
    ().into_lua_multi(lua)
}
