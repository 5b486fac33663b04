//! [`Path`]: says which values of a document are meant.

mod expressions;
mod filters;
mod parser;

use bytes::Bytes;
use ferrokit_module::Result;
use regex::bytes::Regex;

pub(crate) use self::filters::compile_pattern;
use crate::value::Value;

/// A JSONPath such as `$..book[?(@.price < 10)].title`, or a legacy path such as `.book[0].title`.
#[derive(Debug, Clone)]
pub struct Path {
    text: Box<str>,
    is_legacy: bool,
    /// Empty if there is a projection.
    pub(crate) query: Query,
    /// Present if the path computes values, as `$.a + 1` does.
    pub(crate) projection: Option<Box<Operand>>,
}

/// The way from one value to those that are selected.
#[derive(Debug, Clone, Default)]
pub(crate) struct Query {
    /// The start of the way, as far as it does not fork. Most paths have nothing else.
    pub(crate) steps: Vec<Step>,
    pub(crate) segments: Vec<Segment>,
}

/// Names one child.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Name(Bytes),
    /// A negative one counts from the end.
    Index(i64),
}

#[derive(Debug, Clone)]
pub(crate) struct Segment {
    /// Whether the selectors also apply to all descendants: `..`.
    pub(crate) descends: bool,
    pub(crate) selectors: Vec<Selector>,
}

#[derive(Debug, Clone)]
pub(crate) enum Selector {
    Child(Step),
    Wildcard,
    Slice { start: Option<i64>, end: Option<i64>, step: i64 },
    Filter(Filter),
}

#[derive(Debug, Clone)]
pub(crate) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    /// A path selects something, or anything else has a value other than `false`.
    Holds(Operand),
    Compare(Operand, Comparison, Operand),
    Relate(Operand, Relation, Operand),
    Matches(Operand, Regex),
    /// The pattern comes from the document.
    MatchesOperand(Operand, Operand),
}

#[derive(Debug, Clone)]
pub(crate) enum Operand {
    Literal(Bytes),
    /// Begins with `@`.
    Relative(Query),
    /// Begins with `$`. The number tells it from the others of its path.
    Absolute(usize, Query),
    /// Operators of one precedence, from left to right.
    Arithmetic(Box<Operand>, Vec<(Operator, Operand)>),
    /// The receiver of a method is its first argument.
    Call(Function, Vec<Operand>),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    Abs,
    Append,
    Average,
    Ceiling,
    Concat,
    Count,
    Deviation,
    First,
    Floor,
    Index,
    Keys,
    Last,
    Length,
    Match,
    Max,
    Min,
    /// The sign before an operand, as is `Plus`.
    Minus,
    Plus,
    Search,
    Sum,
    Value,
}

/// A test whose operator is a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    In,
    SubsetOf,
    AnyOf,
    NoneOf,
    Size,
    Empty,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Path {
    /// Parses a path.
    ///
    /// # Errors
    /// A syntax error, with its position; a limit of length or depth.
    pub fn parse(text: impl AsRef<[u8]>) -> Result<Self> {
        parser::parse(text.as_ref())
    }

    /// `$`.
    pub fn root() -> Self {
        Self { text: "$".into(), is_legacy: false, query: Query::default(), projection: None }
    }

    /// The path as it was written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether it lacks the `$`. It selects the same, but commands answer about one value only.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Whether it has only names and indexes, so that it selects at most one value.
    pub fn is_definite(&self) -> bool {
        self.query.segments.is_empty() && self.projection.is_none()
    }

    /// Whether it is `$` or `.`.
    pub fn is_root(&self) -> bool {
        self.is_definite() && self.query.steps.is_empty()
    }
}

impl Operand {
    /// Present if it only selects values.
    pub(crate) fn query(&self) -> Option<&Query> {
        match self {
            Self::Relative(query) | Self::Absolute(_, query) => Some(query),
            _ => None,
        }
    }

    /// Whether its values are the elements of one computed list.
    pub(crate) fn is_list(&self) -> bool {
        matches!(self, Self::Call(Function::Keys | Function::Append, _))
    }

    /// Whether it can have several values.
    pub(crate) fn is_plural(&self) -> bool {
        self.is_list() || self.query().is_some_and(|query| !query.segments.is_empty())
    }

    fn literal(value: &Value) -> Self {
        Self::Literal(Bytes::copy_from_slice(&value.0))
    }
}

/// Returns the element that an index names, if an array of this length has it.
pub(crate) fn resolve_index(index: i64, len: usize) -> Option<usize> {
    usize::try_from(from_start(index, len)).ok().filter(|index| *index < len)
}

/// Counts an index from the start. The result may lie outside the array.
pub(crate) fn from_start(index: i64, len: usize) -> i64 {
    if index < 0 { index + len as i64 } else { index }
}
