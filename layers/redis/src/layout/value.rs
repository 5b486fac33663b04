//! [`Value`]: the stored form of a Redis value.
//!
//! Almost every string is stored as it is, so that neither a read nor a write needs a copy. A first
//! byte of [`FIRST_MARK`] or above never begins a UTF-8 text. It is a mark that says what follows.
//! A string that happens to begin with such a byte is stored after the mark `0xFF`.
//!
//! | first byte | what follows |
//! |---|---|
//! | below `0xF8` | none: the byte is the first one of a string |
//! | `0xF8` ... `0xFC` | list, hash, set, sorted set, stream (`docs/collections.md`) |
//! | `0xFD` | the id of a further type: 0 is a [long string](crate::paged_strings), 1 a [module's type](crate::types) or an array |
//! | `0xFE` | a string that was edited while it was short; its encoding is `raw` |
//! | `0xFF` | a string that begins with a byte of `0xF8` or above |

use ferrokit_protocol::integer::parse_integer;

use super::header::Header;

/// The first byte value that is a mark.
pub const FIRST_MARK: u8 = 0xF8;
pub(crate) const EXTENDED: u8 = 0xFD;
pub(crate) const EDITED: u8 = 0xFE;
pub(crate) const ESCAPED: u8 = 0xFF;
/// Up to this length Redis stores a string inside its object (`embstr`).
const EMBEDDED_BYTES_MAX: usize = 44;

/// A built-in type, in the order of the marks. [`KeyType`](crate::types::KeyType) also has the types
/// of modules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Type {
    /// Bytes.
    String,
    /// A list.
    List,
    /// A hash.
    Hash,
    /// A set.
    Set,
    /// A sorted set.
    SortedSet,
    /// A stream.
    Stream,
}

impl Type {
    /// The mark of a collection of this type.
    pub(crate) const fn mark(self) -> u8 {
        FIRST_MARK - 1 + self as u8
    }

    /// The name that TYPE returns.
    pub const fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
        }
    }
}

/// A stored value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Value<'a> {
    /// A string.
    String {
        /// The bytes of the string.
        bytes: &'a [u8],
        /// Whether commands such as APPEND, SETRANGE or SETBIT have changed it while it was short.
        is_edited: bool,
    },
    /// A value of another type.
    Other {
        /// Its type.
        kind: Type,
        /// The bytes after the mark.
        bytes: &'a [u8],
    },
    /// A value of a [module's type](crate::types::KeyType::of), a mark that this version does not
    /// know, or a [head](crate::paged_strings::StringHead) that was not followed to its string.
    Unknown(u8),
}

impl<'a> Value<'a> {
    /// Decodes a stored value.
    #[inline]
    pub fn decode(stored: &'a [u8]) -> Self {
        match stored.split_first() {
            Some((&mark, bytes)) if mark >= FIRST_MARK => Self::decode_marked(mark, bytes),
            _ => Self::String { bytes: stored, is_edited: false },
        }
    }

    #[cold]
    fn decode_marked(mark: u8, bytes: &'a [u8]) -> Self {
        let kind = match mark {
            0xF8 => Type::List,
            0xF9 => Type::Hash,
            0xFA => Type::Set,
            0xFB => Type::SortedSet,
            0xFC => Type::Stream,
            EDITED | ESCAPED => return Self::String { bytes, is_edited: mark == EDITED },
            unknown => return Self::Unknown(unknown),
        };
        Self::Other { kind, bytes }
    }

    /// The bytes, if this is a string.
    #[inline]
    pub fn as_string(self) -> Option<&'a [u8]> {
        match self {
            Self::String { bytes, .. } => Some(bytes),
            _ => None,
        }
    }

    /// The type. `None` if this version does not know it.
    pub const fn kind(self) -> Option<Type> {
        match self {
            Self::String { .. } => Some(Type::String),
            Self::Other { kind, .. } => Some(kind),
            Self::Unknown(_) => None,
        }
    }

    /// What OBJECT ENCODING returns.
    pub fn encoding(self) -> &'static str {
        match self {
            Self::String { bytes, is_edited: false } if parse_integer(bytes).is_some() => "int",
            Self::String { bytes, is_edited: false } if bytes.len() <= EMBEDDED_BYTES_MAX => {
                "embstr"
            }
            Self::String { .. } => "raw",
            Self::Other { kind, mut bytes } => {
                Header::take(&mut bytes).map_or("unknown", |header| header.encoding_name(kind))
            }
            Self::Unknown(_) => "unknown",
        }
    }
}

