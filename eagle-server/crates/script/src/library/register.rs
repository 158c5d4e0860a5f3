//! `redis.register_function`, by which a library that is being loaded names its functions.

use super::super::functions::Function;
use super::super::shebang::{BAD_NAME, ScriptFlags, is_name};
use super::super::stack::{self, Kept, NOT_ENOUGH_MEMORY, Stack, Value};
use super::super::state::Registered;
use super::redis::refusal;

pub(super) fn register_function(stack: &mut Stack<'_>) -> stack::Result<usize> {
    let state = stack.state();
    if !state.is_loading() {
        return Err(refusal(
            stack,
            "redis.register_function can only be called on FUNCTION LOAD command",
        ));
    }
    let registered = match stack.arguments() {
        1 => named(stack),
        2 => positional(stack),
        _ => Err("wrong number of arguments to redis.register_function"),
    };
    let registered = registered.map_err(|text| match text {
        BAD_NAME => refusal(
            stack,
            &text.replacen("Library", state.dialect.function_name_is_of, 1),
        ),
        _ => refusal(stack, text),
    })?;
    state
        .register(registered)
        .map_err(|text| refusal(stack, text))?;
    Ok(0)
}

/// A function's or library's name, which Redis treats as a C string.
fn name_of(text: &[u8]) -> Result<String, &'static str> {
    if !is_name(text) {
        return Err(BAD_NAME);
    }
    Ok(String::from_utf8_lossy(text).into_owned())
}

fn kept(stack: &mut Stack<'_>, callback: usize) -> Result<Kept, &'static str> {
    let kept = stack.push_copy(callback).and_then(|()| stack.keep());
    kept.map_err(|_| NOT_ENOUGH_MEMORY)
}

/// A string, or the text of a number. The value itself stays as it is.
fn text(stack: &mut Stack<'_>, index: usize) -> Option<Vec<u8>> {
    stack.push_copy(index).ok()?;
    stack.make_string(stack.top()).ok()?;
    let text = match stack.value(stack.top()) {
        Value::String(text) => Some(text.to_vec()),
        _ => None,
    };
    stack.pop(1);
    text
}

fn positional(stack: &mut Stack<'_>) -> Result<Registered, &'static str> {
    let name =
        text(stack, 1).ok_or("first argument to redis.register_function must be a string")?;
    if stack.value(2) != Value::Function {
        return Err("second argument to redis.register_function must be a function");
    }
    Ok(Registered {
        function: Function {
            name: name_of(&name)?,
            description: None,
            flags: ScriptFlags::default(),
        },
        callback: kept(stack, 2)?,
    })
}

fn named(stack: &mut Stack<'_>) -> Result<Registered, &'static str> {
    if !stack.is_table(1) {
        return Err(
            "calling redis.register_function with a single argument is only applicable to Lua table (representing \
             named arguments).",
        );
    }
    let (mut name, mut description, mut callback) = (None, None, None);
    let mut flags = ScriptFlags::default();
    stack.push_nil().map_err(|_| NOT_ENOUGH_MEMORY)?;
    while stack.next(1).map_err(|_| NOT_ENOUGH_MEMORY)? {
        let value = stack.top();
        let key = text(stack, value - 1)
            .ok_or("named argument key given to redis.register_function is not a string")?;
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => {
                name = Some(text(stack, value).ok_or(
                    "function_name argument given to redis.register_function must be a string",
                )?);
            }
            b"description" => {
                description = Some(text(stack, value).ok_or(
                    "description argument given to redis.register_function must be a string",
                )?);
            }
            b"callback" => {
                if stack.value(value) != Value::Function {
                    return Err(
                        "callback argument given to redis.register_function must be a function",
                    );
                }
                callback = Some(kept(stack, value)?);
            }
            b"flags" => {
                if !stack.is_table(value) {
                    return Err(
                        "flags argument to redis.register_function must be a table representing function flags",
                    );
                }
                flags = read_flags(stack, value).ok_or("unknown flag given")?;
            }
            _ => return Err("unknown argument given to redis.register_function"),
        }
        stack.truncate(value - 1);
    }
    let name = name.ok_or("redis.register_function must get a function name argument")?;
    let callback = callback.ok_or("redis.register_function must get a callback argument")?;
    Ok(Registered {
        function: Function {
            name: name_of(&name)?,
            description,
            flags,
        },
        callback,
    })
}

fn read_flags(stack: &mut Stack<'_>, names: usize) -> Option<ScriptFlags> {
    let mut flags = ScriptFlags::default();
    for position in 1..u32::MAX {
        stack.push_number(position.into()).ok()?;
        stack.get_as_script(names).ok()?;
        if stack.is_nil(stack.top()) {
            break;
        }
        let name = text(stack, stack.top())?;
        flags = flags.with(ScriptFlags::named(&name.to_ascii_lowercase())?);
        stack.pop(1);
    }
    Some(flags)
}
