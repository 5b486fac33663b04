//! [`Expression`]: the language of APPLY and FILTER.

mod functions;
mod parser;
mod time;

use std::borrow::Cow;
use std::cmp::Ordering;

use ferrokit_module::Result;

use self::functions::Function;
use crate::refusals::{self, shown};
use crate::syntax::Parameters;
use crate::value::{Row, Value};

/// A formula over the properties of a row, such as `@price * 1.2 > 100`.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    root: Node,
}

#[derive(Debug, Clone)]
enum Node {
    Constant(Value),
    Property(String),
    Not(Box<Node>),
    Binary(Operator, Box<[Node; 2]>),
    /// Evaluates only the branch that its condition chooses.
    Case(Box<[Node; 3]>),
    Call(&'static Function, Vec<Node>),
}

#[derive(Debug, Clone, Copy)]
enum Operator {
    Or,
    And,
    Compare(fn(Option<Ordering>) -> bool),
    Compute(fn(f64, f64) -> f64),
}

impl Expression {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        Self::with_parameters(text, &[])
    }

    pub(crate) fn with_parameters(text: &str, parameters: &Parameters) -> Result<Self> {
        Ok(Self { root: parser::parse(text, parameters)? })
    }

    /// The properties that it reads, from left to right.
    pub(crate) fn properties(&self) -> Vec<&str> {
        let mut names = Vec::new();
        self.root.collect_properties(&mut names);
        names
    }

    pub(crate) fn evaluate(&self, row: &Row) -> Result<Value> {
        self.root.evaluate(row).map(Cow::into_owned)
    }

    pub(crate) fn holds(&self, row: &Row) -> Result<bool> {
        Ok(self.root.evaluate(row)?.is_true())
    }
}

impl Node {
    fn children(&self) -> &[Self] {
        match self {
            Self::Constant(_) | Self::Property(_) => &[],
            Self::Not(node) => std::slice::from_ref(node),
            Self::Binary(_, nodes) => &**nodes,
            Self::Case(nodes) => &**nodes,
            Self::Call(_, nodes) => nodes,
        }
    }

    fn collect_properties<'e>(&'e self, names: &mut Vec<&'e str>) {
        if let Self::Property(name) = self {
            names.push(name);
        }
        self.children().iter().for_each(|child| child.collect_properties(names));
    }

    fn evaluate<'v>(&'v self, row: &'v Row) -> Result<Cow<'v, Value>> {
        let computed = match self {
            Self::Constant(value) => return Ok(Cow::Borrowed(value)),
            Self::Property(name) => return Ok(Cow::Borrowed(row.value(name))),
            Self::Case(nodes) => {
                let [condition, then, otherwise] = &**nodes;
                let chosen = if condition.evaluate(row)?.is_true() { then } else { otherwise };
                return chosen.evaluate(row);
            }
            Self::Not(node) => (!node.evaluate(row)?.is_true()).into(),
            Self::Binary(operator, nodes) => operator.apply(nodes, row)?,
            Self::Call(function, nodes) => {
                let values: Result<Vec<_>> = nodes.iter().map(|node| node.first(row)).collect();
                (function.run)(&values?)?
            }
        };
        Ok(Cow::Owned(computed))
    }

    /// Functions and arithmetic take the first element of a list.
    fn first<'v>(&'v self, row: &'v Row) -> Result<Cow<'v, Value>> {
        Ok(match self.evaluate(row)? {
            Cow::Borrowed(value) => Cow::Borrowed(value.first()),
            Cow::Owned(list @ Value::List(_)) => Cow::Owned(list.first().clone()),
            owned => owned,
        })
    }
}

impl Operator {
    fn apply(self, [left, right]: &[Node; 2], row: &Row) -> Result<Value> {
        let left = left.evaluate(row)?;
        Ok(match self {
            Self::Or => (left.is_true() || right.evaluate(row)?.is_true()).into(),
            Self::And => (left.is_true() && right.evaluate(row)?.is_true()).into(),
            Self::Compare(holds) => compares(holds, &left, &*right.evaluate(row)?).into(),
            Self::Compute(compute) => match (operand(left.first())?, operand(&*right.first(row)?)?)
            {
                (Some(left), Some(right)) => compute(left, right).into(),
                _ => Value::Null,
            },
        })
    }
}

