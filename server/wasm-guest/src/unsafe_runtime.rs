//! The allocator and the panic handler of a library without `std`.
//!
//! The allocator of `std` grows the memory at its first use, and the server cannot reuse an instance
//! that has grown. This one first uses what the linker has left. It rounds sizes up to powers of two,
//! and keeps a list of free blocks for each.

use core::alloc::{GlobalAlloc, Layout};
use core::arch::wasm32::{memory_grow, memory_size};
use core::cell::Cell;
use core::fmt::{self, Write};
use core::panic::PanicInfo;
use core::ptr::{null_mut, with_exposed_provenance_mut};

use crate::ffi;

#[cfg(target_feature = "atomics")]
compile_error!("the server has no threads for guests");

/// The alignment and the least size of all blocks.
const BLOCK_BYTES: usize = 16;
const GROWTH_BYTES_MIN: usize = 4096;

// The linker defines these.
unsafe extern "C" {
    static __heap_base: u8;
    static __heap_end: u8;
}

struct Heap {
    /// The memory that was never allocated lies between these two.
    next: Cell<*const u8>,
    end: Cell<*const u8>,
    /// By the logarithm of the size. A free block begins with the address of the next.
    free: [Cell<*mut u8>; 32],
}

// SAFETY: a guest has one thread.
unsafe impl Sync for Heap {}

#[global_allocator]
static HEAP: Heap = Heap {
    next: Cell::new(&raw const __heap_base),
    end: Cell::new(&raw const __heap_end),
    free: [const { Cell::new(null_mut()) }; 32],
};

// SAFETY: a block is new memory, or was freed in the same class. So it is large enough and has no
// other owner. A free block is taken only if it has the alignment.
unsafe impl GlobalAlloc for Heap {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = class_of(layout);
        let block = self.free[class].get();
        if block.is_null() || block.addr() & (layout.align() - 1) != 0 {
            return self.cut(1 << class, layout.align().max(BLOCK_BYTES)).unwrap_or(null_mut());
        }
        // SAFETY: `dealloc` has written an address there.
        self.free[class].set(unsafe { block.cast::<*mut u8>().read() });
        block
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let next = self.free[class_of(layout)].replace(block);
        // SAFETY: the caller gives the block up, and its size and alignment suit an address.
        unsafe { block.cast::<*mut u8>().write(next) };
    }
}

impl Heap {
    #[inline]
    fn cut(&self, bytes: usize, alignment: usize) -> Option<*mut u8> {
        let start = self.next.get().addr().checked_add(alignment - 1)? & !(alignment - 1);
        let end = start.checked_add(bytes)?;
        if end > self.end.get().addr() {
            self.grow_to(end)?;
        }
        self.next.set(with_exposed_provenance_mut(end));
        Some(with_exposed_provenance_mut(start))
    }

    /// No other code may grow the memory.
    #[cold]
    #[inline(never)]
    fn grow_to(&self, wanted_end: usize) -> Option<()> {
        let end = self.end.get().addr();
        let page_bytes = if memory_size::<0>() >= end { 1 } else { 1 << 16 };
        let pages = (wanted_end - end).max(GROWTH_BYTES_MIN).div_ceil(page_bytes);
        if memory_grow::<0>(pages) == usize::MAX {
            return None;
        }
        self.end.set(with_exposed_provenance_mut(end + pages * page_bytes));
        Some(())
    }
}

#[inline]
fn class_of(layout: Layout) -> usize {
    ((layout.size() - 1) | (BLOCK_BYTES - 1)).ilog2() as usize + 1
}

/// The text of a panic. It is not on the heap, which may be full.
struct Message {
    bytes: [u8; 256],
    len: usize,
}

impl Write for Message {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            *self.bytes.get_mut(self.len).ok_or(fmt::Error)? = byte;
            self.len += 1;
        }
        Ok(())
    }
}

#[panic_handler]
fn panic(info: &PanicInfo<'_>) -> ! {
    let mut message = Message { bytes: [0; 256], len: 0 };
    // A long text is cut.
    let _ = write!(message, "ERR the function has {info}");
    ffi::fail(message.bytes.as_ptr(), message.len)
}
