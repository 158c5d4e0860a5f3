//! Calls from Rust to Lua, all of them protected: loading code, running it, and operations that may raise an error.

use super::error::{Raised, Result};
use super::interpreter::slot;
use super::values::Stack;
use mlua_sys::{self as ffi, lua_State};
use std::ffi::{CStr, c_char, c_int, c_void};

/// An operation in a protected call. It owns nothing that has a destructor, and does not panic.
type Operation<'o> = &'o dyn Fn(*mut lua_State);

/// Runs the operation whose address is the last argument. Returns all that it leaves on the stack.
pub(super) unsafe extern "C-unwind" fn perform(l: *mut lua_State) -> c_int {
    // SAFETY: only `Stack::protected` can reach this function, and it passes the address.
    unsafe {
        let operation = *ffi::lua_touserdata(l, -1).cast::<Operation<'_>>();
        ffi::lua_pop(l, 1);
        operation(l);
        ffi::lua_gettop(l)
    }
}

/// A function that is running.
pub(crate) struct Frame {
    pub(crate) is_c: bool,
    pub(crate) source: String,
    /// The source as messages show it.
    pub(crate) short: String,
    pub(crate) line: Option<u32>,
    /// The name by which its caller called it, if known.
    pub(crate) name: Option<String>,
    pub(crate) is_method: bool,
}

