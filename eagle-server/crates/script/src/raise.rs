//! Errors raised by the server's own functions in a script, and how they appear to scripts and clients.
//!
//! A Rust function cannot raise a Lua table; its errors reach Lua as userdata. So an error is passed as a [`Raised`]
//! inside such a userdata. Every place that can catch it (`pcall`, `xpcall`, `coroutine.resume`, the outermost
//! handler) converts it to what Redis raises: a string that starts with the position, or a table with a field `err`.

use mlua::{Error, Lua, Table, Value};
use std::borrow::Cow;
use std::fmt;

/// An error on its way through the interpreter.
#[derive(Clone, Debug)]
pub(super) enum Raised {
    /// As raised by C functions of Lua. The text includes the position.
    Text(Vec<u8>),
    /// As raised by functions of Redis.
    Table {
        /// Starts with the error code.
        err: Vec<u8>,
        /// Error statistics have counted it already.
        counted: bool,
    },
}

impl fmt::Display for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Raised::Text(text) | Raised::Table { err: text, .. }) = self;
        f.write_str(&String::from_utf8_lossy(text))
    }
}

impl std::error::Error for Raised {}

/// The chunk names of the sandbox's code, and of users' code. Scripts must never see the former: an error raised in
/// the sandbox gets the script's position, or none.
pub(super) const SANDBOXES: [&str; 2] = ["=sandbox of user_script", "=sandbox of user_function"];
pub(super) const USERS: [&str; 2] = ["@user_script", "@user_function"];

/// The beginning of positions in the sandbox.
const SANDBOX: &str = "sandbox of ";

fn is_sandbox(source: &str) -> bool {
    SANDBOXES.contains(&source)
}

/// A plain Lua error, raised by the present function.
pub(super) fn text(lua: &Lua, message: impl AsRef<[u8]>) -> Error {
    let mut text = position(lua).unwrap_or_default().into_bytes();
    text.extend_from_slice(message.as_ref());
    Error::external(Raised::Text(text))
}

/// A plain Lua error without a position, as raised by Lua's own code in a C function.
pub(super) fn bare(message: &str) -> Error {
    Error::external(Raised::Text(message.into()))
}

/// An error table, raised by the present function. A text without a code gets `ERR`.
pub(super) fn table(message: &[u8]) -> Error {
    Error::external(Raised::Table {
        err: with_code(message),
        counted: false,
    })
}

/// The error `bad argument #n to 'function' (why)` for the present function, with the name by which it was called.
pub(super) fn argument(lua: &Lua, index: usize, why: impl AsRef<[u8]>) -> Error {
    let complaint = Complaint {
        index,
        why: why.as_ref(),
    };
    text(lua, complaint.about(frame(lua, 0).as_ref()))
}

/// An error of a sandbox wrapper, worded as if the wrapped function had raised it. An error about an argument contains
/// the script's name for that function. Call it only from the native function that the wrapper calls directly.
pub(super) fn in_place_of(lua: &Lua, message: &[u8]) -> Error {
    let is_left = frame(lua, 2).is_some_and(|caller| caller.what == "tail");
    match Complaint::read(message).filter(|_| !is_left) {
        Some(complaint) => text(lua, complaint.about(frame(lua, 1).as_ref())),
        None => text(lua, message),
    }
}

/// An error about an argument.
struct Complaint<'t> {
    index: usize,
    why: &'t [u8],
}

impl<'t> Complaint<'t> {
    /// Parses Lua's error text.
    fn read(text: &'t [u8]) -> Option<Complaint<'t>> {
        let (index, rest) = split_once(text.strip_prefix(b"bad argument #")?, b" to '")?;
        let (_, why) = split_once(rest, b"' (")?;
        Some(Complaint {
            index: str::from_utf8(index).ok()?.parse().ok()?,
            why: why.strip_suffix(b")")?,
        })
    }

    /// The text for a function that runs in `frame`, as by Lua's `luaL_argerror`.
    fn about(&self, frame: Option<&Frame>) -> Vec<u8> {
        let Complaint { index, why } = self;
        let name = frame.and_then(|frame| frame.name.as_deref()).unwrap_or("?");
        let is_method = frame.is_some_and(|frame| frame.is_method);
        let what = match index.checked_sub(usize::from(is_method)) {
            Some(0) if is_method => format!("calling '{name}' on bad self"),
            index => format!("bad argument #{} to '{name}'", index.unwrap_or_default()),
        };
        [what.as_bytes(), b" (", why, b")"].concat()
    }
}

/// The parts before and after the first `mark`.
fn split_once<'t>(text: &'t [u8], mark: &[u8]) -> Option<(&'t [u8], &'t [u8])> {
    let at = text.windows(mark.len()).position(|part| part == mark)?;
    Some((&text[..at], &text[at + mark.len()..]))
}

