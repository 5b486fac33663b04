//! [`Edit`]: a change of parts of a value, as a list of [splices](Splice).
//!
//! Engines store the encoded list in their logs, so the encoding must not change:
//!
//! ```text
//! splices = (offset removed inserted_len inserted)*      numbers are unsigned LEB128
//! ```

use ferrokit_primitives::leb128;

/// One step of an edit: replaces some bytes of a value by others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Splice<'a> {
    /// Where it begins. A shorter value is first filled up to here with zeros.
    pub offset: usize,
    /// How many bytes it removes, as far as the value has them.
    pub removed: usize,
    /// The bytes that take their place.
    pub inserted: &'a [u8],
}

impl Splice<'_> {
    /// Returns how many bytes of a value of this length follow the removed ones.
    #[inline]
    pub fn tail_len(&self, value_len: usize) -> usize {
        value_len.saturating_sub(self.offset.saturating_add(self.removed))
    }

    /// Returns the length that it gives to a value of this length, saturating.
    #[inline]
    pub fn len_after(&self, value_len: usize) -> usize {
        self.offset.saturating_add(self.inserted.len()).saturating_add(self.tail_len(value_len))
    }

    /// Changes a value. See [`Splices::apply`] for what that may allocate.
    pub fn apply(&self, value: &mut Vec<u8>) {
        let len = value.len();
        let new_len = self.len_after(value.len());
        let tail = len - self.tail_len(len)..len;
        let end = self.offset + self.inserted.len();
        value.resize(len.max(new_len), 0);
        if tail.start != end {
            value.copy_within(tail, end);
        }
        value[self.offset..end].copy_from_slice(self.inserted);
        value.truncate(new_len);
    }
}

/// A list of splices that is being built. Each splice applies to the result of the one before.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Edit {
    encoded: Vec<u8>,
}

impl Edit {
    /// Returns an edit that changes nothing.
    pub const fn new() -> Self {
        Self { encoded: Vec::new() }
    }

    /// Adds a [splice](Splice).
    pub fn splice(&mut self, offset: usize, removed: usize, inserted: &[u8]) -> &mut Self {
        self.encoded.reserve(3 * leb128::BYTES_MAX + inserted.len());
        // Most splices change a few bytes of a page.
        if (0x80..0x4000).contains(&offset) && removed | inserted.len() < 0x80 {
            let lengths =
                [offset as u8 | 0x80, (offset >> 7) as u8, removed as u8, inserted.len() as u8];
            self.encoded.extend_from_slice(&lengths);
            self.encoded.extend_from_slice(inserted);
            return self;
        }
        leb128::push(&mut self.encoded, offset as u64);
        leb128::push(&mut self.encoded, removed as u64);
        leb128::push_bytes(&mut self.encoded, inserted);
        self
    }

    /// Writes `bytes` from `offset` on, as into a file. At the value's end this appends.
    pub fn write(&mut self, offset: usize, bytes: &[u8]) -> &mut Self {
        self.splice(offset, bytes.len(), bytes)
    }

    /// Cuts the value off at `len`, or fills it up to there with zeros.
    pub fn resize(&mut self, len: usize) -> &mut Self {
        self.splice(len, usize::MAX, &[])
    }

    /// Adds the splices of another edit.
    pub fn extend(&mut self, splices: Splices<'_>) -> &mut Self {
        self.encoded.extend_from_slice(splices.0);
        self
    }

    /// Returns the edited value, as [`Splices::apply`] makes it. If the last splice appends more
    /// bytes than the value has, the result takes over the edit's buffer.
    pub fn into_result(self, mut value: Vec<u8>) -> Vec<u8> {
        let mut rest = &self.encoded[..];
        while let Some(splice) = take_splice(&mut rest) {
            let appends = rest.is_empty() && splice.offset == value.len();
            if appends && splice.inserted.len() > value.len() {
                let start = self.encoded.len() - splice.inserted.len();
                let mut result = self.encoded;
                result.splice(..start, value);
                return result;
            }
            splice.apply(&mut value);
        }
        value
    }

    /// Removes all splices, and keeps the buffer.
    pub fn clear(&mut self) {
        self.encoded.clear();
    }

    /// Returns the bytes that the buffer has allocated.
    pub fn capacity(&self) -> usize {
        self.encoded.capacity()
    }

    /// Returns the splices so far.
    #[inline]
    pub fn splices(&self) -> Splices<'_> {
        Splices(&self.encoded)
    }
}

impl From<Splices<'_>> for Edit {
    fn from(splices: Splices<'_>) -> Self {
        Self { encoded: splices.0.to_vec() }
    }
}

