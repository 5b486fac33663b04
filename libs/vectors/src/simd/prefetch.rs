//! The kernels of numkong on words, and prefetching.

use bytemuck::{Pod, cast_slice};
use numkong::{Dot, Euclidean, Hamming, bf16, f16, u1x8};

use crate::element::Element;

/// Applies a kernel to the first `$count` elements of two slices of words. The kernels fail only
/// for different lengths.
macro_rules! for_element {
    ($element:expr, $kernel:path, $a:expr, $b:expr, $count:expr) => {
        match $element {
            Element::F32 => $kernel(first::<f32>($a, $count), first($b, $count)),
            Element::F64 => $kernel(first::<f64>($a, $count), first($b, $count)),
            Element::F16 => $kernel(halves($a, $count), halves($b, $count)).map(f64::from),
            Element::Bf16 => $kernel(brains($a, $count), brains($b, $count)).map(f64::from),
            Element::I8 => $kernel(first::<i8>($a, $count), first($b, $count)).map(f64::from),
            Element::U8 => $kernel(first::<u8>($a, $count), first($b, $count)).map(f64::from),
        }
        .unwrap_or(f64::NAN)
    };
}

#[inline]
pub(crate) fn dot(element: Element, a: &[u64], b: &[u64], count: usize) -> f64 {
    for_element!(element, Dot::dot, a, b, count)
}

#[inline]
pub(crate) fn dot_of_bytes(a: &[u64], b: &[u64], count: usize) -> f64 {
    Dot::dot(first::<i8>(a, count), first(b, count)).map_or(f64::NAN, f64::from)
}

#[inline]
pub(crate) fn squared_distance(element: Element, a: &[u64], b: &[u64], count: usize) -> f64 {
    for_element!(element, Euclidean::sqeuclidean, a, b, count)
}

#[inline]
pub(crate) fn differing_bits(a: &[u64], b: &[u64]) -> f64 {
    Hamming::hamming(bits(a), bits(b)).map_or(f64::NAN, f64::from)
}

#[inline]
fn first<T: Pod>(words: &[u64], count: usize) -> &[T] {
    &cast_slice(words)[..count]
}

#[inline]
fn halves(words: &[u64], count: usize) -> &[f16] {
    // SAFETY: `f16` is a transparent wrapper of any `u16`.
    unsafe { std::slice::from_raw_parts(first::<u16>(words, count).as_ptr().cast(), count) }
}

#[inline]
fn brains(words: &[u64], count: usize) -> &[bf16] {
    // SAFETY: `bf16` is a transparent wrapper of any `u16`.
    unsafe { std::slice::from_raw_parts(first::<u16>(words, count).as_ptr().cast(), count) }
}

#[inline]
fn bits(words: &[u64]) -> &[u1x8] {
    // SAFETY: `u1x8` is a transparent wrapper of any `u8`.
    unsafe { std::slice::from_raw_parts(words.as_ptr().cast(), size_of_val(words)) }
}

/// Asks the processor to load the start of `values` into its cache. Its own prefetcher continues.
#[inline]
pub fn prefetch<T>(values: &[T]) {
    const CACHE_LINE: usize = 64;
    const MAX_BYTES: usize = 8 * CACHE_LINE;

    let start = values.as_ptr().cast::<u8>();
    let skew = start.addr() % CACHE_LINE;
    for offset in (0..(skew + size_of_val(values)).min(MAX_BYTES)).step_by(CACHE_LINE) {
        prefetch_line(start.wrapping_add(offset));
    }
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn prefetch_line(address: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

    // SAFETY: every x86-64 has the instruction, and it faults on no address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

#[cfg(target_arch = "aarch64")]
#[inline]
fn prefetch_line(address: *const u8) {
    // SAFETY: the instruction changes nothing, and faults on no address.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly));
    }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn prefetch_line(_address: *const u8) {}
