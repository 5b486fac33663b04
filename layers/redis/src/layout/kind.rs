//! [`Kind`]: the type of a collection, as the first bytes of its head give it.
//!
//! ```text
//! built-in type    = mark
//! type of a module = 0xFD 0x01 name (9)
//! array            = 0xFD 0x01 "std-array"
//! ```
//!
//! An array is stored like the value of a module. So a version without arrays keeps its pages.

use super::type_name::{KeyType, TypeName};
use super::value::{EXTENDED, Type, Value};

/// The mark of further types, and the id of those that modules define.
const MODULE: [u8; 2] = [EXTENDED, 1];
/// The name under which arrays are stored. A module must not use it.
pub(crate) const ARRAY_NAME: TypeName = TypeName::new("std-array");
/// No kind takes more bytes of a head.
pub(super) const KIND_BYTES_MAX: usize = MODULE.len() + TypeName::LEN;

/// The type of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Builtin(Type),
    Module(TypeName),
    Array,
}

impl Kind {
    /// Returns the kind of a stored value and the bytes behind it, if the value is a collection.
    pub(crate) fn split(stored: &[u8]) -> Option<(Self, &[u8])> {
        if let Value::Other { kind, bytes } = Value::decode(stored) {
            return Some((Self::Builtin(kind), bytes));
        }
        let (name, rest) = stored.strip_prefix(&MODULE)?.split_first_chunk()?;
        let name = TypeName::from_bytes(*name)?;
        Some((if name == ARRAY_NAME { Self::Array } else { Self::Module(name) }, rest))
    }

    /// Returns the bytes behind the kind, if a stored value is of this kind.
    #[inline]
    pub(crate) fn strip_from(self, stored: &[u8]) -> Option<&[u8]> {
        match self {
            Self::Builtin(kind) => stored.strip_prefix(&[kind.mark()]),
            Self::Module(name) => stored.strip_prefix(&MODULE)?.strip_prefix(name.as_bytes()),
            Self::Array => stored.strip_prefix(&MODULE)?.strip_prefix(ARRAY_NAME.as_bytes()),
        }
    }

    #[inline]
    pub(crate) fn encode(self, out: &mut impl Extend<u8>) {
        match self {
            Self::Builtin(kind) => out.extend([kind.mark()]),
            Self::Module(name) => out.extend(MODULE.into_iter().chain(*name.as_bytes())),
            Self::Array => out.extend(MODULE.into_iter().chain(*ARRAY_NAME.as_bytes())),
        }
    }
}

impl From<Type> for Kind {
    #[inline]
    fn from(kind: Type) -> Self {
        Self::Builtin(kind)
    }
}

impl From<Kind> for KeyType {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Builtin(kind) => Self::Builtin(kind),
            Kind::Module(name) => Self::Module(name),
            Kind::Array => Self::Array,
        }
    }
}

impl PartialEq<Type> for Kind {
    #[inline]
    fn eq(&self, other: &Type) -> bool {
        matches!(self, Self::Builtin(kind) if kind == other)
    }
}
