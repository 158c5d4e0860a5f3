//! The state that an interpreter shares with the server's Lua functions, and the check whether a script must end.

use super::Shared;
use super::functions::Function;
use super::host;
use super::library::{OwnJson, Random};
use super::stack::{Kept, Raised, Result, Stack};
use eagle_base::config::Differences;
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::time::Instant;

/// The largest buffer to keep between calls.
const BUFFER_BYTES_KEPT: usize = 64 * 1024;

/// The state of one interpreter outside of Lua.
pub(super) struct InterpreterState {
    pub(super) dialect: &'static Differences,
    pub(super) random: Random,
    pub(super) json: OwnJson,
    loading: RefCell<Option<Loading>>,
    buffer: Cell<Vec<u8>>,
}

/// A library being loaded.
struct Loading {
    registered: Vec<Registered>,
    names: HashSet<String>,
    until: Option<Instant>,
}

/// A function that a library has registered.
pub(super) struct Registered {
    pub(super) function: Function,
    pub(super) callback: Kept,
}

impl InterpreterState {
    pub(super) fn new(shared: &Shared, json: OwnJson) -> InterpreterState {
        InterpreterState {
            dialect: shared.dialect,
            random: Random::new(),
            json,
            loading: RefCell::default(),
            buffer: Cell::default(),
        }
    }

    /// Lends an empty buffer: for the reply of a call, or for a text that is being built.
    #[inline]
    pub(super) fn with_buffer<T>(&self, body: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let mut buffer = self.buffer.take();
        let result = body(&mut buffer);
        if buffer.capacity() <= BUFFER_BYTES_KEPT {
            buffer.clear();
            self.buffer.set(buffer);
        }
        result
    }

    /// Lets a library register its functions, at most until this time.
    pub(super) fn begin_load(&self, until: Option<Instant>) {
        *self.loading.borrow_mut() = Some(Loading {
            registered: Vec::new(),
            names: HashSet::new(),
            until,
        });
    }

    /// Returns what the library has registered.
    pub(super) fn end_load(&self) -> Vec<Registered> {
        let loading = self.loading.take();
        loading.map_or_else(Vec::new, |loading| loading.registered)
    }

    pub(super) fn is_loading(&self) -> bool {
        self.loading.borrow().is_some()
    }

    pub(super) fn register(&self, registered: Registered) -> std::result::Result<(), &'static str> {
        let mut loading = self.loading.borrow_mut();
        let loading = loading.as_mut().ok_or("not loading")?;
        if !loading.names.insert(registered.function.name.clone()) {
            return Err("Function already exists in the library");
        }
        loading.registered.push(registered);
        Ok(())
    }
}

/// Called regularly while a script runs. Stops it if its time is over, or if the host says so.
pub(super) fn interrupt(stack: &Stack<'_>) -> Result<()> {
    let loading = &stack.state().loading;
    let until = loading.borrow().as_ref().and_then(|load| load.until);
    let err = match until {
        Some(until) if Instant::now() > until => Some(b"ERR FUNCTION LOAD timeout".to_vec()),
        _ => host::with(|host| host.interrupt()).flatten(),
    };
    let counted = false;
    err.map_or(
        Ok(()),
        |err| Err(stack.stop(Raised::Table { err, counted })),
    )
}
