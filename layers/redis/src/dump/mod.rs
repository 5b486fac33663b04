//! The payloads of DUMP and RESTORE, in the format of Redis.
//!
//! A payload is a value as in an RDB file, then a footer of ten bytes:
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the type and its encoding: 0 is a string; `type_bytes.rs` lists the others |
//! | n | the value |
//! | 2 | the version of the format, little-endian |
//! | 8 | the checksum of all that precedes it, little-endian: [`crc64()`] |
//!
//! A length begins with a byte whose two highest bits say what follows:
//!
//! | bits | length |
//! |---|---|
//! | `00` | the other 6 bits |
//! | `01` | the other 6 bits and the next byte, big-endian |
//! | `10` | all bits after it zero: the next 4 bytes; the lowest bit set: the next 8; big-endian |
//! | `11` | none: the value is encoded in the way the other bits say |
//!
//! A string is its length and its bytes, or it is encoded: as an integer of 1, 2 or 4 bytes (ways
//! 0, 1, 2; little-endian), or compressed (way 3: the compressed length, the uncompressed length,
//! [`lzf`] data). Payloads come from clients, so no memory is allocated for a length that exceeds
//! the given bytes.

pub(crate) mod array;
pub(crate) mod budget;
mod contents;
pub(crate) mod elements;
pub(crate) mod expiring_fields;
pub(crate) mod filling;
pub mod functions;
mod listpack;
pub mod lzf;
pub(crate) mod module;
mod packed;
pub(crate) mod source;
pub(crate) mod stream;
#[cfg(test)]
mod tests;
pub(crate) mod type_bytes;
mod values;

use ferrokit_protocol::integer::parse_integer;
use ferrokit_protocol::refusal::Refusal;

pub(crate) use self::budget::Budget;
pub use self::budget::contents_bytes_max;
pub(crate) use self::contents::contents_of;
pub use self::contents::{Contents, Strings};
pub use self::module::{PayloadReader, PayloadWriter};
use self::source::Source;
use self::type_bytes::STRING;
pub(crate) use self::values::{Payload, plain_payload, write_stream};
pub use self::values::{read, write};
pub use crate::algorithms::crc64::crc64;

/// The version that is written, unless a value needs a later one. Redis and Valkey both read it.
pub const VERSION: u16 = 11;
/// The latest version of Redis that can be read: that of Redis 8.8.
pub(crate) const REDIS_VERSION_MAX: u16 = 14;
/// The version and the checksum.
pub(crate) const FOOTER_BYTES: usize = 10;
const ENCODED: u8 = 0b1100_0000;
/// Strings longer than this are compressed.
const UNCOMPRESSED_MAX: usize = 20;
const COMPRESSED_ELEMENT_BYTES_MIN: usize = 128;
/// The longest text of an integer that may be encoded as one.
const INTEGER_TEXT_MAX: usize = 11;

/// Counts the bytes of a payload that are parsed. An element costs as much as 32 more.
type Pacer = ferrokit_primitives::pace::Pacer<{ 32 << 10 }, 32>;

/// Whose format a payload or a file has. Redis and Valkey agree up to [`VERSION`], and give different
/// meanings to the types that each has added since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// The format of Redis.
    Redis,
    /// The format of Valkey 9.
    Valkey,
}

impl Dialect {
    /// The first version whose hashes can have field expiries.
    pub const fn version_with_field_expiries(self) -> u16 {
        match self {
            Self::Redis => 12,
            Self::Valkey => 80,
        }
    }

    /// The dialect of a version. `None` if that version cannot be read.
    pub(crate) fn of_version(version: u16) -> Option<Self> {
        if version <= REDIS_VERSION_MAX {
            return Some(Self::Redis);
        }
        (version == Self::Valkey.version_with_field_expiries()).then_some(Self::Valkey)
    }
}

/// Why a payload is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.text())]
pub enum DumpError {
    /// The payload has a later version, or is damaged.
    VersionOrChecksum,
    /// The payload is malformed, or holds a type that is not supported.
    Format,
}

impl DumpError {
    /// The text that a client gets.
    pub const fn text(self) -> &'static str {
        match self {
            Self::VersionOrChecksum => "ERR DUMP payload version or checksum are wrong",
            Self::Format => "ERR Bad data format",
        }
    }
}

impl From<DumpError> for Refusal {
    fn from(error: DumpError) -> Self {
        Self::text(error.text())
    }
}

/// How a string is written, if that makes it shorter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    Lzf,
}

impl Compression {
    /// Short elements rarely shrink enough to pay for the setup of the compressor.
    pub(crate) fn of_element(element: &[u8]) -> Self {
        if element.len() >= COMPRESSED_ELEMENT_BYTES_MIN { Self::Lzf } else { Self::None }
    }
}

