//! The stack of one call: reading values, and pushing them.

use super::error::{Raised, Result};
use super::interpreter::Machine;
use mlua_sys::{self as ffi, lua_State};
use std::cell::Cell;
use std::ffi::c_int;
use std::marker::PhantomData;

/// A Lua value as Rust sees it. Tables and functions are used through their index on the stack.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Value<'v> {
    Nil,
    Boolean(bool),
    /// `cjson.null`, the only userdata. Unlike nil, it can be stored in a table.
    Null,
    Number(f64),
    String(&'v [u8]),
    Table,
    Function,
    Thread,
}

impl Value<'_> {
    /// The name of the value's type in Lua.
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Boolean(_) => "boolean",
            Value::Null => "userdata",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table => "table",
            Value::Function => "function",
            Value::Thread => "thread",
        }
    }

    /// Whether a condition takes it as true.
    pub(crate) fn is_true(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }
}

/// The frame of one call on Lua's stack. Indexes begin at 1, with the arguments. A wrong index or type is a bug, and
/// panics.
pub(crate) struct Stack<'a> {
    pub(super) l: *mut lua_State,
    pub(super) machine: &'a Machine,
    /// The number of values, equal to `lua_gettop`.
    pub(super) top: usize,
    /// The values up to here are not popped.
    pub(super) base: usize,
    /// Lua has room for this many values.
    room: usize,
    arguments: usize,
    /// The frame is that of a [`Native`](super::Native), which has upvalues.
    pub(super) is_native: bool,
    /// Keeps the stacks of two calls from being swapped.
    invariant: PhantomData<Cell<&'a ()>>,
}

