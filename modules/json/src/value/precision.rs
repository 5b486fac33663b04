//! [`Precision`]: the FPHA option of JSON.SET.

use ferrokit_module::Result;

use super::Number;
use super::packed::Values;
use crate::refusals;

/// The type of float to which arrays that have only numbers are rounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// bfloat16.
    Bf16,
    /// IEEE 754 binary16.
    Fp16,
    /// IEEE 754 binary32.
    Fp32,
    /// IEEE 754 binary64.
    Fp64,
}

impl Precision {
    pub(crate) const ALL: [Self; 4] = [Self::Bf16, Self::Fp16, Self::Fp32, Self::Fp64];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Bf16 => "BF16",
            Self::Fp16 => "FP16",
            Self::Fp32 => "FP32",
            Self::Fp64 => "FP64",
        }
    }

    /// Rounds the elements of an array, which are all numbers.
    pub(super) fn round_all(self, numbers: &[u8]) -> Result<Vec<u8>> {
        let mut rounded = Vec::with_capacity(numbers.len());
        for number in Values(numbers).filter_map(Number::unpack) {
            let Some(float) = self.round(number.as_f64()) else {
                return Err(refusals::beyond_precision(self.name()));
            };
            Number::Float(float).pack(&mut rounded);
        }
        Ok(rounded)
    }

    fn round(self, number: f64) -> Option<f64> {
        let (fraction_bits, exponent_max) = match self {
            Self::Bf16 => (7, 127),
            Self::Fp16 => (10, 15),
            Self::Fp32 => (23, 127),
            Self::Fp64 => return Some(number),
        };
        let exponent = (number.abs().to_bits() >> 52) as i32 - 1023;
        // Subnormal numbers have the spacing of the least exponent.
        let spacing = power_of_two(exponent.max(1 - exponent_max) - fraction_bits);
        let rounded = (number / spacing).round_ties_even() * spacing;
        if rounded.abs() >= power_of_two(exponent_max + 1) {
            return None;
        }
        // So 1.1 reads back as 1.1, and not as 1.100000023841858.
        zmij::Buffer::new().format(rounded as f32).parse().ok()
    }
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}

#[cfg(test)]
mod tests {
    use super::Precision::{Bf16, Fp16, Fp32};

    #[test]
    fn numbers_round_to_the_nearest_float_of_the_type() {
        assert_eq!(Fp32.round(1.1), Some(1.1));
        assert_eq!(Fp32.round(16_777_217.0), Some(16_777_216.0));
        assert_eq!(Fp16.round(1.1), Some(1.099_609_4));
        assert_eq!(Fp16.round(-65_519.0), Some(-65_504.0));
        assert_eq!(Fp16.round(65_520.0), None);
        assert_eq!(Fp16.round(4e-8), Some(5.960_464_5e-8));
        assert_eq!(Fp16.round(2e-8), Some(0.0));
        assert_eq!(Bf16.round(1.1), Some(1.101_562_5));
        assert_eq!(Bf16.round(f64::MAX), None);
    }
}
