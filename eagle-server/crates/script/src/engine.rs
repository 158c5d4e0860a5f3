//! An interpreter: creates it with its globals, and runs scripts or functions in it.

use super::error::ScriptError;
use super::garbage::Pace;
use super::host::{self, Host};
use super::library::OwnJson;
use super::stack::{self, Held, Interpreter, Kept, NOT_ENOUGH_MEMORY, Raised, Stack, Value};
use super::state::{InterpreterState, Registered};
use super::{ReplyErrors, Shared, raise, result, sandbox};
use crossbeam_utils::CachePadded;
use eagle_core::resp::{Protocol, Writer};
use eagle_core::text::c_string::c_string;
use parking_lot::Mutex;
use std::ffi::CStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

/// The memory limit of an interpreter.
const MEMORY_BYTES_MAX: usize = 1 << 30;

/// Memory used by all interpreters of a node.
#[derive(Default)]
pub struct Memory {
    scripts: Gauges,
    functions: Gauges,
}

impl Memory {
    /// The memory of the interpreters for scripts.
    pub fn of_scripts(&self) -> usize {
        self.scripts.sum()
    }

    /// The memory of the interpreters for functions.
    pub fn of_functions(&self) -> usize {
        self.functions.sum()
    }
}

/// The bytes that one interpreter uses. The gauge has its own cache line, because every script writes it.
type Gauge = CachePadded<AtomicUsize>;

#[derive(Default)]
struct Gauges(Mutex<Vec<Weak<Gauge>>>);

impl Gauges {
    /// Adds a gauge, which counts in the sum until it is dropped.
    fn add(&self) -> Arc<Gauge> {
        let gauge = Arc::default();
        let mut gauges = self.0.lock();
        gauges.retain(|other| other.strong_count() > 0);
        gauges.push(Arc::downgrade(&gauge));
        gauge
    }

    fn sum(&self) -> usize {
        let gauges = self.0.lock();
        let alive = gauges.iter().filter_map(Weak::upgrade);
        alive.map(|gauge| gauge.load(Ordering::Relaxed)).sum()
    }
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
pub struct Returned(Outcome);

enum Outcome {
    /// A value that needs no interpreter.
    Plain(Value<'static>),
    /// A string or a table.
    Kept(Kept),
}

impl Returned {
    /// Takes the value on top of the stack.
    fn take(stack: &mut Stack<'_>) -> stack::Result<Returned> {
        Ok(Returned(match stack.value(stack.top()) {
            Value::String(_) | Value::Table => Outcome::Kept(stack.keep()?),
            Value::Boolean(value) => Outcome::Plain(Value::Boolean(value)),
            Value::Number(number) => Outcome::Plain(Value::Number(number)),
            _ => Outcome::Plain(Value::Nil),
        }))
    }

    /// Writes the value as a reply. `protocol` is the version that the script has chosen.
    pub fn write(self, out: &mut Writer, protocol: Protocol) -> ReplyErrors {
        match &self.0 {
            Outcome::Plain(value) => {
                result::write_plain(out, *value, protocol);
                ReplyErrors::new()
            }
            Outcome::Kept(value) => result::write(out, value, protocol),
        }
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
    lua: Interpreter,
    mode: Mode,
    pace: Pace,
    /// This interpreter's part of the sum in [`Memory`].
    used: Arc<Gauge>,
}

impl Engine {
    /// The error is the reply's text.
    pub(super) fn new(mode: Mode, shared: &Shared) -> Result<Engine, ScriptError> {
        Engine::with_limit(mode, shared, MEMORY_BYTES_MAX)
            .map_err(|error| format!("ERR Can't start the Lua interpreter: {error}").into())
    }

    pub(super) fn with_limit(mode: Mode, shared: &Shared, limit: usize) -> stack::Result<Engine> {
        let json = match mode {
            Mode::Eval => OwnJson::new(shared.json_of_scripts.clone(), shared.sources.generation()),
            Mode::Functions => OwnJson::new(shared.json_of_functions.clone(), 0),
        };
        let lua = Interpreter::new(InterpreterState::new(shared, json), limit)?;
        lua.enter(|stack| sandbox::make(stack, mode))?;
        Ok(Engine {
            lua,
            mode,
            pace: Pace::default(),
            used: match mode {
                Mode::Eval => shared.memory.scripts.add(),
                Mode::Functions => shared.memory.functions.add(),
            },
        })
    }

    /// Frees the dropped functions at once, with all values that only they used.
    pub(super) fn free_dropped(&self) {
        let _ = self.lua.enter(|stack| {
            self.pace.collect_all(stack);
            self.note_memory(stack);
            Ok(())
        });
    }

    fn chunk_name(&self) -> &'static CStr {
        match self.mode {
            Mode::Eval => c"@user_script",
            Mode::Functions => c"@user_function",
        }
    }

    fn parse(&self, code: &[u8]) -> Result<Kept, ScriptError> {
        if code.first() == Some(&27) {
            let name = &self.chunk_name().to_string_lossy()[1..];
            return Err(format!("{name}:1: unexpected symbol near 'char(27)'").into());
        }
        let parsed = self.lua.enter(|stack| {
            if stack.load(code, self.chunk_name())? {
                return stack.keep();
            }
            Err(Box::new(match stack.value(stack.top()) {
                Value::String(text) if text != NOT_ENOUGH_MEMORY.as_bytes() => {
                    Raised::Text(text.to_vec())
                }
                _ => Raised::Memory,
            }))
        });
        parsed.map_err(|error| match *error {
            // It may quote any bytes of the code.
            Raised::Text(text) => ScriptError(text),
            other => format!("memory error: {other}").into(),
        })
    }

