//! [`Report`]: what FT.PROFILE adds to a reply.

use std::slice;
use std::time::Duration;

use ferrokit_module::Reply;

use super::shape::{Shape, has_maps};
use crate::query::{Cost, Profile, bare, kind_of, operands_of};
use crate::refusals::{TIMEOUT, shown};
use crate::settings::ProfileLayout;
use crate::syntax::{Node, Pattern, Term, Tree};

type Pairs = Vec<(&'static str, Shape)>;

/// How much FT.PROFILE says about a pattern.
#[derive(Clone, Copy)]
pub(super) enum Detail {
    /// Its words.
    Full,
    /// Their number.
    Limited,
}

pub(super) struct Report {
    pairs: Pairs,
    layout: ProfileLayout,
}

impl Report {
    pub(super) fn new(
        profile: &Profile,
        tree: &Tree,
        detail: Detail,
        layout: ProfileLayout,
    ) -> Self {
        let mut walk = Walk { costs: profile.costs.iter(), detail, layout, has_timed_out: false };
        let root = walk.root(tree);
        let root = match layout {
            ProfileLayout::Redis7 => Shape::Siblings(root.into_iter().collect()),
            ProfileLayout::Redis8 => root.unwrap_or(Shape::Map(Vec::new())),
        };
        let warning = if walk.has_timed_out { TIMEOUT.to_string() } else { "None".to_owned() };
        let pairs = vec![
            ("Total profile time", millis(profile.total)),
            ("Parsing time", millis(profile.parsing)),
            ("Pipeline creation time", millis(profile.planning)),
            ("Warning", warning.as_str().into()),
            ("Iterators profile", root),
        ];
        Self { pairs, layout }
    }

    /// The report of FT.HYBRID, whose queries each have a name. Only Redis 8 has a layout for it.
    pub(super) fn of_hybrid<'q>(
        queries: impl Iterator<Item = (&'static str, (&'q Profile, &'q Tree))>,
        detail: Detail,
    ) -> Self {
        let layout = ProfileLayout::Redis8;
        let section = |(name, (profile, tree))| {
            (name, Shape::Map(Self::new(profile, tree, detail, layout).pairs))
        };
        Self { pairs: queries.map(section).collect(), layout }
    }

    /// Whether RESP3 has the report as a further entry in the map of the query's reply.
    pub(super) fn is_entry(&self) -> bool {
        self.layout == ProfileLayout::Redis7
    }

    /// Writes what comes before the reply of the query.
    pub(super) fn write_head(&self, reply: &mut Reply) {
        if !has_maps(reply) {
            reply.array(2);
        } else if !self.is_entry() {
            reply.map(2);
            reply.status("Results");
        }
    }

    /// Writes what comes after the reply of the query. All shards appear as one.
    pub(super) fn write(self, reply: &mut Reply) {
        if has_maps(reply) {
            reply.status(if self.is_entry() { "profile" } else { "Profile" });
        }
        let shape = match self.layout {
            ProfileLayout::Redis7 if has_maps(reply) => Shape::Map(self.pairs),
            ProfileLayout::Redis7 => {
                Shape::List(self.pairs.into_iter().map(|pair| Shape::Map(vec![pair])).collect())
            }
            ProfileLayout::Redis8 => {
                let shards = Shape::List(vec![Shape::Map(self.pairs)]);
                Shape::Map(vec![("Shards", shards), ("Coordinator", Shape::Map(Vec::new()))])
            }
        };
        shape.write(reply);
    }
}

pub(super) fn millis(time: Duration) -> Shape {
    (time.as_secs_f64() * 1000.0).into()
}

/// Pairs the conditions of a query with their costs.
struct Walk<'p> {
    costs: slice::Iter<'p, Cost>,
    detail: Detail,
    layout: ProfileLayout,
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
            self.matches(cost.matches.min(nearest.count as u64)),
        ];
        pairs.extend(self.condition(&tree.filter).map(|filter| ("Child iterator", filter)));
        Some(Shape::Map(pairs))
    }

    fn condition(&mut self, node: &Node) -> Option<Shape> {
        let cost = self.next_cost()?;
        let node = bare(node);
        let mut pairs = heading_of(node);
        pairs.push(("Time", millis(cost.time)));
        pairs.push(self.matches(cost.matches));
        let mut operands: Vec<_> =
            operands_of(node).iter().filter_map(|operand| self.condition(operand)).collect();
        match node {
            Node::And(_) | Node::Or(_) => {
                pairs.push(("Child iterators", self.children(operands)));
            }
            Node::Term(Term::Pattern(_) | Term::Fuzzy(..)) => {
                pairs.push(("Child iterators", self.expansions(cost)));
            }
            _ => pairs.extend(operands.pop().map(|operand| ("Child iterator", operand))),
        }
        Some(Shape::Map(pairs))
    }

    fn matches(&self, count: u64) -> (&'static str, Shape) {
        match self.layout {
            ProfileLayout::Redis7 => ("Counter", count.into()),
            // A condition that runs alone reads each of its matches once.
            ProfileLayout::Redis8 => ("Number of reading operations", count.into()),
        }
    }

    fn children(&self, children: Vec<Shape>) -> Shape {
        match self.layout {
            ProfileLayout::Redis7 => Shape::Siblings(children),
            ProfileLayout::Redis8 => Shape::List(children),
        }
    }

    fn expansions(&self, Cost { expansions, .. }: &Cost) -> Shape {
        let term = |word: &str| Shape::Map(vec![("Type", "TEXT".into()), ("Term", word.into())]);
        match self.detail {
            Detail::Full => self.children(expansions.iter().map(|word| term(word)).collect()),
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
