//! The listpack format: its size (4 bytes), a count (2 bytes), the items and an end byte.
//!
//! | first byte of an item | item |
//! |---|---|
//! | `0nnnnnnn` | an integer from 0 to 127 |
//! | `10llllll` | a string with a length of 6 bits |
//! | `110nnnnn` | a signed integer of 13 bits |
//! | `1110llll` | a string with a length of 12 bits |
//! | `0xF0` | a string with a length of 32 bits |
//! | `0xF1` to `0xF4` | a signed integer of 2, 3, 4 or 8 bytes |
//!
//! Each item is followed by its size, for readers that go backwards.

use ferrokit_protocol::integer::parse_integer;

use super::packed::{END, Item, UNKNOWN_COUNT, Visit, take_low_byte, take_signed, take_size};
use super::source::Source;
use super::{DumpError, Input, require};

/// The header and the end byte.
const OVERHEAD_BYTES: usize = 7;

/// Visits all items of a listpack.
pub(super) fn read_listpack(bytes: &[u8], visit: &mut Visit<'_>) -> Result<(), DumpError> {
    let mut reader = ListpackReader::new(bytes)?;
    while reader.rest != [END] {
        visit(reader.item()?)?;
    }
    reader.finish()
}

/// A position in a listpack.
#[derive(Clone)]
pub(super) struct ListpackReader<'a> {
    rest: &'a [u8],
    stated_count: u16,
    count: usize,
}

impl<'a> ListpackReader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self, DumpError> {
        let mut input = Input(bytes);
        require(take_size(&mut input)? == bytes.len())?;
        let stated_count = u16::from_le_bytes(input.array()?);
        Ok(Self { rest: input.0, stated_count, count: 0 })
    }

    /// The number of items that have been read.
    pub(super) fn position(&self) -> usize {
        self.count
    }

    pub(super) fn item(&mut self) -> Result<Item<'a>, DumpError> {
        let mut input = Input(self.rest);
        let item = take_item(&mut input)?;
        for byte in trailer(self.rest.len() - input.0.len()) {
            require(input.array::<1>()? == [byte])?;
        }
        self.rest = input.0;
        self.count += 1;
        Ok(item)
    }

    pub(super) fn integer(&mut self) -> Result<i64, DumpError> {
        match self.item()? {
            Item::Integer(number) => Ok(number),
            Item::Bytes(text) => parse_integer(text).ok_or(DumpError::Format),
        }
    }

    /// Reads an integer that must not be negative.
    pub(super) fn size(&mut self) -> Result<usize, DumpError> {
        usize::try_from(self.integer()?).map_err(|_| DumpError::Format)
    }

    /// Checks that the listpack ends here.
    pub(super) fn finish(self) -> Result<(), DumpError> {
        require(self.rest == [END])?;
        require(self.stated_count == UNKNOWN_COUNT || usize::from(self.stated_count) == self.count)
    }
}

fn take_item<'a>(input: &mut Input<'a>) -> Result<Item<'a>, DumpError> {
    let [tag] = input.array()?;
    let len = match tag {
        0x00..=0x7F => return Ok(Item::Integer(i64::from(tag))),
        0x80..=0xBF => usize::from(tag & 0x3F),
        0xC0..=0xDF => {
            // The shifts replace the three bits of the tag by the sign.
            let number: i16 = (take_low_byte(input, tag)? as i16) << 3 >> 3;
            return Ok(Item::Integer(i64::from(number)));
        }
        0xE0..=0xEF => usize::from(take_low_byte(input, tag & 0x0F)?),
        0xF0 => take_size(input)?,
        0xF1..=0xF3 => return take_signed(input, usize::from(tag - 0xF1) + 2).map(Item::Integer),
        0xF4 => return take_signed(input, 8).map(Item::Integer),
        _ => return Err(DumpError::Format),
    };
    input.take(len).map(Item::Bytes)
}

/// The bytes after an item: its size in groups of 7 bits. All but the first have the high bit set.
fn trailer(item_bytes: usize) -> impl Iterator<Item = u8> {
    // From three groups on, Redis changes to the longer form one size early.
    let groups: u32 = match item_bytes {
        0..0x80 => 1,
        0x80..0x3FFF => 2,
        0x3FFF..0x1F_FFFF => 3,
        0x1F_FFFF..0xFFF_FFFF => 4,
        _ => 5,
    };
    (0..groups).rev().map(move |group| {
        let bits = (item_bytes >> (7 * group)) as u8;
        if group + 1 == groups { bits } else { bits | 0x80 }
    })
}

/// Builds a listpack, with each item in its shortest form.
#[derive(Default)]
pub(super) struct ListpackWriter {
    items: Vec<u8>,
    count: usize,
}

impl ListpackWriter {
    /// The number of items that have been written.
    pub(super) fn position(&self) -> usize {
        self.count
    }

    pub(super) fn push(&mut self, string: &[u8]) {
        if let Some(number) = parse_integer(string) {
            return self.push_integer(number);
        }
        let len = string.len();
        match len {
            0..0x40 => self.push_item(&[0x80 | len as u8], string),
            0x40..0x1000 => self.push_item(&(0xE000 | len as u16).to_be_bytes(), string),
            _ => {
                let [a, b, c, d] = (len as u32).to_le_bytes();
                self.push_item(&[0xF0, a, b, c, d], string);
            }
        }
    }

    pub(super) fn push_integer(&mut self, number: i64) {
        let bytes = number.to_le_bytes();
        let fits = |bits: u32| matches!(number >> (bits - 1), 0 | -1);
        let (tag, width) = match number {
            0..0x80 => (bytes[0], 0),
            _ if fits(13) => (0xC0 | (bytes[1] & 0x1F), 1),
            _ if fits(16) => (0xF1, 2),
            _ if fits(24) => (0xF2, 3),
            _ if fits(32) => (0xF3, 4),
            _ => (0xF4, 8),
        };
        self.push_item(&[tag], &bytes[..width]);
    }

    fn push_item(&mut self, tag: &[u8], data: &[u8]) {
        self.items.extend_from_slice(tag);
        self.items.extend_from_slice(data);
        self.items.extend(trailer(tag.len() + data.len()));
        self.count += 1;
    }

    /// Returns the listpack. `None` if its size does not fit the header.
    pub(super) fn finish(self) -> Option<Vec<u8>> {
        let size = u32::try_from(self.items.len() + OVERHEAD_BYTES).ok()?.to_le_bytes();
        let count = u16::try_from(self.count).unwrap_or(UNKNOWN_COUNT).to_le_bytes();
        let parts: [&[u8]; 4] = [&size, &count, &self.items, &[END]];
        Some(parts.concat())
    }
}
