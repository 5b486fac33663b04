//! The kernels, compiled for the wider registers of x86-64.

use std::arch::x86_64::*;

use bytemuck::{cast, cast_slice};

use super::Kernels;
use super::kernels::{self, LANES, Product, SquaredDifference, Term};
use crate::element::Element;

/// The kernels for these features, if the processor has them all.
macro_rules! compiled_for {
    ($($feature:tt),*) => {{
        $(#[target_feature(enable = $feature)])*
        fn sum<T: Term>(element: Element, a: &[u64], b: &[u64], count: usize) -> f64 {
            match element {
                Element::I8 => of_bytes::<T, true>(a, b, count),
                Element::U8 => of_bytes::<T, false>(a, b, count),
                _ => kernels::sum::<T>(element, a, b, count, |halves| widen_halves(halves)),
            }
        }

        $(#[target_feature(enable = $feature)])*
        fn differing_bits(a: &[u64], b: &[u64]) -> f64 {
            kernels::differing_bits(a, b)
        }

        ($(is_x86_feature_detected!($feature))&&*).then_some(Kernels {
            dot: sum::<Product>,
            squared_distance: sum::<SquaredDifference>,
            differing_bits,
        })
    }};
}

/// The kernels that this processor can run, the fastest first.
pub(super) fn supported() -> impl Iterator<Item = Kernels> {
    let avx512 = compiled_for!("avx512bw", "avx512vl", "avx512vnni", "avx512vpopcntdq", "popcnt");
    let avx2 = compiled_for!("avx2", "f16c", "popcnt");
    avx512.into_iter().chain(avx2)
}

/// The compiler's own code for bytes fills only half of each register.
#[inline]
#[target_feature(enable = "avx2")]
fn of_bytes<T: Term, const IS_SIGNED: bool>(a: &[u64], b: &[u64], count: usize) -> f64 {
    let widen = |bytes: [u8; 16]| match IS_SIGNED {
        true => _mm256_cvtepi8_epi16(cast(bytes)),
        false => _mm256_cvtepu8_epi16(cast(bytes)),
    };
    let (a_chunks, a_rest) = cast_slice(a)[..count].as_chunks();
    let (b_chunks, b_rest) = cast_slice(b)[..count].as_chunks();
    let mut sums = _mm256_setzero_si256();
    for (&a, &b) in a_chunks.iter().zip(b_chunks) {
        let terms = if T::IS_PRODUCT {
            _mm256_madd_epi16(widen(a), widen(b))
        } else {
            let difference = _mm256_sub_epi16(widen(a), widen(b));
            _mm256_madd_epi16(difference, difference)
        };
        sums = _mm256_add_epi32(sums, terms);
    }
    let sum = cast::<_, [i32; 8]>(sums).into_iter().fold(0, i32::wrapping_add);
    kernels::add_bytes::<T, IS_SIGNED>(sum, a_rest, b_rest)
}

#[inline]
#[target_feature(enable = "f16c")]
fn widen_halves(halves: [u16; LANES]) -> [f32; LANES] {
    let [low, high]: [__m128i; 2] = cast(halves);
    cast([_mm256_cvtph_ps(low), _mm256_cvtph_ps(high)])
}
