//! [`TypeName`]: the name of a module's type, which is also its id.

use std::fmt;

use super::kind::Kind;
use super::value::{Type, Value};

/// The characters of a name, in the order of their codes in a payload.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const CHARACTER_BITS: usize = 6;

/// The name of a module's type: nine characters of `A-Z`, `a-z`, `0-9`, `-` and `_`, as in Redis.
///
/// The name is stored in place of a number. So no authority has to hand out ids, and a value tells
/// its type even if its module is missing. Let a part of it name the author, as in `acme-ring`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TypeName([u8; Self::LEN]);

impl TypeName {
    /// The characters of every name.
    pub const LEN: usize = 9;

    /// The name with this text.
    ///
    /// # Panics
    /// If the text is no name. In a constant, that is an error of compilation.
    pub const fn new(text: &str) -> Self {
        match text.as_bytes().split_first_chunk() {
            Some((bytes, [])) => {
                Self::from_bytes(*bytes).expect("a type's name has only A-Z, a-z, 0-9, - and _")
            }
            _ => panic!("a type's name has exactly nine characters"),
        }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("a name is ASCII")
    }

    pub(crate) const fn as_bytes(&self) -> &[u8; Self::LEN] {
        &self.0
    }

    pub(crate) const fn from_bytes(bytes: [u8; Self::LEN]) -> Option<Self> {
        let mut index = 0;
        while index < Self::LEN {
            if !bytes[index].is_ascii_alphanumeric() && !matches!(bytes[index], b'-' | b'_') {
                return None;
            }
            index += 1;
        }
        Some(Self(bytes))
    }

    /// The name as a payload has it: six bits for each character, the first one highest.
    pub(crate) fn to_bits(self) -> u64 {
        let code = |character: &u8| ALPHABET.iter().position(|it| it == character);
        self.0.iter().filter_map(code).fold(0, |bits, code| bits << CHARACTER_BITS | code as u64)
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self(std::array::from_fn(|index| {
            let code = bits >> ((Self::LEN - 1 - index) * CHARACTER_BITS);
            ALPHABET[code as usize % ALPHABET.len()]
        }))
    }
}

impl fmt::Display for TypeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for TypeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

/// The type of any value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeyType {
    /// A type of Redis itself.
    Builtin(Type),
    /// The type of a module, whether it is registered or not.
    Module(TypeName),
    /// A type that a later version has written.
    Unknown,
    /// A sparse [array](crate::arrays).
    Array,
}

impl KeyType {
    pub(crate) const STRING: Self = Self::Builtin(Type::String);

    /// The type of a value, from the start of its stored form as [`Db::read`](crate::Db::read)
    /// shows it.
    pub fn of(stored: &[u8]) -> Self {
        match Kind::split(stored) {
            Some((kind, _)) => kind.into(),
            None => Value::decode(stored).kind().map_or(Self::Unknown, Self::Builtin),
        }
    }

    /// The name that TYPE returns.
    pub fn name(&self) -> &str {
        match self {
            Self::Builtin(kind) => kind.name(),
            Self::Module(name) => name.as_str(),
            Self::Unknown => "unknown",
            Self::Array => "array",
        }
    }
}
