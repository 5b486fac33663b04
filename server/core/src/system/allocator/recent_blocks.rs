//! The small blocks that a worker has freed last, for its next allocations.
//!
//! mimalloc hands out all free blocks of a page before it reuses one that was just freed. So the
//! short-lived blocks of a command cycle through up to 64 KiB for each size, and most allocations
//! miss the processor's cache. A stack for each size returns the block that is still in it.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::marker::PhantomData;
use std::ptr::null_mut;

use mimalloc::MiMalloc;

const BYTES_MAX: usize = 4096;
const ALIGNMENT: usize = 16;
/// Sizes are multiples of 16 up to 128, and then four for each doubling. mimalloc rounds to the
/// same, so no memory is wasted.
const SIZES: usize = 28;
/// The most blocks of one size.
const BLOCKS_MAX: usize = 24;

thread_local! {
    static STACKS: [Stack; SIZES] = const { [const { Stack::new() }; SIZES] };
}

/// Free blocks of one size. The first word of each points to the next.
struct Stack {
    top: Cell<*mut u8>,
    /// How many more it takes. Without a [`Recycling`] that is none.
    room: Cell<usize>,
}

impl Stack {
    const fn new() -> Self {
        Self { top: Cell::new(null_mut()), room: Cell::new(0) }
    }

    #[inline]
    fn pop(&self) -> *mut u8 {
        let block = self.top.get();
        if !block.is_null() {
            // SAFETY: `push` has written a pointer there, and nothing else uses a block of the stack.
            self.top.set(unsafe { block.cast::<*mut u8>().read() });
            self.room.set(self.room.get() + 1);
        }
        block
    }

    /// Returns whether it took the block.
    ///
    /// # Safety
    /// The block has this stack's size and alignment, and is no longer used.
    #[inline]
    unsafe fn push(&self, block: *mut u8) -> bool {
        let Some(room) = self.room.get().checked_sub(1) else { return false };
        self.room.set(room);
        // SAFETY: every size has room and alignment for a pointer.
        unsafe { block.cast::<*mut u8>().write(self.top.replace(block)) };
        true
    }
}

/// Returns the index of the stack for a layout, and the layout of its blocks.
#[inline]
fn class_of(layout: Layout) -> Option<(usize, Layout)> {
    if layout.size() > BYTES_MAX || layout.align() > ALIGNMENT {
        return None;
    }
    let last = layout.size().saturating_sub(1);
    let shift = (last | 64).ilog2() as usize - 2;
    let steps = last >> shift;
    let size = (steps + 1) << shift;
    Some((steps + 4 * (shift - 4), Layout::from_size_align(size, ALIGNMENT).ok()?))
}

/// The layout with which mimalloc knows a block.
#[inline]
pub(super) fn rounded(layout: Layout) -> Layout {
    class_of(layout).map_or(layout, |(_, rounded)| rounded)
}

/// # Safety
/// As [`GlobalAlloc::alloc`].
#[inline]
pub(super) unsafe fn alloc(layout: Layout) -> *mut u8 {
    let recent = class_of(layout).map(|(class, _)| STACKS.with(|stacks| stacks[class].pop()));
    match recent {
        Some(block) if !block.is_null() => block,
        // SAFETY: rounding keeps the size above zero.
        _ => unsafe { MiMalloc.alloc(rounded(layout)) },
    }
}

/// # Safety
/// As [`GlobalAlloc::dealloc`], for a block of mimalloc with the [rounded] layout.
#[inline]
pub(super) unsafe fn dealloc(block: *mut u8, layout: Layout) {
    // SAFETY: all blocks of a class have one layout, and the caller has given this one up.
    let keep = |(class, _): (usize, _)| STACKS.with(|stacks| unsafe { stacks[class].push(block) });
    if !class_of(layout).is_some_and(keep) {
        // SAFETY: the caller's promise.
        unsafe { MiMalloc.dealloc(block, rounded(layout)) };
    }
}

