//! The language of queries. Parsing needs no schema, because the server that merges the answers of
//! shards may have none.

mod brackets;
mod parser;
mod scanner;
mod tags;
#[cfg(test)]
mod tests;

use std::ops::Bound;

pub(crate) use self::parser::parse;
pub(crate) use self::scanner::{argument_of, value_of};
use crate::geo::Circle;

/// The values of `$name` in a query.
pub(crate) type Parameters = [(String, Vec<u8>)];

#[derive(Debug, Clone)]
pub(crate) struct Tree {
    pub(crate) filter: Node,
    pub(crate) nearest: Option<Nearest>,
}

#[derive(Debug, Clone)]
pub(crate) enum Node {
    All,
    Term(Term),
    /// The terms within are searched in these fields only.
    InFields(Vec<String>, Box<Node>),
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    /// Adds to the score, and excludes no document.
    Optional(Box<Node>),
    Tuned(Tuning, Box<Node>),
    Tags(String, Vec<Tag>),
    Range(String, Range),
    Within(String, Circle),
    Missing(String),
    /// The vectors up to a distance.
    Near(VectorClause, f64),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Term {
    Word(String),
    /// What stands between quotes, with its escapes.
    Phrase(String),
    Pattern(Pattern),
    Fuzzy(String, u8),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Pattern {
    Prefix(String),
    Suffix(String),
    Infix(String),
    /// With `*`, `?` and escapes.
    Wildcard(String),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Tag {
    Exact(Vec<u8>),
    Pattern(Pattern),
}

pub(crate) type Range = (Bound<f64>, Bound<f64>);

/// The attributes behind `=>`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tuning {
    pub(crate) weight: Option<f64>,
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: Option<bool>,
    pub(crate) phonetic: Option<bool>,
}

/// `KNN`: the nearest vectors among the documents that pass the filter.
#[derive(Debug, Clone)]
pub(crate) struct Nearest {
    pub(crate) count: usize,
    /// The greatest distance. Only the RANGE of FT.HYBRID has one.
    pub(crate) radius: Option<f64>,
    pub(crate) clause: VectorClause,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct VectorClause {
    pub(crate) field: String,
    pub(crate) vector: Vec<u8>,
    /// The property that gets the distance.
    pub(crate) distance_as: Option<String>,
    pub(crate) ef_runtime: Option<usize>,
    pub(crate) epsilon: Option<f64>,
    /// `HYBRID_POLICY ADHOC_BF`: compare every vector that passes the filter.
    pub(crate) is_exhaustive: bool,
}

impl Tree {
    pub(crate) fn vector_clauses(&mut self) -> Vec<&mut VectorClause> {
        let mut clauses = Vec::from_iter(self.nearest.as_mut().map(|it| &mut it.clause));
        self.filter.collect_vector_clauses(&mut clauses);
        clauses
    }
}

impl Node {
    fn collect_vector_clauses<'n>(&'n mut self, clauses: &mut Vec<&'n mut VectorClause>) {
        match self {
            Self::Near(clause, _) => clauses.push(clause),
            Self::And(nodes) | Self::Or(nodes) => {
                nodes.iter_mut().for_each(|node| node.collect_vector_clauses(clauses));
            }
            Self::InFields(_, node)
            | Self::Tuned(_, node)
            | Self::Not(node)
            | Self::Optional(node) => {
                node.collect_vector_clauses(clauses);
            }
            _ => {}
        }
    }
}

impl Nearest {
    pub(crate) fn distance_name(&self) -> String {
        let clause = &self.clause;
        clause.distance_as.clone().unwrap_or_else(|| format!("__{}_score", clause.field))
    }
}
