//! [`CountingAllocator`]: mimalloc with a count of the allocated bytes.
//!
//! mimalloc gives free pages back to the system wherever they lie. The system's allocator keeps
//! them as long as one block above them is in use.
//!
//! Each thread sums its own allocations and frees. It adds the sum to the total when the sum
//! reaches a few KiB, so the total is off by at most that much per thread.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicI64, Ordering};

use mimalloc::MiMalloc;

/// A thread's sum is added to the total at this size.
const FLUSH_AT_BYTES: i64 = 4 << 10;

static TOTAL: AtomicI64 = AtomicI64::new(0);

thread_local! {
    static OWN: Cell<i64> = const { Cell::new(0) };
}

/// The bytes allocated now. The calling thread is counted exactly.
pub(crate) fn allocated_bytes() -> u64 {
    let own = OWN.try_with(Cell::get).unwrap_or(0);
    u64::try_from(TOTAL.load(Ordering::Relaxed) + own).unwrap_or(0)
}

/// The allocator uses no huge pages, because they are taken and given back only as a whole. For that
/// it turns them off for the whole process, but engines ask for them for their own maps.
pub(crate) fn configure() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(false) {
        tracing::debug!(%error, "huge pages stay off");
    }
}

/// The name and the version of the allocator, as in `mimalloc-3.7.3`.
pub(crate) fn name() -> String {
    let version = mimalloc::version();
    format!("mimalloc-{}.{}.{}", version / 10_000, version / 100 % 100, version % 100)
}

/// The allocator's own statistics, in JSON.
pub(crate) fn statistics() -> String {
    mimalloc::stats_json().map(|json| json.as_str().to_owned()).unwrap_or_default()
}

/// The bytes of the pages that the allocator has taken from the system and not given back.
pub(crate) fn committed_bytes() -> u64 {
    let (mut committed, unwanted) = (0, std::ptr::null_mut());
    // SAFETY: the function skips null pointers, and writes one `usize` through the other, which
    // outlives the call. A dangling pointer would let it overwrite foreign memory.
    unsafe {
        mimalloc::sys::mi_process_info(
            unwanted,
            unwanted,
            unwanted,
            unwanted,
            unwanted,
            &raw mut committed,
            unwanted,
            unwanted,
        );
    }
    committed as u64
}

/// Gives back the pages that have been free for a few seconds. The allocator does that by itself
/// only while a thread allocates, so each worker calls this once a second.
pub(crate) fn release_idle_pages() {
    mimalloc::collect(false);
}

/// Gives back all free pages now, except for the few that other threads keep at hand.
pub(crate) fn purge() {
    mimalloc::collect(true);
}

#[inline]
fn count(bytes: i64) {
    // The sum of an ending thread is gone already.
    let counted = OWN.try_with(|own| {
        let sum = own.get() + bytes;
        if sum.abs() < FLUSH_AT_BYTES {
            own.set(sum);
        } else {
            own.set(0);
            TOTAL.fetch_add(sum, Ordering::Relaxed);
        }
    });
    if counted.is_err() {
        TOTAL.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The allocator of the process.
pub(crate) struct CountingAllocator;

// SAFETY: every call is passed on to mimalloc unchanged, and so is its answer.
// Counting allocates nothing and cannot unwind. If it did, an allocation would recurse or unwind
// out of the allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: the caller's promise about `layout` is the one asked for here.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: as in `alloc`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-(layout.size() as i64));
        // SAFETY: the caller got `block` here, with this `layout`, and so from mimalloc.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(new_size as i64 - layout.size() as i64);
        // SAFETY: as in `dealloc`; the promise about `new_size` is the caller's.
        unsafe { MiMalloc.realloc(block, layout, new_size) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_allocation_of_this_thread_counts_at_once() {
        // Other tests run at the same time, so one undisturbed try is enough.
        let is_seen = |_: usize| {
            let before = allocated_bytes();
            let block = vec![1_u8; 100];
            let counted = allocated_bytes().saturating_sub(before);
            drop(block);
            counted == 100
        };
        assert!((0..10_000).any(is_seen));
    }

    #[test]
    fn what_is_allocated_counts_until_it_is_freed() {
        let before = allocated_bytes();
        let block = vec![1_u8; 64 << 20];
        let during = allocated_bytes();
        assert!(during >= before + (48 << 20), "{before} {during}");
        drop(block);
        assert!(allocated_bytes() < during - (48 << 20));
    }
}
