//! Numbers and strings as bytes. A *number* is LEB128.

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_primitives::leb128;
pub(crate) use ferrokit_primitives::leb128::{push as put_number, push_bytes as put_bytes};
use ferrokit_redis::Refusal;

/// The error for bytes that cannot be decoded.
pub(crate) fn damaged(what: &str) -> Refusal {
    Error::new(ErrorKind::Corruption, "regions", format!("{what} is damaged")).into()
}

/// Two numbers: the halves of the zigzag form, which has the sign in its lowest bit.
pub(super) fn put_signed(out: &mut Vec<u8>, signed: i128) {
    let zigzag = (signed << 1 ^ signed >> 127).cast_unsigned();
    put_number(out, zigzag as u64);
    put_number(out, (zigzag >> 64) as u64);
}

/// The bytes that are left. Each method returns `None` if they are damaged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// Eight bytes, little-endian.
    pub(crate) fn word(&mut self) -> Option<u64> {
        self.0.split_off(..8)?.first_chunk().copied().map(u64::from_le_bytes)
    }

    pub(crate) fn number(&mut self) -> Option<u64> {
        leb128::take(&mut self.0)
    }

    pub(super) fn signed(&mut self) -> Option<i128> {
        let low = u128::from(self.number()?);
        let zigzag = u128::from(self.number()?) << 64 | low;
        Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        leb128::take_bytes(&mut self.0)
    }
}
