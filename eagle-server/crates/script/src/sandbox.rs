//! Creates the globals of an interpreter, from `sandbox.lua` and the functions that it needs from here.

use super::engine::Mode;
use super::library::{self, Arguments};
use super::raise;
use super::state::InterpreterState;
use mlua::{Function, Lua, LuaString, MultiValue, RegistryKey, Table, Value};

const CODE: &str = include_str!("sandbox.lua");

/// Runs scripts with these globals.
pub(super) struct Sandbox {
    /// Lua's own function.
    xpcall: Function,
    /// The error handler.
    handle: Function,
    /// The table for KEYS and ARGV.
    globals: Table,
    /// The strings `KEYS` and `ARGV`, created once.
    keys: LuaString,
    args: LuaString,
    /// Switches between the normal globals and those for loading a library.
    set_loading: RegistryKey,
}

impl Sandbox {
    /// Sets KEYS and ARGV for the next script.
    pub(super) fn give(&self, keys: &Table, args: &Table) -> mlua::Result<()> {
        self.globals.raw_set(&self.keys, keys)?;
        self.globals.raw_set(&self.args, args)
    }

    /// Runs a script. Returns whether it succeeded, and its result or error.
    pub(super) fn run_script(&self, script: &RegistryKey) -> mlua::Result<(bool, Value)> {
        self.xpcall.call((script, &self.handle))
    }

    /// Runs a function of a library.
    pub(super) fn run_function(
        &self,
        function: &RegistryKey,
        keys: Table,
        args: Table,
    ) -> mlua::Result<(bool, Value)> {
        // Unlike in Lua 5.1, this `xpcall` can pass arguments to the function.
        self.xpcall.call((function, &self.handle, keys, args))
    }

    /// Runs the code of a library. Call `end_load` afterwards.
    pub(super) fn load(&self, lua: &Lua, chunk: &Function) -> mlua::Result<(bool, Value)> {
        self.set_loading(lua, true)?;
        // No handler, because the error must not contain a position.
        let same = lua.create_function(|lua, value: Value| raise::caught(lua, value))?;
        self.xpcall.call((chunk, same))
    }

    /// Ends the loading. Call it after the hook is rearmed: the hook of a stopped script would abort this call too.
    pub(super) fn end_load(&self, lua: &Lua) {
        let _ = self.set_loading(lua, false);
    }

    fn set_loading(&self, lua: &Lua, is_loading: bool) -> mlua::Result<()> {
        let set_loading: Function = lua.registry_value(&self.set_loading)?;
        set_loading.call(is_loading)
    }
}

pub(super) fn make(lua: &Lua, mode: Mode) -> mlua::Result<Sandbox> {
    let native = lua.create_table()?;
    let real = lua.globals();
    native.raw_set("globals", &real)?;
    let readonly = lua.create_function(|lua, _: MultiValue| -> mlua::Result<()> {
        Err(raise::text(lua, "Attempt to modify a readonly table"))
    })?;
    native.raw_set("readonly", readonly)?;
    // C functions in Redis's Lua raise this without a position.
    let refuse = lua.create_function(|_, _: MultiValue| -> mlua::Result<()> {
        Err(raise::bare("Attempt to modify a readonly table"))
    })?;
    native.raw_set("refuse", refuse)?;
    let fail = lua.create_function(|lua, message: LuaString| -> mlua::Result<()> {
        Err(raise::in_place_of(lua, &message.as_bytes()))
    })?;
    native.raw_set("fail", fail)?;
    let whereabouts = lua.create_function(|lua, ()| Ok(raise::position(lua)))?;
    native.raw_set("where", whereabouts)?;
    let caught = lua.create_function(|lua, value: Value| raise::caught(lua, value))?;
    native.raw_set("caught", caught)?;
    let catch = lua.create_function(|lua, value: Value| raise::catch(lua, value))?;
    native.raw_set("catch", catch)?;
    let handle = lua.create_function(|lua, value: Value| raise::handle(lua, value))?;
    let xpcall = lua.globals().get("xpcall")?;
    native.raw_set("undeclared", undeclared(lua)?)?;
    let number = lua.create_function(|lua, value: Value| Ok(library::as_number(lua, &value)))?;
    native.raw_set("number", number)?;
    let random = lua.create_function(|lua, args: MultiValue| {
        InterpreterState::of(lua)
            .random
            .random(lua, &Arguments::new(lua, args))
    })?;
    native.raw_set("random", random)?;
    let randomseed = lua.create_function(|lua, args: MultiValue| {
        InterpreterState::of(lua)
            .random
            .randomseed(lua, &Arguments::new(lua, args))
    })?;
    native.raw_set("randomseed", randomseed)?;
    let libraries = library::all(lua)?;
    libraries.raw_set("redis", library::api(lua, mode == Mode::Eval)?)?;
    native.raw_set("libraries", libraries)?;
    native.raw_set("loading", library::loading(lua)?)?;

    let chunk = lua
        .load(CODE)
        .set_name(raise::SANDBOXES[usize::from(mode == Mode::Functions)])
        .into_function()?;
    let (globals, set_loading, faces): (Table, Function, Table) = chunk.call(native)?;
    lua.set_named_registry_value(library::FACES, faces)?;
    for function in [&chunk, &set_loading] {
        function.set_environment(globals.clone())?;
    }
    lua.set_globals(globals)?;
    Ok(Sandbox {
        xpcall,
        handle,
        globals: real,
        keys: lua.create_string("KEYS")?,
        args: lua.create_string("ARGV")?,
        set_loading: lua.create_registry_value(set_loading)?,
    })
}

/// The function called when a script reads a global that does not exist.
fn undeclared(lua: &Lua) -> mlua::Result<Function> {
    lua.create_function(|lua, args: MultiValue| -> mlua::Result<()> {
        let args = Arguments::new(lua, args);
        let name = args.get(2).and_then(|name| library::as_string(lua, name));
        let Some(name) = name.filter(|_| args.len() == 2) else {
            let text = "Second argument to luaProtectedTableError must be a string or number";
            return Err(raise::text(lua, text));
        };
        let name = name.as_bytes();
        let text = b"Script attempted to access nonexistent global variable '";
        Err(raise::text(lua, [&text[..], &name, b"'"].concat()))
    })
}
