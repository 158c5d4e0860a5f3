//! `redis.register_function`, by which a library that is being loaded names its functions.

use super::super::functions::Function;
use super::super::raise;
use super::super::shebang::{BAD_NAME, ScriptFlags, is_name};
use super::super::state::{InterpreterState, Registered};
use super::args::{Arguments, as_string};
use super::redis::refusal;
use mlua::{IntoLuaMulti, Lua, LuaString, MultiValue, RegistryKey, Table, Value};

pub(super) fn register_function(lua: &Lua, args: &Arguments) -> mlua::Result<MultiValue> {
    let state = InterpreterState::of(lua);
    if !state.is_loading() {
        return Err(refusal(
            lua,
            "redis.register_function can only be called on FUNCTION LOAD command",
        ));
    }
    let registered = match args.len() {
        1 => named(lua, args),
        2 => positional(lua, args),
        _ => Err("wrong number of arguments to redis.register_function"),
    };
    let registered = registered.map_err(|text| match text {
        BAD_NAME => refusal(
            lua,
            &text.replacen("Library", state.manners.function_name_is_of, 1),
        ),
        _ => refusal(lua, text),
    })?;
    state
        .register(registered)
        .map_err(|text| refusal(lua, text))?;
    ().into_lua_multi(lua)
}

/// A function's or library's name, which Redis treats as a C string.
fn name_of(text: &LuaString) -> Result<String, &'static str> {
    if !is_name(&text.as_bytes()) {
        return Err(BAD_NAME);
    }
    Ok(String::from_utf8_lossy(&text.as_bytes()).into_owned())
}

fn kept(lua: &Lua, callback: &mlua::Function) -> Result<RegistryKey, &'static str> {
    let key = lua.create_registry_value(callback);
    key.map_err(|_| raise::NOT_ENOUGH_MEMORY)
}

fn positional(lua: &Lua, args: &Arguments) -> Result<Registered, &'static str> {
    let name = args.get(1).and_then(|value| as_string(lua, value));
    let name = name.ok_or("first argument to redis.register_function must be a string")?;
    let Some(Value::Function(callback)) = args.get(2) else {
        return Err("second argument to redis.register_function must be a function");
    };
    Ok(Registered {
        function: Function {
            name: name_of(&name)?,
            description: None,
            flags: ScriptFlags::default(),
        },
        callback: kept(lua, callback)?,
    })
}

fn named(lua: &Lua, args: &Arguments) -> Result<Registered, &'static str> {
    let Some(Value::Table(table)) = args.get(1) else {
        return Err(
            "calling redis.register_function with a single argument is only applicable to Lua table (representing \
             named arguments).",
        );
    };
    let (mut name, mut description, mut callback) = (None, None, None);
    let mut flags = ScriptFlags::default();
    for pair in table.pairs::<Value, Value>() {
        let (key, value) = pair.map_err(|_| "unknown argument given to redis.register_function")?;
        let key = as_string(lua, &key)
            .ok_or("named argument key given to redis.register_function is not a string")?;
        match key.as_bytes().to_ascii_lowercase().as_slice() {
            b"function_name" => {
                name = Some(as_string(lua, &value).ok_or(
                    "function_name argument given to redis.register_function must be a string",
                )?);
            }
            b"description" => {
                description = Some(as_string(lua, &value).ok_or(
                    "description argument given to redis.register_function must be a string",
                )?);
            }
            b"callback" => {
                let Value::Function(function) = value else {
                    return Err(
                        "callback argument given to redis.register_function must be a function",
                    );
                };
                callback = Some(function);
            }
            b"flags" => {
                let Value::Table(names) = value else {
                    return Err(
                        "flags argument to redis.register_function must be a table representing function flags",
                    );
                };
                flags = read_flags(lua, &names).ok_or("unknown flag given")?;
            }
            _ => return Err("unknown argument given to redis.register_function"),
        }
    }
    let name = name.ok_or("redis.register_function must get a function name argument")?;
    let callback = callback.ok_or("redis.register_function must get a callback argument")?;
    Ok(Registered {
        function: Function {
            name: name_of(&name)?,
            description: description.map(|text| text.as_bytes().to_vec()),
            flags,
        },
        callback: kept(lua, &callback)?,
    })
}

fn read_flags(lua: &Lua, names: &Table) -> Option<ScriptFlags> {
    let mut flags = ScriptFlags::default();
    for index in 1.. {
        let name: Value = names.get(index).ok()?;
        if name.is_nil() {
            break;
        }
        let name = as_string(lua, &name)?;
        flags = flags.with(ScriptFlags::named(&name.as_bytes().to_ascii_lowercase())?);
    }
    Some(flags)
}
