//! [`Value`] and [`Row`]: what queries return, and what expressions work on.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ferrokit_module::Result;
use ferrokit_module::text::push_float;

use crate::codec::{Decoder, Encoder};
use crate::refusals::DAMAGED;
use crate::words::parse_number;

const SIGNIFICANT_DIGITS: usize = 12;

/// The value of a property. Values are ordered by their kind first.
#[derive(Debug, Clone, Default)]
pub enum Value {
    /// No value.
    #[default]
    Null,
    /// A number. Truth is 1, and falsehood is 0.
    Number(f64),
    /// A string of bytes.
    Text(Vec<u8>),
    /// Several values. Only the entries of a [`Collection`](crate::Collection) are lists in a list.
    List(Vec<Value>),
}

impl Value {
    /// The number that this value is, or that its text shows.
    pub fn as_number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => parse_number(text),
            Self::Null | Self::List(_) => None,
        }
    }

    /// The text that this value is, or that shows its number.
    pub fn as_bytes(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Number(number) => Some(format_number(*number).into_bytes().into()),
            Self::Text(text) => Some(text.into()),
            Self::Null | Self::List(_) => None,
        }
    }

    /// Whether this is [`Value::Null`].
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The first element of a list, or the value itself.
    pub(crate) fn first(&self) -> &Self {
        self.elements().first().unwrap_or(self)
    }

    /// Null for no value, and a list for several.
    pub(crate) fn of_all(mut values: Vec<Self>) -> Self {
        if values.len() > 1 { Self::List(values) } else { values.pop().unwrap_or_default() }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(values) => !values.is_empty(),
        }
    }

    /// The elements of a list, or the value itself. Null has none.
    pub(crate) fn elements(&self) -> &[Self] {
        match self {
            Self::Null => &[],
            Self::List(values) => values,
            _ => std::slice::from_ref(self),
        }
    }

    /// About how much memory the value takes.
    pub(crate) fn bytes(&self) -> usize {
        let own = match self {
            Self::Null | Self::Number(_) => 0,
            Self::Text(text) => text.len(),
            Self::List(values) => values.iter().map(Self::bytes).sum(),
        };
        size_of::<Self>() + own
    }

    fn kind(&self) -> u64 {
        match self {
            Self::Null => 0,
            Self::Number(_) => 1,
            Self::Text(_) => 2,
            Self::List(_) => 3,
        }
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.integer(self.kind());
        match self {
            Self::Null => {}
            Self::Number(number) => out.float(*number),
            Self::Text(text) => out.bytes(text),
            Self::List(values) => out.list(values, |out, value| value.encode(out)),
        }
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let scalar = |kind, input: &mut Decoder<'_>| match kind {
            0 => Ok(Self::Null),
            1 => input.float().map(Self::Number),
            2 => input.vec().map(Self::Text),
            _ => Err(DAMAGED),
        };
        match input.integer()? {
            3 => input.list(|input| scalar(input.integer()?, input)).map(Self::List),
            kind => scalar(kind, input),
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(one), Self::Number(other)) => (one + 0.0).total_cmp(&(other + 0.0)),
            (Self::Text(one), Self::Text(other)) => one.cmp(other),
            (Self::List(one), Self::List(other)) => one.cmp(other),
            _ => self.kind().cmp(&other.kind()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Null => state.write_u8(0),
            Self::Number(number) => (number + 0.0).to_bits().hash(state),
            Self::Text(text) => text.hash(state),
            Self::List(values) => values.hash(state),
        }
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Number(number)
    }
}

impl From<bool> for Value {
    fn from(is_true: bool) -> Self {
        Self::Number(u8::from(is_true).into())
    }
}

impl From<&[u8]> for Value {
    fn from(text: &[u8]) -> Self {
        Self::Text(text.to_vec())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into_bytes())
    }
}

/// An integer with all its digits, and any other number as C's `%.12g` prints it.
pub(crate) fn format_number(number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().to_ascii_lowercase();
    }
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    let mut text = String::new();
    push_float(&mut text, number, SIGNIFICANT_DIGITS);
    text
}

/// The name of a property, which many rows share.
pub(crate) type Name = Arc<[u8]>;

/// Properties with their values, in the order in which they were set.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row(Vec<(Name, Value)>);

impl Row {
    /// The value of a property, if the row has it.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<&Value> {
        self.0.iter().find(|(known, _)| **known == *name.as_ref()).map(|(_, value)| value)
    }

    /// All properties.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &Value)> {
        self.0.iter().map(|(name, value)| (&**name, value))
    }

    /// The value of a property, or null.
    pub(crate) fn value(&self, name: impl AsRef<[u8]>) -> &Value {
        self.get(name).unwrap_or(const { &Value::Null })
    }

    pub(crate) fn set(&mut self, name: &Name, value: Value) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => *known = value,
            None => self.push(Arc::clone(name), value),
        }
    }

    /// Adds a property that the row does not have.
    pub(crate) fn push(&mut self, name: Name, value: Value) {
        self.0.push((name, value));
    }

    /// Adds the properties of another row that this one does not have.
    pub(crate) fn fill(&mut self, mut other: Self) {
        other.0.retain(|(name, _)| self.get(name).is_none());
        self.0.append(&mut other.0);
    }

    /// Moves these properties to the front, in this order.
    pub(crate) fn arrange(&mut self, order: &[Name]) {
        self.0
            .sort_by_key(|(name, _)| order.iter().position(|it| it == name).unwrap_or(order.len()));
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&[u8], &mut Value)> {
        self.0.iter_mut().map(|(name, value)| (&**name, value))
    }

    /// Gives up the room for further properties. An allocator may keep a block that merely shrinks.
    pub(crate) fn shrink(&mut self) {
        let mut exact = Vec::with_capacity(self.0.len());
        exact.append(&mut self.0);
        self.0 = exact;
    }

    /// About how much memory the row takes.
    pub(crate) fn bytes(&self) -> usize {
        let property =
            |(name, value): &(Name, Value)| size_of::<Name>() + name.len() + value.bytes();
        size_of::<Self>() + self.0.iter().map(property).sum::<usize>()
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.list(&self.0, |out, (name, value)| {
            out.bytes(name);
            value.encode(out);
        });
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        input.list(|input| Ok((input.bytes()?.into(), Value::decode(input)?))).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_by_c() {
        let cases = [
            (13.0_f64.sqrt(), "3.60555127546"),
            (6_373_878_785_249_699_840.0, "6373878785249699840"),
            (0.1 + 0.2, "0.3"),
            (-0.000_012_5, "-1.25e-05"),
            (0.000_125, "0.000125"),
            (1e30, "1e+30"),
            (123_456_789_010.25, "123456789010"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ];
        for (number, text) in cases {
            assert_eq!(format_number(number), text);
        }
    }
}
