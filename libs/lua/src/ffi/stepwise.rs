//! Functions for scripts whose Rust code runs several times, and keeps a state in between.
//!
//! An error of Lua's code skips the frame of its caller. So a [`Stepwise`] function has such code
//! called between its steps, when it holds nothing to drop.

use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};

use mlua_sys::{self as sys, lua_State};

use super::native::{enter_above, native_at};
use super::{Native, Raise, Stack};

/// What follows a step of a [`Stepwise`] function.
#[derive(Clone, Copy)]
pub(crate) enum Next {
    /// It returns so many values.
    Return(i32),
    /// A function and so many arguments are replaced with the result of their call.
    Call(i32),
    /// The key on top is replaced with its value in the table at this index, with metamethods.
    Index(i32),
}

/// The state of a function that runs in steps. Being `Copy`, it has nothing to drop.
pub(crate) trait Stepwise: Copy + Default {
    fn step(&mut self, stack: &mut Stack<'_>) -> Result<Next, Raise>;
}

impl Stack<'_> {
    pub(crate) fn push_stepwise<S: Stepwise>(&self) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushcfunction(self.lua, call_stepwise::<S>) };
    }

    /// Replaces the three values on top with a function that gives them to `native` as its
    /// arguments. What `native` leaves in place of the third is kept for the next call.
    pub(crate) fn make_iterator(&mut self, native: Native) {
        self.absolute(-3);
        self.reserve(1);
        // SAFETY: There is room, and the upvalues are what `call_iterator` expects.
        unsafe {
            sys::lua_pushlightuserdata(self.lua, native as *mut c_void);
            sys::lua_pushcclosure(self.lua, call_iterator, 4);
        }
    }
}

unsafe extern "C-unwind" fn call_stepwise<S: Stepwise>(lua: *mut lua_State) -> c_int {
    let state = RefCell::new(S::default());
    let next = Cell::new(Next::Return(0));
    let step = |stack: &mut Stack<'_>| {
        stack.check_stop()?;
        next.set(state.borrow_mut().step(stack)?);
        match next.get() {
            Next::Return(results) => return Ok(results),
            Next::Call(arguments) => assert!((0..stack.top()).contains(&arguments)),
            Next::Index(table) => assert!((1..stack.top()).contains(&table)),
        }
        Ok(0)
    };
    // SAFETY: Lua calls this, and nothing in this frame is dropped. `step` checks the operands.
    unsafe {
        let arguments = sys::lua_gettop(lua);
        loop {
            let results = enter_above(lua, arguments, step);
            match next.get() {
                Next::Return(_) => return results,
                Next::Call(arguments) => sys::lua_call(lua, arguments, 1),
                Next::Index(table) => sys::lua_gettable_(lua, table),
            }
        }
    }
}

unsafe extern "C-unwind" fn call_iterator(lua: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this as the closure that `make_iterator` made, with `LUA_MINSTACK` free
    // slots. `lua_replace` removes only the copy.
    unsafe {
        let native = native_at(lua, 4);
        sys::lua_settop(lua, 0);
        for upvalue in 1..=3 {
            sys::lua_pushvalue(lua, sys::lua_upvalueindex(upvalue));
        }
        enter_above(lua, 0, |stack| {
            stack.check_stop()?;
            let results = native(stack)?;
            stack.push_copy(3);
            sys::lua_replace(lua, sys::lua_upvalueindex(3));
            Ok(results)
        })
    }
}
