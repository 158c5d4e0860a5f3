//! An interpreter: creates it with its globals, and runs scripts or functions in it.
//!
//! **Handles.** Each Lua value that Rust holds takes one of the 8,000 places of a Lua stack, and the arguments of a
//! call need these places too. So values of unbounded number, such as compiled scripts and callbacks, are kept in Lua's
//! registry.

use super::error::ScriptError;
use super::host::{self, Host};
use super::library::OwnJson;
use super::state::{self, InterpreterState, Registered};
use super::{ReplyErrors, Shared, convert, library, raise, sandbox};
use bstr::BStr;
use eagle_core::resp::{Protocol, Writer};
use eagle_core::text::c_string::c_string;
use eagle_core::text::double::DoubleForm;
use mlua::{Error, Lua, LuaOptions, RegistryKey, StdLib, Value};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

/// Collect garbage once the interpreter has grown by this many bytes, in addition to Lua's own collection, which
/// alone would let it grow to twice the size it needs. A collection visits everything in use, so this must not be too
/// small.
const GARBAGE_BYTES: usize = 28 * 1024;

/// For a large interpreter: collect once the garbage is this fraction (one in so many) of the memory in use.
const GARBAGE_PART: usize = 4;

/// The most collection steps after one script. Each step handles about a kilobyte of garbage.
const STEPS_AT_ONCE: u32 = 10;

/// The memory limit of an interpreter.
const MEMORY_BYTES_MAX: usize = 1 << 30;

/// Up to this size, data is converted to Lua values [without the memory limit](unbounded).
const UNBOUNDED_BYTES_MAX: usize = 1 << 20;

/// Memory used by all interpreters of a node.
#[derive(Default)]
pub struct Memory {
    scripts: Arc<AtomicUsize>,
    functions: Arc<AtomicUsize>,
}

impl Memory {
    /// The memory of the interpreters for scripts.
    pub fn of_scripts(&self) -> usize {
        self.scripts.load(Ordering::Relaxed)
    }

    /// The memory of the interpreters for functions.
    pub fn of_functions(&self) -> usize {
        self.functions.load(Ordering::Relaxed)
    }
}

/// Removes an interpreter's memory limit until it is dropped.
struct Unbounded<'l>(&'l Lua);

impl Drop for Unbounded<'_> {
    fn drop(&mut self) {
        let _ = self.0.set_memory_limit(MEMORY_BYTES_MAX);
    }
}

/// Runs `make`, which creates Lua values from `bytes` bytes of a request or reply, and runs no script code. If `bytes`
/// is small, the memory limit is lifted meanwhile: under a limit, creating a table or a string needs a protected call
/// with two closures, which costs more than the rest of a small script and produces garbage.
pub(super) fn unbounded<T>(lua: &Lua, bytes: usize, make: impl FnOnce() -> T) -> T {
    let _unbounded = (bytes <= UNBOUNDED_BYTES_MAX).then(|| {
        let _ = lua.set_memory_limit(0);
        Unbounded(lua)
    });
    make()
}

/// The arguments of a script: KEYS and ARGV.
#[derive(Clone, Copy)]
pub struct Given<'a> {
    pub keys: &'a [&'a [u8]],
    pub args: &'a [&'a [u8]],
}

/// The result of running a script.
pub enum Finished {
    Returned(Returned),
    Failed(Failure),
}

/// The value that a script returned.
pub struct Returned {
    value: Value,
    form: DoubleForm,
    next: mlua::Function,
}

impl Returned {
    /// Writes the value as a reply. `protocol` is the version that the script has chosen.
    pub fn write(self, out: &mut Writer, protocol: Protocol) -> ReplyErrors {
        convert::write_reply(out, &self.next, self.value, protocol, self.form)
    }
}

/// The error a script ended with.
pub struct Failure {
    /// The text, including the error code.
    pub text: Vec<u8>,
    /// Error statistics have counted it already.
    pub counted: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Eval,
    Functions,
}

