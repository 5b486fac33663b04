//! The controls of the garbage collector.

use mlua_sys as sys;

use super::Stack;

/// A request to the garbage collector that takes a short time.
#[derive(Clone, Copy)]
pub(crate) enum Collector {
    Stop,
    Restart,
    /// The work that is due for so many KiB of allocations. The answer is 1 if it ends a cycle.
    Step(i32),
    /// The answer is the previous setting.
    SetPause(i32),
    /// The answer is the previous setting.
    SetStepMultiplier(i32),
}

impl Stack<'_> {
    pub(crate) fn ask_collector(&self, request: Collector) -> i32 {
        let (what, value) = match request {
            Collector::Stop => (sys::LUA_GCSTOP, 0),
            Collector::Restart => (sys::LUA_GCRESTART, 0),
            Collector::Step(kib) => (sys::LUA_GCSTEP, kib),
            Collector::SetPause(percent) => (sys::LUA_GCSETPAUSE, percent),
            Collector::SetStepMultiplier(percent) => (sys::LUA_GCSETSTEPMUL, percent),
        };
        // SAFETY: The collector runs no finalizer, and keeps the values on the stack.
        unsafe { sys::lua_gc(self.lua, what, value) }
    }

    /// Lua's memory, including garbage.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.shared.bytes.get()
    }
}
