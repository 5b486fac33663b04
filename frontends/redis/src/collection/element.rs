//! [`Element`]: a key and a value, as pages store them one after the other.
//!
//! ```text
//! element = key_len (value_len * 2 + is_outside) key value      numbers are unsigned LEB128
//! ```

use std::ops::Range;

use smallvec::SmallVec;

/// Encoded elements that are about to be inserted.
pub(crate) type Encoded = SmallVec<[u8; 96]>;

/// An element of a table or a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Element<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// Whether the value has a page of its own. `value` is then a reference to that page.
    pub(super) is_outside: bool,
}

impl<'a> Element<'a> {
    pub(crate) fn new(key: &'a [u8], value: &'a [u8]) -> Self {
        Self { key, value, is_outside: false }
    }

    pub(super) fn encode(self) -> Encoded {
        let mut encoded = Encoded::new();
        for number in [self.key.len(), self.value.len() * 2 + usize::from(self.is_outside)] {
            match u8::try_from(number) {
                Ok(byte @ ..0x80) => encoded.push(byte),
                _ => push_number(&mut encoded, number as u64),
            }
        }
        encoded.reserve_exact(self.key.len() + self.value.len());
        encoded.extend_from_slice(self.key);
        encoded.extend_from_slice(self.value);
        encoded
    }
}

/// Returns the elements of a page, each with the range of its bytes.
#[inline]
pub(super) fn elements(bytes: &[u8]) -> Elements<'_> {
    Elements { bytes, start: 0 }
}

/// The iterator of [`elements`].
pub(super) struct Elements<'a> {
    bytes: &'a [u8],
    start: usize,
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
pub(super) fn element_at(bytes: &[u8], start: usize) -> Option<(Range<usize>, Element<'_>)> {
    let mut rest = bytes.get(start..)?;
    let key_len = take_number(&mut rest)?;
    let value_word = take_number(&mut rest)?;
    let key = rest.split_off(..key_len as usize)?;
    let value = rest.split_off(..(value_word / 2) as usize)?;
    Some((start..bytes.len() - rest.len(), Element { key, value, is_outside: value_word % 2 == 1 }))
}

/// Returns as much of the first element as the start of a page has.
pub(super) fn start_of_element(mut bytes: &[u8]) -> Option<Element<'_>> {
    let key_len = take_number(&mut bytes)? as usize;
    let value_len = (take_number(&mut bytes)? / 2) as usize;
    let (key, rest) = bytes.split_at(key_len.min(bytes.len()));
    Some(Element::new(key, &rest[..value_len.min(rest.len())]))
}

/// Returns the length of the first `count` elements.
pub(super) fn len_of_first(count: usize, bytes: &[u8]) -> usize {
    elements(bytes).take(count).last().map_or(0, |(range, _)| range.end)
}

/// Appends a number as unsigned LEB128.
#[inline]
pub(crate) fn push_number(out: &mut impl Extend<u8>, mut number: u64) {
    while number >= 0x80 {
        out.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    out.extend([number as u8]);
}

/// Takes a number that [`push_number`] has written.
#[inline(always)]
pub(crate) fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let first = *bytes.split_off_first()?;
    if first < 0x80 {
        return Some(first.into());
    }
    let mut number = u64::from(first & 0x7F);
    for shift in (7..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
