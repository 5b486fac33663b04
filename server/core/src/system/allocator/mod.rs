//! [`CountingAllocator`]: the system's allocator or mimalloc, with a count of the allocated bytes.
//!
//! A program that links this library keeps the system's allocator, unless it [asks](use_mimalloc)
//! for mimalloc, as `ferrokit-server` does. mimalloc gives free pages back to the system wherever
//! they lie. The system's allocator keeps them as long as one block above them is in use.
//!
//! Each thread sums its own allocations and frees. It adds the sum to the total when the sum
//! reaches a few KiB, so the total is off by at most that much per thread.

mod recent_blocks;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::{AtomicI64, AtomicU8, Ordering};

use mimalloc::MiMalloc;

pub(crate) use self::recent_blocks::Recycling;

/// A thread's sum is added to the total at this size.
const FLUSH_AT_BYTES: i64 = 4 << 10;

const UNDECIDED: u8 = 0;
const SYSTEM: u8 = 1;
const MIMALLOC: u8 = 2;

/// Which allocator has all blocks. It changes once, at the first allocation or before it.
static CHOICE: AtomicU8 = AtomicU8::new(UNDECIDED);
static TOTAL: AtomicI64 = AtomicI64::new(0);
static PEAK: AtomicI64 = AtomicI64::new(0);

thread_local! {
    static OWN: Cell<i64> = const { Cell::new(0) };
}

/// Makes mimalloc the allocator of the process, and returns whether it is. That fails after the
/// first allocation, so call it from a constructor that runs before `main`.
pub fn use_mimalloc() -> bool {
    choose(MIMALLOC) == MIMALLOC
}

/// Returns the first choice that was made.
#[cold]
fn choose(wanted: u8) -> u8 {
    let chosen = CHOICE.compare_exchange(UNDECIDED, wanted, Ordering::Relaxed, Ordering::Relaxed);
    chosen.err().unwrap_or(wanted)
}

/// Whether the program has [asked](use_mimalloc) for it.
#[inline]
pub(super) fn is_mimalloc() -> bool {
    match CHOICE.load(Ordering::Relaxed) {
        UNDECIDED => choose(SYSTEM) == MIMALLOC,
        chosen => chosen == MIMALLOC,
    }
}

/// The bytes allocated now. The calling thread is counted exactly.
pub(crate) fn allocated_bytes() -> u64 {
    let own = OWN.try_with(Cell::get).unwrap_or(0);
    u64::try_from(TOTAL.load(Ordering::Relaxed) + own).unwrap_or(0)
}

/// The most bytes that were allocated at once, since the start or [`reset_peak`].
pub(crate) fn peak_bytes() -> u64 {
    u64::try_from(PEAK.load(Ordering::Relaxed)).unwrap_or(0)
}

pub(crate) fn reset_peak() {
    PEAK.store(TOTAL.load(Ordering::Relaxed), Ordering::Relaxed);
}

/// mimalloc uses no huge pages, because they are taken and given back only as a whole. For that
/// it turns them off for the whole process, but engines ask for them for their own maps.
pub fn configure() {
    if !is_mimalloc() {
        configure_system();
    }
    #[cfg(target_os = "linux")]
    if is_mimalloc()
        && let Err(error) = rustix::thread::disable_transparent_huge_pages(false)
    {
        tracing::debug!(%error, "huge pages stay off");
    }
}

/// Fixes the thresholds of the system's allocator, which it would otherwise adapt. After the first
/// long reply it would keep freed memory and copy each growing reply, while all other clients wait.
fn configure_system() {
    #[cfg(target_env = "gnu")]
    // SAFETY: both are parameters of the allocator with values in their range. If they were not, it
    // would refuse them and continue unchanged.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
    }
}

/// The name of the allocator, as in `libc` and `mimalloc-3.7.3`.
pub(crate) fn name() -> String {
    if !is_mimalloc() {
        return "libc".to_owned();
    }
    let version = mimalloc::version();
    format!("mimalloc-{}.{}.{}", version / 10_000, version / 100 % 100, version % 100)
}

/// The allocator's own statistics, in JSON.
pub(crate) fn statistics() -> String {
    if !is_mimalloc() {
        return format!("{{\"allocated\": {}}}", allocated_bytes());
    }
    mimalloc::stats_json().map(|json| json.as_str().to_owned()).unwrap_or_default()
}

/// The bytes of the pages that the allocator has taken from the system and not given back. For the
/// system's allocator, only the blocks in use are known.
pub(crate) fn committed_bytes() -> u64 {
    if !is_mimalloc() {
        return allocated_bytes();
    }
    let mut committed = 0;
    let unwanted = std::ptr::null_mut();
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
    if is_mimalloc() {
        mimalloc::collect(false);
    }
}

/// Gives back the pages that the threads have handed in. Unlike [`purge`], it looks at no page in use.
pub(super) fn release_free_pages() {
    if is_mimalloc() {
        // SAFETY: the function has no arguments, may run on any thread, and touches only free memory.
        unsafe { mimalloc::sys::mi_arenas_purge() };
    }
}

/// Gives back all free pages now, except for those that belong to other threads.
pub(crate) fn purge() {
    if is_mimalloc() {
        mimalloc::collect(true);
    } else {
        #[cfg(target_env = "gnu")]
        // SAFETY: the function takes any number, and touches only free memory.
        unsafe {
            libc::malloc_trim(0);
        }
    }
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
            add_to_total(sum);
        }
    });
    if counted.is_err() {
        TOTAL.fetch_add(bytes, Ordering::Relaxed);
    }
}

#[inline]
fn add_to_total(bytes: i64) {
    let total = TOTAL.fetch_add(bytes, Ordering::Relaxed) + bytes;
    if total > PEAK.load(Ordering::Relaxed) {
        PEAK.fetch_max(total, Ordering::Relaxed);
    }
}

/// The allocator of the process.
pub(crate) struct CountingAllocator;

// SAFETY: every call is passed on unchanged, and so is its answer. The choice of the allocator
// never changes once a block exists.
// Counting allocates nothing and cannot unwind. If it did, an allocation would recurse or unwind
// out of the allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: the caller's promise about `layout` is the one asked for here.
        unsafe { if is_mimalloc() { recent_blocks::alloc(layout) } else { System.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: as in `alloc`.
        unsafe {
            if is_mimalloc() {
                MiMalloc.alloc_zeroed(recent_blocks::rounded(layout))
            } else {
                System.alloc_zeroed(layout)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-(layout.size() as i64));
        // SAFETY: the caller got `block` here, with this `layout`, and so from this allocator.
        unsafe {
            if is_mimalloc() {
                recent_blocks::dealloc(block, layout)
            } else {
                System.dealloc(block, layout)
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(new_size as i64 - layout.size() as i64);
        // SAFETY: as in `dealloc`; the promise about `new_size` is the caller's.
        unsafe {
            if is_mimalloc() {
                recent_blocks::realloc(block, layout, new_size)
            } else {
                System.realloc(block, layout, new_size)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_links_the_library_keeps_the_allocator_of_the_system() {
        assert_eq!(name(), "libc");
        assert!(!use_mimalloc(), "blocks exist already");
        assert_eq!(name(), "libc");
    }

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
