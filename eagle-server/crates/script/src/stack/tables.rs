//! Reading and writing tables. No metamethod runs, except where a method says so.

use super::error::{Raised, Result};
use super::interpreter::Held;
use super::values::{Stack, Value};
use mlua_sys as ffi;
use std::ffi::c_int;

/// The size of a node in a table's hash part. An element of the array part is smaller.
const ELEMENT_BYTES: usize = 40;

impl<'a> Stack<'a> {
    #[inline]
    pub(crate) fn is_table(&self, index: usize) -> bool {
        self.type_of(index) == ffi::LUA_TTABLE
    }

    #[inline]
    pub(super) fn table_index(&self, index: usize) -> c_int {
        assert!(self.is_table(index));
        index as c_int
    }

    /// Pushes a table with room for so many elements and other fields. Returns its index.
    #[inline]
    pub(crate) fn push_table(&mut self, elements: usize, fields: u8) -> Result<usize> {
        let elements = c_int::try_from(elements).unwrap_or(c_int::MAX);
        let bytes = ELEMENT_BYTES * (elements as usize + 2 * usize::from(fields));
        let create = move |l| {
            // SAFETY: `allocating` makes room.
            unsafe { ffi::lua_createtable(l, elements, fields.into()) }
        };
        // SAFETY: it pushes one table, whose parts have at most this size.
        unsafe { self.allocating(bytes, 0, 1, create)? };
        Ok(self.top)
    }

    /// Pushes a table for `len` arguments or elements of a reply, and returns its index. Unless the dialect sizes it exactly, it has the
    /// room to which it would have grown.
    #[inline]
    pub(crate) fn push_array(&mut self, len: usize) -> Result<usize> {
        let is_exact = len == 0 || self.state().dialect.sizes_script_arrays_exactly;
        self.push_table(
            if is_exact {
                len
            } else {
                len.next_power_of_two()
            },
            0,
        )
    }

    /// Pushes a table of strings.
    #[inline]
    pub(crate) fn push_strings(&mut self, strings: &[&[u8]]) -> Result<()> {
        let table = self.push_array(strings.len())?;
        for (position, string) in (1..).zip(strings) {
            self.push_string(string)?;
            // SAFETY: the table is still at its index.
            unsafe { self.set_element_unchecked(table as c_int, position)? };
        }
        Ok(())
    }

    /// The result of `#`.
    #[inline]
    pub(crate) fn length(&self, table: usize) -> usize {
        // SAFETY: it is a table.
        unsafe { ffi::lua_objlen(self.l, self.table_index(table)) }
    }

    #[inline]
    pub(crate) fn push_element(&mut self, table: usize, position: i32) -> Result<()> {
        let table = self.table_index(table);
        // SAFETY: it is a table, and there is room.
        self.push_with(|l| unsafe { ffi::lua_rawgeti_(l, table, position) })
    }

    /// Replaces the key on top by its value in the table.
    #[inline]
    pub(crate) fn get(&mut self, table: usize) {
        assert!(self.base < self.top);
        // SAFETY: it is a table, and the key may be popped.
        unsafe { ffi::lua_rawget_(self.l, self.table_index(table)) };
    }