    /// Compiles a script. The error is the reply's text.
    pub(super) fn compile(&self, code: &[u8]) -> Result<Kept, ScriptError> {
        self.parse(code)
            .map_err(|error| error.behind("ERR Error compiling script (new function): "))
    }

    /// Compiles the code of a library, without its first line. The error is the reply's text.
    pub(super) fn compile_library(&self, code: &[u8]) -> Result<Kept, ScriptError> {
        self.parse(code)
            .map_err(|error| error.behind("ERR Error compiling function: "))
    }

    /// The compiled code of a chunk; empty if it cannot be had.
    pub(super) fn dump(&self, chunk: &Kept) -> Vec<u8> {
        let dump = |stack: &mut Stack<'_>| stack.push_kept(chunk).map(|()| stack.dump());
        self.lua.enter(dump).unwrap_or_default()
    }

    /// Runs the code of a library, at most until this time. The error is the reply's text.
    pub(super) fn load(
        &self,
        chunk: &Kept,
        until: Option<Instant>,
    ) -> Result<Vec<Registered>, ScriptError> {
        let outcome = self.lua.enter(|stack| {
            // Earlier scripts must not affect when the time limit is checked.
            stack.restart_count();
            stack.push_kept(chunk)?;
            sandbox::set_loading(stack, true)?;
            stack.state().begin_load(until);
            // No handler, because the error must not contain a position.
            let error = (!stack.call(0, None))
                .then(|| raise::text_of(stack).map_or_else(|| b"ERR ".to_vec(), |(text, _)| text));
            let registered = stack.state().end_load();
            sandbox::set_loading(stack, false)?;
            self.tidy(stack);
            Ok(error.map_or(Ok(registered), |text| Err(ScriptError(text))))
        });
        outcome
            .unwrap_or_else(|error| Err(error.to_string().into()))
            .map_err(|error| error.behind("ERR Error registering functions: "))
    }

    /// Runs a script or function. `name` is for error messages.
    pub(super) fn run(
        &self,
        function: &Kept,
        name: &str,
        given: Given<'_>,
        host: &mut (dyn Host + '_),
    ) -> Finished {
        let finished = self.lua.enter(|stack| {
            let json = &stack.state().json;
            json.take();
            // The host is there while an error is read, too: its metamethods can be killed like the script.
            let finished = host::enter(host, || match self.call(stack, function, given) {
                Ok(Some(returned)) => Finished::Returned(returned),
                Ok(None) => Finished::Failed(self.failure(stack, name)),
                Err(error) => {
                    stack.leave_error(&error);
                    Finished::Failed(self.failure(stack, name))
                }
            });
            json.give_back();
            self.tidy(stack);
            Ok(finished)
        });
        finished.unwrap_or_else(|error| {
            let text = format!("ERR Error running script, {error}").into();
            let counted = false;
            Finished::Failed(Failure { text, counted })
        })
    }

    /// Returns `None` if the script has failed. Then its error is on top of the stack.
    fn call(
        &self,
        stack: &mut Stack<'_>,
        function: &Kept,
        given: Given<'_>,
    ) -> stack::Result<Option<Returned>> {
        stack.push_held(Held::Handler)?;
        let handler = stack.top();
        if self.mode == Mode::Eval {
            stack.push_held(Held::Globals)?;
            for (name, words) in [(Held::Keys, given.keys), (Held::Argv, given.args)] {
                stack.push_held(name)?;
                stack.push_strings(words)?;
                stack.set(handler + 1)?;
            }
        }
        stack.push_kept(function)?;
        let function = stack.top();
        if self.mode == Mode::Functions {
            stack.push_strings(given.keys)?;
            stack.push_strings(given.args)?;
        }
        let has_succeeded = stack.call(stack.top() - function, Some(handler));
        has_succeeded.then(|| Returned::take(stack)).transpose()
    }

    /// The error reply for the error on top of the stack, which the script did not catch.
    #[cold]
    fn failure(&self, stack: &mut Stack<'_>, name: &str) -> Failure {
        let name = stack.state().dialect.errors_name_script.then_some(name);
        if !stack.is_table(stack.top()) {
            let text = match stack.value(stack.top()) {
                Value::String(text) => &text[..text.len().min(100)],
                _ => b"execution failure",
            };
            let name = name.map(|name| format!(" {name}")).unwrap_or_default();
            let prefix = format!("ERR Error running script{name}, ");
            let text = [prefix.as_bytes(), text].concat();
            // Free the memory that the script used when it ran out.
            self.pace.collect_all(stack);
            let counted = false;
            return Failure { text, counted };
        }
        let (mut text, counted) = raise::text_of(stack).unwrap_or_default();
        text.truncate(c_string(&text).len());
        if let Some(position) = raise::position_of(stack) {
            let name = name.map(|name| format!(" {name},")).unwrap_or_default();
            text.extend(format!(" script:{name} on {position}.").bytes());
        }
        if stack.is_nearly_full() {
            self.pace.collect_all(stack);
        }
        Failure { text, counted }
    }

    /// After a script: collects some garbage if there is much, and updates the memory statistics.
    #[inline]
    fn tidy(&self, stack: &mut Stack<'_>) {
        if stack.is_stopped() {
            // The script may have left much memory behind.
            self.pace.collect_all(stack);
        }
        self.pace.after_script(stack);
        self.note_memory(stack);
    }

    fn note_memory(&self, stack: &Stack<'_>) {
        self.used.store(stack.used_memory(), Ordering::Relaxed);
    }
}
