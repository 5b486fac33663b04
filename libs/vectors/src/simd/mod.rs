//! Chooses the fastest distance kernels that the processor can run.

mod kernels;
mod prefetch;
#[cfg(test)]
mod tests;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::sync::LazyLock;

use kernels::{Product, SquaredDifference, Term};
pub use prefetch::prefetch;

use crate::element::Element;

/// A value of this type exists only if the processor has the instructions of its functions.
#[derive(Clone, Copy)]
struct Kernels {
    dot: unsafe fn(Element, &[u64], &[u64], usize) -> f64,
    squared_distance: unsafe fn(Element, &[u64], &[u64], usize) -> f64,
    differing_bits: unsafe fn(&[u64], &[u64]) -> f64,
}

/// With the instructions that every processor of the target has: SSE2 or NEON.
const BASELINE: Kernels = Kernels {
    dot: baseline_sum::<Product>,
    squared_distance: baseline_sum::<SquaredDifference>,
    differing_bits: kernels::differing_bits,
};

static FASTEST: LazyLock<Kernels> = LazyLock::new(|| wider().next().unwrap_or(BASELINE));

#[inline]
pub(crate) fn dot(element: Element, a: &[u64], b: &[u64], count: usize) -> f64 {
    // SAFETY: the processor has the instructions of any `Kernels`.
    unsafe { (FASTEST.dot)(element, a, b, count) }
}

#[inline]
pub(crate) fn squared_distance(element: Element, a: &[u64], b: &[u64], count: usize) -> f64 {
    // SAFETY: the processor has the instructions of any `Kernels`.
    unsafe { (FASTEST.squared_distance)(element, a, b, count) }
}

#[inline]
pub(crate) fn differing_bits(a: &[u64], b: &[u64]) -> f64 {
    // SAFETY: the processor has the instructions of any `Kernels`.
    unsafe { (FASTEST.differing_bits)(a, b) }
}

fn baseline_sum<T: Term>(element: Element, a: &[u64], b: &[u64], count: usize) -> f64 {
    kernels::sum::<T>(element, a, b, count, kernels::widen_halves)
}

fn wider() -> impl Iterator<Item = Kernels> {
    #[cfg(target_arch = "x86_64")]
    return x86::supported();
    #[cfg(not(target_arch = "x86_64"))]
    std::iter::empty()
}
