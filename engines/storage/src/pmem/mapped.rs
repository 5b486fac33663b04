//! Memory mappings, as slices of atomic words.
//!
//! `memmap2` cannot make them: a region grows in place at a fixed address, and DAX needs `MAP_SYNC`.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::atomic::AtomicU64;

use rustix::mm::{
    MapFlags, MprotectFlags, MsyncFlags, ProtFlags, mmap, mmap_anonymous, mprotect, msync, munmap,
};

use super::WORD_BYTES;

/// The size of a huge page, and the alignment that DAX needs for one.
pub(super) const HUGE_PAGE_BYTES: u64 = 2 << 20;
/// The start of a region has ordinary pages, so that a small one takes little memory.
const SMALL_PAGES_BYTES: u64 = 2 * HUGE_PAGE_BYTES;

/// What the system is told about a range.
#[derive(Clone, Copy)]
enum Advice {
    Discard,
    PreferHugePages,
    MakeHugePages,
    Populate,
}

impl Advice {
    /// The argument of `madvise`, if the system has one.
    #[cfg(target_os = "linux")]
    fn code(self) -> Option<libc::c_int> {
        /// Linux 6.1 has it; the crate `libc` names it only for some targets.
        const MADV_COLLAPSE: libc::c_int = 25;
        Some(match self {
            Self::Discard => libc::MADV_DONTNEED,
            Self::PreferHugePages => libc::MADV_HUGEPAGE,
            Self::MakeHugePages => MADV_COLLAPSE,
            Self::Populate => libc::MADV_POPULATE_WRITE,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn code(self) -> Option<libc::c_int> {
        matches!(self, Self::Discard).then_some(libc::MADV_FREE)
    }
}

/// A mapping, unmapped when dropped.
///
/// Invariant: `base` is the start of a live mapping of `words` words that only this value unmaps.
pub(super) struct MappedWords {
    base: NonNull<AtomicU64>,
    words: usize,
}

// SAFETY: the mapping is process-wide memory reached only as atomic words; were it thread-bound or
// not atomic, sharing it would race.
unsafe impl Send for MappedWords {}
// SAFETY: as above.
unsafe impl Sync for MappedWords {}

impl MappedWords {
    /// Maps zeroed memory, whose pages are allocated when first touched.
    pub(super) fn anonymous(bytes: usize) -> io::Result<Self> {
        let mapping = Self::reserved(bytes)?;
        mapping.make_writable(bytes as u64)?;
        Ok(mapping)
    }

    /// Maps zeros that can only be read, at the start of a huge page.
    pub(super) fn reserved(bytes: usize) -> io::Result<Self> {
        let slack = HUGE_PAGE_BYTES as usize;
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: a new mapping at an address of the kernel's choice overlaps nothing.
        let start =
            unsafe { mmap_anonymous(std::ptr::null_mut(), bytes + slack, ProtFlags::READ, flags) }?;
        let skipped = start.addr().next_multiple_of(slack) - start.addr();
        let base = start.wrapping_byte_add(skipped);
        for (at, len) in [(start, skipped), (base.wrapping_byte_add(bytes), slack - skipped)] {
            if len > 0 {
                // SAFETY: an end of the new mapping, to which nothing refers. Any other range could
                // be in use.
                unsafe { munmap(at, len) }?;
            }
        }
        let mapping = Self::from_address(base, bytes)?;
        if bytes as u64 > SMALL_PAGES_BYTES {
            mapping.advise(SMALL_PAGES_BYTES..bytes as u64, Advice::PreferHugePages);
        }
        Ok(mapping)
    }

    /// Maps a file at the start of a huge page. With `is_synchronous`, a store that has left the
    /// caches needs no `msync`; a file that is not DAX refuses that.
    pub(super) fn direct(file: &File, bytes: usize, is_synchronous: bool) -> io::Result<Self> {
        let sharing = if is_synchronous { synchronous_sharing()? } else { MapFlags::SHARED };
        let mapping = Self::reserved(bytes)?;
        let base = mapping.base.as_ptr().cast();
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: it replaces exactly the mapping that was just made, to which nothing refers yet.
        // At any other address it would replace memory in use.
        unsafe { mmap(base, bytes, protection, sharing | MapFlags::FIXED, file, 0) }?;
        Ok(mapping)
    }

    /// Checks that the system grants a [synchronous](Self::direct) mapping of a file.
    pub(super) fn probe_synchronous(file: &File) -> io::Result<()> {
        let bytes = HUGE_PAGE_BYTES as usize;
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        let flags = synchronous_sharing()?;
        // SAFETY: a new mapping at an address of the kernel's choice overlaps nothing. A fixed one
        // that fails may leave a hole, which another thread could fill.
        let base = unsafe { mmap(std::ptr::null_mut(), bytes, protection, flags, file, 0) }?;
        Self::from_address(base, bytes).map(drop)
    }

    /// Allows stores to the first `bytes`, a number of whole pages.
    pub(super) fn make_writable(&self, bytes: u64) -> io::Result<()> {
        let base = self.address_of(&(0..bytes));
        // SAFETY: within the mapping, by `address_of`; it only adds a permission. On foreign memory
        // it could take away the permission to execute.
        Ok(unsafe { mprotect(base, bytes as usize, MprotectFlags::READ | MprotectFlags::WRITE) }?)
    }

    /// Gives back the pages that lie wholly in an anonymous range. They then read as zeros, or keep
    /// their content. The caller's pages may be smaller than those of the system.
    pub(super) fn discard(&self, range: Range<u64>) {
        let page = page_bytes();
        let pages = range.start.next_multiple_of(page)..range.end / page * page;
        if !pages.is_empty() {
            self.advise(pages, Advice::Discard);
        }
    }

    /// Backs a range of a file in memory with huge pages, as DAX would, if the system can.
    pub(super) fn make_huge_pages(&self, range: Range<u64>) {
        self.advise(range, Advice::MakeHugePages);
    }

    /// Takes the page faults of a range at once, if the system can.
    pub(super) fn populate(&self, range: Range<u64>) {
        self.advise(range, Advice::Populate);
    }

    /// A system that refuses advice is only slower, so its answer is ignored.
    fn advise(&self, range: Range<u64>, advice: Advice) {
        let Some(advice) = advice.code() else { return };
        // SAFETY: within the mapping, by `address_of`. Only `Discard` changes words, which are
        // atomic and valid as zeros; on foreign memory it would destroy data.
        unsafe {
            libc::madvise(self.address_of(&range), (range.end - range.start) as usize, advice)
        };
    }

    fn address_of(&self, range: &Range<u64>) -> *mut std::ffi::c_void {
        assert!(range.start <= range.end && range.end <= self.words as u64 * WORD_BYTES);
        self.base.as_ptr().wrapping_byte_add(range.start as usize).cast()
    }

    /// Creates a shared mapping of the first `bytes` of a file.
    pub(super) fn shared(file: &File, bytes: usize) -> io::Result<Self> {
        // SAFETY: as above: a new mapping. That the file may change under it is no concern, since
        // all access is by atomic words.
        let base = unsafe {
            mmap(
                std::ptr::null_mut(),
                bytes,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::SHARED,
                file,
                0,
            )
        }?;
        Self::from_address(base, bytes)
    }

    fn from_address(base: *mut std::ffi::c_void, bytes: usize) -> io::Result<Self> {
        let base = NonNull::new(base.cast())
            .ok_or_else(|| io::Error::other("the kernel mapped the null page"))?;
        Ok(Self { base, words: bytes / WORD_BYTES as usize })
    }

    pub(super) fn words(&self) -> &[AtomicU64] {
        // SAFETY: the type's invariant; pages are page-aligned and any bytes are a valid word. If
        // the mapping were shorter, this would reach foreign memory.
        unsafe { std::slice::from_raw_parts(self.base.as_ptr(), self.words) }
    }

    /// Writes the pages of a page-aligned range to their file and waits for the device.
    pub(super) fn sync(&self, offset: usize, bytes: usize) -> io::Result<()> {
        assert!(offset + bytes <= self.words * WORD_BYTES as usize);
        // SAFETY: within the mapping, by the assertion; msync of foreign memory would write other
        // files' pages.
        unsafe {
            msync(self.base.as_ptr().cast::<u8>().add(offset).cast(), bytes, MsyncFlags::SYNC)
        }?;
        Ok(())
    }
}

impl Drop for MappedWords {
    fn drop(&mut self) {
        // SAFETY: `self` owns the mapping, and no reference into it outlives `self`. A failure
        // leaves it mapped, which is harmless.
        let _ = unsafe { munmap(self.base.as_ptr().cast(), self.words * WORD_BYTES as usize) };
    }
}

#[cfg(target_os = "linux")]
fn synchronous_sharing() -> io::Result<MapFlags> {
    Ok(MapFlags::SHARED_VALIDATE | MapFlags::SYNC)
}

#[cfg(not(target_os = "linux"))]
fn synchronous_sharing() -> io::Result<MapFlags> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the size of a page in bytes.
pub(super) fn page_bytes() -> u64 {
    // SAFETY: sysconf reads a constant of the system and touches no memory of ours.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    u64::try_from(bytes).unwrap_or(4096)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    /// This is how a page of 4 KiB lies in one of 16 KiB.
    #[test]
    fn discarding_a_quarter_of_a_page_keeps_the_rest() {
        let mapping = MappedWords::anonymous(page_bytes() as usize).unwrap();
        let last = mapping.words().last().unwrap();
        last.store(7, Relaxed);
        mapping.discard(0..page_bytes() / 4);
        assert_eq!(last.load(Relaxed), 7);
    }
}
