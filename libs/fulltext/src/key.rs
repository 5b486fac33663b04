//! The keys of the dictionary: a kind, a word, a zero byte and a field.
//!
//! The field comes last, so that one scan expands a pattern for all fields.

/// The position of a field in its [`Schema`](crate::Schema).
pub type FieldId = u16;

/// Follows the word. No indexed word contains it.
pub(crate) const END_OF_WORD: u8 = 0;

const TAIL: usize = 1 + size_of::<FieldId>();

#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Kind {
    /// An empty value. It has no word.
    Empty = b'e',
    /// How a word of a phonetic field sounds.
    Sound = b'p',
    /// The stem of a word that differs from its stem.
    Stem = b's',
    Word = b'w',
}

pub(crate) fn append(output: &mut Vec<u8>, kind: Kind, word: &str, field: FieldId) {
    output.push(kind as u8);
    output.extend_from_slice(word.as_bytes());
    output.push(END_OF_WORD);
    output.extend_from_slice(&field.to_be_bytes());
}

pub(crate) fn new(kind: Kind, word: &str, field: FieldId) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + word.len() + TAIL);
    append(&mut key, kind, word, field);
    key
}

/// The word and the field of a key.
pub(crate) fn split(key: &[u8]) -> Option<(&str, FieldId)> {
    let (head, [_, high, low]) = key.split_last_chunk::<TAIL>()?;
    let word = str::from_utf8(head.get(1..)?).ok()?;
    Some((word, FieldId::from_be_bytes([*high, *low])))
}
