//! `pcall` and `xpcall`. They pass on any number of arguments and results, so they work on the bare stack. Like Lua's own
//! functions they may raise errors: they hold only pointers and numbers, and cannot panic.

use super::interpreter::Machine;
use mlua_sys::{self as ffi, lua_State};
use std::ffi::c_int;

/// As in Redis, the script gets the text of an error table.
pub(super) unsafe extern "C-unwind" fn pcall(l: *mut lua_State) -> c_int {
    // SAFETY: Lua gives the call room for 20 values. Nothing is pushed above results, which may have filled it.
    unsafe {
        let arguments = ffi::lua_gettop(l);
        if arguments == 0 {
            ffi::lua_pushboolean(l, 0);
            ffi::lua_pushliteral(l, c"attempt to call a boolean value");
            return 2;
        }
        ffi::lua_pushboolean(l, 1);
        ffi::lua_insert(l, 1);
        if ffi::lua_pcall(l, arguments - 1, ffi::LUA_MULTRET, 0) == 0 {
            return ffi::lua_gettop(l);
        }
        ffi::lua_pushboolean(l, 0);
        ffi::lua_replace(l, 1);
        if ffi::lua_istable(l, 2) != 0 {
            // If the field is no text, Redis returns it after the table.
            ffi::lua_getfield_(l, 2, c"err".as_ptr());
            if ffi::lua_isstring(l, 3) != 0 {
                ffi::lua_replace(l, 2);
            }
        }
        ffi::lua_gettop(l)
    }
}

/// Like Lua's own, but the handler does not run for a script that is being stopped: an error from the hook calls the
/// handler with the hook switched off, so nothing could end it.
pub(super) unsafe extern "C-unwind" fn xpcall(l: *mut lua_State) -> c_int {
    // SAFETY: as in `pcall`.
    unsafe {
        ffi::luaL_checkany(l, 2);
        ffi::lua_settop(l, 2);
        if ffi::lua_isfunction(l, 2) != 0 && ffi::lua_iscfunction(l, 2) == 0 {
            ffi::lua_pushcclosure(l, handle_unless_stopped, 1);
        }
        ffi::lua_pushboolean(l, 1);
        ffi::lua_pushvalue(l, 1);
        if ffi::lua_pcall(l, 0, ffi::LUA_MULTRET, 2) != 0 {
            ffi::lua_pushboolean(l, 0);
            ffi::lua_replace(l, 3);
        }
        ffi::lua_gettop(l) - 2
    }
}

/// Its upvalue is the script's handler.
unsafe extern "C-unwind" fn handle_unless_stopped(l: *mut lua_State) -> c_int {
    // SAFETY: Lua calls a handler with one argument. The cell is never borrowed while Lua runs.
    unsafe {
        if (*Machine::of(l).stopped.as_ptr()).is_none() {
            ffi::lua_pushvalue(l, ffi::lua_upvalueindex(1));
            ffi::lua_insert(l, 1);
            ffi::lua_call(l, 1, 1);
        }
    }
    1
}
