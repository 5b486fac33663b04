//! [`Value`]: a reply of either protocol.

use ferrokit_protocol::parse_integer;

use crate::{Fault, Token};

/// Printing, comparing and dropping a value all recurse.
const DEPTH_MAX: usize = 256;

/// A reply, without its attributes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the variants are the types of RESP3")]
pub enum Value {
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
    /// The content of a status or a string.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Status(bytes) | Self::Bulk(bytes) | Self::Verbatim(bytes) => bytes,
            _ => &[],
        }
    }

    /// The number, if it is an integer.
    pub fn integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// A positive integer, or else 0.
    pub fn count(&self) -> u64 {
        self.integer().and_then(|number| u64::try_from(number).ok()).unwrap_or(0)
    }

    /// The item at an index, or null.
    pub fn at(&self, index: usize) -> &Self {
        self.items().get(index).unwrap_or(&Self::Null)
    }

    /// The elements of an aggregate.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Push(items) => items,
            _ => &[],
        }
    }

    /// The keys and values of a map.
    pub fn pairs(&self) -> impl Iterator<Item = (&Self, &Self)> {
        self.items().as_chunks().0.iter().map(|[key, value]| (key, value))
    }

    /// The value of a key in a map.
    pub fn field(&self, name: &str) -> &Self {
        let found = self.pairs().find(|(key, _)| key.bytes() == name.as_bytes());
        found.map_or(&Self::Null, |(_, value)| value)
    }

    /// The message, if it is an error.
    pub fn error(&self) -> Option<&[u8]> {
        match self {
            Self::Error(message) => Some(message),
            _ => None,
        }
    }
}

/// A value, or an aggregate that collects its items.
pub(crate) enum Part {
    Whole(Value),
    Open { len: usize, items: Vec<Value>, close: fn(Vec<Value>) -> Value },
}

impl TryFrom<Token<'_>> for Part {
    type Error = Fault;

    fn try_from(token: Token<'_>) -> Result<Self, Fault> {
        let open = |close: fn(Vec<Value>) -> Value| match token.elements {
            Some(len @ 1..) => Self::Open { len, items: Vec::new(), close },
            _ => Self::Whole(close(Vec::new())),
        };
        Ok(Self::Whole(match (token.kind, token.text) {
            (b'*', _) => return Ok(open(Value::Array)),
            (b'~', _) => return Ok(open(Value::Set)),
            (b'%', _) => return Ok(open(Value::Map)),
            (b'>', _) => return Ok(open(Value::Push)),
            (b'|', _) => return Ok(open(|mut items| items.pop().unwrap_or(Value::Null))),
            (b'+', text) => Value::Status(text.to_vec()),
            (b'-', text) => Value::Error(text.to_vec()),
            (b',', text) => Value::Double(text.to_vec()),
            (b'(', text) => Value::BigNumber(text.to_vec()),
            (b'$', text) => Value::Bulk(text.to_vec()),
            (b'=', [_, _, _, b':', text @ ..]) => Value::Verbatim(text.to_vec()),
            (b':', digits) => Value::Integer(parse_integer(digits).ok_or(Fault::Malformed)?),
            (b'#', b"t") => Value::Boolean(true),
            (b'#', b"f") => Value::Boolean(false),
            (b'_', b"") => Value::Null,
            _ => return Err(Fault::Malformed),
        }))
    }
}

/// A reply of which some tokens have arrived.
#[derive(Default)]
pub(crate) struct Builder {
    /// The innermost aggregate is last.
    open: Vec<Part>,
    /// The memory that it takes.
    pub(crate) bytes: usize,
}

impl Builder {
    /// Returns the reply if this was its last part.
    pub(crate) fn add(&mut self, mut part: Part, bytes: usize) -> Result<Option<Value>, Fault> {
        self.bytes += bytes;
        while let Part::Whole(value) = part {
            let Some(Part::Open { len, mut items, close }) = self.open.pop() else {
                self.bytes = 0;
                return Ok(Some(value));
            };
            items.push(value);
            let is_whole = items.len() == len;
            part =
                if is_whole { Part::Whole(close(items)) } else { Part::Open { len, items, close } };
        }
        self.open.push(part);
        if self.open.len() > DEPTH_MAX { Err(Fault::TooDeep) } else { Ok(None) }
    }
}