impl Stack<'_> {
    /// Runs an operation that allocates: directly if the allocator cannot refuse, otherwise in a protected call.
    ///
    /// # Safety
    /// The operation replaces the top `inputs` values by `outputs` values, and uses no other index of the stack. It
    /// raises only for a lack of memory, and is one of those that `Heap::is_roomy` describes, with `bytes`.
    #[inline(always)]
    pub(super) unsafe fn allocating(
        &mut self,
        bytes: usize,
        inputs: usize,
        outputs: usize,
        operation: impl Fn(*mut lua_State) + Copy,
    ) -> Result<()> {
        if !self.machine.heap.is_roomy(bytes) {
            // SAFETY: by the caller's promise.
            return unsafe { self.protected(inputs, outputs, &operation) };
        }
        assert!(self.base + inputs <= self.top);
        self.reserve(outputs)?;
        operation(self.l);
        self.top = self.top - inputs + outputs;
        Ok(())
    }

    /// Runs an operation in a frame of its own, which has the top `inputs` values. They are replaced by its first
    /// `outputs` values, at most two.
    ///
    /// # Safety
    /// The operation uses Lua's interface correctly in that frame, and is an [`Operation`].
    #[cold]
    pub(super) unsafe fn protected(
        &mut self,
        inputs: usize,
        outputs: usize,
        mut operation: Operation<'_>,
    ) -> Result<()> {
        assert!(self.base + inputs <= self.top);
        self.reserve(2)?;
        let below = self.top - inputs;
        self.note_write();
        // SAFETY: there is room for the function and the address, and so for the results or the error. The slot of the
        // thrown value exists.
        unsafe {
            ffi::lua_rawgeti_(self.l, ffi::LUA_REGISTRYINDEX, slot::PERFORMER);
            ffi::lua_insert(self.l, below as c_int + 1);
            ffi::lua_pushlightuserdata(self.l, (&raw mut operation).cast());
            let status = ffi::lua_pcall(self.l, inputs as c_int + 1, outputs as c_int, 0);
            if status != 0 {
                ffi::lua_rawseti_(self.l, ffi::LUA_REGISTRYINDEX, slot::THROWN);
            }
            self.top = below + if status == 0 { outputs } else { 0 };
            self.resume_panic();
            match status {
                0 => Ok(()),
                ffi::LUA_ERRMEM => Err(Box::new(Raised::Memory)),
                _ => Err(Box::new(Raised::Thrown)),
            }
        }
    }

    /// Pushes the value of [`Raised::Thrown`].
    pub(super) fn take_thrown(&mut self) -> Result<()> {
        self.push_slot(slot::THROWN)?;
        self.machine.clear_slot(slot::THROWN);
        Ok(())
    }

    /// Continues a panic that was caught while Lua ran.
    #[inline]
    fn resume_panic(&self) {
        if let Some(payload) = self.machine.panic.take() {
            std::panic::resume_unwind(payload);
        }
    }

    /// Calls the value below the top `arguments` values, with an error handler if its index is given. Replaces them all
    /// by the first result or by the error, and returns whether the call has succeeded.
    #[inline]
    pub(crate) fn call(&mut self, arguments: usize, handler: Option<usize>) -> bool {
        assert!(arguments < self.top - self.base);
        let function = self.top - arguments;
        let handler = handler.map_or(0, |handler| self.index(handler));
        assert!((handler as usize) < function);
        self.note_write();
        // SAFETY: the values may be popped, the handler stays, and the call is protected.
        let status = unsafe { ffi::lua_pcall(self.l, arguments as c_int, 1, handler) };
        self.top = function;
        self.resume_panic();
        status == 0
    }

    /// Compiles source text. Pushes the function or Lua's message, and returns whether it has succeeded.
    pub(crate) fn load(&mut self, code: &[u8], name: &CStr) -> Result<bool> {
        if code.first() == ffi::LUA_SIGNATURE.first() {
            self.push_string(b"attempt to load a precompiled chunk")?;
            return Ok(false);
        }
        let mut status = 0;
        // The parser's "C stack overflow" or "table overflow" may call a script's error handler.
        self.note_write();
        self.push_with(|l| {
            // SAFETY: there is room, and the parser runs in a protected call.
            status =
                unsafe { ffi::luaL_loadbuffer(l, code.as_ptr().cast(), code.len(), name.as_ptr()) };
        })?;
        self.resume_panic();
        Ok(status == 0)
    }

    /// The compiled code of the Lua function on top, as `string.dump` returns it.
    pub(crate) fn dump(&self) -> Vec<u8> {
        unsafe extern "C-unwind" fn write(
            _: *mut lua_State,
            piece: *const c_void,
            len: usize,
            dump: *mut c_void,
        ) -> c_int {
            if len > 0 {
                // SAFETY: Lua passes `len` bytes, and the address that it was given. The code is below the memory limit,
                // so the vector does not overflow.
                unsafe {
                    let piece = std::slice::from_raw_parts(piece.cast::<u8>(), len);
                    (*dump.cast::<Vec<u8>>()).extend_from_slice(piece);
                }
            }
            0
        }
        assert!(self.type_of(self.top) == ffi::LUA_TFUNCTION);
        let mut dump = Vec::<u8>::new();
        // SAFETY: there is a value on top, and dumping does not allocate in Lua.
        unsafe { ffi::lua_dump_(self.l, write, (&raw mut dump).cast()) };
        dump
    }

    /// The running function at `level`: 0 is the present one, 1 its caller.
    pub(crate) fn frame(&self, level: u16) -> Option<Frame> {
        // SAFETY: zeros are valid for the record. These queries neither push nor allocate, and their strings are null or
        // end with a zero, and live as long as the function runs.
        unsafe {
            let mut info: ffi::lua_Debug = std::mem::zeroed();
            if ffi::lua_getstack(self.l, level.into(), &mut info) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.l, c"nSl".as_ptr(), &mut info);
            let text = |text: *const c_char| {
                (!text.is_null()).then(|| CStr::from_ptr(text).to_string_lossy().into_owned())
            };
            Some(Frame {
                is_c: text(info.what).is_some_and(|what| what == "C"),
                source: text(info.source).unwrap_or_default(),
                short: text(info.short_src.as_ptr()).unwrap_or_default(),
                line: info.currentline.try_into().ok(),
                name: text(info.name),
                is_method: text(info.namewhat).is_some_and(|what| what == "method"),
            })
        }
    }
}