/// A stack frame.
struct Frame {
    /// `C`, `Lua`, `main` or `tail`.
    what: &'static str,
    source: String,
    short: String,
    line: Option<usize>,
    /// The name by which its caller called it, if known.
    name: Option<String>,
    is_method: bool,
}

impl Frame {
    /// The position as a prefix for messages.
    fn position(&self) -> Option<String> {
        Some(format!("{}:{}: ", self.short, self.line?))
    }
}

fn frame(lua: &Lua, level: usize) -> Option<Frame> {
    lua.inspect_stack(level, |debug| {
        let (source, names) = (debug.source(), debug.names());
        Frame {
            what: source.what,
            source: source.source.unwrap_or_default().into_owned(),
            short: source.short_src.unwrap_or_default().into_owned(),
            line: debug.current_line(),
            name: names.name.map(Cow::into_owned),
            is_method: names.name_what == Some("method"),
        }
    })
}

/// The script's frame, from `level` on. Skips frames of the sandbox, and the "tail" frame that remains of a script
/// that called the sandbox by a tail call.
fn script_frame(lua: &Lua, level: usize) -> Option<Frame> {
    let mut in_sandbox = false;
    for level in level.. {
        let frame = frame(lua, level)?;
        in_sandbox |= is_sandbox(&frame.source);
        let is_left = in_sandbox && frame.what == "tail";
        if !is_sandbox(&frame.source) && !is_left {
            return Some(frame);
        }
    }
    None
}

/// The position of the script that called the present function, as a prefix for messages.
pub(super) fn position(lua: &Lua) -> Option<String> {
    script_frame(lua, 1)?.position()
}

/// An error text that starts with its code. `-CODE text` has one; other texts get `ERR`.
pub(super) fn with_code(message: &[u8]) -> Vec<u8> {
    let trimmed = |text: &[u8]| -> Vec<u8> {
        let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let start = text
            .iter()
            .position(|byte| !is_break(byte))
            .unwrap_or(text.len());
        let end = text
            .iter()
            .rposition(|byte| !is_break(byte))
            .map_or(start, |at| at + 1);
        text[start..end].to_vec()
    };
    let (code, text) = match message.strip_prefix(b"-") {
        Some(rest) => match rest.iter().position(|byte| *byte == b' ') {
            Some(space) => (&rest[..space], &rest[space + 1..]),
            None => (&b"ERR"[..], rest),
        },
        None => (&b"ERR"[..], message),
    };
    [code, b" ", &trimmed(text)].concat()
}

/// The error table that `redis.pcall` returns.
pub(super) fn error_table(lua: &Lua, err: &[u8], counted: bool) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("err", lua.create_string(err)?)?;
    if counted {
        table.raw_set("ignore_error_stats_update", true)?;
    }
    Ok(table)
}

/// Converts a caught error to what the script sees.
pub(super) fn caught(lua: &Lua, value: Value) -> mlua::Result<Value> {
    let error = match value {
        Value::Error(error) => error,
        // The script's position can no longer be found here.
        Value::String(text) => match without_sandbox(&text.as_bytes()) {
            Some(rest) => return Ok(Value::String(lua.create_string(rest)?)),
            None => return Ok(Value::String(text)),
        },
        other => return Ok(other),
    };
    Ok(match cause_of(&error) {
        ErrorCause::Raised(Raised::Text(text)) => Value::String(lua.create_string(text)?),
        ErrorCause::Raised(Raised::Table { err, counted }) => {
            Value::Table(error_table(lua, err, *counted)?)
        }
        ErrorCause::Memory => Value::String(lua.create_string(NOT_ENOUGH_MEMORY)?),
        ErrorCause::Other(error) => {
            Value::String(lua.create_string(error.to_string().lines().next().unwrap_or(""))?)
        }
    })
}

/// Lua's error when it runs out of memory.
pub(super) const NOT_ENOUGH_MEMORY: &str = "not enough memory";

