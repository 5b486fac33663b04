//! [`Pages`]: large blocks of memory for memtables and cached blocks. They are mapped directly from
//! the system, so that freed memory returns to it and an allocator retains none. They use huge
//! pages, because random accesses would otherwise cost a page-table walk each.
//!
//! `memmap2` cannot align a mapping to a huge page, which takes unmapping its two ends.

#![expect(unsafe_code, reason = "memory mapped from the system, and prefetches")]

use std::alloc::Layout;
use std::ptr::NonNull;
use std::sync::atomic::AtomicU32;

use super::budget::Charge;

/// The size of a huge page. Allocations of this size and more are aligned to it.
pub(crate) const HUGE_BYTES: usize = 2 << 20;
/// The size of a cache line. Smaller allocations are aligned to it.
pub(crate) const LINE_BYTES: usize = 64;
/// Allocations of this size and more are mapped directly. An allocator would retain them when they
/// are freed, and fragment.
#[cfg(all(target_os = "linux", not(miri)))]
const MAPPED_BYTES_MIN: usize = 64 << 10;

/// A block of memory that counts against the budget until it is dropped. Its initial content is
/// unspecified.
#[derive(Debug)]
pub(crate) struct Pages {
    memory: NonNull<u8>,
    layout: Layout,
    charge: Charge,
}

// SAFETY: the pages own their memory exclusively, as a `Vec` does. Code that shares parts of it has
// to justify that itself.
unsafe impl Send for Pages {}
// SAFETY: as above; a shared reference gives access to an address only.
unsafe impl Sync for Pages {}

impl Pages {
    /// Allocates this many bytes, at least one.
    pub(crate) fn new(bytes: usize, charge: Charge) -> Self {
        Self::aligned(bytes, if bytes >= HUGE_BYTES { HUGE_BYTES } else { LINE_BYTES }, charge)
    }

    /// As [`new`](Self::new), for memory that may never be used: small pages take memory only when
    /// they are touched.
    pub(crate) fn new_sparse(bytes: usize, charge: Charge) -> Self {
        Self::aligned(bytes, LINE_BYTES, charge)
    }

    fn aligned(bytes: usize, align: usize, charge: Charge) -> Self {
        let bytes = bytes.max(1);
        let Ok(layout) = Layout::from_size_align(bytes, align) else {
            unreachable!("the longest key and value are far below the address space")
        };
        match allocate(layout) {
            Some(memory) => Self { memory, layout, charge },
            None => std::alloc::handle_alloc_error(layout),
        }
    }

    /// Whether the memory holds zeros until it is written, as memory fresh from the system does.
    pub(crate) fn are_zeroed(&self) -> bool {
        is_mapped(self.layout)
    }

    pub(crate) fn len(&self) -> usize {
        self.layout.size()
    }

    /// The address of the first byte, a multiple of 64.
    #[inline]
    pub(crate) fn start(&self) -> NonNull<u8> {
        self.memory
    }

    /// Stops counting the memory against the budget. Used when it will be freed as soon as its last
    /// reader is done.
    pub(crate) fn release_charge(&mut self) {
        self.charge.set(0);
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        // SAFETY: `allocate` returned this memory for this layout, and it is freed once. With
        // another layout the system or the allocator would free the wrong range.
        unsafe { free(self.memory, self.layout) };
    }
}

/// An array of atomic words in [`Pages`], so that a large one lies on huge pages.
pub(crate) struct AtomicWords(Pages);

impl AtomicWords {
    pub(crate) fn zeroed(len: usize, charge: Charge) -> Self {
        let pages = Pages::new(len * size_of::<AtomicU32>(), charge);
        if !pages.are_zeroed() {
            // SAFETY: the pages own so many bytes, and nothing refers to them yet.
            unsafe { pages.start().write_bytes(0, pages.len()) };
        }
        Self(pages)
    }
}

impl std::ops::Deref for AtomicWords {
    type Target = [AtomicU32];

    #[inline]
    fn deref(&self) -> &[AtomicU32] {
        let len = self.0.len() / size_of::<AtomicU32>();
        // SAFETY: the pages are aligned, were zeroed, and live as long as the slice. They are only
        // accessed through it; a plain access beside the atomic ones would be a data race.
        unsafe { std::slice::from_raw_parts(self.0.start().cast().as_ptr(), len) }
    }
}

/// Whether memory of this layout is mapped directly.
#[cfg(any(not(target_os = "linux"), miri))]
fn is_mapped(_: Layout) -> bool {
    false
}

#[cfg(all(target_os = "linux", not(miri)))]
fn is_mapped(layout: Layout) -> bool {
    layout.size() >= MAPPED_BYTES_MIN
}

