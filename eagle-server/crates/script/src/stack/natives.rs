//! Calls from Lua to Rust: the server's functions, guards before Lua's own functions, and the hook that stops scripts.
//!
//! The hook runs at least every [`STEPS`] instructions; `lua/shortcuts.h` explains how they are counted. To stop a script, the hook raises
//! an error and is then set to run at every instruction, where it raises the error again. So a script that catches the error still cannot
//! continue.

use super::error::{Error, Raised, Result};
use super::interpreter::{Machine, slot};
use super::values::Stack;
use mlua_sys::{self as ffi, lua_State};
use std::any::Any;
use std::ffi::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Check the time and the kill flag after this many instructions.
pub(super) const STEPS: c_int = 100_000;

/// A function that scripts call. It returns how many values on top of the stack are its results.
pub(crate) type Native = fn(&mut Stack<'_>) -> Result<usize>;

/// A function that runs before one of Lua's own, in the same frame. It answers the call like a [`Native`], or returns
/// `None` to pass the arguments on. Lua's function then words its errors as if the script had called it.
pub(crate) type Guard = fn(&mut Stack<'_>) -> Result<Option<usize>>;

/// Runs `body` in the present frame. Returns `None` if it has failed or panicked: then an error value is on top of the
/// stack. Nothing with a destructor is left when it returns, so the caller may raise that error.
///
/// # Safety
/// Lua has just called the caller, as a C function (`is_native`) or as a hook.
#[inline(always)]
unsafe fn run<T: Copy>(
    l: *mut lua_State,
    is_native: bool,
    body: impl FnOnce(&mut Stack<'_>) -> Result<T> + Copy,
) -> Option<T> {
    // SAFETY: Lua runs only while its interpreter is entered, and gives each call its minimum of room.
    let (machine, top) = unsafe { (Machine::of(l), ffi::lua_gettop(l)) };
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        // SAFETY: as above.
        let mut stack = unsafe { Stack::new(l, machine, top as usize, is_native) };
        body(&mut stack)
            .map_err(|error| stack.leave_error(&error))
            .ok()
    }));
    // SAFETY: the frame is still the one that had `top` values.
    outcome.unwrap_or_else(|payload| unsafe { put_aside(l, top, payload) })
}

/// Keeps a panic until Lua has returned, stops the script, and leaves an error value above the first `top` values.
///
/// # Safety
/// The present frame has at least `top` values, and room for one more.
#[cold]
unsafe fn put_aside<T>(l: *mut lua_State, top: c_int, payload: Box<dyn Any + Send>) -> Option<T> {
    // SAFETY: by the caller's promise. Any value will do, as the panic takes the place of the error.
    unsafe {
        let machine = Machine::of(l);
        machine.panic.set(machine.panic.take().or(Some(payload)));
        stop(l, machine, Raised::Memory);
        ffi::lua_settop(l, top);
        ffi::lua_rawgeti_(l, ffi::LUA_REGISTRYINDEX, slot::NO_MEMORY);
    }
    None
}

/// # Safety
/// `l` is a thread of the machine.
unsafe fn stop(l: *mut lua_State, machine: &Machine, why: Raised) {
    machine.stopped.replace(Some(why));
    machine.set_hooks(1);
    // SAFETY: by the caller's promise.
    unsafe { set_hook(l, 1) };
}

/// # Safety
/// `l` is a thread of an interpreter that is locked.
pub(super) unsafe fn set_hook(l: *mut lua_State, steps: c_int) {
    // SAFETY: it only stores its arguments.
    unsafe { ffi::lua_sethook(l, Some(hook), ffi::LUA_MASKCOUNT, steps) };
}

unsafe extern "C-unwind" fn hook(l: *mut lua_State, _: *mut ffi::lua_Debug) {
    let interrupt = |stack: &mut Stack<'_>| {
        // Each coroutine has its own count, and may have missed the stop, or the start of the next script.
        let steps = if stack.is_stopped() { 1 } else { STEPS };
        // SAFETY: the thread is running.
        unsafe { set_hook(l, steps) };
        stack.check_stopped()?;
        crate::state::interrupt(stack)
    };
    // SAFETY: this is the hook, and `run` leaves the error on top.
    unsafe {
        if run(l, false, interrupt).is_none() {
            ffi::lua_error(l);
        }
    }
}

