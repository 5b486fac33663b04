//! [`Item`]: a part of a change, with its role.

use ferrokit_primitives::leb128;

/// A part of a [`Change`](super::Change).
///
/// | item | arguments of the command | field of a feed's entry |
/// |---|---|---|
/// | `Argument(word)` | `word` | `arg.0`, `arg.1`, ... |
/// | `Value(value)` | `value` | `after` |
/// | `Put(name, value)` | `name value` | `after.name` |
/// | `Scored(member, score)` | `score member` | `after.member`, with the score |
/// | `Added(member)` | `member` | `after.member`, empty |
/// | `Pushed(value)` | `value` | `after.0`, `after.1`, ... |
/// | `Removed(name)` | `name` | `removed.name`, empty |
/// | `Field(name)` | `name` | `field.name`, empty |
/// | `Before(name, value)` | | `before.name` |
/// | `BeforeValue(value)` | | `before` |
/// | `Note(name, value)` | | `name` |
///
/// The other items are *hidden*: only a [replicator](crate::shared) gets them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Item<'a> {
    /// An argument that is no element.
    Argument(&'a [u8]),
    /// The one value that the command stores.
    Value(&'a [u8]),
    /// The name and the new value of an element.
    Put(&'a [u8], &'a [u8]),
    /// A member and its new score.
    Scored(&'a [u8], &'a [u8]),
    /// A new member.
    Added(&'a [u8]),
    /// A new element that has no name.
    Pushed(&'a [u8]),
    /// The name of a removed element.
    Removed(&'a [u8]),
    /// The name of an element whose value stays.
    Field(&'a [u8]),
    /// The name and the old value of an element.
    Before(&'a [u8], &'a [u8]),
    /// The old string.
    BeforeValue(&'a [u8]),
    /// The name and the value of a further field of the entry.
    Note(&'a [u8], &'a [u8]),
    /// Like a note, but hidden.
    Hidden(&'a [u8], &'a [u8]),
    /// The name of an element that was added again, and the value or score that it still has.
    Unchanged(&'a [u8], &'a [u8]),
    /// The next `Value`, `Put`, `Scored` or `Unchanged` is the result of this increment.
    Increment(Increment<'a>),
}

/// What was added to a string or to an element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Increment<'a> {
    /// How it was added.
    pub arithmetic: Arithmetic,
    /// A number as text, unless it has [registers](Arithmetic::Registers).
    pub amount: &'a [u8],
    /// The value before it. `None` if that was absent.
    pub old: Option<&'a [u8]>,
}

/// The rules of an [`Increment`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arithmetic {
    /// INCRBY and HINCRBY.
    Integer = 0,
    /// INCRBYFLOAT and HINCRBYFLOAT: see [`decimal`](crate::decimal).
    Decimal = 1,
    /// ZINCRBY. The amount may be infinite.
    Score = 2,
    /// PFADD and PFMERGE. The amount has the raised registers in ascending order, each as its index
    /// (2 bytes, big-endian) and its new value (1 byte). It is empty for a new, empty HyperLogLog.
    Registers = 3,
    /// Those of a module's type.
    Module = 4,
}

impl<'a> Increment<'a> {
    fn take(amount: &'a [u8], rest: &mut &'a [u8]) -> Option<Self> {
        use Arithmetic::{Decimal, Integer, Module, Registers, Score};
        let &[code, has_old] = rest.split_off(..2)? else { return None };
        let arithmetic = *[Integer, Decimal, Score, Registers, Module].get(usize::from(code))?;
        let old = if has_old == 0 { None } else { Some(leb128::take_bytes(rest)?) };
        Some(Self { arithmetic, amount, old })
    }
}

impl<'a> Item<'a> {
    /// Stands for old values that a feed wants, but that are too long to show.
    pub const BEFORE_OMITTED: Self = Self::Note(b"before_omitted", b"1");

    /// The note of a removal that no client has asked for.
    pub(crate) const fn cause(cause: &'a str) -> Self {
        Self::Note(b"cause", cause.as_bytes())
    }

    pub(crate) const fn is_hidden(&self) -> bool {
        matches!(self, Self::Hidden(..) | Self::Unchanged(..) | Self::Increment(_))
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let (tag, first, second) = match self {
            Self::Argument(word) => (0, word, None),
            Self::Value(value) => (1, value, None),
            Self::Put(name, value) => (2, name, Some(value)),
            Self::Scored(member, score) => (3, member, Some(score)),
            Self::Added(member) => (4, member, None),
            Self::Pushed(value) => (5, value, None),
            Self::Removed(name) => (6, name, None),
            Self::Field(name) => (7, name, None),
            Self::Before(name, value) => (8, name, Some(value)),
            Self::BeforeValue(value) => (9, value, None),
            Self::Note(name, value) => (10, name, Some(value)),
            Self::Hidden(name, value) => (11, name, Some(value)),
            Self::Unchanged(name, value) => (12, name, Some(value)),
            Self::Increment(increment) => (13, increment.amount, increment.old),
        };
        out.push(tag);
        leb128::push_bytes(out, first);
        if let Self::Increment(increment) = self {
            out.extend([increment.arithmetic as u8, u8::from(second.is_some())]);
        }
        if let Some(second) = second {
            leb128::push_bytes(out, second);
        }
    }

    pub(super) fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let tag = *rest.split_off_first()?;
        let first = leb128::take_bytes(rest)?;
        Some(match tag {
            0 => Self::Argument(first),
            1 => Self::Value(first),
            2 => Self::Put(first, leb128::take_bytes(rest)?),
            3 => Self::Scored(first, leb128::take_bytes(rest)?),
            4 => Self::Added(first),
            5 => Self::Pushed(first),
            6 => Self::Removed(first),
            7 => Self::Field(first),
            8 => Self::Before(first, leb128::take_bytes(rest)?),
            9 => Self::BeforeValue(first),
            10 => Self::Note(first, leb128::take_bytes(rest)?),
            11 => Self::Hidden(first, leb128::take_bytes(rest)?),
            12 => Self::Unchanged(first, leb128::take_bytes(rest)?),
            13 => Self::Increment(Increment::take(first, rest)?),
            _ => return None,
        })
    }
}
