//! [`FieldExpiry`]: when a field of a hash expires.
//!
//! That is an element of its own, so a new deadline disturbs no concurrent increment. Its name is
//! that of the field after a prefix.

use ferrokit_engine::UnixMillis;

use super::{Bytes, Cell, Element, Kind};

/// Random bytes. A shared hash refuses a field that begins with them.
const PREFIX: &[u8] = b"\xff\x9c\x41\xe7\x0b\xd2\x6a\x85\x3e\xf1\x57\xb8\x1d\xc4\x73\xa9";

/// The value of an assignment. Of concurrent ones, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FieldExpiry {
    /// The field was removed because it had expired. A new one has no deadline.
    Passed,
    At(UnixMillis),
    Never,
}

impl FieldExpiry {
    /// The one that counts in a [revealed](Cell::reveal) cell.
    pub(crate) fn of(cell: &Cell) -> Option<Self> {
        cell.assignments.iter().filter_map(|it| it.value.as_deref()).map(Self::decode).max()
    }

    /// Whether some region has found the field expired. A longer life may count beside that.
    pub(crate) fn has_passed_in(cell: &Cell) -> bool {
        let mut values = cell.assignments.iter().filter_map(|it| it.value.as_deref());
        values.any(|value| Self::decode(value) == Self::Passed)
    }

    /// What a hash shows of it.
    pub(crate) fn deadline(self) -> Option<UnixMillis> {
        if let Self::At(deadline) = self { Some(deadline) } else { None }
    }

    pub(crate) fn encode(self) -> Bytes {
        match self {
            Self::Passed => Bytes::from_slice(&[0]),
            Self::At(deadline) => Bytes::from_slice(&deadline.0.to_be_bytes()),
            Self::Never => Bytes::new(),
        }
    }

    pub(crate) fn decode(value: &[u8]) -> Self {
        match value.try_into() {
            Ok(deadline) => Self::At(UnixMillis(u64::from_be_bytes(deadline))),
            Err(_) if value.is_empty() => Self::Never,
            Err(_) => Self::Passed,
        }
    }

    /// The name of the element that has the expiry of a field.
    pub(crate) fn name(field: &[u8]) -> Bytes {
        let mut name = Bytes::from_slice(PREFIX);
        name.extend_from_slice(field);
        name
    }

    /// The inverse of [`name`](Self::name).
    pub(crate) fn field_in(name: &[u8]) -> Option<&[u8]> {
        name.strip_prefix(PREFIX)
    }
}

impl Element {
    /// The expiry of this element, if it is a field.
    pub(crate) fn expiry(&self) -> Option<Self> {
        let is_field = self.kind == Kind::Hash && !self.is_expiry();
        is_field.then(|| Self { kind: Kind::Hash, name: FieldExpiry::name(&self.name) })
    }

    /// The field, if this element is its expiry.
    pub(crate) fn expiring_field(&self) -> Option<Self> {
        let name = FieldExpiry::field_in(&self.name).filter(|_| self.kind == Kind::Hash)?;
        Some(Self { kind: Kind::Hash, name: Bytes::from_slice(name) })
    }

    pub(crate) fn is_expiry(&self) -> bool {
        self.kind == Kind::Hash && FieldExpiry::field_in(&self.name).is_some()
    }
}
