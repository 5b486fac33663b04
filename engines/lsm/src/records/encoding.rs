//! Little-endian and varint encoding. All bytes that come from a device are read by [`Reader`],
//! which checks every length.

use ferrokit_engine::UnixMillis;

/// Appends `value` in LEB128.
pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Bytes of `value` in LEB128.
pub(crate) fn varint_len(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

/// Appends a length and the bytes.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends an expiry; 0 stands for none.
pub(crate) fn put_expiry(out: &mut Vec<u8>, expire_at: Option<UnixMillis>) {
    // An expiry of 0 ms is stored as 1 ms: both are in the past.
    out.extend_from_slice(&expire_at.map_or(0, |at| at.0.max(1)).to_le_bytes());
}

/// The bytes end too early or make no sense. The caller turns this into a corruption error with
/// file and offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed(pub(crate) &'static str);

type Decoded<T> = Result<T, Malformed>;

/// Reads encoded fields from the front of a slice.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    #[inline]
    pub(crate) fn remaining(&self) -> usize {
        self.rest.len()
    }

    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> Decoded<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(Malformed("ends too early"))?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| Malformed("ends too early"))
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Decoded<u8> {
        Ok(u8::from_le_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Decoded<u32> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Decoded<u64> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Decoded<u64> {
        match self.rest {
            [byte, rest @ ..] if *byte < 0x80 => {
                self.rest = rest;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    /// Decodes a varint of two bytes or more. Up to eight bytes are decoded at once: the first one
    /// without its high bit is the last.
    #[inline]
    fn long_varint(&mut self) -> Decoded<u64> {
        const HIGH_BITS: u64 = u64::from_le_bytes([0x80; 8]);
        let Some(word) = self.rest.first_chunk().map(|word| u64::from_le_bytes(*word)) else {
            return self.any_varint();
        };
        let ends = !word & HIGH_BITS;
        if ends == 0 {
            return self.any_varint();
        }
        // Keeps the bits up to the end, and joins groups of 7, 14 and 28 bits.
        let bits = word & (ends ^ ends.wrapping_sub(1)) & !HIGH_BITS;
        let bits = (bits & 0x007f_007f_007f_007f) | ((bits & 0x7f00_7f00_7f00_7f00) >> 1);
        let bits = (bits & 0x0000_3fff_0000_3fff) | ((bits & 0x3fff_0000_3fff_0000) >> 2);
        let value = (bits & 0x0fff_ffff) | ((bits & 0x0fff_ffff_0000_0000) >> 4);
        self.rest = self.rest.get(ends.trailing_zeros() as usize / 8 + 1..).unwrap_or_default();
        Ok(value)
    }

    #[cold]
    fn any_varint(&mut self) -> Decoded<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(Malformed("number beyond 64 bits"));
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(Malformed("number beyond 64 bits"))
    }

    pub(crate) fn varint_u32(&mut self) -> Decoded<u32> {
        u32::try_from(self.varint()?).map_err(|_| Malformed("number beyond 32 bits"))
    }

    #[inline]
    pub(crate) fn length(&mut self) -> Decoded<usize> {
        usize::try_from(self.varint()?).map_err(|_| Malformed("length beyond memory"))
    }

    /// A length and that many bytes.
    pub(crate) fn bytes(&mut self) -> Decoded<&'a [u8]> {
        let len = self.length()?;
        self.take(len)
    }

    pub(crate) fn expiry(&mut self) -> Decoded<Option<UnixMillis>> {
        Ok(match self.u64()? {
            0 => None,
            at => Some(UnixMillis(at)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_varint_round_trips(value: u64) {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            let mut reader = Reader::new(&out);
            assert_eq!(reader.varint(), Ok(value));
            assert!(reader.is_empty());
            assert!(Reader::new(&out[..out.len() - 1]).varint().is_err());
            // The same if more bytes follow.
            out.extend_from_slice(&[0xff; 9]);
            let mut reader = Reader::new(&out);
            assert_eq!((reader.varint(), reader.remaining()), (Ok(value), 9));
        }

        #[test]
        fn a_short_varint_round_trips(bits in 0..64, value: u64) {
            let value = value >> bits;
            let mut out = Vec::new();
            put_varint(&mut out, value);
            out.extend_from_slice(&[0xff; 9]);
            let mut reader = Reader::new(&out);
            assert_eq!((reader.varint(), reader.remaining()), (Ok(value), 9));
        }
    }

    #[test]
    fn an_endless_varint_is_refused() {
        assert!(Reader::new(&[0xff; 11]).varint().is_err());
    }
}
