//! The sums of which distances consist, as plain loops that the compiler turns into SIMD code.
//!
//! All functions are inlined, so that they get the instructions which their caller enables. The
//! order of the additions is fixed, so every processor gives the same result.

use std::array::from_fn;
use std::ops::{Add, Mul, Sub};

use bytemuck::{Pod, cast_slice};

use crate::element::Element;
use crate::halves::{widen_bf16, widen_f16};

/// Independent sums, so that an addition need not wait for the one before it.
pub(super) const LANES: usize = 16;

pub(super) trait Number:
    Copy + Default + Add<Output = Self> + Sub<Output = Self> + Mul<Output = Self>
{
}

impl Number for f32 {}
impl Number for f64 {}
impl Number for i32 {}

/// What a pair of numbers adds to the sum.
pub(super) trait Term {
    const IS_PRODUCT: bool;

    #[inline(always)]
    fn of<N: Number>(a: N, b: N) -> N {
        if Self::IS_PRODUCT { a * b } else { (a - b) * (a - b) }
    }
}

pub(super) struct Product;

impl Term for Product {
    const IS_PRODUCT: bool = true;
}

pub(super) struct SquaredDifference;

impl Term for SquaredDifference {
    const IS_PRODUCT: bool = false;
}

/// The sum over the first `count` numbers of two vectors.
#[inline(always)]
pub(super) fn sum<T: Term>(
    element: Element,
    a: &[u64],
    b: &[u64],
    count: usize,
    widen_halves: impl Fn([u16; LANES]) -> [f32; LANES],
) -> f64 {
    match element {
        Element::F32 => of_floats::<T, f32, f64>(a, b, count, |it| from_fn(|i| it[i].into())),
        Element::F64 => of_floats::<T, f64, f64>(a, b, count, |it| it),
        Element::F16 => of_floats::<T, u16, f32>(a, b, count, widen_halves).into(),
        Element::Bf16 => {
            of_floats::<T, u16, f32>(a, b, count, |it| from_fn(|i| widen_bf16(it[i]))).into()
        }
        Element::I8 => add_bytes::<T, true>(0, first(a, count), first(b, count)),
        Element::U8 => add_bytes::<T, false>(0, first(a, count), first(b, count)),
    }
}

#[inline(always)]
pub(super) fn widen_halves(halves: [u16; LANES]) -> [f32; LANES] {
    from_fn(|lane| widen_f16(halves[lane]))
}

#[inline(always)]
pub(super) fn differing_bits(a: &[u64], b: &[u64]) -> f64 {
    let mut count = 0;
    for (a, b) in a.iter().zip(b) {
        count += u64::from((a ^ b).count_ones());
    }
    count as f64
}

#[inline(always)]
fn of_floats<T: Term, Stored: Pod, Wide: Number>(
    a: &[u64],
    b: &[u64],
    count: usize,
    widen: impl Fn([Stored; LANES]) -> [Wide; LANES],
) -> Wide {
    let (a_chunks, a_rest) = first::<Stored>(a, count).as_chunks();
    let (b_chunks, b_rest) = first::<Stored>(b, count).as_chunks();
    let mut sums = [Wide::default(); LANES];
    for (&a, &b) in a_chunks.iter().zip(b_chunks) {
        let a = widen(a);
        let b = widen(b);
        for lane in 0..LANES {
            sums[lane] = sums[lane] + T::of(a[lane], b[lane]);
        }
    }
    // Otherwise the compiler gives the loop above the narrow registers of the last additions.
    let mut sum = total(std::hint::black_box(sums));
    for (&a, &b) in a_rest.iter().zip(b_rest) {
        sum = sum + T::of(widen([a; LANES])[0], widen([b; LANES])[0]);
    }
    sum
}

#[inline(always)]
fn total<N: Number>(sums: [N; LANES]) -> N {
    let [a, b, c, d] = from_fn(|i| (sums[i] + sums[i + 8]) + (sums[i + 4] + sums[i + 12]));
    (a + c) + (b + d)
}

#[inline(always)]
pub(super) fn add_bytes<T: Term, const IS_SIGNED: bool>(mut sum: i32, a: &[u8], b: &[u8]) -> f64 {
    let widen = |byte: u8| if IS_SIGNED { i32::from(byte.cast_signed()) } else { i32::from(byte) };
    for (&a, &b) in a.iter().zip(b) {
        sum = sum.wrapping_add(T::of(widen(a), widen(b)));
    }
    // A sum that cannot be negative needs all 32 bits for the longest vectors.
    if IS_SIGNED && T::IS_PRODUCT { sum.into() } else { sum.cast_unsigned().into() }
}

#[inline(always)]
fn first<Stored: Pod>(words: &[u64], count: usize) -> &[Stored] {
    &cast_slice(words)[..count]
}
