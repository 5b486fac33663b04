//! Arrays in payloads and files, as Redis 8.8 writes them.
//!
//! ```text
//! array   = count (0 | 1 cursor_minus_1) element*       numbers have the form of lengths
//! element = index (0 string | 1 integer | 2 double | 3 string)
//! ```
//!
//! The indexes ascend. An integer and a double have 8 bytes, little-endian, and stand for their
//! text. The tag 3 is for strings of up to 7 bytes.

use std::ops::ControlFlow;

use ferrokit_protocol::integer::push_integer;
use ferrokit_protocol::refusal::Result;
use ferrokit_protocol::score::push_score;

use super::budget::Budget;
use super::source::Source;
use super::type_bytes::redis::ARRAY;
use super::{
    Compression, DumpError, REDIS_VERSION_MAX, Strings, finish_as, push_len, push_number,
    push_string, require,
};
use crate::collection::{ADDED_AT_ONCE, Collection};
use crate::datatypes::arrays::{INDEX_MAX, Indexes, elements};

const LONG_STRING: u64 = 0;
const INTEGER: u64 = 1;
const DOUBLE: u64 = 2;
const SHORT_STRING: u64 = 3;
const SHORT_STRING_BYTES_MAX: usize = 7;

/// All indexes that an element may have.
pub(crate) const ALL: Indexes = Indexes { start: 0, end: INDEX_MAX };

/// Some elements of an array, in ascending order, and its cursor.
#[derive(Default)]
pub(crate) struct ArrayPart {
    cursor: u64,
    indexes: Vec<u64>,
    pub(crate) values: Strings,
}

impl ArrayPart {
    /// Gives these to an array that has only lower indexes.
    pub(crate) async fn add_to(&self, array: &mut Collection<'_>) -> Result<()> {
        let all: Vec<_> = self.indexes.iter().copied().zip(self.values.iter()).collect();
        for some in all.chunks(ADDED_AT_ONCE) {
            elements::append(array, some).await?;
            array.write_ahead().await?;
        }
        elements::set_cursor(array, self.cursor);
        Ok(())
    }
}

/// Reads the elements of an array one by one.
pub(crate) struct ArrayReader {
    cursor: u64,
    elements_left: u64,
    previous_index: Option<u64>,
}

impl ArrayReader {
    pub(crate) fn begin(input: &mut impl Source) -> Result<Self, DumpError> {
        let elements_left = input.number()?;
        let cursor = match input.number()? {
            0 => 0,
            1 => input.number()?.checked_add(1).ok_or(DumpError::Format)?,
            _ => return Err(DumpError::Format),
        };
        Ok(Self { cursor, elements_left, previous_index: None })
    }

    pub(crate) fn is_done(&self) -> bool {
        self.elements_left == 0
    }

    /// Reads elements until the array ends, or until their values are enough.
    pub(crate) fn read_part(
        &mut self,
        input: &mut impl Source,
        budget: &mut Budget,
        are_enough: fn(&Strings) -> bool,
    ) -> Result<ArrayPart, DumpError> {
        let mut part = ArrayPart { cursor: self.cursor, ..ArrayPart::default() };
        while !self.is_done() && !are_enough(&part.values) {
            let index = input.number()?;
            require(index <= INDEX_MAX && self.previous_index.replace(index) < Some(index))?;
            let bytes_max = budget.string_bytes_max;
            let value = part.values.push_with(|out| append_value(input, out, bytes_max))?;
            budget.spend(value, 2 * size_of::<u64>())?;
            part.indexes.push(index);
            self.elements_left -= 1;
        }
        Ok(part)
    }
}

fn append_value(
    input: &mut impl Source,
    out: &mut Vec<u8>,
    bytes_max: usize,
) -> Result<(), DumpError> {
    match input.number()? {
        LONG_STRING | SHORT_STRING => input.append_string(out, bytes_max)?,
        INTEGER => push_integer(out, i64::from_le_bytes(input.array()?)),
        DOUBLE => {
            let number = f64::from_le_bytes(input.array()?);
            require(number.is_finite())?;
            let start = out.len();
            push_score(out, number);
            // Without a point, the text would have been an integer.
            if !out[start..].iter().any(|byte| matches!(byte, b'.' | b'e')) {
                out.extend_from_slice(b".0");
            }
        }
        _ => return Err(DumpError::Format),
    }
    Ok(())
}

/// Appends what precedes the elements.
pub(crate) fn push_start(out: &mut Vec<u8>, array: &Collection<'_>) -> Result<()> {
    push_len(out, elements::count(array));
    let newest = elements::cursor(array)?.checked_sub(1);
    push_number(out, newest.is_some().into());
    newest.into_iter().for_each(|index| push_number(out, index));
    Ok(())
}

pub(crate) fn push_element(out: &mut Vec<u8>, index: u64, value: &[u8]) {
    push_number(out, index);
    push_number(out, if value.len() > SHORT_STRING_BYTES_MAX { LONG_STRING } else { SHORT_STRING });
    push_string(out, value, Compression::of_element(value));
}

pub(crate) async fn payload(array: &mut Collection<'_>) -> Result<Vec<u8>> {
    let mut body = vec![ARRAY];
    push_start(&mut body, array)?;
    let mut write = |index: u64, value: &[u8]| {
        push_element(&mut body, index, value);
        ControlFlow::Continue(())
    };
    elements::visit(array, ALL, &mut write).await?;
    Ok(finish_as(REDIS_VERSION_MAX, body))
}
