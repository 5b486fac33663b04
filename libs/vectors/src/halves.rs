//! Conversions between `f32` and the floats of 16 bits. Vectors hold only finite numbers.

/// The bits of an `f32`'s mantissa that an `f16` lacks.
const F16_LOST_BITS: u32 = 13;
/// The difference of the exponents' biases, in the place of an `f32`'s exponent.
const F16_BIAS_GAP: u32 = (127 - 15) << 23;
/// The least normal `f16`.
const F16_NORMAL_MIN: f32 = 1.0 / (1 << 14) as f32;
/// The distance of two subnormal `f16`s.
const F16_STEP: f32 = 1.0 / (1 << 24) as f32;
const SIGN: u16 = 0x8000;

#[inline(always)]
pub(crate) fn widen_f16(bits: u16) -> f32 {
    let magnitude = bits & !SIGN;
    let normal = f32::from_bits((u32::from(magnitude) << F16_LOST_BITS) + F16_BIAS_GAP);
    let value = if normal < F16_NORMAL_MIN { f32::from(magnitude) * F16_STEP } else { normal };
    f32::from_bits(value.to_bits() | u32::from(bits & SIGN) << 16)
}

#[inline(always)]
pub(crate) fn widen_bf16(bits: u16) -> f32 {
    f32::from_bits(u32::from(bits) << 16)
}

/// The nearest finite `f16`.
pub(crate) fn f16_of(number: f32) -> u16 {
    const MAX: f32 = 65504.0;

    let sign = if number.is_sign_negative() { SIGN } else { 0 };
    let magnitude = number.abs().min(MAX);
    if magnitude < F16_NORMAL_MIN {
        return sign | (magnitude / F16_STEP).round_ties_even() as u16;
    }
    sign | round_off(magnitude.to_bits() - F16_BIAS_GAP, F16_LOST_BITS)
}

/// The nearest `bf16`.
pub(crate) fn bf16_of(number: f32) -> u16 {
    round_off(number.to_bits(), 16)
}

/// Drops the lowest bits. A tie goes to the even neighbour.
fn round_off(bits: u32, count: u32) -> u16 {
    let below_half = (1 << (count - 1)) - 1;
    let odd = bits >> count & 1;
    ((bits + below_half + odd) >> count) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_bits_have_their_values() {
        let values = [0x3c00, 0xc000, 0x7bff, 0x0001].map(widen_f16);
        assert_eq!(values, [1.0, -2.0, 65504.0, 5.960_464_5e-8]);
        assert_eq!([0x3f80, 0xc049].map(widen_bf16), [1.0, -3.140_625]);
        assert_eq!(f16_of(65520.0), 0x7bff);
    }

    #[test]
    fn every_number_is_rounded_to_the_nearest_and_a_tie_to_the_even() {
        fn check(largest: u16, widen: fn(u16) -> f32, narrow: fn(f32) -> u16) {
            for bits in 0..largest {
                let tie = widen(bits).midpoint(widen(bits + 1));
                assert_eq!(narrow(widen(bits)), bits);
                assert_eq!(narrow(-widen(bits)), bits | SIGN);
                assert_eq!(narrow(tie.next_down()), bits);
                assert_eq!(narrow(tie), bits.next_multiple_of(2));
                assert_eq!(narrow(tie.next_up()), bits + 1);
            }
        }
        check(0x7bff, widen_f16, f16_of);
        check(0x7f7f, widen_bf16, bf16_of);
    }
}
