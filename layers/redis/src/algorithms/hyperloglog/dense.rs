//! The dense encoding of HyperLogLog registers: six bits each, packed from the lowest bit of the
//! first byte on.

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, u8x16, u8x32, u32x4, u32x8};

use super::{Histogram, REGISTERS, Unpacked};

const LARGEST: u8 = 63;

/// Register `index`.
pub(super) fn get(registers: &[u8], index: usize) -> u8 {
    let (byte, shift) = place(index);
    let low = registers.get(byte).copied().unwrap_or_default();
    let high = registers.get(byte + 1).copied().unwrap_or_default();
    (u16::from_le_bytes([low, high]) >> shift) as u8 & LARGEST
}

/// The byte in which a register begins, and its first bit there.
fn place(index: usize) -> (usize, u32) {
    let bit = index * 6;
    (bit / 8, (bit % 8) as u32)
}

/// Raises a register to at least `number`. Returns whether it grew.
pub(super) fn raise(registers: &mut [u8], index: usize, number: u8) -> bool {
    let number = number.min(LARGEST);
    if get(registers, index) >= number {
        return false;
    }
    let (byte, shift) = place(index);
    let mask = (u16::from(LARGEST) << shift).to_le_bytes();
    let new = (u16::from(number) << shift).to_le_bytes();
    let held = registers.get_mut(byte..).unwrap_or_default();
    for ((byte, mask), new) in held.iter_mut().zip(mask).zip(new) {
        *byte = *byte & !mask | new;
    }
    true
}

/// Raises each of the `maxima` to at least its register.
pub(super) fn unpack_into(registers: &[u8], maxima: &mut Unpacked) {
    dispatch!(Level::new(), simd => unpack_with(simd, registers, maxima));
}

#[inline(always)]
fn unpack_with<S: Simd>(simd: S, registers: &[u8], maxima: &mut Unpacked) {
    /// Gives each group of three bytes a word. The second half is loaded four bytes early.
    const SPREAD: [u8; 32] = [
        0, 1, 2, 0, 3, 4, 5, 0, 6, 7, 8, 0, 9, 10, 11, 0, //
        4, 5, 6, 0, 7, 8, 9, 0, 10, 11, 12, 0, 13, 14, 15, 0,
    ];
    let spread = u8x32::load_array(simd, SPREAD);
    for (packed, maxima) in registers.as_chunks::<24>().0.iter().zip(maxima.as_chunks_mut().0) {
        let low = u8x16::from_slice(simd, &packed[..16]);
        let high = u8x16::from_slice(simd, &packed[8..]);
        let words: u32x8<S> = low.combine(high).swizzle_dyn_within_blocks(spread).bitcast();
        let numbers = words & 0x3F
            | words << 2 & 0x3F00
            | words << 4 & 0x003F_0000
            | words << 6 & 0x3F00_0000;
        u8x32::load_array_ref(simd, maxima).max(numbers.bitcast::<u8x32<S>>()).store_array(maxima);
    }
}

/// Overwrites all registers. Each number must be at most 63.
pub(super) fn pack(numbers: &Unpacked, registers: &mut [u8]) {
    dispatch!(Level::new(), simd => pack_with(simd, numbers, registers));
}

#[inline(always)]
fn pack_with<S: Simd>(simd: S, numbers: &Unpacked, registers: &mut [u8]) {
    /// Drops the last byte of each word.
    const GATHER: [u8; 16] = [0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 0, 0, 0, 0];
    let gather = u8x16::load_array(simd, GATHER);
    for (numbers, packed) in numbers.as_chunks().0.iter().zip(registers.as_chunks_mut::<12>().0) {
        let bytes: u32x4<S> = u8x16::load_array_ref(simd, numbers).bitcast();
        let words = bytes & 0x3F
            | bytes >> 2 & 0x0FC0
            | bytes >> 4 & 0x0003_F000
            | bytes >> 6 & 0x00FC_0000;
        let gathered = words.bitcast::<u8x16<S>>().swizzle_dyn_within_blocks(gather);
        packed.copy_from_slice(&gathered.as_slice()[..12]);
    }
}

pub(super) fn histogram(registers: &[u8]) -> Histogram {
    let mut numbers = [0; REGISTERS];
    unpack_into(registers, &mut numbers);
    histogram_of(&numbers)
}

/// Counts the registers with each value. Each must be at most 63.
pub(super) fn histogram_of(numbers: &Unpacked) -> Histogram {
    dispatch!(Level::new(), simd => histogram_with(simd, numbers))
}

/// Few values occur, so a pass over the vectors for each is quicker than an increment for each register.
#[inline(always)]
fn histogram_with<S: Simd>(simd: S, numbers: &Unpacked) -> Histogram {
    /// A byte can count the vectors of a block.
    const BLOCK_VECTORS: usize = 64;
    let zeros = u8x32::splat(simd, 0);
    let mut histogram = [0; 64];
    for block in numbers.as_chunks::<32>().0.as_chunks::<BLOCK_VECTORS>().0 {
        let mut least = u8x32::splat(simd, LARGEST);
        let mut most = zeros;
        for vector in block {
            least = least.min(u8x32::load_array_ref(simd, vector));
            most = most.max(u8x32::load_array_ref(simd, vector));
        }
        for number in least.reduce_min()..=most.reduce_max().min(LARGEST) {
            let mut counts = zeros;
            for vector in block {
                // A lane that is true has all its bits set, so it is -1.
                let are_equal = u8x32::load_array_ref(simd, vector).simd_eq(number);
                counts -= are_equal.to_vector().bitcast::<u8x32<S>>();
            }
            histogram[usize::from(number)] += counts.iter().map(|it| u32::from(*it)).sum::<u32>();
        }
    }
    histogram
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;

    fn iter(registers: &[u8]) -> impl Iterator<Item = u8> + '_ {
        (0..REGISTERS).map(|index| get(registers, index))
    }

    proptest! {
        #[test]
        fn vectors_agree_with_single_registers(
            registers in prop::collection::vec(any::<u8>(), REGISTERS * 6 / 8),
            mask in any::<u8>(),
            floor in 0_u8..64,
        ) {
            let registers = Vec::from_iter(registers.iter().map(|byte| byte & mask));
            let model = Vec::from_iter(iter(&registers).map(|number| number.max(floor)));
            let mut counts = [0; 64];
            model.iter().for_each(|number| counts[usize::from(*number)] += 1);
            for level in [Level::new(), Level::baseline()] {
                let mut numbers = [floor; REGISTERS];
                dispatch!(level, simd => unpack_with(simd, &registers, &mut numbers));
                prop_assert_eq!(&numbers[..], &model);
                prop_assert_eq!(dispatch!(level, simd => histogram_with(simd, &numbers)), counts);
                let mut packed = vec![0xFF; registers.len()];
                dispatch!(level, simd => pack_with(simd, &numbers, &mut packed));
                prop_assert_eq!(&Vec::from_iter(iter(&packed)), &model);
            }
        }

        #[test]
        fn registers_only_grow_and_leave_their_neighbours_alone(
            changes in prop::collection::vec((0..REGISTERS, 0_u8..64), 0..50)
        ) {
            let mut registers = vec![0; REGISTERS * 6 / 8];
            let mut model = vec![0; REGISTERS];
            for (index, number) in changes {
                prop_assert_eq!(raise(&mut registers, index, number), number > model[index]);
                model[index] = number.max(model[index]);
            }
            prop_assert_eq!(&iter(&registers).collect::<Vec<_>>(), &model);
        }
    }
}
