//! [`Element`]: a key and a value, as pages store them one after the other.
//!
//! ```text
//! element = key_len (value_len * 2 + is_outside) key value      numbers are unsigned LEB128
//! ```

use std::ops::Range;

use ferrokit_primitives::leb128;
use smallvec::SmallVec;

/// Encoded elements that are about to be inserted.
pub(crate) type Encoded = SmallVec<[u8; INLINE_BYTES]>;

const INLINE_BYTES: usize = 160;

/// An element of a table or a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Element<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// Whether the value has a page of its own. `value` is then a reference to that page.
    pub(crate) is_outside: bool,
}

impl<'a> Element<'a> {
    pub(crate) fn new(key: &'a [u8], value: &'a [u8]) -> Self {
        Self { key, value, is_outside: false }
    }

    pub(crate) fn encoded_len(self) -> usize {
        let value_word = self.value.len() as u64 * 2;
        let lengths_len = leb128::len(self.key.len() as u64) + leb128::len(value_word);
        lengths_len + self.key.len() + self.value.len()
    }

    #[inline]
    pub(crate) fn encode(self) -> Encoded {
        let value_word = self.value.len() * 2 + usize::from(self.is_outside);
        let lengths_len = 2 + usize::from(value_word >= 0x80);
        let key_end = lengths_len + self.key.len();
        let len = key_end + self.value.len();
        if self.key.len() >= 0x80 || len > INLINE_BYTES {
            return self.encode_long(value_word);
        }
        let mut bytes = [0; INLINE_BYTES];
        bytes[0] = self.key.len() as u8;
        bytes[1] = value_word as u8 | u8::from(value_word >= 0x80) << 7;
        bytes[2] = (value_word >> 7) as u8;
        bytes[lengths_len..key_end].copy_from_slice(self.key);
        bytes[key_end..len].copy_from_slice(self.value);
        Encoded::from_buf_and_len(bytes, len)
    }

    fn encode_long(self, value_word: usize) -> Encoded {
        let mut encoded =
            Vec::with_capacity(2 * leb128::BYTES_MAX + self.key.len() + self.value.len());
        push_number(&mut encoded, self.key.len() as u64);
        push_number(&mut encoded, value_word as u64);
        encoded.extend_from_slice(self.key);
        encoded.extend_from_slice(self.value);
        Encoded::from_vec(encoded)
    }
}

/// Encodes an element in the buffer of its value, which should have room for the key and the lengths.
pub(crate) fn encode_in_place(key: &[u8], mut value: Vec<u8>) -> Encoded {
    let mut start = Vec::new();
    push_number(&mut start, key.len() as u64);
    push_number(&mut start, value.len() as u64 * 2);
    start.extend_from_slice(key);
    value.splice(..0, start);
    Encoded::from_vec(value)
}

/// Returns the elements of a page, each with the range of its bytes.
#[inline]
pub(crate) fn elements(bytes: &[u8]) -> Elements<'_> {
    Elements { bytes, start: 0 }
}

/// The iterator of [`elements`].
pub(crate) struct Elements<'a> {
    bytes: &'a [u8],
    start: usize,
}

impl Elements<'_> {
    /// Continues with the element at an offset.
    #[inline]
    pub(crate) fn starting_at(self, start: usize) -> Self {
        Self { start, ..self }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = (Range<usize>, Element<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (range, element) = element_at(self.bytes, self.start)?;
        self.start = range.end;
        Some((range, element))
    }
}

/// Returns the element that begins at an offset.
#[inline(always)]
pub(crate) fn element_at(bytes: &[u8], start: usize) -> Option<(Range<usize>, Element<'_>)> {
    // Pages are searched element by element, so the usual lengths take no loop.
    let (key_start, key_len, value_word) = match *bytes.get(start..)? {
        [key_len, low, ..] if key_len | low < 0x80 => (start + 2, key_len.into(), low.into()),
        [key_len, low, high, ..] if key_len | high < 0x80 => {
            (start + 3, key_len.into(), usize::from(low & 0x7F) | usize::from(high) << 7)
        }
        _ => long_lengths(bytes, start)?,
    };
    let end = key_start + key_len + value_word / 2;
    let (key, value) = bytes.get(key_start..end)?.split_at_checked(key_len)?;
    Some((start..end, Element { key, value, is_outside: value_word % 2 == 1 }))
}

/// Returns where the key of an element begins, and the two numbers before it.
#[cold]
fn long_lengths(bytes: &[u8], start: usize) -> Option<(usize, usize, usize)> {
    let mut rest = bytes.get(start..)?;
    let key_len = usize::try_from(leb128::take(&mut rest)?).ok()?;
    let value_word = usize::try_from(leb128::take(&mut rest)?).ok()?;
    let fits = key_len <= rest.len() && value_word / 2 <= rest.len();
    fits.then_some((bytes.len() - rest.len(), key_len, value_word))
}

/// Returns the element with this key, among those for which `is_eligible` holds.
#[inline]
pub(crate) fn find_key(
    bytes: &[u8],
    key: &[u8],
    is_eligible: impl Fn(Element<'_>) -> bool,
) -> Option<Range<usize>> {
    // Keys tend to share their start, so their end tells most of them apart without a call.
    let found = match key.last_chunk::<4>() {
        Some(end) => elements(bytes)
            .starting_at(pass_other_keys(bytes, *end))
            .find(|(_, it)| it.key.last_chunk() == Some(end) && it.key == key && is_eligible(*it)),
        None => elements(bytes)
            .find(|(_, it)| it.key.len() == key.len() && it.key.iter().eq(key) && is_eligible(*it)),
    };
    found.map(|(range, _)| range)
}

/// Returns the length of the short elements at the start whose keys do not end in `end`.
#[inline]
fn pass_other_keys(bytes: &[u8], end: [u8; 4]) -> usize {
    let mut start = 0;
    while let Some(&[key_len, value_word]) = bytes.get(start..start + 2)
        && key_len | value_word < 0x80
        && let key_end = start + 2 + usize::from(key_len)
        // The last four bytes may include the lengths of a shorter key, which is not sought anyway.
        && bytes.get(..key_end).is_some_and(|up_to_end| up_to_end.last_chunk() != Some(&end))
    {
        start = key_end + usize::from(value_word / 2);
    }
    start
}

/// Returns as much of the first element as the start of a page has.
pub(crate) fn start_of_element(mut bytes: &[u8]) -> Option<Element<'_>> {
    let key_len = leb128::take(&mut bytes)? as usize;
    let value_len = (leb128::take(&mut bytes)? / 2) as usize;
    let (key, rest) = bytes.split_at(key_len.min(bytes.len()));
    Some(Element::new(key, &rest[..value_len.min(rest.len())]))
}

/// Returns the length of the first `count` elements.
#[inline]
pub(crate) fn len_of_first(mut count: usize, bytes: &[u8]) -> usize {
    let mut len = 0;
    while count > 0 {
        let end = match bytes.get(len..len + 2) {
            Some(&[key_len, value_word]) if key_len | value_word < 0x80 => {
                Some(len + 2 + usize::from(key_len) + usize::from(value_word / 2))
            }
            _ => element_at(bytes, len).map(|(range, _)| range.end),
        };
        let Some(end) = end.filter(|end| *end <= bytes.len()) else { break };
        len = end;
        count -= 1;
    }
    len
}

/// Appends a number as unsigned LEB128.
#[inline]
pub(crate) fn push_number(out: &mut impl Extend<u8>, number: u64) {
    leb128::encode(number, |byte| out.extend([byte]));
}
