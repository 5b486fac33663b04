//! Callbacks that count their work, for the loops of Lua's library that would run no instruction.

use std::ffi::c_int;

use mlua_sys::{self as sys, lua_State};

use super::Stack;
use super::meter::{BYTES_PER_WORK, VALUE_WORK};
use super::native::enter;

impl Stack<'_> {
    /// Pushes Lua's `<` as a function that counts its work.
    pub(crate) fn push_paced_less(&self) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushcfunction(self.lua, paced_less) };
    }

    /// If an argument is a function without instructions, makes its calls count as work. It then has
    /// exactly one result.
    pub(crate) fn pace_callback(&mut self, index: i32) {
        // SAFETY: The index is checked first.
        if !self.has_value(index) || unsafe { sys::lua_iscfunction(self.lua, index) } == 0 {
            return;
        }
        self.push_copy(index);
        // SAFETY: The upvalue was just pushed.
        unsafe { sys::lua_pushcclosure(self.lua, call_paced, 1) };
        self.replace(index);
    }
}

/// Counts a call that may read its first argument. Most such calls are short, so this enters the
/// safe code only to pause.
///
/// # Safety
/// Lua must just have called the caller, whose frame must have nothing to drop.
unsafe fn count_call(lua: *mut lua_State) {
    // SAFETY: A C function may look at its first slot, even without arguments.
    unsafe {
        let is_string = sys::lua_type(lua, 1) == sys::LUA_TSTRING;
        let bytes = if is_string { sys::lua_objlen(lua, 1) } else { 0 };
        if Stack::new(lua, 0).shared.meter.add(VALUE_WORK + bytes / BYTES_PER_WORK) {
            enter(lua, |stack| stack.pause().map(|()| 0));
        }
    }
}

unsafe extern "C-unwind" fn paced_less(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this. `lua_lessthan` accepts indices without values.
    unsafe {
        count_call(lua);
        sys::lua_pushboolean(lua, sys::lua_lessthan(lua, 1, 2));
    }
    1
}

unsafe extern "C-unwind" fn call_paced(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `pace_callback` made, with free slots.
    unsafe {
        count_call(lua);
        sys::lua_pushvalue(lua, sys::lua_upvalueindex(1));
        sys::lua_insert(lua, 1);
        sys::lua_call(lua, sys::lua_gettop(lua) - 1, 1);
    }
    1
}
