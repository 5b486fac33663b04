//! Raw memory: large zeroed arrays of atomic words straight from the operating system, copies out
//! of and into them.
//!
//! The engine keeps all data in atomic words. So a read that races with a write is never undefined
//! behaviour. At worst the reader copies a torn *record*, which the record's version reveals.

#![allow(unsafe_code)]

use std::ops::Deref;

use crate::primitive::AtomicU64;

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
        // Only on Linux does `DontNeed` drop the pages.
        let advice = match cfg!(target_os = "linux") {
            true => memmap2::UncheckedAdvice::DontNeed,
            false => memmap2::UncheckedAdvice::Free,
        };
        // SAFETY: the range lies within this private anonymous mapping, whose pages come back
        // zeroed: valid words, reached as atomics alone, so that a late reader reads an old or a
        // zero word. A range beyond the mapping would zero memory of others.
        let _ = unsafe { self.mapping.unchecked_advise_range(advice, start, end - start) };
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

/// Copies between plain bytes and the bytes of words, which other threads may read and write
/// meanwhile. Offsets count the bytes of `words` as they lie in memory.
///
/// A copy that races with a write may have any mix of old and new bytes. Writers of the same words
/// must exclude each other. All functions panic if `words` is too short.
#[cfg(all(target_arch = "x86_64", target_os = "linux", not(loom), not(miri)))]
mod by_memmove {
    use std::ffi::c_void;

    use super::AtomicU64;

    unsafe extern "C" {
        fn memmove(to: *mut c_void, from: *const c_void, len: usize) -> *mut c_void;
    }

    /// Rust has no atomic `memmove`, and its atomic words are copied one at a time. An `asm!` block
    /// is opaque to the compiler, and may do whatever some Rust code could. This one acts as a
    /// relaxed atomic load and store of each byte, since that is what x86-64 makes of any move.
    ///
    /// # Safety
    /// `from` must be valid for `len` bytes of reads, and `to` for as many of writes. Concurrent
    /// accesses to them must be atomic, or other such copies.
    #[inline(always)]
    unsafe fn copy(to: *mut u8, from: *const u8, len: usize) {
        // SAFETY: the caller vouches for both ranges. The arguments are in the registers of the C
        // calling convention, whose scratch registers are declared; the stack is aligned for a call,
        // since `nostack` is not given.
        unsafe {
            std::arch::asm!(
                "call {memmove}",
                memmove = in(reg) memmove as unsafe extern "C" fn(_, _, _) -> _,
                in("rdi") to,
                in("rsi") from,
                in("rdx") len,
                clobber_abi("C"),
            );
        }
    }

    /// Returns the address of `len` bytes that lie within `words`.
    #[inline(always)]
    fn place(words: &[AtomicU64], at: usize, len: usize) -> *mut u8 {
        assert!(at.checked_add(len).is_some_and(|end| end <= size_of_val(words)));
        words.as_ptr().cast::<u8>().cast_mut().wrapping_add(at)
    }

    /// Appends `len` bytes from `at` on to `out`.
    #[inline]
    pub(crate) fn append_bytes(words: &[AtomicU64], at: usize, len: usize, out: &mut Vec<u8>) {
        let from = place(words, at, len);
        out.reserve(len);
        // SAFETY: `place` has checked the source, and `reserve` has made room behind the vector's
        // length. The copy initializes all of these bytes before they become part of the vector.
        unsafe {
            copy(out.spare_capacity_mut().as_mut_ptr().cast(), from, len);
            out.set_len(out.len() + len);
        }
    }

    /// Stores `bytes` from `at` on. All other bytes stay.
    #[inline]
    pub(crate) fn write_bytes(words: &[AtomicU64], at: usize, bytes: &[u8]) {
        // SAFETY: `place` has checked the target, and atomic words may be written through a shared
        // reference. The source is a slice.
        unsafe { copy(place(words, at, bytes.len()), bytes.as_ptr(), bytes.len()) };
    }

    /// Copies `len` bytes within the words. The ranges may overlap.
    #[inline]
    pub(crate) fn move_bytes(words: &[AtomicU64], from: usize, to: usize, len: usize) {
        // SAFETY: `place` has checked both ranges, and atomic words may be written through a shared
        // reference.
        unsafe { copy(place(words, to, len), place(words, from, len), len) };
    }
}

/// The same copies a word at a time: on other machines, and for loom and Miri.
#[cfg(any(test, not(all(target_arch = "x86_64", target_os = "linux", not(loom), not(miri)))))]
mod by_words {
    use crate::primitive::{AtomicU64, Ordering};

    /// Splits `len` bytes from `at` on into a part of a word, and the bytes from the next word on.
    #[inline]
    fn before_boundary(at: usize, len: usize) -> usize {
        len.min(at.wrapping_neg() % 8)
    }

