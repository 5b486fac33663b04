//! A blocked bloom filter (Putze, Sanders, Singler: "Cache-, Hash- and Space-Efficient Bloom
//! Filters", WEA 2007). All bits of a key are in one cache line, which makes it the fastest filter.

use super::Hashes;
use crate::memory::raw::prefetch;
use crate::records::encoding::Malformed;

const LINE_BYTES: usize = 64;
const LINE_BITS: u32 = (LINE_BYTES * 8) as u32;

/// A cache line. Bit `n` of the stored line is bit `n % 64` of word `n / 64`.
#[derive(Debug, Clone, Copy)]
#[repr(align(64))]
struct Line([u64; LINE_BYTES / 8]);

/// The bit positions of a hash in its line.
#[inline]
fn probes(hash: u64, count: u8) -> impl Iterator<Item = u32> {
    // Double hashing within the line; the step is odd, so that it visits every position.
    let step = (hash >> 17) as u32 | 1;
    let mut position = hash as u32;
    (0..count).map(move |_| {
        position = position.wrapping_add(step).rotate_left(5);
        position % LINE_BITS
    })
}

#[inline]
fn line_of(hash: u64, lines: usize) -> usize {
    (((hash >> 32) * lines as u64) >> 32) as usize
}

#[expect(clippy::indexing_slicing, reason = "positions within the buffer made here")]
pub(super) fn build(hashes: &Hashes, bits_per_key: f64) -> Vec<u8> {
    let lines = (hashes.len() as f64 * bits_per_key / f64::from(LINE_BITS)) as usize + 1;
    // Fewer probes than in a standard bloom filter, because the lines are not filled evenly.
    let count = (bits_per_key * 0.6).round().clamp(1.0, 30.0) as u8;
    let mut bytes = vec![0; 1 + lines * LINE_BYTES];
    bytes[0] = count;
    for hash in hashes.iter() {
        let start = 1 + line_of(hash, lines) * LINE_BYTES;
        let line = &mut bytes[start..start + LINE_BYTES];
        for bit in probes(hash, count) {
            line[bit as usize / 8] |= 1 << (bit % 8);
        }
    }
    bytes
}

#[derive(Debug)]
pub(crate) struct Bloom {
    probes: u8,
    lines: Box<[Line]>,
}

impl Bloom {
    pub(super) fn parse(probes: u8, bytes: &[u8]) -> Result<Self, Malformed> {
        let (lines, rest) = bytes.as_chunks::<LINE_BYTES>();
        if lines.is_empty() || !rest.is_empty() {
            return Err(Malformed("a filter has an invalid length"));
        }
        let line = |bytes: &[u8; LINE_BYTES]| {
            let mut line = Line([0; 8]);
            let words = bytes.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word));
            line.0.iter_mut().zip(words).for_each(|(to, word)| *to = word);
            line
        };
        Ok(Self { probes, lines: lines.iter().map(line).collect() })
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch(self.lines.as_ptr().wrapping_add(line_of(hash, self.lines.len())));
    }

    #[inline]
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        let Some(Line(words)) = self.lines.get(line_of(hash, self.lines.len())) else {
            return true;
        };
        probes(hash, self.probes)
            .all(|bit| words.get(bit as usize / 64).is_none_or(|word| word >> (bit % 64) & 1 != 0))
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.lines)
    }
}
