//! Conversions between messages and the types of the engine contract.

use std::ops::Bound;

use ferrokit_engine::{KeyRange, Mutation};

use crate::v1::{Operation, Range};

impl From<&KeyRange> for Range {
    fn from(range: &KeyRange) -> Self {
        let (begin, end) = range.to_half_open();
        Self { begin: begin.into(), end: end.map(Into::into) }
    }
}

impl From<&Range> for KeyRange {
    fn from(range: &Range) -> Self {
        let end = range.end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(end.to_vec()));
        Self { start: Bound::Included(range.begin.to_vec()), end }
    }
}

impl Range {
    /// Whether no key can lie in the range.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.begin)
    }

    /// Whether the key lies in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.begin <= *key && self.end.as_ref().is_none_or(|end| *key < **end)
    }

    /// What the range adds to the size of a transaction.
    pub fn bytes(&self) -> usize {
        self.begin.len() + self.end.as_ref().map_or(0, |end| end.len())
    }
}

macro_rules! mutations {
    ($($name:ident),*) => {
        impl From<Mutation> for Operation {
            fn from(mutation: Mutation) -> Self {
                match mutation {
                    $(Mutation::$name => Self::$name,)*
                }
            }
        }

        impl Operation {
            /// The atomic operation, if it is one.
            pub fn mutation(self) -> Option<Mutation> {
                match self {
                    $(Self::$name => Some(Mutation::$name),)*
                    _ => None,
                }
            }
        }
    };
}

mutations!(Add, And, Or, Xor, Min, Max, ByteMin, ByteMax, Append, CompareAndClear);
