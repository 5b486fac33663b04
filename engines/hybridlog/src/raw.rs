//! Raw memory: large zeroed arrays of atomic words straight from the operating system, copies out
//! of them, and prefetching.
//!
//! The engine keeps all data in atomic words. So a read that races with a write is never undefined
//! behaviour. At worst the reader copies a torn *record*, which the record's version reveals.

#![allow(unsafe_code)]

use std::ops::Deref;

use crate::primitive::{AtomicU64, Ordering};

/// Zeroed words, at least page aligned, on huge pages where the system has them.
///
/// Memory is taken from the system page by page as it is first touched.
#[cfg(all(unix, not(loom), not(miri)))]
pub(crate) struct Words {
    mapping: memmap2::MmapRaw,
    len: usize,
}

#[cfg(all(unix, not(loom), not(miri)))]
impl Words {
    /// `len` zeroed words, most of which are to be used.
    ///
    /// # Errors
    /// Those of `mmap`.
    pub(crate) fn zeroed(len: usize) -> std::io::Result<Self> {
        let words = Self::sparse(len)?;
        words.advise_huge_pages();
        Ok(words)
    }

    /// `len` zeroed words, of which few may be used: memory is taken in small pages.
    ///
    /// # Errors
    /// Those of `mmap`.
    pub(crate) fn sparse(len: usize) -> std::io::Result<Self> {
        let bytes = len.max(1).checked_mul(size_of::<AtomicU64>());
        let bytes = bytes.filter(|bytes| isize::try_from(*bytes).is_ok());
        let bytes = bytes.ok_or(std::io::ErrorKind::OutOfMemory)?;
        let mapping = memmap2::MmapOptions::new().len(bytes).no_reserve_swap().map_anon()?;
        Ok(Self { mapping: mapping.into(), len })
    }

    fn advise_huge_pages(&self) {
        // If the advice is refused, only speed is lost.
        #[cfg(target_os = "linux")]
        let _ = self.mapping.advise(memmap2::Advice::HugePage);
    }

    /// Releases the memory of the unused range `words` to the system. Later reads see zeros or the
    /// old content. Only whole system pages are released.
    pub(crate) fn give_back(&self, words: std::ops::Range<usize>) {
        if self.get(words.clone()).is_none() {
            return;
        }
        let page = rustix::param::page_size();
        let start = (words.start * size_of::<AtomicU64>()).next_multiple_of(page);
        let end = words.end * size_of::<AtomicU64>() / page * page;
        if start >= end {
            return;
        }
        #[cfg(target_os = "linux")]
        // SAFETY: the range lies within this private anonymous mapping, whose pages come back
        // zeroed: valid words, reached as atomics alone, so that a late reader reads an old or a
        // zero word. A range beyond the mapping would zero memory of others.
        let _ = unsafe {
            self.mapping.unchecked_advise_range(
                memmap2::UncheckedAdvice::DontNeed,
                start,
                end - start,
            )
        };
    }
}

#[cfg(all(unix, not(loom), not(miri)))]
impl Deref for Words {
    type Target = [AtomicU64];

    #[inline]
    fn deref(&self) -> &[AtomicU64] {
        // SAFETY: the mapping holds `len` words from its start (page aligned) and lives as long
        // as `self`; it came zeroed, and zero is a valid `AtomicU64`; it is only ever reached
        // through shared references to atomics. A wrong `len` would let callers leave the mapping.
        unsafe { std::slice::from_raw_parts(self.mapping.as_mut_ptr().cast(), self.len) }
    }
}

/// Zeroed words from the allocator, from the first cache line that begins in them: where there is
/// no `mmap`, and for loom and Miri.
#[cfg(not(all(unix, not(loom), not(miri))))]
pub(crate) struct Words {
    allocation: Box<[AtomicU64]>,
    used: std::ops::Range<usize>,
}

#[cfg(not(all(unix, not(loom), not(miri))))]
impl Words {
    /// `len` zeroed words.
    ///
    /// # Errors
    /// None here.
    pub(crate) fn zeroed(len: usize) -> std::io::Result<Self> {
        const LINE_BYTES: usize = 64;
        let spare = LINE_BYTES / size_of::<u64>() - 1;
        let allocation: Box<[_]> = (0..len + spare).map(|_| AtomicU64::new(0)).collect();
        // loom's words are larger and need not reach a line's start.
        let start = allocation.as_ptr().align_offset(LINE_BYTES).min(spare);
        Ok(Self { allocation, used: start..start + len })
    }