/// The stored form of a string. It is copied to `scratch` only if it needs a mark.
#[inline]
pub fn encode_string<'a>(bytes: &'a [u8], scratch: &'a mut Vec<u8>) -> &'a [u8] {
    match bytes.first() {
        Some(&first) if first >= FIRST_MARK => {
            scratch.clear();
            scratch.reserve_exact(bytes.len() + 1);
            scratch.push(ESCAPED);
            scratch.extend_from_slice(bytes);
            scratch
        }
        _ => bytes,
    }
}

/// Writes a new string, and adds the mark if the string needs one.
#[derive(Debug)]
pub struct StringWriter<'a> {
    out: &'a mut Vec<u8>,
    start: usize,
}

impl<'a> StringWriter<'a> {
    /// A writer into `out`, which is empty.
    pub(crate) fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out, start: 0 }
    }

    /// Like [`new`](Self::new), for an edited string. That gets its mark at once.
    pub(crate) fn edited(out: &'a mut Vec<u8>) -> Self {
        out.push(EDITED);
        let start = out.len();
        Self { out, start }
    }

    /// Marks the string as new instead of edited.
    pub fn begin_new(&mut self) {
        self.out.clear();
        self.start = 0;
    }

    /// The string so far.
    pub fn bytes(&mut self) -> &mut [u8] {
        self.out.get_mut(self.start..).unwrap_or_default()
    }

    /// The length so far.
    pub fn len(&self) -> usize {
        self.out.len() - self.start
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends bytes.
    pub fn extend(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Makes the string `len` bytes long, with zeros at its end or without its end.
    pub fn resize(&mut self, len: usize) {
        self.out.resize(self.start + len, 0);
    }

    /// Inserts the mark if the string turned out to need one.
    pub(crate) fn finish(self) {
        if self.start == 0 && self.out.first().is_some_and(|&first| first >= FIRST_MARK) {
            self.out.insert(0, ESCAPED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_string_is_read_back(bytes: Vec<u8>, is_edited: bool) {
            let mut scratch = Vec::new();
            let stored = encode_string(&bytes, &mut scratch);
            let expected = Value::String { bytes: &bytes, is_edited: false };
            proptest::prop_assert_eq!(Value::decode(stored), expected);
            let mut out = Vec::new();
            let mut writer = if is_edited { StringWriter::edited(&mut out) } else { StringWriter::new(&mut out) };
            writer.extend(&bytes);
            proptest::prop_assert_eq!(&*writer.bytes(), &bytes);
            writer.finish();
            proptest::prop_assert_eq!(Value::decode(&out), Value::String { bytes: &bytes, is_edited });
        }
    }

    #[test]
    fn text_is_stored_as_it_is_and_encodings_are_those_of_redis() {
        let mut scratch = Vec::new();
        assert_eq!(encode_string(b"text", &mut scratch), b"text");
        assert_eq!(scratch.capacity(), 0);
        let encoding = |bytes: &[u8]| Value::decode(bytes).encoding();
        assert_eq!(encoding(b"-12"), "int");
        assert_eq!(encoding(b"012"), "embstr");
        assert_eq!(encoding(&[b'x'; 44]), "embstr");
        assert_eq!(encoding(&[b'x'; 45]), "raw");
        assert_eq!(encoding(&[EDITED, b'1']), "raw");
        assert_eq!(Value::decode(&[0xF9, 1]), Value::Other { kind: Type::Hash, bytes: &[1] });
        assert_eq!(Value::decode(&[0xFD]).kind(), None);
    }
}