    /// Pushes the field with a held name, and returns it.
    #[inline]
    pub(crate) fn push_field(&mut self, table: usize, name: Held) -> Result<Value<'_>> {
        self.push_held(name)?;
        self.get(table);
        Ok(self.value(self.top))
    }

    /// Pushes the field with any name, and returns it.
    pub(crate) fn push_named(&mut self, table: usize, name: &str) -> Result<Value<'_>> {
        self.push_string(name.as_bytes())?;
        self.get(table);
        Ok(self.value(self.top))
    }

    /// Pops a value, and stores it at a position.
    #[inline]
    pub(crate) fn set_element(&mut self, table: usize, position: i32) -> Result<()> {
        // SAFETY: it is a table.
        unsafe { self.set_element_unchecked(self.table_index(table), position) }
    }

    /// Pops all values above the table, and stores them from position 1 on.
    #[inline]
    pub(crate) fn set_elements(&mut self, table: usize) -> Result<()> {
        let index = self.table_index(table);
        while self.top > table {
            // SAFETY: the table is still at its index.
            unsafe { self.set_element_unchecked(index, (self.top - table) as i32)? };
        }
        Ok(())
    }

    /// # Safety
    /// `table` is the index of a table.
    #[inline]
    unsafe fn set_element_unchecked(&mut self, table: c_int, position: i32) -> Result<()> {
        assert!(self.base < self.top);
        self.note_write();
        // SAFETY: the value may be popped. In the protected call, the table is the last argument.
        unsafe {
            if self.machine.heap.is_roomy(0) {
                ffi::lua_rawseti_(self.l, table, position);
                self.top -= 1;
                return Ok(());
            }
            self.push_copy(table as usize)?;
            self.protected(2, 0, &|l| {
                ffi::lua_insert(l, 1);
                ffi::lua_rawseti_(l, 1, position);
            })
        }
    }

    /// Pops a value and the key below it, and stores them.
    #[inline]
    pub(crate) fn set(&mut self, table: usize) -> Result<()> {
        assert!(self.base + 2 <= self.top);
        let index = self.table_index(table);
        let is_key = match self.type_of(self.top - 1) {
            ffi::LUA_TNIL => false,
            ffi::LUA_TNUMBER => !self.to_number(self.top - 1).is_some_and(f64::is_nan),
            _ => true,
        };
        if !is_key {
            let key = if self.is_nil(self.top - 1) {
                "nil"
            } else {
                "NaN"
            };
            return Err(Box::new(Raised::Text(
                format!("table index is {key}").into(),
            )));
        }
        self.note_write();
        // SAFETY: the key is valid, and both may be popped. In the protected call, the table is the last argument.
        unsafe {
            if self.machine.heap.is_roomy(0) {
                ffi::lua_rawset(self.l, index);
                self.top -= 2;
                return Ok(());
            }
            self.push_copy(table)?;
            self.protected(3, 0, &|l| {
                ffi::lua_insert(l, 1);
                ffi::lua_rawset(l, 1);
            })
        }
    }

    /// Pops a value, and stores it under a name.
    pub(crate) fn set_named(&mut self, table: usize, name: &str) -> Result<()> {
        self.push_string(name.as_bytes())?;
        self.insert(self.top - 1);
        self.set(table)
    }

    /// Like [`Stack::get`], but with metamethods, which may run a script's code.
    pub(crate) fn get_as_script(&mut self, table: usize) -> Result<()> {
        self.push_copy(table)?;
        // SAFETY: it has the key and the table, and leaves the value on top.
        unsafe {
            self.protected(2, 1, &|l| {
                ffi::lua_insert(l, 1);
                ffi::lua_gettable_(l, 1);
                ffi::lua_remove(l, 1);
            })
        }
    }

    /// Like [`Stack::set`], but with metamethods, which may run a script's code.
    pub(crate) fn set_as_script(&mut self, table: usize) -> Result<()> {
        self.push_copy(table)?;
        // SAFETY: it has the key, the value and the table.
        unsafe {
            self.protected(3, 0, &|l| {
                ffi::lua_insert(l, 1);
                ffi::lua_settable(l, 1);
            })
        }
    }

    /// Pushes the value's metatable, if it has one.
    #[inline]
    pub(crate) fn push_metatable(&mut self, index: usize) -> Result<bool> {
        self.reserve(1)?;
        // SAFETY: the index is valid, and there is room.
        let is_pushed = unsafe { ffi::lua_getmetatable(self.l, self.index(index)) } != 0;
        self.top += usize::from(is_pushed);
        Ok(is_pushed)
    }

    /// Pops a table, and makes it the metatable of another.
    pub(crate) fn set_metatable(&mut self, table: usize) {
        assert!(self.base < self.top && self.is_table(self.top));
        // SAFETY: both are tables, and the top one may be popped.
        unsafe { ffi::lua_setmetatable(self.l, self.table_index(table)) };
        self.top -= 1;
    }

    /// Replaces the key on top by the next key and its value; nil stands before the first. At the end, or if the table
    /// no longer has the key, only pops it.
    pub(crate) fn next(&mut self, table: usize) -> Result<bool> {
        assert!(self.base < self.top);
        if !self.is_nil(self.top) {
            self.push_copy(self.top)?;
            self.get(table);
            let is_gone = self.is_nil(self.top);
            self.pop(1 + usize::from(is_gone));
            if is_gone {
                return Ok(false);
            }
        }
        self.reserve(1)?;
        // SAFETY: it is a table that has the key, and there is room.
        Ok(unsafe { self.next_unchecked(self.table_index(table)) })
    }

    /// # Safety
    /// `table` is the index of a table that has the key on top, or that key is nil. There is room for a value.
    #[inline]
    unsafe fn next_unchecked(&mut self, table: c_int) -> bool {
        // SAFETY: `lua_next` raises only for an unknown key.
        let has_next = unsafe { ffi::lua_next(self.l, table) } != 0;
        self.top = if has_next { self.top + 1 } else { self.top - 1 };
        has_next
    }

    /// Calls `visit` for each pair, with the index of the key; the value is above it. Ends early if `visit` returns
    /// false. Returns whether all pairs were visited.
    #[inline]
    pub(crate) fn for_each(
        &mut self,
        table: usize,
        mut visit: impl FnMut(&mut Stack<'a>, usize) -> Result<bool>,
    ) -> Result<bool> {
        let index = self.table_index(table);
        self.reserve(2)?;
        self.push_nil()?;
        let (base, key) = (self.base, self.top);
        let mut writes = self.machine.writes.get();
        loop {
            let has_next = if writes == self.machine.writes.get() {
                // SAFETY: nothing has changed the table, the key or their places since Lua gave the key. The collector
                // has not removed the pair from a weak table, as key and value were on the stack.
                unsafe { self.next_unchecked(index) }
            } else {
                self.next(table)?
            };
            if !has_next {
                return Ok(true);
            }
            writes = self.machine.writes.get();
            self.base = key + 1;
            let goes_on = visit(self, key);
            self.base = base;
            if !goes_on? {
                self.truncate(key - 1);
                return Ok(false);
            }
            self.truncate(key);
        }
    }
}