#[cfg(any(not(target_os = "linux"), miri))]
fn allocate(layout: Layout) -> Option<NonNull<u8>> {
    // SAFETY: the size of the layout is not 0, which would be undefined behaviour.
    NonNull::new(unsafe { std::alloc::alloc(layout) })
}

#[cfg(any(not(target_os = "linux"), miri))]
unsafe fn free(memory: NonNull<u8>, layout: Layout) {
    // SAFETY: the caller guarantees what `dealloc` requires.
    unsafe { std::alloc::dealloc(memory.as_ptr(), layout) };
}

#[cfg(all(target_os = "linux", not(miri)))]
fn allocate(layout: Layout) -> Option<NonNull<u8>> {
    use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};
    if !is_mapped(layout) {
        // SAFETY: the size of the layout is not 0, which would be undefined behaviour.
        return NonNull::new(unsafe { std::alloc::alloc(layout) });
    }
    let bytes = mapped_bytes(layout);
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // A mapping is only aligned to small pages. For huge pages it is made longer by one, and the
    // parts outside the aligned range are unmapped. If the advice is refused, only speed is lost.
    // SAFETY: a new private mapping at an address that the kernel chooses cannot overlap memory
    // that Rust knows of; with a fixed address it could. The unmapped parts lie outside the
    // returned range, and nothing refers to them.
    unsafe {
        if layout.align() < HUGE_BYTES {
            let mapped = mmap_anonymous(std::ptr::null_mut(), bytes, access, MapFlags::PRIVATE);
            return NonNull::new(mapped.ok()?.cast());
        }
        let whole = bytes + HUGE_BYTES;
        let mapped = mmap_anonymous(std::ptr::null_mut(), whole, access, MapFlags::PRIVATE).ok()?;
        let before = mapped.cast::<u8>().align_offset(HUGE_BYTES);
        let start = mapped.cast::<u8>().add(before);
        if before > 0 {
            let _ = munmap(mapped, before);
        }
        let _ = munmap(start.add(bytes).cast(), HUGE_BYTES - before);
        let _ = madvise(start.cast(), bytes, Advice::LinuxHugepage);
        NonNull::new(start)
    }
}

#[cfg(all(target_os = "linux", not(miri)))]
unsafe fn free(memory: NonNull<u8>, layout: Layout) {
    if !is_mapped(layout) {
        // SAFETY: the caller guarantees what `dealloc` requires.
        unsafe { std::alloc::dealloc(memory.as_ptr(), layout) };
    } else {
        // SAFETY: the caller guarantees that this is the mapping that `allocate` returned.
        // Unmapping fails only if the kernel lacks memory; the mapping then remains, unused.
        let _ = unsafe { rustix::mm::munmap(memory.as_ptr().cast(), mapped_bytes(layout)) };
    }
}

/// Mappings consist of whole pages.
#[cfg(all(target_os = "linux", not(miri)))]
fn mapped_bytes(layout: Layout) -> usize {
    layout.size().next_multiple_of(rustix::param::page_size())
}

/// Prefetches the cache line at an address. Any address is allowed.
#[inline(always)]
pub(crate) fn prefetch<T>(address: *const T) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: a prefetch neither faults nor changes anything, whatever the address; SSE is part of
    // every x86-64.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = address;
}

/// As [`prefetch`], for the first `lines` cache lines of `bytes`.
#[inline(always)]
pub(crate) fn prefetch_slice(bytes: &[u8], lines: usize) {
    for line in 0..lines {
        prefetch(bytes.as_ptr().wrapping_add((line * LINE_BYTES).min(bytes.len())));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::memory::budget::{Budget, Use};

    #[test]
    fn pages_of_every_size_are_aligned_writable_and_counted() {
        let budget = Arc::new(Budget::new(1 << 30));
        for bytes in [1, 100, 4096, 64 << 10, 100_000, HUGE_BYTES, HUGE_BYTES + 1, 2 * HUGE_BYTES] {
            let pages = Pages::new(bytes, budget.charge(Use::Blocks, bytes as u64));
            assert_eq!(budget.used(Use::Blocks), bytes as u64);
            let align = if bytes >= HUGE_BYTES { HUGE_BYTES } else { LINE_BYTES };
            assert_eq!((pages.start().addr().get() % align, pages.len()), (0, bytes));
            // SAFETY: the first and the last byte of memory that nothing else refers to.
            unsafe {
                pages.start().write(7);
                pages.start().add(bytes - 1).write(9);
                assert_eq!(pages.start().add(bytes - 1).read(), 9);
            }
            drop(pages);
            assert_eq!(budget.used(Use::Blocks), 0);
        }
    }
}
