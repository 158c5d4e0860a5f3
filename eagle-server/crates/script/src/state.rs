//! The state that an interpreter shares with the server's Lua functions, and how a script is stopped.
//!
//! A hook runs every [`STEPS`] instructions. To stop a script, the hook raises an error and is then set to run at
//! every instruction, where it raises the error again. So a script that catches the error still cannot continue.

use super::functions::Function;
use super::host;
use super::library::{OwnJson, Random};
use super::raise::Raised;
use eagle_base::config::Manners;
use mlua::{AppDataRef, Error, HookTriggers, Lua, RegistryKey, VmState};
use std::cell::RefCell;
use std::collections::HashSet;
use std::time::Instant;

/// Check the time and the kill flag after this many instructions.
const STEPS: u32 = 100_000;

/// The state of one interpreter outside of Lua.
pub(super) struct InterpreterState {
    pub(super) manners: &'static Manners,
    pub(super) random: Random,
    pub(super) json: OwnJson,
    loading: RefCell<Option<Loading>>,
    /// Set if the script must end, whatever errors it catches.
    stopping: RefCell<Option<Raised>>,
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
    pub(super) callback: RegistryKey,
}

impl InterpreterState {
    /// Gives a new interpreter its state.
    pub(super) fn install(lua: &Lua, manners: &'static Manners, json: OwnJson) {
        lua.set_app_data(InterpreterState {
            manners,
            random: Random::new(),
            json,
            loading: RefCell::default(),
            stopping: RefCell::default(),
        });
    }

    pub(super) fn of(lua: &Lua) -> AppDataRef<'_, InterpreterState> {
        lua.app_data_ref().expect("it is installed first")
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

    pub(super) fn register(&self, registered: Registered) -> Result<(), &'static str> {
        let mut loading = self.loading.borrow_mut();
        let loading = loading.as_mut().ok_or("not loading")?;
        if !loading.names.insert(registered.function.name.clone()) {
            return Err("Function already exists in the library");
        }
        loading.registered.push(registered);
        Ok(())
    }

    /// Ends the script. The host knows the reason.
    pub(super) fn stop(&self, lua: &Lua) -> Error {
        self.stop_with(lua, b"ERR Script stopped".to_vec(), true)
    }

    fn stop_with(&self, lua: &Lua, err: Vec<u8>, counted: bool) -> Error {
        let why = Raised::Table { err, counted };
        *self.stopping.borrow_mut() = Some(why.clone());
        let _ = set_hook(lua, 1);
        Error::external(why)
    }

    /// Whether the last script was stopped. If so, the hook must be [set](arm) again.
    pub(super) fn take_stopped(&self) -> bool {
        self.stopping.take().is_some()
    }

    /// The function called by the hook.
    fn interrupt(&self, lua: &Lua) -> mlua::Result<VmState> {
        if let Some(why) = self.stopping.borrow().clone() {
            return Err(Error::external(why));
        }
        let until = self.loading.borrow().as_ref().and_then(|load| load.until);
        let err = match until {
            Some(until) if Instant::now() > until => Some(b"ERR FUNCTION LOAD timeout".to_vec()),
            _ => host::with(|host| host.interrupt()).flatten(),
        };
        match err {
            None => Ok(VmState::Continue),
            Some(err) => Err(self.stop_with(lua, err, false)),
        }
    }
}

/// Sets the hook for a script that is not being stopped.
pub(super) fn arm(lua: &Lua) -> mlua::Result<()> {
    set_hook(lua, STEPS)
}

fn set_hook(lua: &Lua, steps: u32) -> mlua::Result<()> {
    let triggers = HookTriggers::new().every_nth_instruction(steps);
    lua.set_global_hook(triggers, |lua, _| InterpreterState::of(lua).interrupt(lua))
}