    #[inline]
    pub(crate) fn append_bytes(words: &[AtomicU64], at: usize, len: usize, out: &mut Vec<u8>) {
        let start = out.len();
        out.resize(start + len, 0);
        let read_part = |at: usize, part: &mut [u8]| {
            if !part.is_empty() {
                let word = words[at / 8].load(Ordering::Relaxed).to_ne_bytes();
                part.copy_from_slice(&word[at % 8..][..part.len()]);
            }
        };
        let (front, rest) = out[start..].split_at_mut(before_boundary(at, len));
        let (chunks, tail) = rest.as_chunks_mut::<8>();
        read_part(at, front);
        let whole = &words[at.div_ceil(8)..][..chunks.len()];
        for (chunk, word) in chunks.iter_mut().zip(whole) {
            *chunk = word.load(Ordering::Relaxed).to_ne_bytes();
        }
        read_part(at + len - tail.len(), tail);
    }

    #[inline]
    pub(crate) fn write_bytes(words: &[AtomicU64], at: usize, bytes: &[u8]) {
        let write_part = |at: usize, part: &[u8]| {
            if !part.is_empty() {
                let mut word = words[at / 8].load(Ordering::Relaxed).to_ne_bytes();
                word[at % 8..][..part.len()].copy_from_slice(part);
                words[at / 8].store(u64::from_ne_bytes(word), Ordering::Relaxed);
            }
        };
        let (front, rest) = bytes.split_at(before_boundary(at, bytes.len()));
        let (chunks, tail) = rest.as_chunks::<8>();
        write_part(at, front);
        for (chunk, word) in chunks.iter().zip(&words[at.div_ceil(8)..][..chunks.len()]) {
            word.store(u64::from_ne_bytes(*chunk), Ordering::Relaxed);
        }
        write_part(at + bytes.len() - tail.len(), tail);
    }

    pub(crate) fn move_bytes(words: &[AtomicU64], from: usize, to: usize, len: usize) {
        let mut bytes = Vec::new();
        append_bytes(words, from, len, &mut bytes);
        write_bytes(words, to, &bytes);
    }
}

#[cfg(all(target_arch = "x86_64", target_os = "linux", not(loom), not(miri)))]
pub(crate) use by_memmove::{append_bytes, move_bytes, write_bytes};
#[cfg(not(all(target_arch = "x86_64", target_os = "linux", not(loom), not(miri))))]
pub(crate) use by_words::{append_bytes, move_bytes, write_bytes};

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::primitive::Ordering;

    #[test]
    fn words_are_zero_writable_and_aligned() {
        let len = if cfg!(miri) { 1000 } else { 100_000 };
        let words = Words::zeroed(len).unwrap();
        assert_eq!(words.len(), len);
        assert_eq!(words.as_ptr() as usize % 64, 0);
        assert!(words.iter().all(|word| word.load(Ordering::Relaxed) == 0));
        words[len - 1].store(7, Ordering::Relaxed);
        assert_eq!(words[len - 1].load(Ordering::Relaxed), 7);
        words[3].store(5, Ordering::Relaxed);
        words[len / 2].store(9, Ordering::Relaxed);
        words.give_back(3..len);
        // An allocation, which stands in for a mapping under Miri, keeps what was in it.
        assert_eq!(words[len / 2].load(Ordering::Relaxed), if cfg!(miri) { 9 } else { 0 });
        assert_eq!(words[3].load(Ordering::Relaxed), 5, "the system's page is not all given back");
        words.give_back(len - 10..len + 1);
    }

    const BYTES: [u8; 24] = *b"abcdefghijklmnopqrstuvwx";

    /// Returns the bytes of the words after `change`.
    fn changed(change: impl Fn(&[AtomicU64])) -> Vec<u8> {
        let words = BYTES.as_chunks().0.iter().map(|it| AtomicU64::new(u64::from_ne_bytes(*it)));
        let words: Vec<AtomicU64> = words.collect();
        change(&words);
        words.iter().flat_map(|word| word.load(Ordering::Relaxed).to_ne_bytes()).collect()
    }

    #[test]
    fn both_ways_copy_to_the_byte() {
        for (at, len) in (0..=24).flat_map(|at| (0..=24 - at).map(move |len| (at, len))) {
            for append in [append_bytes, by_words::append_bytes] {
                changed(|words| {
                    let mut out = vec![99];
                    append(words, at, len, &mut out);
                    assert_eq!((out[0], &out[1..]), (99, &BYTES[at..at + len]));
                });
            }
            let mut written = BYTES;
            written[at..at + len].copy_from_slice(&BYTES[..len].to_ascii_uppercase());
            for write in [write_bytes, by_words::write_bytes] {
                assert_eq!(changed(|words| write(words, at, &written[at..at + len])), written);
            }
            for to in [0, (24 - len) / 2, 24 - len] {
                let mut moved = BYTES;
                moved.copy_within(at..at + len, to);
                for move_within in [move_bytes, by_words::move_bytes] {
                    assert_eq!(changed(|words| move_within(words, at, to, len)), moved);
                }
            }
        }
    }

    #[test]
    #[should_panic]
    fn a_copy_beyond_the_words_panics() {
        changed(|words| write_bytes(words, 20, b"12345"));
    }

    #[cfg(not(miri))]
    #[test]
    fn too_much_memory_is_an_error() {
        assert!(Words::zeroed(usize::MAX / 4).is_err());
    }
}
