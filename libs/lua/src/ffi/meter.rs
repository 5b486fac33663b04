//! [`Meter`]: counts the work that Lua does not count as instructions, and times the pauses.
//!
//! A unit of work is one byte that a loop looks at, or a few nanoseconds.

use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::NonNull;

use mlua_sys::{self as sys, lua_State};

use super::state::{GlobalState, allocate};
use super::{Raise, Stack, native};

const WORK_PER_PAUSE: usize = 1 << 17;
/// The work of handling one Lua value.
pub(crate) const VALUE_WORK: usize = 32;
/// So many bytes are copied or compared for one unit of work.
pub(crate) const BYTES_PER_WORK: usize = 4;
const INSTRUCTIONS_PER_PAUSE: usize = 5000;
/// One instruction, such as `a < b`, can read all of the largest block of memory. Together, those
/// between two pauses can read this much. With less, the pauses would slow scripts with large tables.
const BYTES_READ_PER_PAUSE: usize = 512 << 20;
/// The instruction that asks for a smaller block pays for it.
const COUNTED_BLOCK_BYTES: usize = 4096;
const HASTE_MAX: u32 = 10;

/// The work of a state since its last pause.
#[derive(Default)]
pub(super) struct Meter {
    work: Cell<usize>,
    /// The work between two pauses is halved so many times.
    haste: Cell<u32>,
    /// How many counted blocks are allocated, by the logarithm of their size.
    blocks: [Cell<u32>; 32],
    /// A bit for each of these sizes that has a block.
    sizes: Cell<u32>,
    /// The Lua thread that was last seen running. It is forgotten when its memory is freed.
    thread: Cell<Option<NonNull<lua_State>>>,
}

impl Meter {
    /// Returns whether a pause is due.
    #[inline]
    pub(super) fn add(&self, work: usize) -> bool {
        self.work.set(self.work.get().saturating_add(work));
        self.work.get() >= WORK_PER_PAUSE >> self.haste.get()
    }

    pub(super) fn clear(&self) {
        self.work.set(0);
    }

    /// Follows a pause. No count sees all work: a new string, for example, is compared with all that
    /// have its hash, and Lua hashes only a few bytes of a long one.
    pub(super) fn adapt(&self, was_late: bool) {
        let haste = self.haste.get();
        self.haste.set(if was_late { HASTE_MAX.min(haste + 2) } else { haste.saturating_sub(1) });
    }

    fn instructions_per_pause(&self) -> i32 {
        let instructions = BYTES_READ_PER_PAUSE >> self.sizes.get().checked_ilog2().unwrap_or(0);
        instructions.clamp(1, INSTRUCTIONS_PER_PAUSE >> self.haste.get()) as i32
    }

    /// Notes that a thread runs, and gives it the instructions up to its next pause.
    ///
    /// # Safety
    /// `lua` must be a live thread of this meter's state.
    pub(super) unsafe fn wind_up(&self, lua: *mut lua_State) {
        self.thread.set(NonNull::new(lua));
        // SAFETY: The thread is alive.
        unsafe { call_hook_after(lua, self.instructions_per_pause()) };
    }

    /// Notes that a thread runs. It keeps its count of instructions, unless that is too high by now.
    ///
    /// # Safety
    /// `lua` must be a live thread of this meter's state.
    pub(super) unsafe fn follow(&self, lua: *mut lua_State) {
        self.thread.set(NonNull::new(lua));
        // SAFETY: The thread is alive.
        unsafe {
            if sys::lua_gethookcount(lua) > self.instructions_per_pause() {
                self.wind_up(lua);
            }
        }
    }

    /// An allocator can neither wait nor raise an error, so the next instruction makes the pause.
    #[cold]
    fn note_resized(&self, old_bytes: usize, new_bytes: usize) {
        let instructions_before = self.instructions_per_pause();
        self.count_block(old_bytes, -1);
        self.count_block(new_bytes, 1);
        let is_due = self.add(new_bytes / BYTES_PER_WORK);
        if let Some(thread) = self.thread.get()
            && (is_due || self.instructions_per_pause() < instructions_before)
        {
            // SAFETY: The thread has not been freed.
            unsafe { call_hook_after(thread.as_ptr(), 1) };
        }
    }

    fn count_block(&self, bytes: usize, change: i32) {
        if bytes < COUNTED_BLOCK_BYTES {
            return;
        }
        let size = bytes.ilog2().min(31);
        let blocks = &self.blocks[size as usize];
        blocks.set(blocks.get().wrapping_add_signed(change));
        let other_sizes = self.sizes.get() & !(1 << size);
        self.sizes.set(other_sizes | u32::from(blocks.get() > 0) << size);
    }

    fn note_freed(&self, block: *mut c_void, bytes: usize) {
        let thread = self.thread.get().map_or(0, |thread| thread.addr().get());
        if thread.wrapping_sub(block.addr()) < bytes {
            self.thread.set(None);
        }
    }
}

/// # Safety
/// `lua` must be a live thread.
pub(super) unsafe fn call_hook_after(lua: *mut lua_State, instructions: i32) {
    // SAFETY: A hook may be set at any time, even while Lua allocates.
    unsafe { sys::lua_sethook(lua, Some(native::hook), sys::LUA_MASKCOUNT, instructions) };
}

/// Lua's `lua_Alloc`: [`allocate`], with a report to the meter.
pub(super) unsafe extern "C" fn allocate_metered(
    shared: *mut c_void,
    block: *mut c_void,
    old_bytes: usize,
    new_bytes: usize,
) -> *mut c_void {
    // SAFETY: This is the pointer that `State::new` gave to Lua.
    let meter = unsafe { &(*shared.cast::<GlobalState>()).meter };
    // SAFETY: The arguments are Lua's.
    let new_block = unsafe { allocate(shared, block, old_bytes, new_bytes) };
    if new_bytes == 0 {
        meter.note_freed(block, old_bytes);
    } else if new_block.is_null() {
        return new_block;
    }
    if old_bytes.max(new_bytes) >= COUNTED_BLOCK_BYTES {
        meter.note_resized(old_bytes, new_bytes);
    }
    new_block
}

impl Stack<'_> {
    /// Counts work, and lets the host pause or stop the script when enough of it is done.
    #[inline]
    pub(crate) fn spend(&self, work: usize) -> Result<(), Raise> {
        if self.shared.meter.add(work) { self.pause() } else { Ok(()) }
    }

    /// Counts the work of one value.
    #[inline]
    pub(crate) fn pace(&self) -> Result<(), Raise> {
        self.spend(VALUE_WORK)
    }
}
