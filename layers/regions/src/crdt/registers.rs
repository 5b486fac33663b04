//! [`Registers`]: what PFADD and PFMERGE have raised in a HyperLogLog.

use ferrokit_primitives::sort;
use ferrokit_redis::hyperloglog::{HyperLogLog, REGISTERS, View};

use super::Bytes;
use super::wire::{Reader, put_number};

/// The default of `hll-sparse-max-bytes`. The setting itself may differ between regions.
const SPARSE_BYTES_MAX: usize = 3000;
const REGISTER_MAX: u8 = 63;
const PART_REGISTERS: u16 = 128;
const HAS_REPEATS: u64 = 1 << 6;

/// In the order of their indexes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Registers(Vec<Raised>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Raised {
    index: u16,
    number: u8,
    /// How often it has begun again after a removal. That tells it from the one that was removed.
    repeats: u64,
}

impl Registers {
    /// `None` if a value is no HyperLogLog, or a register has fallen.
    pub(super) fn between(before: Option<&[u8]>, after: &[u8]) -> Option<Self> {
        let mut raised = Vec::new();
        for (index, (old, new)) in (0..).zip(read(before)?.into_iter().zip(read(Some(after))?)) {
            if new.checked_sub(old)? > 0 {
                raised.push(Raised { index, number: new, repeats: 0 });
            }
        }
        Some(Self(raised))
    }

    /// A register that does not rise in `next` must have been removed in between.
    pub(super) fn followed_by(&self, next: &Self) -> Self {
        let mut all = [&self.0[..], &next.0[..]].concat();
        sort::by_key(&mut all, |raised| raised.index);
        all.dedup_by(|later, kept| {
            if later.index == kept.index {
                kept.repeats = kept.repeats.wrapping_add(u64::from(later.number <= kept.number));
                kept.number = later.number;
            }
            later.index == kept.index
        });
        Self(all)
    }

    pub(super) fn since(&self, earlier: &Self) -> Self {
        Self(self.0.iter().copied().filter(|it| earlier.0.binary_search(it).is_err()).collect())
    }

    /// Splits them by ranges of indexes. Each comes with the number of its range.
    pub(super) fn parts(&self) -> impl Iterator<Item = (u32, Self)> {
        let part_of = |raised: &Raised| u32::from(raised.index / PART_REGISTERS);
        let ranges = self.0.chunk_by(move |left, right| part_of(left) == part_of(right));
        ranges.map(move |some| (part_of(&some[0]), Self(some.to_vec())))
    }

    pub(super) fn apply_all(value: Option<&[u8]>, all: &[&Self]) -> Option<Bytes> {
        let mut registers = read(value)?;
        for &Raised { index, number, .. } in all.iter().flat_map(|some| &some.0) {
            let register = registers.get_mut(usize::from(index))?;
            *register = number.max(*register);
        }
        let result = HyperLogLog::of_registers(registers.first_chunk()?, SPARSE_BYTES_MAX);
        Some(Bytes::from_slice(result.as_bytes()))
    }

    /// Each register is one number: the gap before it, a flag, and six bits. Any repeats follow.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, self.0.len() as u64);
        let mut next = 0;
        for &Raised { index, number, repeats } in &self.0 {
            let flag = if repeats > 0 { HAS_REPEATS } else { 0 };
            put_number(out, u64::from(index - next) << 7 | flag | u64::from(number));
            if repeats > 0 {
                put_number(out, repeats);
            }
            next = index + 1;
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let mut raised = Vec::new();
        let mut next = 0;
        for _ in 0..reader.number()? {
            let packed = reader.number()?;
            let index = Some(next + (packed >> 7)).filter(|index| *index < REGISTERS as u64)?;
            let repeats = if packed & HAS_REPEATS == 0 { 0 } else { reader.number()? };
            raised.push(Raised {
                index: index as u16,
                number: packed as u8 & REGISTER_MAX,
                repeats,
            });
            next = index + 1;
        }
        Some(Self(raised))
    }
}

fn read(value: Option<&[u8]>) -> Option<Vec<u8>> {
    match value {
        Some(value) => View::of(value).and_then(View::registers).ok(),
        None => Some(vec![0; REGISTERS]),
    }
}
