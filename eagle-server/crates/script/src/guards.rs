//! What runs before Lua's own functions, or in their place. A guard has one of three purposes:
//!
//! - A function that bypasses metatables must treat a read-only face like the table behind it, and must not write.
//! - A function that could run for ever, overflow the C stack or load compiled code gets only arguments that it handles.
//! - `tonumber` and `tostring` take a shorter way for common numbers than the C library.

use super::library::{self, numbers, to_integer};
use super::raise;
use super::stack::{Guard, Held, NOT_ENOUGH_MEMORY, Result, Stack, Value};
use eagle_core::text::c_string::c_string;
use std::ffi::CString;

pub(super) const READ_ONLY: &str = "Attempt to modify a readonly table";

/// The longest result of `string.rep`, and the longest code for `load`.
const STRING_BYTES_MAX: usize = 512 << 20;

/// The matcher recurses once for each item of a pattern that is followed by `*`, `+`, `-` or `?`. It limits the captures itself.
const REPEATED_ITEMS_MAX: usize = 4096;

/// The arguments and the results of a C function share this many places on the stack.
const PLACES: i64 = 8000;

/// The answer of a guard that passes the call on.
const PASS: Result<Option<usize>> = Ok(None);

const OF_BASE: &[(&str, Guard)] = &[
    ("next", read_real),
    ("rawget", read_real),
    ("rawset", refuse_face),
    ("setmetatable", refuse_face),
    ("getmetatable", getmetatable),
    ("loadstring", loadstring),
    ("collectgarbage", collectgarbage),
    ("unpack", unpack),
    ("tonumber", tonumber),
    ("tostring", tostring),
];

/// `remove` and `sort` need no guard. No read-only table has elements, so they find nothing to change.
const OF_TABLE: &[(&str, Guard)] = &[
    ("foreach", |stack| read_copy(stack).and(PASS)),
    ("insert", insert),
];

const OF_STRING: &[(&str, Guard)] = &[
    ("rep", rep),
    ("find", find),
    ("match", check_pattern),
    ("gmatch", check_pattern),
    ("gfind", check_pattern),
    ("gsub", check_pattern),
];

/// A coroutine inherits the hook of the one that creates it, which may not have noticed a stop yet. Each new one would
/// then run for a whole period of the hook.
const OF_COROUTINE: &[(&str, Guard)] = &[
    ("create", |stack| stack.check_stopped().and(PASS)),
    ("wrap", |stack| stack.check_stopped().and(PASS)),
];

/// Adds the guards to the real globals, whose libraries have their faces.
pub(super) fn install(stack: &mut Stack<'_>, globals: usize) -> Result<()> {
    stack.push_named(globals, "next")?;
    stack.push_closure(pairs)?;
    stack.set_named(globals, "pairs")?;
    library::register(stack, globals, &[("load", load)])?;
    for (library, guards) in [
        ("_G", OF_BASE),
        ("table", OF_TABLE),
        ("string", OF_STRING),
        ("coroutine", OF_COROUTINE),
    ] {
        stack.push_named(globals, library)?;
        library::push_real(stack, stack.top())?;
        let table = stack.top();
        for (name, guard) in guards {
            stack.push_named(table, name)?;
            stack.push_guarded(*guard)?;
            stack.set_named(table, name)?;
        }
    }
    Ok(())
}

/// Pushes the real table if the first argument is a face.
#[inline]
fn push_real(stack: &mut Stack<'_>) -> Result<bool> {
    Ok(stack.arguments() > 0 && library::push_real(stack, 1)?)
}

fn read_real(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    if push_real(stack)? {
        stack.replace(1);
    }
    PASS
}

/// Replaces a face by a copy of the real table, for a function that lets the script reach its argument.
#[inline]
fn read_copy(stack: &mut Stack<'_>) -> Result<()> {
    if push_real(stack)? {
        let copy = stack.push_table(0, 0)?;
        stack.for_each(copy - 1, |stack, key| {
            stack.push_copy(key)?;
            stack.push_copy(key + 1)?;
            stack.set(copy).and(Ok(true))
        })?;
        stack.replace(1);
    }
    Ok(())
}

#[inline]
fn refuse_face(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    match push_real(stack)? {
        // C functions in Redis's Lua raise this without a position.
        true => Err(raise::bare(READ_ONLY)),
        false => PASS,
    }
}

/// Its upvalue is Lua's own `next`.
fn pairs(stack: &mut Stack<'_>) -> Result<usize> {
    if stack.arguments() == 0 || !stack.is_table(1) {
        return Err(stack.wrong_type(1, "table"));
    }
    read_copy(stack)?;
    stack.push_upvalue()?;
    stack.push_copy(1)?;
    stack.push_nil()?;
    Ok(3)
}

fn getmetatable(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    if !push_real(stack)? {
        return PASS;
    }
    stack.push_held(Held::Metas)?;
    stack.push_copy(1)?;
    stack.get(stack.top() - 1);
    Ok(Some(1))
}

/// An argument as C makes an `int` of it: the low 32 bits, and none of a number that has more than 64.
fn int(stack: &Stack<'_>, index: usize) -> Option<i64> {
    let number = stack.as_number(index)?;
    Some((to_integer(number) as i32).into())
}

fn insert(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    refuse_face(stack)?;
    // The library walks from the end to the position, however far below the beginning that is.
    if stack.arguments() > 2 && stack.is_table(1) && int(stack, 2).is_some_and(|at| at < -65536) {
        return Err(stack.bad(2, "position out of bounds"));
    }
    PASS
}