/// Its first upvalue is a [`Native`].
unsafe extern "C-unwind" fn call_native(l: *mut lua_State) -> c_int {
    // SAFETY: `push_closure` has stored the function, and scripts cannot change upvalues. `run` leaves the error on top.
    unsafe {
        let native = ffi::lua_touserdata(l, ffi::lua_upvalueindex(1));
        let native = std::mem::transmute::<*mut c_void, Native>(native);
        match run(l, true, |stack| {
            native(stack).map(|count| stack.results(count))
        }) {
            Some(results) => results,
            None => ffi::lua_error(l),
        }
    }
}

/// Its upvalues are a [`Guard`] and the C function behind it.
unsafe extern "C-unwind" fn call_guard(l: *mut lua_State) -> c_int {
    // SAFETY: as in `call_native`. The C function needs no upvalues, and finds its arguments and its room.
    unsafe {
        let guard = ffi::lua_touserdata(l, ffi::lua_upvalueindex(1));
        let guard = std::mem::transmute::<*mut c_void, Guard>(guard);
        let answer = run(l, true, |stack| {
            let answer = guard(stack)?;
            if answer.is_none() && stack.top > stack.base {
                stack.clear();
            }
            Ok(answer.map(|count| stack.results(count)))
        });
        match answer {
            Some(Some(results)) => results,
            Some(None) => ffi::lua_tocfunction(l, ffi::lua_upvalueindex(2)).unwrap_unchecked()(l),
            None => ffi::lua_error(l),
        }
    }
}

impl Stack<'_> {
    #[inline]
    fn results(&self, count: usize) -> c_int {
        assert!(count <= self.top);
        count as c_int
    }

    pub(crate) fn push_native(&mut self, native: Native) -> Result<()> {
        self.push_nil()?;
        self.push_closure(native)
    }

    /// Replaces the top value by a function that has it as its [upvalue](Stack::push_upvalue).
    pub(crate) fn push_closure(&mut self, native: Native) -> Result<()> {
        // SAFETY: the address is of the type that the C function expects.
        unsafe { self.close(call_native, native as *mut c_void) }
    }

    /// Replaces the C function on top, which must have no upvalues, by one that asks the guard first.
    pub(crate) fn push_guarded(&mut self, guard: Guard) -> Result<()> {
        let function = self.index(self.top);
        self.reserve(1)?;
        // SAFETY: the index is valid, and there is room for an upvalue. After a panic, the stack is not used again.
        unsafe {
            assert!(ffi::lua_iscfunction(self.l, function) != 0);
            assert!(ffi::lua_getupvalue(self.l, function, 1).is_null());
            self.close(call_guard, guard as *mut c_void)
        }
    }

    /// Replaces the top value by a C function whose upvalues are the address and that value.
    ///
    /// # Safety
    /// These are the upvalues that the function expects.
    unsafe fn close(&mut self, function: ffi::lua_CFunction, address: *mut c_void) -> Result<()> {
        // SAFETY: there is room for the address. Two values are replaced by a small object.
        unsafe {
            self.push_with(|l| ffi::lua_pushlightuserdata(l, address))?;
            self.insert(self.top - 1);
            self.allocating(0, 2, 1, |l| ffi::lua_pushcclosure(l, function, 2))
        }
    }

    /// Pushes the value that the running function was created with.
    #[inline]
    pub(crate) fn push_upvalue(&mut self) -> Result<()> {
        assert!(self.is_native);
        // SAFETY: the running function is a C function with two upvalues, and there is room.
        self.push_with(|l| unsafe { ffi::lua_pushvalue(l, ffi::lua_upvalueindex(2)) })
    }

    /// Ends the script with this error, whatever errors it catches.
    pub(crate) fn stop(&self, why: Raised) -> Error {
        // SAFETY: the thread is this stack's.
        unsafe { stop(self.l, self.machine, why.clone()) };
        Box::new(why)
    }

    #[inline]
    pub(crate) fn is_stopped(&self) -> bool {
        self.machine.stopped.borrow().is_some()
    }

    /// Fails if the script was stopped.
    #[inline]
    pub(crate) fn check_stopped(&self) -> Result<()> {
        match &*self.machine.stopped.borrow() {
            None => Ok(()),
            Some(why) => Err(Box::new(why.clone())),
        }
    }

    /// Lets the hook count its instructions from the beginning.
    pub(crate) fn restart_count(&self) {
        // SAFETY: the thread is this stack's.
        unsafe { set_hook(self.l, STEPS) };
    }
}
