//! The values of expressions, and the operators on them.

use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    /// Its elements are no lists.
    List(Vec<Value<'a>>),
}

impl Value<'_> {
    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(_) => true,
        }
    }

    /// What is no number counts as 0.
    fn number(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::Text(text) => parse_number(text).unwrap_or(0.0),
            Self::Null | Self::List(_) => 0.0,
        }
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => a == b,
            (Value::Null, Value::Null) => true,
            (Value::Null, _) | (_, Value::Null) => false,
            _ => self.number() == other.number(),
        }
    }

    fn is_in(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (_, Value::List(elements)) => elements.iter().any(|element| self.equals(element)),
            (Value::Text(part), Value::Text(whole)) => contains(whole, part),
            _ => false,
        }
    }
}

impl From<bool> for Value<'_> {
    fn from(holds: bool) -> Self {
        Self::Number(f64::from(holds))
    }
}

pub(super) fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn contains(whole: &[u8], part: &[u8]) -> bool {
    // The search of `str` takes linear time.
    String::from_utf8_lossy(whole).contains(&*String::from_utf8_lossy(part))
}

/// An operator of two operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

impl Operator {
    /// A higher one binds more tightly.
    pub(super) fn precedence(self) -> u8 {
        match self {
            Self::Or => 0,
            Self::And => 1,
            Self::Add | Self::Subtract => 3,
            Self::Multiply | Self::Divide | Self::Remainder => 4,
            Self::Power => 5,
            _ => 2,
        }
    }

    pub(super) fn apply(self, a: &Value<'_>, b: &Value<'_>) -> Value<'static> {
        match self {
            Self::Or => (a.is_true() || b.is_true()).into(),
            Self::And => (a.is_true() && b.is_true()).into(),
            Self::Equal => a.equals(b).into(),
            Self::Unequal => (!a.equals(b)).into(),
            Self::Less => (a.number() < b.number()).into(),
            Self::LessOrEqual => (a.number() <= b.number()).into(),
            Self::Greater => (a.number() > b.number()).into(),
            Self::GreaterOrEqual => (a.number() >= b.number()).into(),
            Self::In => a.is_in(b).into(),
            Self::Add => Value::Number(a.number() + b.number()),
            Self::Subtract => Value::Number(a.number() - b.number()),
            Self::Multiply => Value::Number(a.number() * b.number()),
            Self::Divide => Value::Number(a.number() / b.number()),
            Self::Remainder => Value::Number(a.number() % b.number()),
            Self::Power => Value::Number(a.number().powf(b.number())),
        }
    }
}
