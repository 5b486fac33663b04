//! The slot of a key, and [`SlotSet`].

use std::fmt;
use std::ops::{BitAnd, BitOr, RangeInclusive, Sub};

/// The number of slots.
pub const SLOTS: usize = 16_384;
const WORDS: usize = SLOTS / 64;
/// That of CRC-16/XMODEM.
const POLYNOMIAL: u16 = 0x1021;

/// A number below [`SLOTS`].
pub type Slot = u16;

/// Table `n` has the checksum of each byte that `n` zeros follow. So the lookups for eight bytes do
/// not wait for each other.
static CHECKSUMS: [[u16; 256]; 8] = checksums();

const fn checksums() -> [[u16; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut sum = (byte as u16) << 8;
        let mut bits = 0;
        while bits < 64 {
            sum = (sum << 1) ^ ((sum >> 15) * POLYNOMIAL);
            tables[bits / 8][byte] = sum;
            bits += 1;
        }
        byte += 1;
    }
    tables
}

#[inline]
fn checksum(bytes: &[u8]) -> u16 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut sum = 0_u16;
    for word in words {
        let word = (u64::from_be_bytes(*word) ^ (u64::from(sum) << 48)).to_le_bytes();
        sum = CHECKSUMS.iter().zip(word).fold(0, |sum, (table, it)| sum ^ table[usize::from(it)]);
    }
    rest.iter()
        .fold(sum, |sum, byte| (sum << 8) ^ CHECKSUMS[0][usize::from((sum >> 8) as u8 ^ byte)])
}

/// The slot of a key. If there is something between its first `{` and the next `}`, only that counts.
#[inline]
pub fn slot_of(key: &[u8]) -> Slot {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        let len = rest.iter().position(|byte| *byte == b'}')?;
        (len > 0).then(|| &rest[..len])
    });
    checksum(tag.unwrap_or(key)) % SLOTS as Slot
}

/// A set of slots.
#[derive(Clone, PartialEq, Eq)]
pub struct SlotSet(Box<[u64; WORDS]>);

impl SlotSet {
    /// Every slot.
    pub fn all() -> Self {
        Self(Box::new([u64::MAX; WORDS]))
    }

    /// The slots between each two of these bounds. Numbers that are no slots are left out.
    pub fn from_bounds(bounds: &[u32]) -> Self {
        let mut set = Self::default();
        for &[first, last] in bounds.as_chunks().0 {
            let mut first = first as usize;
            let last = (last as usize).min(SLOTS - 1);
            while first <= last {
                let last_in_word = last.min(first | 63);
                set.0[first / 64] |= u64::MAX >> (63 - (last_in_word - first)) << (first % 64);
                first = last_in_word + 1;
            }
        }
        set
    }

    /// Reads what [`Display`](fmt::Display) writes.
    pub fn parse(text: &str) -> Option<Self> {
        let slot = |digits: &str| digits.parse::<u32>().ok().filter(|it| (*it as usize) < SLOTS);
        let mut bounds = Vec::new();
        for range in text.split_ascii_whitespace() {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let first = slot(first).filter(|first| bounds.last().is_none_or(|it| it < first))?;
            bounds.extend([first, slot(last).filter(|last| *last >= first)?]);
        }
        Some(Self::from_bounds(&bounds))
    }

    /// The first and the last slot of each range.
    pub fn bounds(&self) -> Vec<u32> {
        self.ranges().into_iter().flat_map(|it| [*it.start(), *it.end()]).map(u32::from).collect()
    }

    /// The longest ranges, in rising order.
    pub fn ranges(&self) -> Vec<RangeInclusive<Slot>> {
        let mut ranges: Vec<RangeInclusive<Slot>> = Vec::new();
        for (base, mut word) in (0..).step_by(64).zip(self.0.iter().copied()) {
            while word != 0 {
                let start = word.trailing_zeros();
                let end = start + (word >> start).trailing_ones();
                word &= u64::MAX.unbounded_shl(end);
                let first = base + start as Slot;
                let last = base + end as Slot - 1;
                match ranges.last_mut().filter(|before| before.end() + 1 == first) {
                    Some(before) => *before = *before.start()..=last,
                    None => ranges.push(first..=last),
                }
            }
        }
        ranges
    }

