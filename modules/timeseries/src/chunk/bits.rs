//! Strings of bits. The lowest bit of a byte comes first.

/// No sample takes more: a change of mode, a time and a value.
const WORDS: usize = 6;

/// The code of one sample, behind the used bits of the byte in which it begins.
pub(crate) struct Code {
    words: [u64; WORDS],
    len: usize,
}

impl Code {
    #[inline]
    pub(super) fn behind(used_bits: usize) -> Self {
        Self { words: [0; WORDS], len: used_bits }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Appends the lowest `count` bits of a number, up to 64.
    #[inline]
    pub(super) fn push(&mut self, bits: u64, count: u32) {
        let shifted = u128::from(bits & mask(count)) << (self.len % 64);
        self.words[self.len / 64] |= shifted as u64;
        self.words[self.len / 64 + 1] |= (shifted >> 64) as u64;
        self.len += count as usize;
    }

    /// Appends `zeros` zeros and a one.
    #[inline]
    pub(super) fn push_unary(&mut self, zeros: u32) {
        self.len += zeros as usize;
        self.push(1, 1);
    }

    /// Shows the bytes that take the place of `first_byte`, whose unused bits are 0, and of those
    /// behind it.
    #[inline]
    pub(crate) fn with_bytes(&self, first_byte: u8, show: impl FnOnce(&[u8])) {
        let mut bytes = self.words.map(u64::to_le_bytes);
        bytes[0][0] |= first_byte;
        show(&bytes.as_flattened()[..self.len.div_ceil(8)]);
    }
}

/// Reads bits. Behind the end it finds zeros.
pub(crate) struct BitReader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> BitReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    pub(crate) fn position(&self) -> usize {
        self.position
    }

    /// At least the next 120 bits.
    #[inline]
    fn peek(&self) -> u128 {
        let rest = self.bytes.get(self.position / 8..).unwrap_or_default();
        let window = rest.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [0; 16];
            padded[..rest.len()].copy_from_slice(rest);
            padded
        });
        u128::from_le_bytes(window) >> (self.position % 8)
    }

    /// Takes up to 64 bits.
    #[inline]
    pub(crate) fn take(&mut self, count: u32) -> u64 {
        let bits = self.peek() as u64 & mask(count);
        self.position += count as usize;
        bits
    }

    /// Takes zeros and a one, and returns the number of zeros. Above 64 it may be wrong.
    #[inline]
    pub(super) fn take_unary(&mut self) -> u32 {
        let zeros = self.peek().trailing_zeros();
        self.position += zeros as usize + 1;
        zeros
    }
}

#[inline]
fn mask(count: u32) -> u64 {
    u64::MAX.checked_shr(64 - count).unwrap_or(0)
}
