//! [`Source`]: lengths and strings, from a payload in memory or from a file.

use ferrokit_protocol::integer::push_integer;

use super::{DumpError, lzf, require};

/// The longest string of a file that is held in memory. Redis packs no more into one.
pub(crate) const STRING_BYTES_MAX: usize = 1 << 30;
/// Bytes that are copied or skipped at a time.
const STEP_BYTES: usize = 64 << 10;

/// A length, or the way in which the value is encoded.
enum Length {
    Bytes(u64),
    Encoded(u8),
}

/// What the first bytes of a string say.
#[derive(Clone, Copy)]
pub(crate) enum StringStart {
    Plain { len: usize },
    Integer(i64),
    Compressed { compressed_len: usize, len: usize },
}

impl StringStart {
    /// Whether the string has more bytes than these. An integer never has.
    pub(crate) fn exceeds(self, bytes_max: usize) -> bool {
        match self {
            Self::Plain { len } | Self::Compressed { len, .. } => len > bytes_max,
            Self::Integer(_) => false,
        }
    }
}

/// The bytes that are not parsed yet. Each method fails with [`DumpError::Format`] at their end.
pub(crate) trait Source {
    /// Takes bytes. Memory is allocated only for those that exist.
    fn lend(&mut self, len: usize) -> Result<&[u8], DumpError>;

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DumpError> {
        self.lend(N)?.try_into().map_err(|_| DumpError::Format)
    }

    fn skip(&mut self, mut len: usize) -> Result<(), DumpError> {
        while len > 0 {
            len -= self.lend(len.min(STEP_BYTES))?.len();
        }
        Ok(())
    }

    /// Takes a number in the form of a length.
    #[inline]
    fn number(&mut self) -> Result<u64, DumpError> {
        match take_length(self)? {
            Length::Bytes(number) => Ok(number),
            Length::Encoded(_) => Err(DumpError::Format),
        }
    }

    #[inline]
    fn len(&mut self) -> Result<usize, DumpError> {
        usize::try_from(self.number()?).map_err(|_| DumpError::Format)
    }

    /// Takes a time in milliseconds.
    fn millis(&mut self) -> Result<u64, DumpError> {
        self.array().map(u64::from_le_bytes)
    }

    fn string(&mut self, bytes_max: usize) -> Result<Vec<u8>, DumpError> {
        let mut string = Vec::new();
        self.append_string(&mut string, bytes_max).map(|()| string)
    }

    #[inline]
    fn append_string(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> Result<(), DumpError> {
        let start = self.string_start()?;
        require(!start.exceeds(bytes_max))?;
        self.append_rest(start, out)
    }

    fn skip_string(&mut self) -> Result<(), DumpError> {
        let start = self.string_start()?;
        self.skip_rest(start)
    }

    #[inline]
    fn string_start(&mut self) -> Result<StringStart, DumpError> {
        Ok(match take_length(self)? {
            Length::Bytes(len) => {
                StringStart::Plain { len: usize::try_from(len).map_err(|_| DumpError::Format)? }
            }
            Length::Encoded(0) => StringStart::Integer(i8::from_le_bytes(self.array()?).into()),
            Length::Encoded(1) => StringStart::Integer(i16::from_le_bytes(self.array()?).into()),
            Length::Encoded(2) => StringStart::Integer(i32::from_le_bytes(self.array()?).into()),
            Length::Encoded(3) => {
                StringStart::Compressed { compressed_len: self.len()?, len: self.len()? }
            }
            Length::Encoded(_) => return Err(DumpError::Format),
        })
    }

    /// Takes the rest of a string whose start was read, and appends the string.
    #[inline]
    fn append_rest(&mut self, start: StringStart, out: &mut Vec<u8>) -> Result<(), DumpError> {
        match start {
            StringStart::Integer(number) => push_integer(out, number),
            StringStart::Plain { mut len } => {
                while len > 0 {
                    let bytes = self.lend(len.min(STEP_BYTES))?;
                    out.extend_from_slice(bytes);
                    len -= bytes.len();
                }
            }
            StringStart::Compressed { compressed_len, len } => {
                // At worst each byte is a run of its own.
                require(compressed_len / 2 <= len)?;
                let compressed = self.lend(compressed_len)?;
                lzf::decompress_into(out, compressed, len).ok_or(DumpError::Format)?;
            }
        }
        Ok(())
    }

    fn skip_rest(&mut self, start: StringStart) -> Result<(), DumpError> {
        match start {
            StringStart::Integer(_) => Ok(()),
            StringStart::Plain { len } => self.skip(len),
            StringStart::Compressed { compressed_len, .. } => self.skip(compressed_len),
        }
    }
}

#[inline]
fn take_length(input: &mut (impl Source + ?Sized)) -> Result<Length, DumpError> {
    let [first] = input.array()?;
    Ok(match (first >> 6, first & 0x3f) {
        (0b00, len) => Length::Bytes(u64::from(len)),
        (0b01, high) => {
            let [low] = input.array()?;
            Length::Bytes(u64::from(u16::from_be_bytes([high, low])))
        }
        (0b10, 0) => Length::Bytes(u64::from(u32::from_be_bytes(input.array()?))),
        (0b10, 1) => Length::Bytes(u64::from_be_bytes(input.array()?)),
        (0b11, way) => Length::Encoded(way),
        _ => return Err(DumpError::Format),
    })
}