    /// The slots in rising order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> + '_ {
        let words = (0..).step_by(64).zip(self.0.iter()).filter(|(_, word)| **word != 0);
        words.flat_map(|(first, _)| first..first + 64).filter(|slot| self.contains(*slot))
    }

    /// Whether it has a slot.
    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        (self.0[usize::from(slot) / 64 % WORDS] >> (slot % 64)) & 1 == 1
    }

    /// Adds a slot. Returns whether it is new.
    pub fn insert(&mut self, slot: Slot) -> bool {
        let is_new = !self.contains(slot);
        self.0[usize::from(slot) / 64 % WORDS] |= 1 << (slot % 64);
        is_new
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Whether it has no slot.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The lowest slot.
    pub fn first(&self) -> Option<Slot> {
        self.iter().next()
    }

    fn combine(&self, other: &Self, combine: fn(u64, u64) -> u64) -> Self {
        Self(Box::new(std::array::from_fn(|index| combine(self.0[index], other.0[index]))))
    }
}

impl Default for SlotSet {
    fn default() -> Self {
        Self(Box::new([0; WORDS]))
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = Self::default();
        slots.into_iter().for_each(|slot| _ = set.insert(slot));
        set
    }
}

impl BitOr for &SlotSet {
    type Output = SlotSet;

    fn bitor(self, other: Self) -> SlotSet {
        self.combine(other, |own, other| own | other)
    }
}

impl BitAnd for &SlotSet {
    type Output = SlotSet;

    fn bitand(self, other: Self) -> SlotSet {
        self.combine(other, |own, other| own & other)
    }
}

impl Sub for &SlotSet {
    type Output = SlotSet;

    fn sub(self, other: Self) -> SlotSet {
        self.combine(other, |own, other| own & !other)
    }
}

/// As in CLUSTER NODES: `0-5 7`.
impl fmt::Display for SlotSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |range: RangeInclusive<Slot>| match range.into_inner() {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        };
        out.write_str(&self.ranges().into_iter().map(shown).collect::<Vec<_>>().join(" "))
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "[{self}]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_slots_that_they_have_in_redis() {
        assert_eq!(checksum(b"123456789"), 0x31C3);
        assert_eq!([b"foo".as_slice(), b"somekey", b""].map(slot_of), [12182, 11058, 0]);
        for (key, counted) in [
            ("{user}.following", "user"),
            ("a{b}{c}", "b"),
            ("a{{b}}", "{b"),
            ("a{}{b}", "a{}{b}"),
            ("a}b{c", "a}b{c"),
        ] {
            assert_eq!(slot_of(key.as_bytes()), checksum(counted.as_bytes()) % 16_384, "{key}");
        }
    }

    #[test]
    fn the_tables_give_the_checksum_of_the_definition() {
        let bytes: Vec<u8> = (0..40_u8).map(|it| it.wrapping_mul(97)).collect();
        let mut sum = 0_u16;
        for (len, byte) in (1..).zip(&bytes) {
            sum ^= u16::from(*byte) << 8;
            sum = (0..8).fold(sum, |sum, _| (sum << 1) ^ ((sum >> 15) * POLYNOMIAL));
            assert_eq!(checksum(&bytes[..len]), sum);
        }
    }

    #[test]
    fn ranges_may_begin_and_end_anywhere_in_a_word() {
        let edges = [0, 1, 62, 63, 64, 65, 127, 128, 200];
        for (first, last) in edges.iter().flat_map(|first| edges.map(|last| (*first, last))) {
            let set = SlotSet::from_bounds(&[first.into(), last.into()]);
            assert!(set.iter().eq(first..=last), "{first} {last}");
            assert_eq!(set.ranges(), Vec::from_iter((first <= last).then_some(first..=last)));
        }
    }

    #[test]
    fn a_set_is_its_ranges() {
        let set = SlotSet::from_bounds(&[0, 64, 65, 70, 99, 99, 16_380, u32::MAX]);
        assert_eq!(set.to_string(), "0-70 99 16380-16383");
        assert_eq!(SlotSet::from_bounds(&set.bounds()), set);
        assert_eq!((&SlotSet::all() - &set).len(), SLOTS - 76);
    }
}