/// An interpreter.
pub(super) struct Engine {
    lua: Lua,
    mode: Mode,
    sandbox: sandbox::Sandbox,
    next: mlua::Function,
    /// The sum in [`Memory`] that this interpreter is a part of.
    total: Arc<AtomicUsize>,
    /// The memory use that was last added to `total`.
    noted: Cell<usize>,
    /// Collect garbage once more bytes than this are in use.
    collect_at: Cell<usize>,
    loadstring: RegistryKey,
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.total.fetch_sub(self.noted.get(), Ordering::Relaxed);
    }
}

impl Engine {
    /// The error is the reply's text.
    pub(super) fn new(mode: Mode, shared: &Shared) -> Result<Engine, ScriptError> {
        Engine::make(mode, shared)
            .map_err(|error| format!("ERR Can't start the Lua interpreter: {error}").into())
    }

    fn make(mode: Mode, shared: &Shared) -> mlua::Result<Engine> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let options = LuaOptions::new().catch_rust_panics(false);
        let lua = Lua::new_with(libraries, options)?;
        let json = match mode {
            Mode::Eval => OwnJson::new(shared.json_of_scripts.clone(), shared.sources.generation()),
            Mode::Functions => OwnJson::new(shared.json_of_functions.clone(), 0),
        };
        InterpreterState::install(&lua, shared.manners, json);
        let next = lua.globals().get("next")?;
        let loadstring = lua.globals().get("loadstring")?;
        let sandbox = sandbox::make(&lua, mode)?;
        lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        state::arm(&lua)?;
        Ok(Engine {
            lua,
            mode,
            sandbox,
            next,
            total: match mode {
                Mode::Eval => shared.memory.scripts.clone(),
                Mode::Functions => shared.memory.functions.clone(),
            },
            noted: Cell::new(0),
            collect_at: Cell::new(0),
            loadstring,
        })
    }

    /// Prepares the engine for the next script.
    fn rearm(&self) {
        if InterpreterState::of(&self.lua).take_stopped() {
            let _ = state::arm(&self.lua);
            // The stopped script may have left much memory behind.
            let _ = self.lua.gc_collect();
        }
    }

    /// Lets the garbage collector free the functions whose registry keys were dropped.
    pub(super) fn release_dropped(&self) {
        self.lua.expire_registry_values();
    }

    /// Frees the dropped functions at once, with all values that only they used.
    pub(super) fn free_dropped(&self) {
        self.release_dropped();
        let _ = self.lua.gc_collect();
        self.collect_at.set(0);
        self.note_memory();
    }

    fn chunk_name(&self) -> &'static str {
        raise::USERS[usize::from(self.mode == Mode::Functions)]
    }

    fn parse(&self, code: &[u8]) -> Result<mlua::Function, ScriptError> {
        if code.first() == Some(&27) {
            let name = &self.chunk_name()[1..];
            return Err(format!("{name}:1: unexpected symbol near 'char(27)'").into());
        }
        let chunk = self.lua.load(code).set_name(self.chunk_name());
        chunk
            .set_mode(mlua::chunk::ChunkMode::Text)
            .into_function()
            .map_err(|error| match error {
                Error::SyntaxError { message, .. } => self
                    .complaint(code)
                    .map_or_else(|| message.into(), ScriptError),
                other => other.to_string().into(),
            })
    }

    /// Lua's message for code that does not compile. It may quote any bytes of the code.
    fn complaint(&self, code: &[u8]) -> Option<Vec<u8>> {
        let code = self.lua.create_string(code).ok()?;
        let loadstring: mlua::Function = self.lua.registry_value(&self.loadstring).ok()?;
        match loadstring.call((code, self.chunk_name())) {
            Ok((Value::Nil, Value::String(text))) => Some(text.as_bytes().to_vec()),
            _ => None,
        }
    }

    /// Compiles a script. The error is the reply's text.
    pub(super) fn compile(&self, code: &[u8]) -> Result<RegistryKey, ScriptError> {
        let keep = |function| self.lua.create_registry_value(function);
        self.parse(code)
            .and_then(|function| keep(function).map_err(|error| error.to_string().into()))
            .map_err(|error| error.behind("ERR Error compiling script (new function): "))
    }

    /// Compiles the code of a library, without its first line. The error is the reply's text.
    pub(super) fn compile_library(&self, code: &[u8]) -> Result<mlua::Function, ScriptError> {
        self.parse(code)
            .map_err(|error| error.behind("ERR Error compiling function: "))
    }

    /// Runs the code of a library, at most until this time. The error is the reply's text.
    pub(super) fn load(
        &self,
        chunk: &mlua::Function,
        until: Option<Instant>,
    ) -> Result<Vec<Registered>, ScriptError> {
        // Reset the hook's instruction count, so that earlier scripts do not affect when the time limit is checked.
        let _ = state::arm(&self.lua);
        InterpreterState::of(&self.lua).begin_load(until);
        let outcome = self.sandbox.load(&self.lua, chunk);
        let registered = InterpreterState::of(&self.lua).end_load();
        self.rearm();
        self.sandbox.end_load(&self.lua);
        self.note_memory();
        match outcome {
            Ok((true, _)) => Ok(registered),
            Ok((false, error)) => {
                let failure = self.failure_of(&error);
                let text = match failure {
                    Some((text, _)) => text,
                    None => b"ERR ".to_vec(),
                };
                Err(ScriptError(text).behind("ERR Error registering functions: "))
            }
            Err(error) => Err(format!("ERR Error registering functions: {error}").into()),
        }
    }

    /// The text of an error value that is a table or string, and whether it has been counted.
    fn failure_of(&self, error: &Value) -> Option<(Vec<u8>, bool)> {
        match error {
            Value::Table(table) => {
                let text = match table.get::<Value>("err") {
                    Ok(Value::String(text)) => text.as_bytes().to_vec(),
                    _ => b"ERR unknown error".to_vec(),
                };
                let counted = table.get::<Value>("ignore_error_stats_update");
                Some((text, matches!(counted, Ok(Value::Boolean(true)))))
            }
            Value::String(text) => Some(([b"ERR ", &*text.as_bytes()].concat(), false)),
            _ => None,
        }
    }

    /// Runs a script or function. `name` is for error messages.
    pub(super) fn run(
        &self,
        function: &RegistryKey,
        name: &str,
        given: Given<'_>,
        host: &mut (dyn Host + '_),
    ) -> Finished {
        InterpreterState::of(&self.lua).json.take();
        let outcome = self.call(function, given, host);
        InterpreterState::of(&self.lua).json.give_back();
        let finished = match outcome {
            Ok((true, value)) => Finished::Returned(Returned {
                value,
                form: InterpreterState::of(&self.lua).manners.double_form,
                next: self.next.clone(),
            }),
            Ok((false, error)) => Finished::Failed(self.failure(name, &error)),
            Err(error) => {
                let text = match raise::cause_of(&error) {
                    raise::ErrorCause::Memory => raise::NOT_ENOUGH_MEMORY.to_owned(),
                    _ => error.to_string(),
                };
                let text = self
                    .lua
                    .create_string(text)
                    .map_or(Value::Nil, Value::String);
                Finished::Failed(self.failure(name, &text))
            }
        };
        self.rearm();
        self.note_memory();
        finished
    }

    fn call(
        &self,
        function: &RegistryKey,
        given: Given<'_>,
        host: &mut (dyn Host + '_),
    ) -> mlua::Result<(bool, Value)> {
        let lua = &self.lua;
        let strings = |words: &[&[u8]]| lua.create_sequence_from(words.iter().map(BStr::new));
        let words = given.keys.iter().chain(given.args);
        let bytes = words.map(|word| word.len() + size_of::<&[u8]>()).sum();
        match self.mode {
            Mode::Eval => {
                unbounded(lua, bytes, || {
                    let (keys, args) = (strings(given.keys)?, strings(given.args)?);
                    self.sandbox.give(&keys, &args)
                })?;
                host::enter(host, || self.sandbox.run_script(function))
            }
            Mode::Functions => {
                let tables = unbounded(lua, bytes, || {
                    mlua::Result::Ok((strings(given.keys)?, strings(given.args)?))
                });
                let (keys, args) = tables?;
                host::enter(host, || self.sandbox.run_function(function, keys, args))
            }
        }
    }

    /// The error reply for an error that a script did not catch.
    fn failure(&self, name: &str, error: &Value) -> Failure {
        let name = InterpreterState::of(&self.lua)
            .manners
            .errors_name_script
            .then_some(name);
        let Value::Table(table) = error else {
            let text = match error {
                Value::String(text) => text.as_bytes().to_vec(),
                _ => b"execution failure".to_vec(),
            };
            // Free the memory that the script used when it ran out.
            let _ = self.lua.gc_collect();
            let text = &text[..text.len().min(100)];
            let name = name.map(|name| format!(" {name}")).unwrap_or_default();
            let prefix = format!("ERR Error running script{name}, ");
            return Failure {
                text: [prefix.as_bytes(), text].concat(),
                counted: false,
            };
        };
        let (mut text, counted) = self.failure_of(error).unwrap_or_default();
        text.truncate(c_string(&text).len());
        let source = table.get::<Value>("source");
        let line = table.get::<Value>("line");
        let line = line
            .ok()
            .and_then(|line| library::as_string(&self.lua, &line));
        if let (Ok(Value::String(source)), Some(line)) = (&source, line) {
            let line = String::from_utf8_lossy(&line.as_bytes()).into_owned();
            let source = String::from_utf8_lossy(&source.as_bytes()).into_owned();
            let name = name.map(|name| format!(" {name},")).unwrap_or_default();
            text.extend(format!(" script:{name} on {source}:{line}.").bytes());
        }
        Failure { text, counted }
    }

    /// Updates the memory statistics after a script. Collects some garbage first, if there is much.
    fn note_memory(&self) {
        let mut used = self.lua.used_memory();
        if used > self.collect_at.get() {
            // Errors in finalizers are ignored.
            let mut steps = 0..STEPS_AT_ONCE;
            let is_done = steps.any(|_| self.lua.gc_step().unwrap_or(true));
            used = self.lua.used_memory();
            if is_done {
                let garbage = GARBAGE_BYTES.max(used / GARBAGE_PART);
                self.collect_at.set(used + garbage);
            }
        }
        let before = self.noted.replace(used);
        if used != before {
            let change = used.wrapping_sub(before);
            self.total.fetch_add(change, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded_but_for_small_values() {
        let engine = Engine::new(Mode::Eval, &Shared::default()).unwrap();
        let bound = || {
            let bound = engine.lua.set_memory_limit(MEMORY_BYTES_MAX).unwrap();
            engine.lua.set_memory_limit(bound).unwrap();
            bound
        };
        assert_eq!(bound(), MEMORY_BYTES_MAX);
        assert_eq!(unbounded(&engine.lua, 1000, bound), 0);
        assert_eq!(bound(), MEMORY_BYTES_MAX);
        let many = UNBOUNDED_BYTES_MAX + 1;
        assert_eq!(unbounded(&engine.lua, many, bound), MEMORY_BYTES_MAX);
        let run = std::panic::AssertUnwindSafe(|| unbounded(&engine.lua, 1, || panic!("a bug")));
        assert!(std::panic::catch_unwind(run).is_err());
        assert_eq!(bound(), MEMORY_BYTES_MAX);
    }
}
