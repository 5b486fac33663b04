//! [`Filter`]: conditions on the labels of a series.
//!
//! ```text
//! matcher = name ("=" | "!=") [value | "(" [value ("," value)*] ")"]
//! ```
//!
//! A value, or a whole list, may stand in single or double quotes. The grammar has no nesting.

use ferrokit_module::{Result, require};
use ferrokit_primitives::sort;

use crate::errors;
use crate::labels::Labels;

/// All are tried on a series without a pause.
const MATCHERS_MAX: usize = 1024;

/// Conditions that must all hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter(Vec<Matcher>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Matcher {
    pub(crate) name: Vec<u8>,
    /// Ascending. Without any, the matcher asks whether the label is absent.
    pub(crate) values: Vec<Vec<u8>>,
    is_negated: bool,
}

impl Filter {
    /// Every series that has a label.
    pub const ALL: Self = Self(Vec::new());

    /// Parses expressions such as `room=hall`, `room!=(hall,attic)`, `room=` (the label is absent)
    /// and `room!=` (it is present).
    ///
    /// # Errors
    /// An expression is malformed; there are more than 1,024; none has the form `name=value` or
    /// `name=(value,...)`.
    pub fn parse(expressions: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<Self> {
        let matchers = expressions.into_iter().map(|it| Matcher::parse(it.as_ref()));
        let filter = Self(matchers.collect::<Option<_>>().ok_or(errors::BAD_FILTER)?);
        require(filter.len() <= MATCHERS_MAX, errors::LONG_FILTER)?;
        require(filter.selective().next().is_some(), errors::NO_MATCHER)?;
        Ok(filter)
    }

    /// Whether a series with these labels passes.
    pub fn matches(&self, labels: &Labels) -> bool {
        !labels.is_empty() && self.0.iter().all(|matcher| matcher.matches(labels))
    }

    /// The matchers that ask for one of their values.
    pub(crate) fn selective(&self) -> impl Iterator<Item = &Matcher> {
        self.0.iter().filter(|it| !it.is_negated && !it.values.is_empty())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

impl Matcher {
    fn parse(text: &[u8]) -> Option<Self> {
        let equals = text.iter().position(|byte| *byte == b'=')?;
        let negated = text[..equals].strip_suffix(b"!");
        let name = negated.unwrap_or(&text[..equals]);
        let mut values = match unquoted(&text[equals + 1..]) {
            [] | b"()" => Vec::new(),
            [b'(', list @ .., b')'] => split_list(list)?,
            [b'(', ..] => return None,
            value => vec![value.to_vec()],
        };
        sort::ascending(&mut values);
        values.dedup();
        let is_negated = negated.is_some();
        (!name.is_empty()).then(|| Self { name: name.to_vec(), values, is_negated })
    }

    fn matches(&self, labels: &Labels) -> bool {
        let holds = match labels.get(&self.name) {
            Some(value) => self.values.binary_search_by(|it| it.as_slice().cmp(value)).is_ok(),
            None => self.values.is_empty(),
        };
        holds != self.is_negated
    }
}

fn unquoted(text: &[u8]) -> &[u8] {
    match text {
        [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] => inner,
        _ => text,
    }
}

fn split_list(mut list: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut values = Vec::new();
    loop {
        let len = match list {
            [quote @ (b'"' | b'\''), rest @ ..] => rest.iter().position(|it| it == quote)? + 2,
            _ => list.iter().position(|it| *it == b',').unwrap_or(list.len()),
        };
        let value = Some(unquoted(&list[..len])).filter(|it| !it.is_empty())?;
        values.push(value.to_vec());
        if len == list.len() {
            return Some(values);
        }
        list = list[len..].strip_prefix(b",")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_matches_what_it_says() {
        let labels = Labels::new([("a", "1"), ("b", "x, y"), ("c", "p=q")]).unwrap();
        let passes = |text| Filter::parse(["a=1", text]).unwrap().matches(&labels);
        for text in ["a=(2,1)", "a!=2", "z!=2", "z=", "a!=", "b=x, y", "b=(1,'x, y')", "c=p=q"] {
            assert!(passes(text), "{text}");
        }
        for text in ["a=2", "a!=(2,1)", "z=1", "a=", "z!=", "b=(x, y)", "a=\"(2,3)\""] {
            assert!(!passes(text), "{text}");
        }
    }

    #[test]
    fn malformed_and_unselective_filters_are_refused() {
        for text in ["a", "=1", "!=1", "a=(1", "a=(1,)", "a=('1)", "a=('1'2)", "a!=1", "a="] {
            assert!(Filter::parse([text]).is_err(), "{text}");
        }
        assert!(Filter::parse(["a=1"; MATCHERS_MAX + 1]).is_err());
    }
}