/// A value that is at most so much longer than its edit is logged whole.
const SAVED_BYTES_MIN: usize = 64;

/// The splices of an [`Edit`], borrowed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Splices<'a>(pub(crate) &'a [u8]);

impl<'a> Splices<'a> {
    /// Returns the splices that [`as_bytes`](Self::as_bytes) gave; `None` for other bytes.
    pub fn from_bytes(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes;
        while !rest.is_empty() {
            take_splice(&mut rest)?;
        }
        Some(Self(bytes))
    }

    /// Returns the encoded form, for a log.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// Returns the splices in their order.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = Splice<'a>> + Clone {
        let mut rest = self.0;
        std::iter::from_fn(move || take_splice(&mut rest))
    }

    /// Returns what the splices do to a value of this length.
    #[inline]
    pub fn effect(self, value_len: usize) -> EditEffect {
        let mut effect = EditEffect { len: value_len, len_max: value_len, only_writes: true };
        for splice in self.iter() {
            let len = splice.len_after(effect.len);
            let written_end = splice.offset.saturating_add(splice.inserted.len());
            effect.only_writes &= len == effect.len.max(written_end);
            effect.len = len;
            effect.len_max = effect.len_max.max(len);
        }
        effect
    }

    /// Edits a value. The splices decide how much this allocates, so
    /// [check](crate::Capabilities::check_edit) those of a caller or a file first.
    pub fn apply(self, value: &mut Vec<u8>) {
        self.iter().for_each(|splice| splice.apply(value));
    }

    /// Returns whether a log should have these splices and not their result, of `new_len` bytes. A
    /// short value is logged whole: that costs no more, and its replay needs no read.
    pub fn are_worth_logging(self, new_len: usize) -> bool {
        new_len > self.0.len() + SAVED_BYTES_MIN
    }
}

/// What splices do to a value of some length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EditEffect {
    /// The length after the last splice.
    pub len: usize,
    /// The greatest length before, between and after the splices.
    pub len_max: usize,
    /// Whether each splice acts as [`Edit::write`] of its bytes: none moves bytes or cuts them off.
    pub only_writes: bool,
}

#[inline]
fn take_splice<'a>(bytes: &mut &'a [u8]) -> Option<Splice<'a>> {
    let offset = take_number(bytes)?;
    let removed = take_number(bytes)?;
    Some(Splice { offset, removed, inserted: leb128::take_bytes(bytes)? })
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> Option<usize> {
    leb128::take(bytes).map(|number| usize::try_from(number).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_encoding_is_the_one_that_logs_have() {
        let mut edit = Edit::new();
        edit.splice(300, 1, b"ab");
        let bytes = edit.splices().as_bytes();
        assert_eq!(bytes, b"\xAC\x02\x01\x02ab");
        assert_eq!(Splices::from_bytes(bytes), Some(edit.splices()));
        assert!((1..bytes.len()).all(|len| Splices::from_bytes(&bytes[..len]).is_none()));
    }

    #[test]
    fn lengths_saturate() {
        let effect = Edit::new().write(usize::MAX, b"ab").resize(1).splices().effect(5);
        assert_eq!((effect.len, effect.len_max), (1, usize::MAX));
    }

    #[test]
    fn a_long_append_becomes_the_result_without_a_copy() {
        let mut edit = Edit::new();
        edit.write(0, b"A").write(3, &[7; 100]);
        let buffer = edit.splices().as_bytes().as_ptr();
        let result = edit.into_result(b"abc".to_vec());
        assert_eq!(result, [&b"Abc"[..], &[7; 100]].concat());
        assert_eq!(result.as_ptr(), buffer);
    }

    proptest! {
        #[test]
        fn splices_act_as_those_of_a_vector(
            mut value in vec(1..9_u8, 0..12),
            steps in vec((0..16_usize, 0..4_usize, vec(10..99_u8, 0..4)), 0..4),
        ) {
            let mut edit = Edit::new();
            let mut writes = Edit::new();
            let mut expected = value.clone();
            for (offset, removed, inserted) in steps {
                edit.splice(offset, removed, &inserted);
                writes.write(offset, &inserted);
                expected.resize(expected.len().max(offset), 0);
                expected.splice(offset..expected.len().min(offset + removed), inserted);
            }
            let effect = edit.splices().effect(value.len());
            let mut written = value.clone();
            prop_assert!(writes.splices().effect(value.len()).only_writes);
            prop_assert_eq!(&edit.clone().into_result(value.clone()), &expected);
            edit.splices().apply(&mut value);
            writes.splices().apply(&mut written);
            prop_assert_eq!((&value, effect.len), (&expected, expected.len()));
            prop_assert!(!effect.only_writes || written == expected);
        }
    }
}
