//! Tells the meter which coroutine runs, because each has its own count of instructions.

use std::ffi::c_int;

use mlua_sys::{self as sys, lua_State};

use super::Stack;
use super::native::enter;

impl Stack<'_> {
    /// Replaces `resume` and `wrap` in Lua's library of coroutines, which is on top of the stack.
    pub(crate) fn follow_coroutines(&mut self) {
        let wrappers: [(_, sys::lua_CFunction); 2] = [("resume", resume), ("wrap", wrap)];
        for (name, wrapper) in wrappers {
            self.push_nil();
            self.field(-2, name);
            // SAFETY: The two upvalues were just pushed.
            unsafe { sys::lua_pushcclosure(self.lua, wrapper, 2) };
            self.set_field(name);
        }
    }
}

/// Runs the C function in the second upvalue, in the frame of the running closure. Short coroutines
/// never reach their hooks, so this counts as work.
///
/// # Safety
/// Lua must just have called the caller, whose frame must have nothing to drop. The first upvalue
/// must be that of the C function, if it has one.
unsafe fn call_original(lua: *mut lua_State, coroutine: *mut lua_State) -> c_int {
    // SAFETY: `coroutine` is an argument or an upvalue of the running closure, so it is alive.
    unsafe {
        enter(lua, |stack| {
            stack.check_stop()?;
            stack.pace().map(|()| 0)
        });
        let meter = &Stack::new(lua, 0).shared.meter;
        if !coroutine.is_null() {
            meter.follow(coroutine);
        }
        let original = sys::lua_tocfunction(lua, sys::lua_upvalueindex(2));
        let results = original.map_or(0, |original| original(lua));
        meter.follow(lua);
        results
    }
}

unsafe extern "C-unwind" fn resume(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `follow_coroutines` made.
    unsafe { call_original(lua, sys::lua_tothread(lua, 1)) }
}

unsafe extern "C-unwind" fn wrap(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `follow_coroutines` made. Lua's `wrap` leaves a C
    // function whose only upvalue is the coroutine, and most of the free slots.
    unsafe {
        call_original(lua, std::ptr::null_mut());
        sys::lua_getupvalue(lua, -1, 1);
        sys::lua_insert(lua, -2);
        sys::lua_pushcclosure(lua, resume_wrapped, 2);
    }
    1
}

unsafe extern "C-unwind" fn resume_wrapped(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `wrap` made.
    unsafe { call_original(lua, sys::lua_tothread(lua, sys::lua_upvalueindex(1))) }
}