/// A list satisfies a comparison with a single value if any element does, and `!=` if all do.
fn compares(holds: fn(Option<Ordering>) -> bool, left: &Value, right: &Value) -> bool {
    let is_negation = holds(None);
    let decides = |left, right| holds(compare(left, right)) != is_negation;
    let is_decided = match (left, right) {
        (Value::List(_), Value::List(_)) => decides(left, right),
        (Value::List(values), _) => values.iter().any(|left| decides(left, right)),
        (_, Value::List(values)) => values.iter().any(|right| decides(left, right)),
        _ => decides(left, right),
    };
    is_decided != is_negation
}

/// A text counts as a number beside a number. Null equals only null, and has no order.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Number(_), _) | (_, Value::Number(_)) => {
            left.as_number()?.partial_cmp(&right.as_number()?)
        }
        _ if left.is_null() != right.is_null() => None,
        _ => Some(left.cmp(right)),
    }
}

/// `None` for null.
fn operand(value: &Value) -> Result<Option<f64>> {
    match value.as_number() {
        None if !value.is_null() => {
            let text = shown(value.as_bytes().unwrap_or_default());
            Err(refusals::not_a_number(text))
        }
        number => Ok(number),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result_of(text: &str) -> String {
        let mut row = Row::default();
        row.push(b"n"[..].into(), 7.0.into());
        row.push(b"s"[..].into(), "Hello, World".into());
        let value = Expression::parse(text).and_then(|expression| expression.evaluate(&row));
        let text = |value: &Value| shown(value.as_bytes().unwrap_or_default());
        match value {
            Ok(value) => value.elements().iter().map(text).collect::<Vec<_>>().join("/"),
            Err(refusal) => refusal.to_string(),
        }
    }

    #[test]
    fn operators_and_functions_give_their_results() {
        let cases = [
            ("1 + 2 * @n ^ 2 - -1", "100"),
            ("2 ^ 3 ^ 2 % 10", "2"),
            ("@n > 3 && !(@s == 'x') || 1 / 0", "1"),
            ("@n == '7.0'", "1"),
            ("@absent < 1 || @absent >= 1 || exists(@absent)", "0"),
            ("@absent + 1", ""),
            ("case(exists(@absent), @s + 1, floor(@n / 2))", "3"),
            ("@s + 1", "Could not convert value `Hello, World` to a number"),
            ("format('%s%%-%s', upper(substr(@s, 7, -1)), strlen(@s))", "WORLD%-12"),
            ("split(@s)", "Hello/World"),
            ("contains(@s, 'l') + startswith(@s, \"He\")", "4"),
            ("timefmt(951782400 + 3661)", "2000-02-29T01:01:01Z"),
            ("parsetime('29 Feb 2000 01:01', '%d %b %Y %H:%M')", "951786060"),
            (
                "format('%s %s %s', dayofweek(951782400), dayofyear(951782400), year(-1))",
                "2 59 1969",
            ),
            ("timefmt(month(951782400), '%F %a')", "2000-02-01 Tue"),
            ("floor(geodistance('13.361389,38.115556', 15.087269, 37.502669))", "166274"),
            ("parsetime(timefmt(951786061))", "951786061"),
            ("parsetime('2000 060 02:01 PM +0130', '%Y %j %I:%M %p %z')", "951827460"),
            ("parsetime('951786061', '%s')", "951786061"),
            (
                "timefmt(1609462861, '%c|%x|%X|%r')",
                "Fri Jan  1 01:01:01 2021|01/01/21|01:01:01|01:01:01 AM",
            ),
            ("timefmt(1609462861, '%C %G %g %V %U %W')", "20 2020 20 53 00 00"),
            ("contains('é', '') - strlen('é')", "1"),
            ("(split(@s) == 'World') + 2 * (split(@s) != 'World') + 4 * ('x' != split(@s))", "5"),
            ("upper(split(@s))", "HELLO"),
            ("nothing(1)", "Unknown function name 'nothing'"),
        ];
        for (text, result) in cases {
            assert_eq!(result_of(text), result, "{text}");
        }
    }

    #[test]
    fn depth_is_limited() {
        for part in ["(", "!", "-", "1+", "2^", "abs("] {
            assert!(result_of(&(part.repeat(10_000) + "1")).contains("levels"), "{part}");
        }
    }
}
