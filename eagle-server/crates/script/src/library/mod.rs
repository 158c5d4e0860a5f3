//! The libraries available to scripts, besides those of Lua.

mod args;
mod bit;
mod cjson;
mod cmsgpack;
mod filling;
mod json_decode;
mod json_encode;
mod json_settings;
pub(super) mod numbers;
mod random;
mod redis;
mod register;
mod structs;

pub(super) use args::to_integer;
pub(super) use json_settings::{NodeJson, OwnJson};
pub(super) use random::Random;
pub(super) use redis::push_registering;

use super::stack::{Held, Native, Result, Stack};
use rustix::time::{ClockId, clock_gettime};

/// Pushes the real table if the value at `index` is one of the sandbox's read-only proxies ("faces").
#[inline]
pub(super) fn push_real(stack: &mut Stack<'_>, index: usize) -> Result<bool> {
    // Proxies have a metatable, and few other tables do.
    if !stack.push_metatable(index)? {
        return Ok(false);
    }
    stack.pop(1);
    stack.push_held(Held::Reals)?;
    let reals = stack.top();
    stack.push_copy(index)?;
    stack.get(reals);
    let is_face = !stack.is_nil(reals + 1);
    match is_face {
        true => stack.replace(reals),
        false => stack.pop(2),
    }
    Ok(is_face)
}

/// Adds functions to a library's table.
pub(super) fn register(
    stack: &mut Stack<'_>,
    table: usize,
    functions: &[(&str, Native)],
) -> Result<()> {
    functions.iter().try_for_each(|(name, function)| {
        stack.push_native(*function)?;
        stack.set_named(table, name)
    })
}

/// Pushes a table with these functions, and returns its index.
fn push_library(stack: &mut Stack<'_>, functions: &[(&str, Native)]) -> Result<usize> {
    let table = stack.push_table(0, 0)?;
    register(stack, table, functions).and(Ok(table))
}

/// Adds strings to a library's table.
fn set_texts(stack: &mut Stack<'_>, table: usize, texts: &[(&str, &str)]) -> Result<()> {
    texts.iter().try_for_each(|(name, text)| {
        stack.push_string(text.as_bytes())?;
        stack.set_named(table, name)
    })
}

/// Adds all libraries to the globals.
pub(super) fn add_all(stack: &mut Stack<'_>, globals: usize, is_eval: bool) -> Result<()> {
    push_library(stack, bit::FUNCTIONS)?;
    stack.set_named(globals, "bit")?;
    push_library(stack, structs::FUNCTIONS)?;
    stack.set_named(globals, "struct")?;
    cmsgpack::push(stack)?;
    stack.set_named(globals, "cmsgpack")?;
    cjson::push(stack)?;
    stack.set_named(globals, "cjson")?;
    redis::push(stack, is_eval)?;
    stack.set_named(globals, "redis")?;
    if stack.state().dialect.scripts_have_clock {
        push_library(stack, &[("clock", clock)])?;
        stack.set_named(globals, "os")?;
    }
    stack.push_named(globals, "math")?;
    register(stack, stack.top(), random::FUNCTIONS)?;
    stack.pop(1);
    Ok(())
}

/// `os.clock`: the CPU seconds of this thread, so that a script's measurement excludes other clients.
fn clock(stack: &mut Stack<'_>) -> Result<usize> {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    stack.return_number(time.tv_sec as f64 + (time.tv_nsec / 1000) as f64 / 1e6)
}
