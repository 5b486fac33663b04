//! [`Value`]: a reply of either protocol.

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Null,
    Boolean(bool),
    Integer(i64),
    /// As the server has written it.
    Double(Vec<u8>),
    BigNumber(Vec<u8>),
    Status(Vec<u8>),
    Error(Vec<u8>),
    Bulk(Vec<u8>),
    /// Without the prefix that names its format.
    Verbatim(Vec<u8>),
    Array(Vec<Self>),
    Set(Vec<Self>),
    /// Keys and values in turn, as in the array that RESP2 has in its place.
    Map(Vec<Self>),
    Push(Vec<Self>),
}

/// The accessors are lenient: a value of another type counts as empty.
impl Value {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Status(bytes) | Self::Bulk(bytes) | Self::Verbatim(bytes) => bytes,
            _ => &[],
        }
    }

    pub(crate) fn count(&self) -> u64 {
        match self {
            Self::Integer(number) => u64::try_from(*number).unwrap_or(0),
            _ => 0,
        }
    }

    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Push(items) => items,
            _ => &[],
        }
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&Self, &Self)> {
        self.items().as_chunks().0.iter().map(|[key, value]| (key, value))
    }

    /// The value of a key in a map.
    pub(crate) fn field(&self, name: &str) -> &Self {
        let found = self.pairs().find(|(key, _)| key.bytes() == name.as_bytes());
        found.map_or(&Self::Null, |(_, value)| value)
    }

    pub(crate) fn error(&self) -> Option<&[u8]> {
        match self {
            Self::Error(message) => Some(message),
            _ => None,
        }
    }
}
