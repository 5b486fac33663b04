//! Conditions on numbers, places and vectors, and the attributes behind `=>`.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::str::FromStr;

use ferrokit_module::{Refusal, Result};

use super::scanner::{Scanner, lossy, unescape};
use super::{Nearest, Node, Tuning, VectorClause};
use crate::geo::Circle;
use crate::refusals::{self, shown, unsupported};
use crate::words::parse_number;

/// Reads what follows `@field:[`.
pub(super) fn condition(input: &mut Scanner<'_>, field: String) -> Result<Node> {
    if input.dialect > 1 && input.take("VECTOR_RANGE") {
        let radius = number(input)?;
        if radius < 0.0 {
            return Err(refusals::negative_radius(radius));
        }
        let clause = VectorClause { field, vector: vector(input)?, ..VectorClause::default() };
        input.expect("]")?;
        return Ok(Node::Near(clause, radius));
    }
    if ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"].iter().any(|it| input.take(it)) {
        return Err(unsupported("a query of shapes"));
    }
    let low = bound(input)?;
    if matches!(low, Included(_)) && input.dialect > 1 && input.take("]") {
        return Ok(Node::Range(field, (low, low)));
    }
    let high = bound(input)?;
    if input.take("]") {
        return Ok(Node::Range(field, (low, high)));
    }
    let (Included(longitude), Included(latitude), Included(radius)) = (low, high, bound(input)?)
    else {
        return Err(input.error());
    };
    let circle = Circle::new([longitude, latitude, radius], input.argument()?)?;
    input.expect("]")?;
    Ok(Node::Within(field, circle))
}

/// Reads an operator such as `>=` and its number, if they follow the field.
pub(super) fn comparison(input: &mut Scanner<'_>, field: &str) -> Result<Option<Node>> {
    let mut operators = ["==", "!=", "<=", ">=", "<", ">"].into_iter();
    let Some(operator) = operators.find(|it| input.dialect > 1 && input.take(it)) else {
        return Ok(None);
    };
    let number = number(input)?;
    let range = match operator {
        "<" => (Unbounded, Excluded(number)),
        "<=" => (Unbounded, Included(number)),
        ">" => (Excluded(number), Unbounded),
        ">=" => (Included(number), Unbounded),
        _ => (Included(number), Included(number)),
    };
    let node = Node::Range(field.to_owned(), range);
    Ok(Some(if operator == "!=" { Node::Not(node.into()) } else { node }))
}

fn bound(input: &mut Scanner<'_>) -> Result<Bound<f64>> {
    let bound = if input.take("(") { Excluded(number(input)?) } else { signed(input)? };
    input.take(",");
    Ok(bound)
}

fn number(input: &mut Scanner<'_>) -> Result<f64> {
    match signed(input)? {
        Included(number) => Ok(number),
        _ => Err(input.error()),
    }
}

/// A parameter may begin with the `(` of an excluded bound.
fn signed(input: &mut Scanner<'_>) -> Result<Bound<f64>> {
    let is_negated = input.take("-");
    input.take("+");
    let start = *input;
    let text = input.argument()?;
    let digits = text.strip_prefix(b"(").unwrap_or(text);
    let number = parse_number(digits).ok_or_else(|| match start.peek() {
        Some(b'$') => refusals::invalid_numeric_parameter(shown(text)),
        _ => start.error(),
    })?;
    let number = if is_negated { 0.0 - number } else { number };
    Ok(if digits.len() < text.len() { Excluded(number) } else { Included(number) })
}

fn vector(input: &mut Scanner<'_>) -> Result<Vec<u8>> {
    input.skip_spaces();
    input.parameter()?.map(<[u8]>::to_vec).ok_or_else(|| input.error())
}

/// Reads `[KNN count @field $vector ...]` and its attributes.
pub(super) fn nearest(input: &mut Scanner<'_>) -> Result<Nearest> {
    input.expect("[")?;
    input.expect("KNN")?;
    let count = parsed("K", input.argument()?)?;
    let field = input.field()?;
    let mut clause = VectorClause { field, vector: vector(input)?, ..VectorClause::default() };
    while !input.take("]") {
        let name = match input.word()?.to_ascii_lowercase() {
            name if name == "as" => "yield_distance_as".to_owned(),
            name => name,
        };
        clause.set(&name, input.argument()?)?;
    }
    if input.take("=>") {
        input.expect("{")?;
        attributes(input, |name, value| clause.set(name, value))?;
    }
    Ok(Nearest { count, radius: None, clause })
}

/// Reads what follows `=>{`, and applies it to a node.
pub(super) fn tuned(input: &mut Scanner<'_>, mut node: Node) -> Result<Node> {
    let mut tuning = Tuning::default();
    attributes(input, |name, value| {
        match (name, &mut node) {
            ("weight", _) => tuning.weight = Some(not_negative(name, value)?),
            ("slop", _) => tuning.slop = parsed::<i32>(name, value)?.try_into().ok(),
            ("inorder", _) => tuning.in_order = Some(truth(name, value)?),
            ("phonetic", _) => tuning.phonetic = Some(truth(name, value)?),
            (_, Node::Near(clause, _)) => clause.set(name, value)?,
            _ => return Err(refusals::invalid_attribute(shown(name))),
        }
        Ok(())
    })?;
    Ok(Node::Tuned(tuning, node.into()))
}

fn attributes(
    input: &mut Scanner<'_>,
    mut set: impl FnMut(&str, &[u8]) -> Result<()>,
) -> Result<()> {
    while !input.take("}") {
        input.expect("$")?;
        let name = input.word()?.to_ascii_lowercase();
        input.expect(":")?;
        set(&name, input.argument()?)?;
        input.take(";");
    }
    Ok(())
}

impl VectorClause {
    fn set(&mut self, name: &str, value: &[u8]) -> Result<()> {
        match name {
            "yield_distance_as" => self.distance_as = Some(lossy(unescape(value))),
            "ef_runtime" => self.ef_runtime = Some(parsed(name, value)?),
            "epsilon" => self.epsilon = Some(not_negative(name, value)?),
            "hybrid_policy" => match &*value.to_ascii_uppercase() {
                b"ADHOC_BF" => self.is_exhaustive = true,
                b"BATCHES" => self.is_exhaustive = false,
                _ => return Err(invalid(name, value)),
            },
            // The graph is filtered while it is searched, and each shard returns all its nearest.
            "batch_size" | "shard_k_ratio" => _ = not_negative(name, value)?,
            _ => return Err(refusals::invalid_vector_attribute(shown(name))),
        }
        Ok(())
    }
}

fn parsed<T: FromStr>(name: &str, value: &[u8]) -> Result<T> {
    str::from_utf8(value).ok().and_then(|it| it.parse().ok()).ok_or_else(|| invalid(name, value))
}

fn not_negative(name: &str, value: &[u8]) -> Result<f64> {
    parse_number(value)
        .filter(|it| *it >= 0.0 && it.is_finite())
        .ok_or_else(|| invalid(name, value))
}

fn truth(name: &str, value: &[u8]) -> Result<bool> {
    match &*value.to_ascii_lowercase() {
        b"true" | b"1" => Ok(true),
        b"false" | b"0" => Ok(false),
        _ => Err(invalid(name, value)),
    }
}

fn invalid(name: &str, value: &[u8]) -> Refusal {
    refusals::invalid_attribute_value(shown(value), name)
}
