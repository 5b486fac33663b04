//! [`Native`]: a Rust function that scripts call, and how its errors are raised.

use std::ffi::{CStr, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};

use mlua_sys::{self as sys, lua_Debug, lua_State};

use super::Stack;
use super::meter::call_hook_after;
use crate::host::Stop;

/// How many values on top of the stack a function returns, or its error.
pub(crate) type Returned = Result<i32, Raise>;
/// A function for scripts. It finds its arguments on the stack.
pub(crate) type Native = fn(&mut Stack<'_>) -> Returned;

/// An error for the script.
#[derive(Debug)]
pub(crate) enum Raise {
    /// A string, which gets the caller's position in front.
    Message(String),
    /// What is wrong with the argument at an index.
    Argument(i32, String),
    /// An error reply with the code `ERR`, as a table.
    Reply(&'static str),
    /// The value on top of the stack.
    Top,
}

impl<T: Into<String>> From<T> for Raise {
    fn from(message: T) -> Self {
        Self::Message(message.into())
    }
}

/// What is left to do when a native function has returned. It has nothing to drop.
#[derive(Clone, Copy)]
enum Exit {
    Return(c_int),
    Raise,
    RaiseWithPosition,
    RaiseForArgument(c_int),
}

impl Stack<'_> {
    pub(crate) fn push_native(&self, native: Native) {
        self.reserve(1);
        // SAFETY: There is room, and the upvalue is what `call_native` expects.
        unsafe {
            sys::lua_pushlightuserdata(self.lua, native as *mut c_void);
            sys::lua_pushcclosure(self.lua, call_native, 1);
        }
    }

    /// Replaces the function of Lua's library on top of the stack with one that calls `guard`
    /// first. The guard may change or refuse the arguments.
    pub(crate) fn guard(&mut self, guard: Native) {
        let original = self.absolute(-1);
        self.reserve(3);
        // SAFETY: There is room, and the upvalues are what `call_guarded` expects. The original
        // runs in the frame of the new closure, so its only upvalue is copied to the same place.
        unsafe {
            assert!(sys::lua_iscfunction(self.lua, original) != 0);
            assert!(sys::lua_getupvalue(self.lua, original, 2).is_null());
            if sys::lua_getupvalue(self.lua, original, 1).is_null() {
                sys::lua_pushnil(self.lua);
            }
            sys::lua_pushlightuserdata(self.lua, guard as *mut c_void);
            sys::lua_pushvalue(self.lua, original);
            sys::lua_pushcclosure(self.lua, call_guarded, 3);
        }
        self.replace(original);
    }

    /// Ends the script with the returned error, which it cannot catch.
    pub(super) fn stop(&self, stop: Stop) -> Raise {
        self.shared.fiber.stop.set(Some(stop));
        // The next instruction fails again, so `pcall` cannot keep the script alive.
        // SAFETY: The thread is running.
        unsafe { call_hook_after(self.lua, 1) };
        Raise::Reply(stop.0)
    }

    pub(super) fn check_stop(&self) -> Result<(), Raise> {
        self.shared.fiber.stop.get().map_or(Ok(()), |stop| Err(self.stop(stop)))
    }

    /// The source and line of the innermost Lua function whose source is not `skipped`.
    pub(crate) fn position(&self, skipped: &CStr) -> Option<String> {
        // SAFETY: `lua_Debug` is plain data. Option `S` sets `source` to a string that lives as
        // long as the running function.
        unsafe {
            let mut frame: lua_Debug = std::mem::zeroed();
            (1..8).find_map(|level| {
                let is_lua = sys::lua_getstack(self.lua, level, &mut frame) != 0
                    && sys::lua_getinfo(self.lua, c"Sl".as_ptr(), &mut frame) != 0
                    && frame.currentline > 0;
                let source =
                    is_lua.then(|| CStr::from_ptr(frame.source)).filter(|it| *it != skipped)?;
                Some(format!("{}:{}", source.to_string_lossy(), frame.currentline))
            })
        }
    }

    /// Pushes an error handler. Unlike other native functions, it also runs for a stopped script.
    pub(crate) fn push_handler(&self, handler: Native) {
        self.reserve(1);
        // SAFETY: There is room, and the upvalue is what `call_handler` expects.
        unsafe {
            sys::lua_pushlightuserdata(self.lua, handler as *mut c_void);
            sys::lua_pushcclosure(self.lua, call_handler, 1);
        }
    }
}

/// Runs Rust code for Lua, and leaves its error on the stack.
fn run(mut stack: Stack<'_>, body: impl FnOnce(&mut Stack<'_>) -> Returned) -> Exit {
    let top = stack.top();
    stack.shared.may_fail.set(false);
    let returned = catch_unwind(AssertUnwindSafe(|| body(&mut stack)));
    let returned = returned.unwrap_or(Err(Raise::Reply("internal error in a Lua library")));
    if !matches!(returned, Ok(_) | Err(Raise::Top)) {
        stack.truncate(top);
    }
    let exit = match returned {
        Ok(results) => Exit::Return(results.clamp(0, stack.top())),
        Err(Raise::Top) => Exit::Raise,
        Err(Raise::Reply(message)) => {
            stack.push_error(message);
            Exit::Raise
        }
        Err(Raise::Message(message)) => {
            stack.push_bytes(message.as_bytes());
            Exit::RaiseWithPosition
        }
        Err(Raise::Argument(index, message)) => {
            stack.push_bytes(message.as_bytes());
            Exit::RaiseForArgument(index)
        }
    };
    stack.shared.may_fail.set(true);
    exit
}

