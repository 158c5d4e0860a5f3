//! The libraries available to scripts, besides those of Lua.

mod args;
mod bit;
mod cjson;
mod cmsgpack;
mod json_decode;
mod json_encode;
mod json_settings;
mod random;
mod redis;
mod register;
mod structs;

pub(super) use args::{Arguments, as_number, as_string, to_integer};
pub(super) use json_settings::{NodeJson, OwnJson};
pub(super) use random::Random;
pub(super) use redis::{api, loading};

use super::state::InterpreterState;
use mlua::{Lua, MultiValue, Table};
use rustix::time::{ClockId, clock_gettime};

/// The key in Lua's registry for the real tables behind the sandbox's read-only proxies ("faces").
pub(super) const FACES: &str = "faces";

/// The real table if `table` is a proxy. Libraries that iterate over tables need it.
fn behind_face(lua: &Lua, table: &Table) -> mlua::Result<Option<Table>> {
    // Proxies have a metatable, and few other tables do.
    if table.metatable().is_none() {
        return Ok(None);
    }
    let faces: Table = lua.named_registry_value(FACES)?;
    faces.raw_get(table)
}

/// A function of a library.
type Native = fn(&Lua, Arguments) -> mlua::Result<MultiValue>;

/// Adds functions to a library's table.
fn register(lua: &Lua, table: &Table, functions: &[(&'static str, Native)]) -> mlua::Result<()> {
    for (name, function) in functions {
        let (name, function) = (*name, *function);
        let closure = lua.create_function(move |lua, args: MultiValue| {
            function(lua, Arguments::new(lua, args))
        })?;
        table.raw_set(name, closure)?;
    }
    Ok(())
}

/// All libraries by name, except `redis`.
pub(super) fn all(lua: &Lua) -> mlua::Result<Table> {
    let libraries = lua.create_table()?;
    libraries.raw_set("bit", bit::library(lua)?)?;
    libraries.raw_set("struct", structs::library(lua)?)?;
    libraries.raw_set("cmsgpack", cmsgpack::library(lua)?)?;
    let settings = InterpreterState::of(lua).json.settings.clone();
    libraries.raw_set("cjson", cjson::library(lua, &settings)?)?;
    if InterpreterState::of(lua).manners.scripts_have_clock {
        libraries.raw_set("os", os(lua)?)?;
    }
    Ok(libraries)
}

/// `os.clock`: the CPU seconds of this thread, so that a script's measurement excludes other clients.
fn os(lua: &Lua) -> mlua::Result<Table> {
    let clock = lua.create_function(|_, ()| {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        Ok(time.tv_sec as f64 + (time.tv_nsec / 1000) as f64 / 1e6)
    })?;
    lua.create_table_from([("clock", clock)])
}
