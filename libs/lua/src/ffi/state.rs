//! [`State`]: a Lua state with its allocator.

use std::alloc::{self, Layout};
use std::cell::{Cell, RefCell};
use std::ffi::c_void;
use std::ptr::{self, NonNull};

use corosensei::stack::DefaultStack;
use ferrokit_work::{Purpose, Reservation};
use mlua_sys::{self as sys, lua_State};

use super::Stack;
use super::fiber::FiberState;
use super::meter::{Meter, allocate_metered};
use crate::run_state::RunState;

/// Lua nests at most 225 C calls, the largest with a buffer of 8 KiB. That leaves the host's
/// commands more than the stack of a thread. Only pages that are used take memory.
const MACHINE_STACK_BYTES: usize = 8 << 20;
/// Lua's objects hold nothing wider than pointers and doubles.
const ALIGNMENT: usize = 8;

/// What all Lua threads of a state share. It is the user data of the allocator.
#[derive(Default)]
pub(super) struct GlobalState {
    pub(super) bytes: Cell<usize>,
    pub(super) bytes_max: usize,
    /// What the running call has reserved, beyond the bytes that it has found.
    memory: RefCell<Reservation>,
    bytes_before_call: Cell<usize>,
    /// Whether an allocation may fail, because Lua's own code is running.
    pub(super) may_fail: Cell<bool>,
    pub(super) fiber: FiberState,
    pub(super) meter: Meter,
    pub(super) run: RefCell<RunState>,
}

impl GlobalState {
    /// No call pays for the libraries.
    fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes_before_call: Cell::new(usize::MAX), ..Self::default() }
    }

    /// Returns false if the server has no memory for a state of so many bytes. It then stops the script.
    #[inline]
    pub(super) fn reserve(&self, bytes: usize) -> bool {
        let added = bytes.saturating_sub(self.bytes_before_call.get());
        self.memory.borrow_mut().cover(Purpose::Scripts, added).is_ok()
    }
}

/// A Lua state with the base, table, string and math libraries.
pub(crate) struct State {
    pub(super) lua: *mut lua_State,
    pub(super) shared: NonNull<GlobalState>,
    /// A fiber takes it along.
    pub(super) machine_stack: Option<DefaultStack>,
}

// SAFETY: The state owns all that its pointers reach, and Lua has no thread-local data. A fiber
// borrows the state and is not `Send`, so no call moves to another thread.
unsafe impl Send for State {}

impl State {
    pub(crate) fn new(bytes_max: usize) -> std::io::Result<Self> {
        let machine_stack = Some(DefaultStack::new(MACHINE_STACK_BYTES)?);
        let shared = NonNull::from(Box::leak(Box::new(GlobalState::new(bytes_max))));
        // SAFETY: `shared` is freed after the state is closed. These calls fail only for lack of
        // memory, which the allocator does not report now.
        let lua = unsafe {
            let lua = sys::lua_newstate(allocate_metered, shared.as_ptr().cast());
            for open in [
                sys::luaopen_base,
                sys::luaopen_table,
                sys::luaopen_string,
                sys::luaopen_math,
                sys::luaopen_os,
            ] {
                sys::lua_pushcfunction(lua, open);
                sys::lua_call(lua, 0, 0);
            }
            lua
        };
        Ok(Self { lua, shared, machine_stack })
    }

    pub(super) fn shared(&self) -> &GlobalState {
        // SAFETY: It lives as long as the state, and is never borrowed mutably.
        unsafe { self.shared.as_ref() }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shared().bytes.get()
    }

    /// Ends the reservation of a call. No client pays for an idle state.
    pub(crate) fn release_memory(&mut self) {
        self.shared().memory.borrow_mut().release();
        self.shared().bytes_before_call.set(self.bytes());
    }

    pub(crate) fn stack(&mut self) -> Stack<'_> {
        // SAFETY: The state is open, and borrowed exclusively.
        unsafe { Stack::new(self.lua, 0) }
    }

    /// Gives the garbage collector its settings. It is more eager than Lua's default, because a
    /// server has many interpreters and garbage counts towards their limits.
    pub(crate) fn reset_collector(&mut self) {
        for (what, value) in
            [(sys::LUA_GCSETPAUSE, 160), (sys::LUA_GCSETSTEPMUL, 400), (sys::LUA_GCRESTART, 0)]
        {
            // SAFETY: The state is open. These options only set numbers.
            unsafe { sys::lua_gc(self.lua, what, value) };
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // SAFETY: Both were created by `new`, and nothing borrows them any more.
        unsafe {
            sys::lua_close(self.lua);
            drop(Box::from_raw(self.shared.as_ptr()));
        }
    }
}

/// Lua's `lua_Alloc`.
pub(super) unsafe extern "C" fn allocate(
    shared: *mut c_void,
    block: *mut c_void,
    old_bytes: usize,
    new_bytes: usize,
) -> *mut c_void {
    // SAFETY: This is the pointer that `State::new` gave to Lua.
    let shared = unsafe { &*shared.cast::<GlobalState>() };
    let bytes = (shared.bytes.get() - old_bytes).saturating_add(new_bytes);
    let may_fail = new_bytes > old_bytes && shared.may_fail.get();
    let layout = |bytes| Layout::from_size_align(bytes, ALIGNMENT);
    let (Ok(old), Ok(new)) = (layout(old_bytes), layout(new_bytes)) else { return ptr::null_mut() };
    if may_fail && bytes > shared.bytes_max {
        return ptr::null_mut();
    }
    if new_bytes > old_bytes && !shared.reserve(bytes) && may_fail {
        return ptr::null_mut();
    }
    // SAFETY: Lua passes a block of this allocator with its size, or null with a size of zero.
    let block = unsafe {
        match (old_bytes, new_bytes) {
            (0, 0) => ptr::null_mut(),
            (_, 0) => {
                alloc::dealloc(block.cast(), old);
                ptr::null_mut()
            }
            (0, _) => alloc::alloc(new),
            _ => alloc::realloc(block.cast(), old, new_bytes),
        }
    };
    if new_bytes == 0 || !block.is_null() {
        shared.bytes.set(bytes);
    } else if !may_fail {
        alloc::handle_alloc_error(new);
    }
    block.cast()
}
