//! The operators, but for AND and OR, which need not evaluate all their operands.

use std::cmp::Ordering;

use super::{access, arithmetic, expect, regexes};
use crate::value::Comparison;
use crate::{Graph, Result, Value};

/// An operator with one operand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum UnaryOperator {
    Not,
    Minus,
    Plus,
    IsNull,
    IsNotNull,
}

/// An operator that needs both its operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum BinaryOperator {
    Xor,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
    In,
    StartsWith,
    EndsWith,
    Contains,
    Matches,
    /// `left[right]`
    Subscript,
}

impl UnaryOperator {
    /// Its result.
    #[inline]
    pub fn apply(self, operand: &Value) -> Result<Value> {
        match self {
            Self::Not => Ok(operand.truth()?.map(|truth| !truth).into()),
            Self::Minus => arithmetic::multiply(operand, &Value::Integer(-1)),
            Self::Plus => arithmetic::multiply(operand, &Value::Integer(1)),
            Self::IsNull => Ok(operand.is_null().into()),
            Self::IsNotNull => Ok((!operand.is_null()).into()),
        }
    }
}

impl BinaryOperator {
    /// Its result.
    pub fn apply(self, graph: &mut dyn Graph, left: &Value, right: &Value) -> Result<Value> {
        let truth = match self {
            Self::Add => return arithmetic::add(graph, left, right),
            Self::Subtract => return arithmetic::subtract(left, right),
            Self::Multiply => return arithmetic::multiply(left, right),
            Self::Divide => return arithmetic::divide(left, right),
            Self::Remainder => return arithmetic::remainder(left, right),
            Self::Power => return arithmetic::of_floats(left, right, f64::powf),
            Self::Subscript => return access::subscript(graph, left, right),
            Self::Xor => left.truth()?.zip(right.truth()?).map(|(left, right)| left != right),
            Self::Equal => left.equals(right),
            Self::NotEqual => left.equals(right).map(|truth| !truth),
            Self::Less => compare(left, right, Ordering::is_lt),
            Self::LessOrEqual => compare(left, right, Ordering::is_le),
            Self::Greater => compare(left, right, Ordering::is_gt),
            Self::GreaterOrEqual => compare(left, right, Ordering::is_ge),
            Self::In => is_in(graph, left, right)?,
            Self::StartsWith => strings(left, right).map(|(text, part)| text.starts_with(part)),
            Self::EndsWith => strings(left, right).map(|(text, part)| text.ends_with(part)),
            Self::Contains => strings(left, right).map(|(text, part)| text.contains(part)),
            Self::Matches => match strings(left, right) {
                Some((text, pattern)) => Some(regexes::matches_whole(graph, text, pattern)?),
                None => None,
            },
        };
        left.note_read(graph)?;
        Ok(truth.into())
    }

    /// Its result as a condition. `None` is null.
    #[inline]
    pub fn test(self, graph: &mut dyn Graph, left: &Value, right: &Value) -> Result<Option<bool>> {
        let order = match (left, right) {
            (Value::Integer(left), Value::Integer(right)) => Some(left.cmp(right)),
            (Value::Float(left), Value::Float(right)) => left.partial_cmp(right),
            (Value::Node(left), Value::Node(right)) => Some(left.cmp(right)),
            _ => None,
        };
        match (self, order) {
            (Self::Equal, Some(order)) => Ok(Some(order.is_eq())),
            (Self::NotEqual, Some(order)) => Ok(Some(order.is_ne())),
            (Self::Less, Some(order)) => Ok(Some(order.is_lt())),
            (Self::LessOrEqual, Some(order)) => Ok(Some(order.is_le())),
            (Self::Greater, Some(order)) => Ok(Some(order.is_gt())),
            (Self::GreaterOrEqual, Some(order)) => Ok(Some(order.is_ge())),
            _ => self.apply(graph, left, right)?.truth(),
        }
    }
}

#[inline]
fn compare(left: &Value, right: &Value, accepts: fn(Ordering) -> bool) -> Option<bool> {
    if let (Value::Integer(left), Value::Integer(right)) = (left, right) {
        return Some(accepts(left.cmp(right)));
    }
    match left.compare(right) {
        Comparison::Ordered(order) => Some(accepts(order)),
        Comparison::NotANumber => Some(false),
        Comparison::Unknown => None,
    }
}

fn strings<'v>(left: &'v Value, right: &'v Value) -> Option<(&'v str, &'v str)> {
    left.as_str().zip(right.as_str())
}

fn is_in(graph: &mut dyn Graph, value: &Value, list: &Value) -> Result<Option<bool>> {
    if list.is_null() {
        return Ok(None);
    }
    let bytes = value.heap_bytes();
    let mut result = Some(false);
    for items in expect::list(list)?.chunks(64) {
        graph.work(items.len() * (16 + bytes) / 256)?;
        for item in items {
            match value.equals(item) {
                Some(true) => return Ok(Some(true)),
                Some(false) => {}
                None => result = None,
            }
        }
    }
    Ok(result)
}