/// The payload of a string.
pub fn write_string(value: &[u8], compresses: bool) -> Vec<u8> {
    let mut payload = vec![STRING];
    let compression = if compresses { Compression::Lzf } else { Compression::None };
    push_string(&mut payload, value, compression);
    finish(payload)
}

/// Adds the footer.
fn finish(payload: Vec<u8>) -> Vec<u8> {
    finish_as(VERSION, payload)
}

fn finish_as(version: u16, mut payload: Vec<u8>) -> Vec<u8> {
    payload.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64(&payload);
    payload.extend_from_slice(&checksum.to_le_bytes());
    payload
}

pub(crate) fn push_string(out: &mut Vec<u8>, value: &[u8], compression: Compression) {
    if value.len() <= INTEGER_TEXT_MAX
        && let Some(number) = parse_integer(value).and_then(|number| i32::try_from(number).ok())
    {
        return push_encoded_integer(out, number);
    }
    if compression == Compression::Lzf
        && value.len() > UNCOMPRESSED_MAX
        && let Some(compressed) = lzf::compress(value, value.len() - 4)
    {
        out.push(ENCODED | 3);
        push_len(out, compressed.len());
        push_len(out, value.len());
        out.extend_from_slice(&compressed);
        return;
    }
    push_len(out, value.len());
    out.extend_from_slice(value);
}

fn push_encoded_integer(out: &mut Vec<u8>, number: i32) {
    if let Ok(number) = i8::try_from(number) {
        out.push(ENCODED);
        out.extend_from_slice(&number.to_le_bytes());
    } else if let Ok(number) = i16::try_from(number) {
        out.push(ENCODED | 1);
        out.extend_from_slice(&number.to_le_bytes());
    } else {
        out.push(ENCODED | 2);
        out.extend_from_slice(&number.to_le_bytes());
    }
}

pub(crate) fn push_len(out: &mut Vec<u8>, len: usize) {
    push_number(out, len as u64);
}

/// Appends a number in the form of a length.
pub(crate) fn push_number(out: &mut Vec<u8>, number: u64) {
    if number < 1 << 6 {
        out.push(number as u8);
    } else if number < 1 << 14 {
        out.extend_from_slice(&(number as u16 | 1 << 14).to_be_bytes());
    } else if let Ok(number) = u32::try_from(number) {
        out.push(0x80);
        out.extend_from_slice(&number.to_be_bytes());
    } else {
        out.push(0x81);
        out.extend_from_slice(&number.to_be_bytes());
    }
}

/// Parses the payload of a string of at most `bytes_max` bytes.
///
/// # Errors
/// Any [`DumpError`].
pub fn read_string(payload: &[u8], bytes_max: usize) -> Result<Vec<u8>, DumpError> {
    let body = verify(payload)?;
    let (&kind, rest) = body.split_first().ok_or(DumpError::Format)?;
    if kind == STRING { Input(rest).string(bytes_max) } else { Err(DumpError::Format) }
}

/// The value in a payload, whose footer is not checked.
pub fn without_footer(payload: &[u8]) -> &[u8] {
    &payload[..payload.len().saturating_sub(FOOTER_BYTES)]
}

/// The version that the footer of a payload names. `None` if it is too short to have a footer.
pub fn version_of(payload: &[u8]) -> Option<u16> {
    let [low, high, ..] = *payload.last_chunk::<FOOTER_BYTES>()?;
    Some(u16::from_le_bytes([low, high]))
}

/// The content before the footer, if version and checksum are right.
fn verify(payload: &[u8]) -> Result<&[u8], DumpError> {
    verify_with_dialect(payload).map(|(body, _)| body)
}

fn verify_with_dialect(payload: &[u8]) -> Result<(&[u8], Dialect), DumpError> {
    let wrong = DumpError::VersionOrChecksum;
    let (checked, checksum) = payload.split_last_chunk().ok_or(wrong)?;
    let (body, version) = checked.split_last_chunk().ok_or(wrong)?;
    let dialect = Dialect::of_version(u16::from_le_bytes(*version)).ok_or(wrong)?;
    if crc64(checked) != u64::from_le_bytes(*checksum) {
        return Err(wrong);
    }
    Ok((body, dialect))
}

/// Refuses the payload unless a rule of the format holds.
pub(crate) fn require(holds: bool) -> Result<(), DumpError> {
    if holds { Ok(()) } else { Err(DumpError::Format) }
}

/// The bytes that are not parsed yet.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], DumpError> {
        self.0.split_off(..len).ok_or(DumpError::Format)
    }
}

impl Source for Input<'_> {
    #[inline]
    fn lend(&mut self, len: usize) -> Result<&[u8], DumpError> {
        self.take(len)
    }
}
