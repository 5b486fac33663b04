use bytemuck::cast_slice_mut;

use super::*;
use crate::MAX_DIMENSIONS;

/// Compares all kernels of this processor with plain sums, which must be exact for these numbers.
fn check(element: Element, a: &[f64], b: &[f64]) {
    let pairs = || a.iter().zip(b);
    let dot: f64 = pairs().map(|(a, b)| a * b).sum();
    let distance: f64 = pairs().map(|(a, b)| (a - b) * (a - b)).sum();
    let count = a.len();
    let [a, b] = [a, b].map(|numbers| {
        // What follows the numbers must not count.
        let mut words = vec![0x4141_4141_4141_4141_u64; count + 1];
        element.write(numbers, cast_slice_mut(&mut words));
        words
    });
    let bits: u32 = a.iter().zip(&b).map(|(a, b)| (a ^ b).count_ones()).sum();
    for kernels in wider().chain([BASELINE]) {
        // SAFETY: the processor has the instructions of any `Kernels`.
        let found = unsafe {
            [
                (kernels.dot)(element, &a, &b, count),
                (kernels.squared_distance)(element, &a, &b, count),
                (kernels.differing_bits)(&a, &b),
            ]
        };
        assert_eq!(found, [dot, distance, bits.into()], "{count} of {element:?}");
    }
}

#[test]
fn all_kernels_agree_at_every_length() {
    use Element::*;

    if cfg!(target_arch = "x86_64") && wider().count() < 2 {
        ferrokit_testing::skip("this processor cannot run the kernels for AVX-512, or for AVX2");
    }
    for element in [F32, F64, F16, Bf16, I8, U8] {
        let least = if element == U8 { 0 } else { -100 };
        for count in 1..300 {
            let [a, b] = [37, 101]
                .map(|step| Vec::from_iter((0..count).map(|i| f64::from(least + i * step % 199))));
            check(element, &a, &b);
        }
    }
}

#[test]
fn the_longest_vectors_of_bytes_do_not_overflow() {
    let all = |number| vec![number; MAX_DIMENSIONS];
    check(Element::I8, &all(-128.0), &all(127.0));
    check(Element::I8, &all(-128.0), &all(-128.0));
    check(Element::U8, &all(255.0), &all(255.0));
    check(Element::U8, &all(255.0), &all(0.0));
}
