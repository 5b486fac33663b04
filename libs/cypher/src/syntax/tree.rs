//! The syntax tree. Its depth is limited, so recursion over it is safe.

#![expect(missing_docs, reason = "the parts have the names of Cypher's grammar")]

use std::sync::Arc;

use crate::Value;
use crate::functions::{BinaryOperator, UnaryOperator};
use crate::schema::{IndexName, Signature};

pub type Name = Arc<str>;

#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    Query(Query),
    CreateIndex {
        index: IndexName,
        options: Option<Expression>,
    },
    DropIndex {
        index: IndexName,
        /// `ON :Name(key)` means the index of a type if there is none of such a label.
        may_be_type: bool,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// One, or those of a UNION. All have their columns in the same order.
    pub branches: Vec<Vec<Clause>>,
    /// UNION without ALL.
    pub is_distinct: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Clause {
    Match {
        is_optional: bool,
        patterns: Vec<Pattern>,
        filter: Option<Expression>,
    },
    Unwind {
        list: Expression,
        variable: Name,
    },
    With {
        projection: Projection,
        filter: Option<Expression>,
    },
    Return(Projection),
    Create(Vec<Pattern>),
    Merge {
        pattern: Pattern,
        on_create: Vec<Change>,
        on_match: Vec<Change>,
    },
    /// SET and REMOVE. Removing a property sets it to null.
    Change(Vec<Change>),
    Delete {
        detaches: bool,
        targets: Vec<Expression>,
    },
    Foreach {
        variable: Name,
        list: Expression,
        body: Vec<Clause>,
    },
    /// `CALL { ... }`. A branch sees the outer variables only in a leading WITH.
    Subquery(Query),
    Call(Call),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Call {
    pub procedure: &'static Signature,
    pub arguments: Vec<Expression>,
    /// The index of a column, and its variable.
    pub yields: Vec<(usize, Name)>,
    pub filter: Option<Expression>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Projection {
    pub is_distinct: bool,
    /// A `*` that is not spelled out yet.
    pub has_star: bool,
    pub items: Vec<Item>,
    pub order: Vec<SortKey>,
    pub skip: Option<Expression>,
    pub limit: Option<Expression>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Item {
    pub expression: Expression,
    /// Its alias, its variable, or its text.
    pub name: Name,
    pub has_alias: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct SortKey {
    pub expression: Expression,
    pub is_descending: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    Property {
        target: Expression,
        key: Name,
        value: Expression,
    },
    /// `n = map`, or `n += map`.
    Properties {
        variable: Name,
        value: Expression,
        keeps_others: bool,
    },
    AddLabels {
        variable: Name,
        labels: Vec<Name>,
    },
    RemoveLabels {
        variable: Name,
        labels: Vec<Name>,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub struct Pattern {
    /// The variable of the whole path.
    pub variable: Option<Name>,
    /// Such a pattern has one step.
    pub shortest: Option<Shortest>,
    pub start: NodePattern,
    pub steps: Vec<(EdgePattern, NodePattern)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortest {
    One,
    All,
}

#[derive(Debug, Clone, PartialEq)]
pub struct NodePattern {
    pub variable: Option<Name>,
    pub labels: Vec<Name>,
    /// A map, or in CREATE also a parameter.
    pub properties: Option<Expression>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct EdgePattern {
    pub variable: Option<Name>,
    /// Any of these, or any type at all.
    pub kinds: Vec<Name>,
    pub direction: Direction,
    /// `*least..most`
    pub length: Option<(u32, Option<u32>)>,
    pub properties: Option<Expression>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Right,
    Left,
    Either,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Expression {
    Literal(Value),
    Parameter(Name),
    Variable(Name),
    Property(Box<Self>, Name),
    HasLabels(Box<Self>, Vec<Name>),
    List(Vec<Self>),
    Map(Vec<(Name, Self)>),
    /// `n {.*, .a, b: 1}`, where `.a` is the entry `a: n.a`.
    MapProjection {
        variable: Name,
        has_all: bool,
        entries: Vec<(Name, Self)>,
    },
    /// Also a chain of comparisons.
    And(Vec<Self>),
    Or(Vec<Self>),
    Unary(UnaryOperator, Box<Self>),
    Binary(BinaryOperator, Box<[Self; 2]>),
    Slice {
        list: Box<Self>,
        from: Option<Box<Self>>,
        to: Option<Box<Self>>,
    },
    Case {
        subject: Option<Box<Self>>,
        branches: Vec<(Self, Self)>,
        otherwise: Option<Box<Self>>,
    },
    /// The name is in lower case. `count(*)` has no arguments.
    Function {
        name: Name,
        is_distinct: bool,
        arguments: Vec<Self>,
    },
    Comprehension {
        variable: Name,
        list: Box<Self>,
        filter: Option<Box<Self>>,
        result: Option<Box<Self>>,
    },
    Quantified {
        quantifier: Quantifier,
        variable: Name,
        list: Box<Self>,
        filter: Box<Self>,
    },
    Reduce {
        accumulator: Name,
        initial: Box<Self>,
        variable: Name,
        list: Box<Self>,
        step: Box<Self>,
    },
    /// Also a pattern that stands for the list of its paths, as in `size((a)-->())`.
    PatternComprehension {
        pattern: Box<Pattern>,
        filter: Option<Box<Self>>,
        result: Box<Self>,
    },
    /// `EXISTS { ... }`, and a pattern as a predicate. It sees all outer variables, and needs no RETURN.
    Exists(Query),
    /// `shortestPath(...)` between two bound nodes: a path or null.
    ShortestPath(Box<Pattern>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quantifier {
    All,
    Any,
    None,
    Single,
}
