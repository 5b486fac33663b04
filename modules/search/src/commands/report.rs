//! [`Report`]: what FT.PROFILE adds to a reply, in the layout of Redis 8.

use std::slice;
use std::time::Duration;

use ferrokit_module::Reply;

use super::shape::{Shape, has_maps};
use crate::query::{Cost, Profile, bare, kind_of, operands_of};
use crate::refusals::{TIMEOUT, shown};
use crate::syntax::{Node, Pattern, Term, Tree};

type Pairs = Vec<(&'static str, Shape)>;

/// A condition that runs alone reads each of its matches once.
const MATCHES: &str = "Number of reading operations";

/// How much FT.PROFILE says about a pattern.
#[derive(Clone, Copy)]
pub(super) enum Detail {
    /// Its words.
    Full,
    /// Their number.
    Limited,
}

pub(super) struct Report(Pairs);

impl Report {
    pub(super) fn new(profile: &Profile, tree: &Tree, detail: Detail) -> Self {
        let mut walk = Walk { costs: profile.costs.iter(), detail, has_timed_out: false };
        let root = walk.root(tree);
        let warning = if walk.has_timed_out { TIMEOUT.to_string() } else { "None".to_owned() };
        Self(vec![
            ("Total profile time", millis(profile.total)),
            ("Parsing time", millis(profile.parsing)),
            ("Pipeline creation time", millis(profile.planning)),
            ("Warning", warning.as_str().into()),
            ("Iterators profile", root.unwrap_or(Shape::Map(Vec::new()))),
        ])
    }

    /// The report of a command that has several queries, each with a name.
    pub(super) fn of_several<'q>(
        queries: impl Iterator<Item = (&'static str, (&'q Profile, &'q Tree))>,
        detail: Detail,
    ) -> Self {
        let section =
            |(name, (profile, tree))| (name, Shape::Map(Self::new(profile, tree, detail).0));
        Self(queries.map(section).collect())
    }

    /// Writes what comes before the reply of the query.
    pub(super) fn write_head(reply: &mut Reply) {
        if has_maps(reply) {
            reply.map(2);
            reply.status("Results");
        } else {
            reply.array(2);
        }
    }

    /// Writes what comes after the reply of the query. All shards appear as one.
    pub(super) fn write(self, reply: &mut Reply) {
        if has_maps(reply) {
            reply.status("Profile");
        }
        let shards = Shape::List(vec![Shape::Map(self.0)]);
        Shape::Map(vec![("Shards", shards), ("Coordinator", Shape::Map(Vec::new()))]).write(reply);
    }
}

pub(super) fn millis(time: Duration) -> Shape {
    (time.as_secs_f64() * 1000.0).into()
}

/// Pairs the conditions of a query with their costs.
struct Walk<'p> {
    costs: slice::Iter<'p, Cost>,
    detail: Detail,
    has_timed_out: bool,
}

impl<'p> Walk<'p> {
    fn next_cost(&mut self) -> Option<&'p Cost> {
        let cost = self.costs.next();
        self.has_timed_out |= cost.is_none();
        cost
    }

    fn root(&mut self, tree: &Tree) -> Option<Shape> {
        let Some(nearest) = &tree.nearest else { return self.condition(&tree.filter) };
        let cost = self.next_cost()?;
        let mut pairs = vec![
            ("Type", "VECTOR".into()),
            ("Time", millis(cost.time)),
            // Each shard has found its own nearest.
            (MATCHES, cost.matches.min(nearest.count as u64).into()),
        ];
        pairs.extend(self.condition(&tree.filter).map(|filter| ("Child iterator", filter)));
        Some(Shape::Map(pairs))
    }

    fn condition(&mut self, node: &Node) -> Option<Shape> {
        let cost = self.next_cost()?;
        let node = bare(node);
        let mut pairs = heading_of(node);
        pairs.push(("Time", millis(cost.time)));
        pairs.push((MATCHES, cost.matches.into()));
        let mut operands: Vec<_> =
            operands_of(node).iter().filter_map(|operand| self.condition(operand)).collect();
        match node {
            Node::And(_) | Node::Or(_) => {
                pairs.push(("Child iterators", Shape::List(operands)));
            }
            Node::Term(Term::Pattern(_) | Term::Fuzzy(..)) => {
                pairs.push(("Child iterators", self.expansions(cost)));
            }
            _ => pairs.extend(operands.pop().map(|operand| ("Child iterator", operand))),
        }
        Some(Shape::Map(pairs))
    }

    fn expansions(&self, Cost { expansions, .. }: &Cost) -> Shape {
        let term = |word: &str| Shape::Map(vec![("Type", "TEXT".into()), ("Term", word.into())]);
        match self.detail {
            Detail::Full => Shape::List(expansions.iter().map(|word| term(word)).collect()),
            Detail::Limited => {
                let count = expansions.len();
                format!("The number of iterators in the union is {count}").as_str().into()
            }
        }
    }
}

fn heading_of(node: &Node) -> Pairs {
    let union = |kind: &str, text: &str| {
        let query_type = format!("{kind} - {}", shown(text));
        vec![("Type", "UNION".into()), ("Query type", query_type.as_str().into())]
    };
    let kind = ("Type", kind_of(node).into());
    match node {
        Node::Term(Term::Fuzzy(word, _)) => union("FUZZY", word),
        Node::Term(Term::Pattern(Pattern::Prefix(part))) => union("PREFIX", part),
        Node::Term(Term::Pattern(Pattern::Suffix(part))) => union("SUFFIX", part),
        Node::Term(Term::Pattern(Pattern::Infix(part))) => union("INFIX", part),
        Node::Term(Term::Pattern(Pattern::Wildcard(text))) => union("WILDCARD", text),
        Node::Term(Term::Word(text) | Term::Phrase(text)) => {
            vec![kind, ("Term", shown(text).as_str().into())]
        }
        Node::Tags(field, _) | Node::Range(field, _) | Node::Within(field, _) => {
            vec![kind, ("Field", shown(field).as_str().into())]
        }
        Node::Or(_) => vec![kind, ("Query type", "UNION".into())],
        _ => vec![kind],
    }
}