/// The cause of an `mlua` error.
pub(super) enum ErrorCause<'e> {
    Raised(&'e Raised),
    Memory,
    Other(&'e Error),
}

/// Finds the cause of an `mlua` error.
pub(super) fn cause_of(error: &Error) -> ErrorCause<'_> {
    match error {
        Error::CallbackError { cause, .. } | Error::WithContext { cause, .. } => cause_of(cause),
        Error::MemoryError(_) => ErrorCause::Memory,
        Error::ExternalError(inner) => match inner.downcast_ref::<Raised>() {
            Some(raised) => ErrorCause::Raised(raised),
            None => ErrorCause::Other(error),
        },
        other => ErrorCause::Other(other),
    }
}

/// Removes the position in the sandbox from the start of a message.
fn without_sandbox(text: &[u8]) -> Option<&[u8]> {
    let (_, rest) = split_once(text.strip_prefix(SANDBOX.as_bytes())?, b": ")?;
    Some(rest)
}

/// The error handler of `pcall` and `xpcall`: converts an error to the value that the script sees, with the script's
/// position.
pub(super) fn catch(lua: &Lua, value: Value) -> mlua::Result<Value> {
    if let Value::String(text) = &value {
        for level in 1.. {
            let Some(frame) = frame(lua, level) else {
                break;
            };
            // The handler itself may have been called through the sandbox.
            if let Some(text) = relocated(lua, level, &frame, &text.as_bytes()) {
                return Ok(Value::String(lua.create_string(text)?));
            }
            if frame.what != "C" && !is_sandbox(&frame.source) {
                break;
            }
        }
    }
    caught(lua, value)
}

/// The outermost error handler: converts any error to a table, and adds the script's position.
pub(super) fn handle(lua: &Lua, value: Value) -> mlua::Result<Value> {
    let (level, raised_in) = frame_of_error(lua);
    let script = script_frame(lua, level);
    let relocated = match (&value, &raised_in) {
        (Value::String(text), Some(raised_in)) => {
            relocated(lua, level, raised_in, &text.as_bytes())
        }
        _ => None,
    };
    let value = match relocated {
        Some(text) => Value::String(lua.create_string(text)?),
        None => caught(lua, value)?,
    };
    let table = match value {
        Value::Table(table) => table,
        other => {
            let text = match lua.coerce_string(other.clone()).ok().flatten() {
                Some(text) => text.as_bytes().to_vec(),
                None => other.to_string().unwrap_or_default().into_bytes(),
            };
            error_table(lua, &[b"ERR ", &text[..]].concat(), false)?
        }
    };
    match script {
        Some(Frame { what: "C", .. }) => {
            // The script called the sandbox by a tail call, so its position is lost.
            let sandbox = raised_in.map(|frame| frame.short).unwrap_or_default();
            let kind = sandbox.strip_prefix(SANDBOX).unwrap_or(&sandbox);
            table.set("source", format!("@{kind}"))?;
            table.set("line", "?")?;
        }
        Some(Frame { source, line, .. }) => {
            table.set("source", source)?;
            table.set("line", line.map_or(-1, |line| line as i64))?;
        }
        None => {}
    }
    Ok(Value::Table(table))
}

/// The frame that failed, and its level. For a C function, its caller's frame: `mlua` adds a frame to each C
/// function.
fn frame_of_error(lua: &Lua) -> (usize, Option<Frame>) {
    let mut level = 1;
    loop {
        match frame(lua, level) {
            Some(frame) if frame.what == "C" => level += 1,
            raised_in => return (level, raised_in),
        }
    }
}

/// Rewrites a message raised in the sandbox, in frame `raised_in` at `level`, as if the script had called the wrapped
/// function directly: with the script's position and the script's name for the function.
fn relocated(lua: &Lua, level: usize, raised_in: &Frame, text: &[u8]) -> Option<Vec<u8>> {
    if !is_sandbox(&raised_in.source) {
        return None;
    }
    let rest = text.strip_prefix(raised_in.position()?.as_bytes())?;
    let script = script_frame(lua, level);
    let position = script.as_ref().and_then(Frame::position);
    // After a tail call the name is lost, too.
    let is_left = frame(lua, level + 1).is_some_and(|caller| caller.what == "tail");
    let rest = match Complaint::read(rest).filter(|_| !is_left) {
        Some(complaint) => Cow::Owned(complaint.about(Some(raised_in))),
        None => Cow::Borrowed(rest),
    };
    Some([position.unwrap_or_default().as_bytes(), &rest].concat())
}
