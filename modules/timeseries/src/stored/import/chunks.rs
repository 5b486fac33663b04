//! [`ForeignChunk`]: the samples in a chunk of RedisTimeSeries.

use ferrokit_module::Result;
use ferrokit_module::types::DumpError;

use super::Number::{self, Integer};
use super::check;
use crate::chunk::BitReader;
use crate::options::Encoding;
use crate::sample::Sample;

/// The bits of a change of the interval, by the number of ones before it.
const CHANGE_BITS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];

pub(super) struct ForeignChunk<'a> {
    bits: BitReader<'a>,
    /// The bits that the samples take.
    len: usize,
    samples_left: u64,
    /// `None` for an uncompressed chunk.
    gorilla: Option<Gorilla>,
}

/// The decoder of a compressed chunk.
#[derive(Default)]
struct Gorilla {
    /// The last sample that was decoded. The header has the first one.
    timestamp: u64,
    value: u64,
    is_begun: bool,
    interval: u64,
    /// Which bits of a value the last XOR has changed.
    window_bits: u32,
    window_shift: u32,
    /// The timestamp and the value at which the header says that the chunk ends.
    end: (u64, u64),
}

impl<'a> ForeignChunk<'a> {
    /// The numbers before the bytes of a chunk.
    pub(super) fn header_len(encoding: Encoding) -> usize {
        match encoding {
            Encoding::Compressed => 10,
            Encoding::Uncompressed => 3,
        }
    }

    pub(super) fn new(encoding: Encoding, header: &[Number], bytes: &'a [u8]) -> Result<Self> {
        let integer = |number: &Number| if let Integer(it) = number { Some(*it) } else { None };
        let header: Option<Vec<u64>> = header.iter().map(integer).collect();
        let (count, len, gorilla) = match (encoding, header.as_deref()) {
            (Encoding::Uncompressed, Some(&[_, count, _])) => {
                (count, count.saturating_mul(128), None)
            }
            (
                Encoding::Compressed,
                Some(&[_, count, len, value, timestamp, end, _, end_value, _, _]),
            ) => (count, len, Some(Gorilla::new(timestamp, value, (end, end_value)))),
            _ => return Err(DumpError::Format.into()),
        };
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        check(len.div_ceil(8) <= bytes.len())?;
        Ok(Self { bits: BitReader::new(bytes), len, samples_left: count, gorilla })
    }

    /// Fails if the codes and the header disagree.
    pub(super) fn take_sample(&mut self) -> Result<Option<Sample>> {
        if self.samples_left == 0 {
            let gorilla = self.gorilla.as_ref().filter(|it| it.is_begun);
            check(gorilla.is_none_or(|it| (it.timestamp, it.value) == it.end))?;
            return check(self.bits.position() == self.len).map(|()| None);
        }
        self.samples_left -= 1;
        let (timestamp, value) = match &mut self.gorilla {
            Some(gorilla) => gorilla.take(&mut self.bits)?,
            None => (self.bits.take(64), self.bits.take(64)),
        };
        check(self.bits.position() <= self.len)?;
        Ok(Some(Sample::new(timestamp, f64::from_bits(value))))
    }
}

impl Gorilla {
    fn new(timestamp: u64, value: u64, end: (u64, u64)) -> Self {
        Self { timestamp, value, end, ..Self::default() }
    }

    fn take(&mut self, bits: &mut BitReader<'_>) -> Result<(u64, u64)> {
        if std::mem::replace(&mut self.is_begun, true) {
            self.interval = self.interval.wrapping_add_signed(take_change(bits));
            self.timestamp = self.timestamp.wrapping_add(self.interval);
            self.value ^= self.take_xor(bits)?;
        }
        Ok((self.timestamp, self.value))
    }

    fn take_xor(&mut self, bits: &mut BitReader<'_>) -> Result<u64> {
        if bits.take(1) == 0 {
            return Ok(0);
        }
        if bits.take(1) == 1 {
            let leading_zeros = bits.take(5) as u32;
            self.window_bits = bits.take(6) as u32 + 1;
            let shift = u64::BITS.checked_sub(leading_zeros + self.window_bits);
            self.window_shift = shift.ok_or(DumpError::Format)?;
        }
        Ok(bits.take(self.window_bits) << self.window_shift)
    }
}

/// Takes the change of the interval, which is in two's complement.
fn take_change(bits: &mut BitReader<'_>) -> i64 {
    let mut ones = 0;
    while ones + 1 < CHANGE_BITS.len() && bits.take(1) == 1 {
        ones += 1;
    }
    if ones == 0 {
        return 0;
    }
    let unused_bits = u64::BITS - CHANGE_BITS[ones];
    (bits.take(CHANGE_BITS[ones]) << unused_bits).cast_signed() >> unused_bits
}