    /// As [`zeroed`](Self::zeroed).
    ///
    /// # Errors
    /// None here.
    pub(crate) fn sparse(len: usize) -> std::io::Result<Self> {
        Self::zeroed(len)
    }

    /// Does nothing: an allocation is one piece.
    #[expect(clippy::unused_self, reason = "the other one's face")]
    pub(crate) fn give_back(&self, _: std::ops::Range<usize>) {}
}

#[cfg(not(all(unix, not(loom), not(miri))))]
impl Deref for Words {
    type Target = [AtomicU64];

    fn deref(&self) -> &[AtomicU64] {
        &self.allocation[self.used.clone()]
    }
}

/// Appends `len` bytes of `words` to `out`, after skipping `skipped` bytes (fewer than 8). Each
/// word is loaded atomically.
///
/// # Panics
/// If `words` is too short.
#[inline]
pub(crate) fn append_bytes(words: &[AtomicU64], skipped: usize, len: usize, out: &mut Vec<u8>) {
    assert!(skipped < 8, "whole words are left out by the caller");
    let Some((first, words)) = words[..(skipped + len).div_ceil(8)].split_first() else { return };
    out.reserve((words.len() + 1) * 8);
    let end = out.spare_capacity_mut().as_mut_ptr().cast::<u8>();
    // Shift the skipped bytes out of the first word.
    let shifted = u64::from_le_bytes(first.load(Ordering::Relaxed).to_ne_bytes()) >> (skipped * 8);
    // SAFETY: `reserve` made room for eight bytes a word behind the vector's length. These are the
    // first eight; the next word begins fewer than eight behind them, within the same room.
    let mut end = unsafe {
        end.cast::<[u8; 8]>().write(shifted.to_le_bytes());
        end.add(8 - skipped).cast::<[u8; 8]>()
    };
    for word in words {
        let bytes = word.load(Ordering::Relaxed).to_ne_bytes();
        // SAFETY: each word has its eight bytes of the room, one after the other (arrays of bytes
        // need no alignment). With less room it would write beyond the allocation.
        end = unsafe {
            end.write(bytes);
            end.add(1)
        };
    }
    // SAFETY: all bytes of the words but those left out were written, at least `len`, behind the
    // length and within the capacity. Bytes that were not initialized would be shown otherwise.
    unsafe { out.set_len(out.len() + len) };
}

/// Prefetches the cache line of a word.
#[inline]
pub(crate) fn prefetch(word: &AtomicU64) {
    #[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
    // SAFETY: a prefetch neither faults nor changes anything, whatever the address; SSE is part of
    // every x86-64.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(word).cast());
    }
    #[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
    let _ = word;
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn words_are_zero_writable_and_aligned() {
        let len = if cfg!(miri) { 1000 } else { 100_000 };
        let words = Words::zeroed(len).unwrap();
        assert_eq!(words.len(), len);
        assert_eq!(words.as_ptr() as usize % 64, 0);
        assert!(words.iter().all(|word| word.load(Ordering::Relaxed) == 0));
        words[len - 1].store(7, Ordering::Relaxed);
        prefetch(&words[len - 1]);
        assert_eq!(words[len - 1].load(Ordering::Relaxed), 7);
        words[3].store(5, Ordering::Relaxed);
        words[len / 2].store(9, Ordering::Relaxed);
        words.give_back(3..len);
        // An allocation, which stands in for a mapping under Miri, keeps what was in it.
        assert_eq!(words[len / 2].load(Ordering::Relaxed), if cfg!(miri) { 9 } else { 0 });
        assert_eq!(words[3].load(Ordering::Relaxed), 5, "the system's page is not all given back");
        words.give_back(len - 10..len + 1);
    }

    #[test]
    fn bytes_of_words_are_appended_to_the_byte() {
        let bytes: [u8; 24] = std::array::from_fn(|at| at as u8);
        let words: Vec<AtomicU64> =
            bytes.as_chunks().0.iter().map(|it| AtomicU64::new(u64::from_ne_bytes(*it))).collect();
        for (skipped, len) in
            (0..8).flat_map(|skipped| (0..=24 - skipped).map(move |it| (skipped, it)))
        {
            let mut out = vec![99];
            append_bytes(&words, skipped, len, &mut out);
            assert_eq!((out[0], &out[1..]), (99, &bytes[skipped..skipped + len]));
        }
    }

    #[cfg(not(miri))]
    #[test]
    fn too_much_memory_is_an_error() {
        assert!(Words::zeroed(usize::MAX / 4).is_err());
    }
}
