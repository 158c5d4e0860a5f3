//! Creates the globals of an interpreter: the libraries, their [guards], and the read-only faces of `sandbox.lua`.

use super::engine::Mode;
use super::stack::{Held, Result, Stack};
use super::{guards, library, raise};

const CODE: &str = include_str!("sandbox.lua");

pub(super) fn make(stack: &mut Stack<'_>, mode: Mode) -> Result<()> {
    stack.push_native(raise::handle)?;
    stack.hold(Held::Handler)?;
    stack.push_held(Held::Globals)?;
    let globals = stack.top();
    library::add_all(stack, globals, mode == Mode::Eval)?;

    let is_loaded = stack.load(CODE.as_bytes(), c"=sandbox")?;
    for held in [Held::Reals, Held::Metas] {
        stack.push_table(0, 0)?;
        stack.hold(held)?;
        stack.push_held(held)?;
    }
    stack.push_native(|stack| Err(raise::text(stack, guards::READ_ONLY)))?;
    stack.push_native(undeclared)?;
    library::push_registering(stack)?;
    if !(is_loaded && stack.call(5, None)) {
        return Err(raise::bare("the sandbox cannot be made"));
    }
    let made = stack.top();
    stack.push_element(made, 1)?;
    stack.set_globals()?;
    for (position, held) in (2..).zip([Held::GlobalsMeta, Held::LoadingGlobals, Held::ArrayMeta]) {
        stack.push_element(made, position)?;
        stack.hold(held)?;
    }
    guards::install(stack, globals)
}

/// Switches between the normal globals and those for loading a library.
pub(super) fn set_loading(stack: &mut Stack<'_>, is_loading: bool) -> Result<()> {
    stack.push_held(Held::GlobalsMeta)?;
    let meta = stack.top();
    stack.push_held(match is_loading {
        true => Held::LoadingGlobals,
        false => Held::Globals,
    })?;
    stack.set_named(meta, "__index")?;
    stack.pop(1);
    Ok(())
}

/// The function called when a script reads a global that does not exist.
fn undeclared(stack: &mut Stack<'_>) -> Result<usize> {
    let Some(name) = stack.as_string(2)?.filter(|_| stack.arguments() == 2) else {
        let text = "Second argument to luaProtectedTableError must be a string or number";
        return Err(raise::text(stack, text));
    };
    let text = b"Script attempted to access nonexistent global variable '";
    Err(raise::text(stack, [&text[..], name, b"'"].concat()))
}