/// # Safety
/// As [`GlobalAlloc::realloc`], for a block of mimalloc with the [rounded] layout.
#[inline]
pub(super) unsafe fn realloc(block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
    let Ok(new_layout) = Layout::from_size_align(new_size, layout.align()) else {
        return null_mut();
    };
    if rounded(layout) == rounded(new_layout) {
        return block;
    }
    // SAFETY: the caller's promises. Both blocks have the copied bytes, and they are different ones.
    unsafe {
        if class_of(layout).is_none() && class_of(new_layout).is_none() {
            return MiMalloc.realloc(block, layout, new_size);
        }
        let moved = alloc(new_layout);
        if !moved.is_null() {
            moved.copy_from_nonoverlapping(block, layout.size().min(new_size));
            dealloc(block, layout);
        }
        moved
    }
}

/// While it lives, its thread keeps the blocks that it frees.
pub(crate) struct Recycling(PhantomData<*mut u8>);

impl Recycling {
    pub(crate) fn begin() -> Self {
        STACKS.with(|stacks| stacks.iter().for_each(|stack| stack.room.set(BLOCKS_MAX)));
        Self(PhantomData)
    }
}

impl Drop for Recycling {
    fn drop(&mut self) {
        let sizes = (1..=BYTES_MAX / ALIGNMENT).map(|steps| steps * ALIGNMENT);
        let layouts = sizes.filter_map(|size| Layout::from_size_align(size, ALIGNMENT).ok());
        for (class, layout) in layouts.filter_map(class_of) {
            STACKS.with(|stacks| {
                while let block = stacks[class].pop()
                    && !block.is_null()
                {
                    // SAFETY: the blocks of this stack came from mimalloc with this layout.
                    unsafe { MiMalloc.dealloc(block, layout) };
                }
                stacks[class].room.set(0);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(size: usize) -> Layout {
        Layout::from_size_align(size, 8).unwrap()
    }

    #[test]
    fn each_class_has_one_size_that_is_enough_and_wastes_little() {
        let mut sizes = [0; SIZES];
        for size in 1..=BYTES_MAX {
            let (class, rounded) = class_of(layout(size)).unwrap();
            assert!((size..size + 16.max(size / 4)).contains(&rounded.size()), "{size}");
            assert!([0, rounded.size()].contains(&sizes[class]), "{size}");
            sizes[class] = rounded.size();
        }
        assert!(!sizes.contains(&0));
        assert!(class_of(layout(BYTES_MAX + 1)).is_none());
        assert!(class_of(Layout::from_size_align(64, 64).unwrap()).is_none());
    }

    #[test]
    fn the_block_that_was_freed_last_is_used_next() {
        let _recycling = Recycling::begin();
        // SAFETY: each block is freed once, with its layout.
        unsafe {
            let blocks = [(); 2 * BLOCKS_MAX].map(|()| alloc(layout(100)));
            blocks.iter().for_each(|block| dealloc(*block, layout(100)));
            let next = alloc(layout(112));
            assert_eq!(next, blocks[BLOCKS_MAX - 1]);
            dealloc(next, layout(112));
        }
    }

    #[test]
    fn a_block_keeps_its_bytes_while_it_grows_and_shrinks() {
        let _recycling = Recycling::begin();
        let mut size = 3;
        // SAFETY: the block always has `size` bytes, which are written before they are read.
        unsafe {
            let mut block = alloc(layout(size));
            for new_size in [9, 200, BYTES_MAX, 9000, 90_000, 300, 1] {
                block.write_bytes(new_size as u8, size);
                block = realloc(block, layout(size), new_size);
                let kept = std::slice::from_raw_parts(block, size.min(new_size));
                assert!(kept.iter().all(|byte| *byte == new_size as u8), "{new_size}");
                size = new_size;
            }
            dealloc(block, layout(size));
        }
    }
}
