//! Errors raised by the server's own functions in a script, worded as in Redis: a string that starts with the position,
//! or a table with a field `err`. And the outermost handler, which adds the position for the client.

use super::stack::{Error, Frame, Held, Raised, Result, Stack, Value};

/// A plain Lua error, raised by the present function.
#[cold]
pub(super) fn text(stack: &Stack<'_>, message: impl AsRef<[u8]>) -> Error {
    let position = stack.frame(1).and_then(|caller| {
        let line = caller.line?;
        Some(format!("{}:{line}: ", caller.short))
    });
    let mut text = position.unwrap_or_default().into_bytes();
    text.extend_from_slice(message.as_ref());
    Error::new(Raised::Text(text))
}

/// A plain Lua error without a position, as raised by Lua's own code in a C function.
#[cold]
pub(super) fn bare(message: &str) -> Error {
    Error::new(Raised::Text(message.into()))
}

/// An error table, raised by the present function. A text without a code gets `ERR`.
#[cold]
pub(super) fn table(message: &[u8]) -> Error {
    Error::new(Raised::Table {
        err: with_code(message),
        counted: false,
    })
}

/// The error `bad argument #n to 'function' (why)` for the present function, with the name by which it was called, as
/// by Lua's `luaL_argerror`.
#[cold]
pub(super) fn argument(stack: &Stack<'_>, index: usize, why: impl AsRef<[u8]>) -> Error {
    let frame = stack.frame(0);
    let is_method = frame.as_ref().is_some_and(|frame| frame.is_method);
    let name = frame.and_then(|frame| frame.name);
    let name = name.as_deref().unwrap_or("?");
    let what = match index.checked_sub(usize::from(is_method)) {
        Some(0) if is_method => format!("calling '{name}' on bad self"),
        index => format!("bad argument #{} to '{name}'", index.unwrap_or_default()),
    };
    text(stack, [what.as_bytes(), b" (", why.as_ref(), b")"].concat())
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

/// The outermost error handler: converts any error to a table, and adds the script's position.
pub(super) fn handle(stack: &mut Stack<'_>) -> Result<usize> {
    match locate(stack) {
        // Raising it would only call the handler again.
        Err(error) if matches!(*error, Raised::Memory) => stack.leave_error(&error),
        other => other?,
    }
    Ok(1)
}

/// Pushes the error as a table with a position.
fn locate(stack: &mut Stack<'_>) -> Result<()> {
    stack.make_string(1)?;
    if stack.is_table(1) {
        stack.push_copy(1)?;
    } else {
        let text = match stack.value(1) {
            Value::String(text) => text.to_vec(),
            Value::Nil => b"nil".to_vec(),
            Value::Null => b"null".to_vec(),
            Value::Boolean(value) => value.to_string().into(),
            other => format!("{}: {:#x}", other.type_name(), stack.address(1)).into(),
        };
        stack.push_error_table(&[b"ERR ", &text[..]].concat(), false)?;
    }
    let table = stack.top();
    let mut callers = (1..u16::MAX).map_while(|level| stack.frame(level));
    if let Some(Frame { source, line, .. }) = callers.find(|frame| !frame.is_c) {
        stack.push_string(b"source")?;
        stack.push_string(source.as_bytes())?;
        stack.set_as_script(table)?;
        stack.push_string(b"line")?;
        stack.push_number(line.map_or(-1.0, f64::from))?;
        stack.set_as_script(table)?;
    }
    Ok(())
}

/// A field of the error table at `table`, as the script would read it. `read` gets its index.
fn field<T>(
    stack: &mut Stack<'_>,
    table: usize,
    push_name: impl FnOnce(&mut Stack<'_>) -> Result<()>,
    read: impl FnOnce(&mut Stack<'_>, usize) -> Option<T>,
) -> Option<T> {
    let top = stack.top();
    let found = push_name(stack).and_then(|()| stack.get_as_script(table));
    let found = found.ok().and_then(|()| read(stack, top + 1));
    stack.truncate(top);
    found
}

fn bytes(stack: &mut Stack<'_>, index: usize) -> Option<Vec<u8>> {
    match stack.value(index) {
        Value::String(text) => Some(text.to_vec()),
        _ => None,
    }
}

/// The text of the error on top of the stack, if that is a table or string, and whether it has been counted.
pub(super) fn text_of(stack: &mut Stack<'_>) -> Option<(Vec<u8>, bool)> {
    let error = stack.top();
    if !stack.is_table(error) {
        return bytes(stack, error).map(|text| ([b"ERR ", &text[..]].concat(), false));
    }
    let text = field(stack, error, |stack| stack.push_held(Held::Err), bytes);
    let counted = field(
        stack,
        error,
        |stack| stack.push_held(Held::Counted),
        |stack, index| Some(stack.value(index) == Value::Boolean(true)),
    );
    let text = text.unwrap_or_else(|| b"ERR unknown error".to_vec());
    Some((text, counted == Some(true)))
}

/// The position in the error table on top of the stack: `source:line`.
pub(super) fn position_of(stack: &mut Stack<'_>) -> Option<String> {
    let error = stack.top();
    let source = field(stack, error, |stack| stack.push_string(b"source"), bytes)?;
    let line = field(
        stack,
        error,
        |stack| stack.push_string(b"line"),
        |stack, index| {
            stack.make_string(index).ok()?;
            bytes(stack, index)
        },
    )?;
    let [source, line] = [&source, &line].map(|text| String::from_utf8_lossy(text));
    Some(format!("{source}:{line}"))
}
