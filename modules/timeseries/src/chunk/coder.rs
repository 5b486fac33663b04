//! [`Coder`]: turns one sample after the other into bits, and back.
//!
//! A time is stored as the change of the interval, as in Gorilla. Most values were decimals before
//! they became doubles, and their XOR is noise. So a value is stored as the difference of two
//! integers if a power of ten turns it into one without loss, as in ALP. Others are stored by XOR.

use super::bits::{BitReader, Code};
use super::numbers::{Adaptive, push_xor, take_xor, unzigzag, zigzag};
use crate::fields::{Fields, Put};
use crate::options::Encoding;
use crate::sample::{Sample, TIMESTAMP_MAX};

/// A mode is an index of this table, which is a number of decimal places, or [`XOR`].
const POWERS: [f64; 15] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];
const XOR: u8 = 15;
const MODE_BITS: u32 = 4;
/// In the place of a time, this says that a mode comes first.
const NEW_MODE: u64 = 1;
/// Many arbitrary doubles are decimals with more digits, by chance. They would only change the mode.
const FRACTION_DIGITS_MAX: u64 = 10_u64.pow(13);

/// What the code of the next sample depends on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Coder {
    /// The timestamp of the first sample.
    pub(crate) start: u64,
    interval: u64,
    /// The timestamp of the last sample.
    pub(crate) end: u64,
    value_bits: u64,
    pub(crate) count: u16,
    bits: u16,
    mode: u8,
    times: Adaptive,
    values: Adaptive,
}

impl Coder {
    pub(crate) const BYTES: usize = 39;

    /// The bytes of all codes so far.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::from(self.bits).div_ceil(8)
    }

    /// The index of the byte in which the next code begins.
    #[inline]
    pub(crate) fn next_byte(&self) -> usize {
        usize::from(self.bits) / 8
    }

    /// Whether a buffer has only zeros behind the codes so far.
    pub(crate) fn is_followed_by_zeros(&self, buffer: &[u8]) -> bool {
        match buffer.get(self.next_byte()..) {
            Some([first, rest @ ..]) => {
                first >> (self.bits % 8) == 0 && rest.iter().all(|byte| *byte == 0)
            }
            rest => rest.is_some(),
        }
    }

    /// Encodes a sample that is later than all before.
    #[inline]
    pub(crate) fn encode(&mut self, sample: Sample, encoding: Encoding) -> Code {
        if self.count == 0 {
            self.start = sample.timestamp;
            self.end = sample.timestamp;
        }
        let used_bits = usize::from(self.bits) % 8;
        let mut code = Code::behind(used_bits);
        if encoding == Encoding::Uncompressed {
            code.push(sample.timestamp, 64);
            code.push(sample.value.to_bits(), 64);
        } else {
            self.compress(sample, &mut code);
        }
        self.advance(sample, code.len() - used_bits);
        code
    }

    #[inline]
    fn compress(&mut self, sample: Sample, code: &mut Code) {
        let mode = self.mode_for(sample.value);
        if mode != self.mode {
            self.times.push(NEW_MODE, code);
            code.push(mode.into(), MODE_BITS);
            self.mode = mode;
        }
        let interval = sample.timestamp.wrapping_sub(self.end);
        let change = zigzag(interval.wrapping_sub(self.interval).cast_signed());
        self.times.push(change.wrapping_add(u64::from(change >= NEW_MODE)), code);
        match POWERS.get(usize::from(mode)) {
            Some(power) => {
                let previous = scaled(f64::from_bits(self.value_bits), *power);
                let difference = scaled(sample.value, *power).wrapping_sub(previous);
                self.values.push(zigzag(difference), code);
            }
            None => push_xor(sample.value.to_bits() ^ self.value_bits, code),
        }
    }

    #[inline]
    fn mode_for(&self, value: f64) -> u8 {
        if value.to_bits() == self.value_bits && self.mode == XOR || fits(value, self.mode) {
            return self.mode;
        }
        (0..XOR).find(|places| fits(value, *places)).unwrap_or(XOR)
    }

    #[inline]
    fn advance(&mut self, sample: Sample, bits: usize) {
        self.interval = sample.timestamp.wrapping_sub(self.end);
        self.end = sample.timestamp;
        self.value_bits = sample.value.to_bits();
        self.count = self.count.saturating_add(1);
        self.bits = self.bits.saturating_add(bits as u16);
    }

    /// Appends the `count` samples in `bytes`, and returns the coder that has written them. `None` if
    /// they are damaged.
    pub(super) fn decode(
        start: u64,
        count: u16,
        encoding: Encoding,
        bytes: &[u8],
        samples: &mut Vec<Sample>,
    ) -> Option<Self> {
        let mut coder = Self { start, end: start, ..Self::default() };
        let mut bits = BitReader::new(bytes);
        for index in 0..count {
            let position = bits.position();
            let sample = match encoding {
                Encoding::Compressed => coder.decompress(&mut bits)?,
                Encoding::Uncompressed => Sample::new(bits.take(64), f64::from_bits(bits.take(64))),
            };
            let is_in_order =
                if index == 0 { sample.timestamp == start } else { sample.timestamp > coder.end };
            if !is_in_order || sample.timestamp > TIMESTAMP_MAX || bits.position() > 8 * bytes.len()
            {
                return None;
            }
            coder.advance(sample, bits.position() - position);
            samples.push(sample);
        }
        Some(coder)
    }

    #[inline]
    fn decompress(&mut self, bits: &mut BitReader<'_>) -> Option<Sample> {
        let mut time = self.times.take(bits)?;
        if time == NEW_MODE {
            self.mode = bits.take(MODE_BITS) as u8;
            time = self.times.take(bits)?;
        }
        let interval = self.interval.wrapping_add_signed(unzigzag(time.saturating_sub(1)));
        let value = match POWERS.get(usize::from(self.mode)) {
            Some(power) => {
                let previous = scaled(f64::from_bits(self.value_bits), *power);
                previous.wrapping_add(unzigzag(self.values.take(bits)?)) as f64 / power
            }
            None => f64::from_bits(self.value_bits ^ take_xor(bits)?),
        };
        Some(Sample::new(self.end.wrapping_add(interval), value))
    }

    #[inline]
    pub(crate) fn take(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self {
            start: fields.u64()?,
            interval: fields.u64()?,
            mode: fields.u8()?,
            times: Adaptive(fields.u8()?),
            values: Adaptive(fields.u8()?),
            count: fields.u16()?,
            bits: fields.u16()?,
            end: fields.u64()?,
            value_bits: fields.u64()?,
        })
    }

    #[inline]
    pub(crate) fn put(&self, out: &mut impl Put) {
        out.put_u64(self.start);
        out.put_u64(self.interval);
        out.put(&[self.mode, self.times.0, self.values.0]);
        out.put(&self.count.to_le_bytes());
        out.put(&self.bits.to_le_bytes());
        out.put_u64(self.end);
        out.put_u64(self.value_bits);
    }
}

/// The nearest integer to `value * power`, saturating. It is 0 for NaN.
#[inline]
fn scaled(value: f64, power: f64) -> i64 {
    (value * power + 0.5_f64.copysign(value)) as i64
}

/// Whether a value is a decimal with so many places.
#[inline]
fn fits(value: f64, places: u8) -> bool {
    POWERS.get(usize::from(places)).is_some_and(|power| {
        let digits = scaled(value, *power);
        let limit = if places == 0 { 1 << f64::MANTISSA_DIGITS } else { FRACTION_DIGITS_MAX };
        digits.unsigned_abs() < limit && (digits as f64 / power).to_bits() == value.to_bits()
    })
}
