//! The types of a vector's numbers.

use crate::halves::{bf16_of, f16_of, widen_bf16, widen_f16};

/// The type of the numbers of a vector. As bytes they are little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    /// IEEE 754 single precision.
    F32,
    /// IEEE 754 double precision.
    F64,
    /// IEEE 754 half precision.
    F16,
    /// The upper half of an `F32`.
    Bf16,
    /// Integers from -128 to 127.
    I8,
    /// Integers from 0 to 255.
    U8,
}

impl Element {
    /// The bytes of one number.
    pub fn size(self) -> usize {
        match self {
            Self::F64 => 8,
            Self::F32 => 4,
            Self::F16 | Self::Bf16 => 2,
            Self::I8 | Self::U8 => 1,
        }
    }

    pub(crate) fn read(self, bytes: &[u8]) -> Vec<f64> {
        fn each<const N: usize, T: Into<f64>>(
            bytes: &[u8],
            read: impl Fn([u8; N]) -> T,
        ) -> Vec<f64> {
            bytes.as_chunks().0.iter().map(|&number| read(number).into()).collect()
        }
        match self {
            Self::F32 => each(bytes, f32::from_le_bytes),
            Self::F64 => each(bytes, f64::from_le_bytes),
            Self::F16 => each(bytes, |number| widen_f16(u16::from_le_bytes(number))),
            Self::Bf16 => each(bytes, |number| widen_bf16(u16::from_le_bytes(number))),
            Self::I8 => each(bytes, i8::from_le_bytes),
            Self::U8 => each(bytes, u8::from_le_bytes),
        }
    }

    /// Whether all numbers, once rounded, are in the range of the type.
    pub(crate) fn holds(self, numbers: &[f64]) -> bool {
        let (below, above) = match self {
            Self::F64 => (f64::NEG_INFINITY, f64::INFINITY),
            Self::F32 => (f64::from(f32::MIN).next_down(), f64::from(f32::MAX).next_up()),
            Self::F16 => (-65520.0, 65520.0),
            Self::Bf16 => (-3.39e38, 3.39e38),
            Self::I8 => (-128.5, 127.5),
            Self::U8 => (-0.5, 255.5),
        };
        // Without a branch, the loop becomes SIMD code.
        numbers.iter().fold(true, |holds, &number| holds & (below < number) & (number < above))
    }

    pub(crate) fn write(self, numbers: &[f64], bytes: &mut [u8]) {
        fn each<const N: usize>(numbers: &[f64], bytes: &mut [u8], write: impl Fn(f64) -> [u8; N]) {
            for (place, &number) in bytes.as_chunks_mut().0.iter_mut().zip(numbers) {
                *place = write(number);
            }
        }
        match self {
            Self::F32 => each(numbers, bytes, |n| (n as f32).to_le_bytes()),
            Self::F64 => each(numbers, bytes, f64::to_le_bytes),
            Self::F16 => each(numbers, bytes, |n| f16_of(n as f32).to_le_bytes()),
            Self::Bf16 => each(numbers, bytes, |n| bf16_of(n as f32).to_le_bytes()),
            Self::I8 | Self::U8 => each(numbers, bytes, |n| [rounded_byte(n)]),
        }
    }
}

/// The bits of floats without a sign sort as the floats do, and are faster to compare.
pub(crate) fn largest_magnitude(numbers: &[f64]) -> f64 {
    f64::from_bits(numbers.iter().map(|number| number.abs().to_bits()).max().unwrap_or(0))
}

/// The lowest byte of the nearest integer. `f64::round` is a call of the C library on x86-64.
fn rounded_byte(number: f64) -> u8 {
    /// The floats around this are integers, and their mantissas end in zeros here.
    const SHIFT: f64 = (3u64 << 51) as f64;

    (number + SHIFT).to_bits() as u8
}