impl<'a> Stack<'a> {
    /// # Safety
    /// `l` is a thread of the machine, whose frame has `top` values and room for `LUA_MINSTACK` more. Nothing else uses
    /// the frame during `'a`.
    #[inline]
    pub(super) unsafe fn new(
        l: *mut lua_State,
        machine: &'a Machine,
        top: usize,
        is_native: bool,
    ) -> Stack<'a> {
        Stack {
            l,
            machine,
            top,
            base: top,
            room: top + ffi::LUA_MINSTACK as usize,
            arguments: if is_native { top } else { 0 },
            is_native,
            invariant: PhantomData,
        }
    }

    /// The index of the last value.
    #[inline]
    pub(crate) fn top(&self) -> usize {
        self.top
    }

    /// The number of arguments.
    #[inline]
    pub(crate) fn arguments(&self) -> usize {
        self.arguments
    }

    #[inline]
    pub(super) fn index(&self, index: usize) -> c_int {
        assert!(index.wrapping_sub(1) < self.top);
        index as c_int
    }

    #[inline]
    pub(crate) fn value(&self, index: usize) -> Value<'_> {
        // SAFETY: the value cannot leave the stack while the stack is borrowed.
        unsafe { self.read(index) }
    }

    /// The argument at `index`, if there are so many.
    #[inline]
    pub(crate) fn argument(&self, index: usize) -> Option<Value<'a>> {
        // SAFETY: arguments are not popped, and strings among them are not replaced.
        (index <= self.arguments).then(|| unsafe { self.read(index) })
    }

    /// # Safety
    /// If the value is a string, it stays on the stack during `'v`.
    #[inline(always)]
    unsafe fn read<'v>(&self, index: usize) -> Value<'v> {
        let (l, index) = (self.l, self.index(index));
        // SAFETY: the index is valid, and each value is read as its own type, which converts nothing.
        unsafe {
            match ffi::lua_type(l, index) {
                ffi::LUA_TSTRING => {
                    let mut len = 0;
                    let bytes = ffi::lua_tolstring(l, index, &mut len);
                    Value::String(std::slice::from_raw_parts(bytes.cast(), len))
                }
                ffi::LUA_TNUMBER => Value::Number(ffi::lua_tonumber(l, index)),
                ffi::LUA_TTABLE => Value::Table,
                ffi::LUA_TNIL => Value::Nil,
                ffi::LUA_TBOOLEAN => Value::Boolean(ffi::lua_toboolean(l, index) != 0),
                ffi::LUA_TFUNCTION => Value::Function,
                ffi::LUA_TTHREAD => Value::Thread,
                _ => Value::Null,
            }
        }
    }

    #[inline]
    pub(super) fn type_of(&self, index: usize) -> c_int {
        // SAFETY: the index is valid.
        unsafe { ffi::lua_type(self.l, self.index(index)) }
    }

    #[inline]
    pub(crate) fn is_nil(&self, index: usize) -> bool {
        self.type_of(index) == ffi::LUA_TNIL
    }

    /// A number, or the number in a string, as by `tonumber`.
    #[inline]
    pub(crate) fn to_number(&self, index: usize) -> Option<f64> {
        let index = self.index(index);
        // SAFETY: the index is valid, and the conversion works on a copy.
        unsafe {
            let number = ffi::lua_tonumber(self.l, index);
            (number != 0.0 || ffi::lua_isnumber(self.l, index) != 0).then_some(number)
        }
    }

    /// The value, if it is a whole number from 1 on that an `int` holds: a key that an array can have.
    #[inline]
    pub(crate) fn position(&self, index: usize) -> Option<i32> {
        if self.type_of(index) != ffi::LUA_TNUMBER {
            return None;
        }
        // SAFETY: the index is valid.
        let number = unsafe { ffi::lua_tonumber(self.l, index as c_int) };
        (number >= 1.0 && f64::from(number as i32) == number).then_some(number as i32)
    }

    /// The address by which `tostring` names a table, function or thread.
    pub(crate) fn address(&self, index: usize) -> usize {
        // SAFETY: the index is valid.
        unsafe { ffi::lua_topointer(self.l, self.index(index)).addr() }
    }

    /// Replaces a number by its text, as by `tostring`. Leaves other values alone.
    #[inline]
    pub(crate) fn make_string(&mut self, index: usize) -> Result<()> {
        if self.type_of(index) != ffi::LUA_TNUMBER {
            return Ok(());
        }
        self.push_copy(index)?;
        // SAFETY: it replaces the top value by a short string.
        unsafe { self.allocating(0, 1, 1, |l| _ = ffi::lua_tostring(l, -1))? };
        self.replace(index);
        Ok(())
    }

    /// Makes room for `count` more values.
    #[inline]
    pub(super) fn reserve(&mut self, count: usize) -> Result<()> {
        if self.top + count <= self.room {
            return Ok(());
        }
        self.grow(count)
    }

    #[cold]
    fn grow(&mut self, count: usize) -> Result<()> {
        /// Lua's limit for the frame of a C function.
        const ROOM_MAX: usize = 8000;
        if self.top + count > ROOM_MAX {
            return Err(Raised::overflow());
        }
        let room = ROOM_MAX.min(self.top + count + 32);
        // SAFETY: it returns 0 in place of raising an error.
        if unsafe { ffi::lua_checkstack(self.l, (room - self.top) as c_int) } == 0 {
            return Err(Box::new(Raised::Memory));
        }
        self.room = room;
        Ok(())
    }

    /// Makes room for `push`, which must push one value and not raise.
    #[inline]
    pub(super) fn push_with(&mut self, push: impl FnOnce(*mut lua_State)) -> Result<()> {
        self.reserve(1)?;
        push(self.l);
        self.top += 1;
        Ok(())
    }

    #[inline]
    pub(crate) fn push_nil(&mut self) -> Result<()> {
        // SAFETY: there is room.
        self.push_with(|l| unsafe { ffi::lua_pushnil(l) })
    }

    #[inline]
    pub(crate) fn push_boolean(&mut self, value: bool) -> Result<()> {
        // SAFETY: there is room.
        self.push_with(|l| unsafe { ffi::lua_pushboolean(l, value.into()) })
    }

    #[inline]
    pub(crate) fn push_number(&mut self, value: f64) -> Result<()> {
        // SAFETY: there is room.
        self.push_with(|l| unsafe { ffi::lua_pushnumber(l, value) })
    }

    /// Pushes [`Value::Null`].
    #[inline]
    pub(crate) fn push_null(&mut self) -> Result<()> {
        // SAFETY: there is room.
        self.push_with(|l| unsafe { ffi::lua_pushlightuserdata(l, std::ptr::null_mut()) })
    }

    #[inline]
    pub(crate) fn push_copy(&mut self, index: usize) -> Result<()> {
        let index = self.index(index);
        // SAFETY: there is room, and the index is valid.
        self.push_with(|l| unsafe { ffi::lua_pushvalue(l, index) })
    }

    #[inline]
    pub(crate) fn push_string(&mut self, bytes: &[u8]) -> Result<()> {
        let (start, len) = (bytes.as_ptr().cast(), bytes.len());
        // SAFETY: it pushes one string of this size.
        unsafe { self.allocating(len, 0, 1, move |l| ffi::lua_pushlstring_(l, start, len)) }
    }

    /// Pops all values above `top`.
    #[inline]
    pub(crate) fn truncate(&mut self, top: usize) {
        assert!(self.base <= top && top <= self.top);
        // SAFETY: the stack only shrinks, and keeps the values that are borrowed.
        unsafe { ffi::lua_settop(self.l, top as c_int) };
        self.top = top;
    }

    #[inline]
    pub(crate) fn pop(&mut self, count: usize) {
        self.truncate(self.top.wrapping_sub(count));
    }

    /// Pops all values that were pushed.
    pub(super) fn clear(&mut self) {
        self.truncate(self.base);
    }

    /// Pops a value, and puts it at `index`: in place of a pushed value, or of an argument that is no string.
    #[inline]
    pub(crate) fn replace(&mut self, index: usize) {
        let is_free = || index <= self.arguments && self.type_of(index) != ffi::LUA_TSTRING;
        assert!(self.base < self.top && (self.base < index || is_free()));
        self.note_write();
        // SAFETY: the index is valid, and no borrowed string leaves the stack.
        unsafe { ffi::lua_replace(self.l, self.index(index)) };
        self.top -= 1;
    }

    /// Moves the top value down to `index`, among the pushed values.
    #[inline]
    pub(crate) fn insert(&mut self, index: usize) {
        assert!(self.base < index);
        // SAFETY: the index is valid.
        unsafe { ffi::lua_insert(self.l, self.index(index)) };
    }

    #[inline]
    pub(super) fn note_write(&self) {
        self.machine.writes.set(self.machine.writes.get() + 1);
    }
}