/// Lua's own check overflows for a wide range.
fn unpack(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    // The library reports a limit that is no number.
    let is_valid =
        |index| index > stack.arguments() || stack.is_nil(index) || int(stack, index).is_some();
    if stack.arguments() > 1 && stack.is_table(1) && is_valid(2) && is_valid(3) {
        let first = int(stack, 2).unwrap_or(1);
        let last = int(stack, 3).unwrap_or_else(|| stack.length(1) as i64);
        if last - first + 1 + stack.arguments() as i64 > PLACES {
            return Err(raise::text(stack, "too many results to unpack"));
        }
    }
    PASS
}

fn tonumber(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    if stack.arguments() != 1 {
        return PASS;
    }
    match stack.value(1) {
        Value::Number(_) => Ok(Some(1)),
        Value::String(text) => match numbers::parse_plain(text) {
            Some((number, len)) if len == text.len() => stack.push_number(number).and(Ok(Some(1))),
            _ => PASS,
        },
        _ => PASS,
    }
}

fn tostring(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    let Some(Value::Number(number)) = stack.argument(1) else {
        return PASS;
    };
    // The C library shows the sign of a NaN.
    if number.is_nan() {
        return PASS;
    }
    stack.state().with_buffer(|text| {
        numbers::write_general(text, number, numbers::PRECISION);
        stack.push_string(text).and(Ok(Some(1)))
    })
}

/// The collector serves all scripts: one cannot stop or tune it.
fn collectgarbage(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    match stack.argument(1) {
        Some(Value::String(what))
            if matches!(
                c_string(what),
                b"stop" | b"restart" | b"setpause" | b"setstepmul"
            ) =>
        {
            stack.push_number(0.0).and(Ok(Some(1)))
        }
        _ => PASS,
    }
}

/// The results of a function that has not loaded its code: nil, and the message on top of the stack.
fn not_loaded(stack: &mut Stack<'_>) -> Result<usize> {
    stack.push_nil()?;
    stack.insert(stack.top() - 1);
    Ok(2)
}

fn loadstring(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    let Some(Value::String(compiled @ [27, ..])) = stack.argument(1) else {
        return PASS;
    };
    // This pushes the refusal.
    stack.load(compiled, c"")?;
    not_loaded(stack).map(Some)
}

/// `load(reader [, name])`. It reads all pieces before it compiles them.
fn load(stack: &mut Stack<'_>) -> Result<usize> {
    let name = match stack.is_none_or_nil(2) {
        true => b"=(load)",
        false => c_string(stack.string(2)?),
    };
    if stack.argument(1) != Some(Value::Function) {
        return Err(stack.wrong_type(1, "function"));
    }
    let mut code = Vec::new();
    let refusal = loop {
        stack.push_copy(1)?;
        if !stack.call(0, None) {
            return not_loaded(stack);
        }
        match stack.value(stack.top()) {
            Value::Nil | Value::String([]) => break None,
            Value::String(piece) if code.len() + piece.len() > STRING_BYTES_MAX => {
                break Some(NOT_ENOUGH_MEMORY);
            }
            Value::String(piece) => code.extend_from_slice(piece),
            _ => break Some("reader function must return a string"),
        }
        stack.pop(1);
    };
    match refusal {
        Some(text) => stack.push_string(text.as_bytes())?,
        None if stack.load(&code, &CString::new(name).unwrap_or_default())? => return Ok(1),
        None => {}
    }
    not_loaded(stack)
}

fn rep(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    let (Some(text), Some(count)) = (stack.as_string(1)?, int(stack, 2)) else {
        return PASS;
    };
    if text.is_empty() {
        return stack.push_copy(1).and(Ok(Some(1)));
    }
    if text.len() as i64 * count > STRING_BYTES_MAX as i64 {
        return Err(raise::text(stack, "resulting string too large"));
    }
    PASS
}

fn find(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    match stack.argument(4).is_some_and(Value::is_true) {
        true => PASS,
        false => check_pattern(stack),
    }
}

fn check_pattern(stack: &mut Stack<'_>) -> Result<Option<usize>> {
    match stack.argument(2) {
        Some(Value::String(pattern))
            if pattern.len() > REPEATED_ITEMS_MAX
                && repeated_items(c_string(pattern)) > REPEATED_ITEMS_MAX =>
        {
            Err(raise::text(stack, "pattern too complex"))
        }
        _ => PASS,
    }
}

/// Counts the bytes `*`, `+`, `-` and `?` that are neither escaped, nor in a set, nor the delimiters of `%b`.
fn repeated_items(mut pattern: &[u8]) -> usize {
    let mut count = 0;
    loop {
        pattern = match pattern {
            [] => return count,
            [b'%', b'b', _, _, rest @ ..] | [b'%', _, rest @ ..] => rest,
            [b'[', b'^', set @ ..] | [b'[', set @ ..] => after_set(set),
            [byte, rest @ ..] => {
                count += usize::from(b"*+-?".contains(byte));
                rest
            }
        };
    }
}

/// The rest of a pattern after the set whose members begin here. The first member may be `]`.
fn after_set(mut members: &[u8]) -> &[u8] {
    loop {
        members = match members {
            [] => return members,
            [b'%', _, rest @ ..] | [_, rest @ ..] => rest,
        };
        if let [b']', rest @ ..] = members {
            return rest;
        }
    }
}