/// # Safety
/// Lua must just have called the caller, whose frame must have nothing to drop.
pub(super) unsafe fn enter(
    lua: *mut lua_State,
    body: impl FnOnce(&mut Stack<'_>) -> Returned + Copy,
) -> c_int {
    // SAFETY: The stack is as Lua has passed it.
    unsafe { enter_above(lua, sys::lua_gettop(lua), body) }
}

/// # Safety
/// Lua must have called the caller with at least so many arguments. The caller's frame must have
/// nothing to drop.
pub(super) unsafe fn enter_above(
    lua: *mut lua_State,
    arguments: c_int,
    body: impl FnOnce(&mut Stack<'_>) -> Returned + Copy,
) -> c_int {
    // SAFETY: Lua gives functions and hooks `LUA_MINSTACK` free slots. When `run` has returned, no
    // frame that an error skips has anything to drop.
    unsafe {
        match run(Stack::new(lua, arguments), body) {
            Exit::Return(results) => results,
            Exit::Raise => sys::lua_error(lua),
            Exit::RaiseWithPosition => {
                sys::luaL_error(lua, c"%s".as_ptr(), sys::lua_tostring(lua, -1))
            }
            Exit::RaiseForArgument(index) => {
                sys::luaL_argerror(lua, index, sys::lua_tostring(lua, -1))
            }
        }
    }
}

/// # Safety
/// That upvalue of the running closure must have been made from a [`Native`].
pub(super) unsafe fn native_at(lua: *mut lua_State, upvalue: c_int) -> Native {
    // SAFETY: Without the debug library, scripts cannot change upvalues.
    unsafe {
        let pointer = sys::lua_touserdata(lua, sys::lua_upvalueindex(upvalue));
        std::mem::transmute::<*mut c_void, Native>(pointer)
    }
}

unsafe extern "C-unwind" fn call_native(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `push_native` made.
    unsafe {
        let native = native_at(lua, 1);
        enter(lua, |stack| stack.check_stop().and_then(|()| native(stack)))
    }
}

unsafe extern "C-unwind" fn call_handler(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `push_handler` made.
    unsafe { enter(lua, native_at(lua, 1)) }
}

unsafe extern "C-unwind" fn call_guarded(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `guard` made.
    unsafe {
        let guard = native_at(lua, 2);
        enter(lua, |stack| stack.check_stop().and_then(|()| guard(stack)));
        match sys::lua_tocfunction(lua, sys::lua_upvalueindex(3)) {
            Some(original) => original(lua),
            None => 0,
        }
    }
}

pub(super) unsafe extern "C-unwind" fn hook(lua: *mut lua_State, _: *mut lua_Debug) {
    // SAFETY: Lua calls this as a count hook, which may raise errors.
    unsafe {
        enter(lua, |stack| {
            stack.pause()?;
            stack.shared.meter.wind_up(lua);
            Ok(0)
        });
    }
}
