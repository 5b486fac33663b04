//! Readers of ziplists, zipmaps and intsets, and what they have in common with listpacks.
//!
//! Each format packs many items into one string of a payload. Numbers are little-endian, except for
//! the lengths of a ziplist's strings.

use ferrokit_protocol::integer::push_integer;

use super::source::Source;
use super::{DumpError, Input, require};

/// The last byte of a listpack, a ziplist and a zipmap.
pub(super) const END: u8 = 0xFF;
/// The count in the header of a listpack or a ziplist that has had too many items for 16 bits.
pub(super) const UNKNOWN_COUNT: u16 = u16::MAX;
/// The longest string that holds packed items.
pub(super) const BYTES_MAX: usize = u32::MAX as usize;
/// In the place of a one-byte length or count, says that the number does not fit.
const LONG: u8 = 0xFE;

/// A packed string. One that spells an integer is usually packed as that integer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Item<'a> {
    Bytes(&'a [u8]),
    Integer(i64),
}

impl<'a> Item<'a> {
    /// The string. An integer is spelled out in `scratch`.
    pub(super) fn text(self, scratch: &'a mut Vec<u8>) -> &'a [u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Integer(number) => {
                scratch.clear();
                push_integer(scratch, number);
                scratch
            }
        }
    }
}

/// Receives the items of a packed string.
pub(super) type Visit<'a> = dyn FnMut(Item<'_>) -> Result<(), DumpError> + 'a;

/// Reads a ziplist: its size, the offset of its last item, a count, the items and [`END`]. Each
/// item begins with the size of the previous one.
pub(super) fn read_ziplist(bytes: &[u8], visit: &mut Visit<'_>) -> Result<(), DumpError> {
    let mut input = Input(bytes);
    require(take_size(&mut input)? == bytes.len())?;
    let last_offset = take_size(&mut input)?;
    let stated_count = u16::from_le_bytes(input.array()?);
    let mut count = 0;
    let mut previous_bytes = 0;
    while input.0 != [END] {
        let left_bytes = input.0.len();
        require(take_short_size(&mut input)? == previous_bytes)?;
        visit(take_ziplist_item(&mut input)?)?;
        previous_bytes = left_bytes - input.0.len();
        count += 1;
    }
    require(stated_count == UNKNOWN_COUNT || usize::from(stated_count) == count)?;
    require(last_offset < bytes.len())?;
    require(count == 0 || last_offset == bytes.len() - 1 - previous_bytes)
}

fn take_ziplist_item<'a>(input: &mut Input<'a>) -> Result<Item<'a>, DumpError> {
    let [tag] = input.array()?;
    let len = match tag {
        0x00..=0x3F => usize::from(tag),
        0x40..=0x7F => usize::from(take_low_byte(input, tag & 0x3F)?),
        0x80..=0xBF => u32::from_be_bytes(input.array()?) as usize,
        0xF1..=0xFD => return Ok(Item::Integer(i64::from(tag - 0xF1))),
        0xFE => return take_signed(input, 1).map(Item::Integer),
        0xC0 => return take_signed(input, 2).map(Item::Integer),
        0xF0 => return take_signed(input, 3).map(Item::Integer),
        0xD0 => return take_signed(input, 4).map(Item::Integer),
        0xE0 => return take_signed(input, 8).map(Item::Integer),
        _ => return Err(DumpError::Format),
    };
    input.take(len).map(Item::Bytes)
}

/// Reads a zipmap: a count, fields and values in turn, and [`END`]. A value may have padding.
pub(super) fn read_zipmap(bytes: &[u8], visit: &mut Visit<'_>) -> Result<(), DumpError> {
    let mut input = Input(bytes);
    let mut count = 0;
    let [stated_count] = input.array()?;
    while input.0 != [END] {
        let field_bytes = take_short_size(&mut input)?;
        visit(Item::Bytes(input.take(field_bytes)?))?;
        let value_bytes = take_short_size(&mut input)?;
        let [padding_bytes] = input.array()?;
        visit(Item::Bytes(input.take(value_bytes)?))?;
        input.take(usize::from(padding_bytes))?;
        count += 1;
    }
    require(stated_count == LONG || usize::from(stated_count) == count)
}

/// Reads an intset: the width of its integers, their count, and the integers in ascending order.
pub(super) fn read_intset(bytes: &[u8], visit: &mut Visit<'_>) -> Result<(), DumpError> {
    let mut input = Input(bytes);
    let width = take_size(&mut input)?;
    let count = take_size(&mut input)?;
    require(matches!(width, 2 | 4 | 8) && count.checked_mul(width) == Some(input.0.len()))?;
    let mut previous = None;
    for _ in 0..count {
        let number = take_signed(&mut input, width)?;
        require(previous.replace(number) < Some(number))?;
        visit(Item::Integer(number))?;
    }
    Ok(())
}

/// Takes a signed integer of 1 to 8 bytes.
pub(super) fn take_signed(input: &mut Input<'_>, width: usize) -> Result<i64, DumpError> {
    let mut word = [0; 8];
    word[8 - width..].copy_from_slice(input.take(width)?);
    Ok(i64::from_le_bytes(word) >> (64 - 8 * width))
}

/// Completes a number whose high bits are part of a tag.
pub(super) fn take_low_byte(input: &mut Input<'_>, high: u8) -> Result<u16, DumpError> {
    let [low] = input.array()?;
    Ok(u16::from_be_bytes([high, low]))
}

/// Takes a size of four bytes.
pub(super) fn take_size(input: &mut Input<'_>) -> Result<usize, DumpError> {
    Ok(u32::from_le_bytes(input.array()?) as usize)
}

/// Takes a size of one byte, or [`LONG`] and four bytes.
fn take_short_size(input: &mut Input<'_>) -> Result<usize, DumpError> {
    match input.array::<1>()? {
        [END] => Err(DumpError::Format),
        [LONG] => take_size(input),
        [size] => Ok(usize::from(size)),
    }
}
