//! `bit`: operations on 32-bit integers, with the interface of LuaBitOp.

use super::Functions;
use crate::ffi::{Raise, Returned, Stack};

pub(super) const FUNCTIONS: Functions = &[
    ("tobit", |stack| stack.return_number(bits(stack, 1)?)),
    ("bnot", |stack| stack.return_number(!bits(stack, 1)?)),
    ("bswap", |stack| stack.return_number(bits(stack, 1)?.swap_bytes())),
    ("band", |stack| fold(stack, |a, b| a & b)),
    ("bor", |stack| fold(stack, |a, b| a | b)),
    ("bxor", |stack| fold(stack, |a, b| a ^ b)),
    ("lshift", |stack| shift(stack, i32::wrapping_shl)),
    ("rshift", |stack| shift(stack, |bits, by| (bits as u32).wrapping_shr(by) as i32)),
    ("arshift", |stack| shift(stack, i32::wrapping_shr)),
    ("rol", |stack| shift(stack, i32::rotate_left)),
    ("ror", |stack| shift(stack, i32::rotate_right)),
    ("tohex", to_hex),
];

/// Adding 2^52 + 2^51 leaves the rounded integer in the low bits of the mantissa. Beyond 2^51 the
/// result is inexact but equals Redis', which matters to hash functions that multiply.
fn bits(stack: &Stack<'_>, index: i32) -> Result<i32, Raise> {
    Ok((stack.number_argument(index)? + 6_755_399_441_055_744.0).to_bits() as i32)
}

fn fold(stack: &Stack<'_>, combine: fn(i32, i32) -> i32) -> Returned {
    let mut result = bits(stack, 1)?;
    for index in 2..=stack.top() {
        result = combine(result, bits(stack, index)?);
    }
    stack.return_number(result)
}

fn shift(stack: &Stack<'_>, shift: fn(i32, u32) -> i32) -> Returned {
    stack.return_number(shift(bits(stack, 1)?, bits(stack, 2)? as u32))
}

/// A negative number of digits asks for upper case.
fn to_hex(stack: &mut Stack<'_>) -> Returned {
    let number = bits(stack, 1)?;
    let digits = if stack.top() < 2 { 8 } else { bits(stack, 2)? };
    let text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    stack.return_bytes(&text.as_bytes()[8 - digits.unsigned_abs().min(8) as usize..])
}
