//! [`Profile`]: what a query and each of its conditions cost.
//!
//! A query interleaves its conditions, and timing them there would slow down every query. So each
//! condition is run once more, alone.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_module::{Db, Frontend, Result};

use super::{Matches, Plan, Query};
use crate::catalog::{DATABASE, Opened, View};
use crate::codec::{Decoder, Encoder};
use crate::pace::{Pace, STEP};
use crate::settings::Limits;
use crate::syntax::{Node, Term, Tree};

#[derive(Default)]
pub(crate) struct Profile {
    /// Of the query itself.
    pub(crate) total: Duration,
    pub(crate) parsing: Duration,
    pub(crate) planning: Duration,
    /// KNN, if there is one. Then the conditions, each before its operands. A timeout leaves out the last.
    pub(crate) costs: Vec<Cost>,
}

/// Of one condition.
#[derive(Default)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) matches: u64,
    /// The words for which a pattern or a fuzzy term stands.
    pub(crate) expansions: BTreeSet<String>,
}

impl Profile {
    /// The query has taken `total`.
    pub(crate) async fn measure(
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
        (query, tree): (&Query, &Tree),
        limits: Limits,
        total: Duration,
    ) -> Result<Self> {
        let opened = Opened::find(db, frontend, name).await?;
        let views = opened.views(db, false).await?;
        let clock = &db.store().env().clock;
        let began = clock.monotonic();
        query.tree()?;
        let parsed = clock.monotonic();
        Plan::new(&opened.record, query, tree, limits)?;
        let planning = clock.monotonic().saturating_sub(parsed);
        let parsing = parsed.saturating_sub(began);

        let mut conditions = Vec::new();
        list_conditions(&tree.filter, &[], &mut conditions);
        let whole = tree.nearest.is_some().then(|| tree.clone());
        let mut pace = query.pace(db, &limits);
        let mut db = db.at(DATABASE).unnoticed();
        let mut costs = Vec::new();
        for tree in whole.into_iter().chain(conditions.iter().map(Condition::alone)) {
            let plan = Plan::new(&opened.record, query, &tree, limits)?;
            match Cost::measure(&mut db, frontend, &opened, &views, &tree, &plan, &mut pace).await {
                Ok(cost) => costs.push(cost),
                Err(_) if pace.has_timed_out() && !limits.fails_on_timeout => break,
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(Self { total, parsing, planning, costs })
    }

    /// Shards work at the same time, so the slowest counts.
    pub(crate) fn merge(self, other: Self) -> Self {
        let costs = self.costs.into_iter().zip(other.costs);
        Self {
            total: self.total.max(other.total),
            parsing: self.parsing.max(other.parsing),
            planning: self.planning.max(other.planning),
            costs: costs.map(|(one, other)| one.merge(other)).collect(),
        }
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        for time in [self.total, self.parsing, self.planning] {
            encode_time(time, out);
        }
        out.list(&self.costs, |out, cost| {
            encode_time(cost.time, out);
            out.integer(cost.matches);
            out.list(&cost.expansions, Encoder::bytes);
        });
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let cost = |input: &mut Decoder<'_>| {
            Ok(Cost {
                time: decode_time(input)?,
                matches: input.integer()?,
                expansions: input.list(Decoder::string)?,
            })
        };
        Ok(Self {
            total: decode_time(input)?,
            parsing: decode_time(input)?,
            planning: decode_time(input)?,
            costs: input.list(cost)?,
        })
    }
}

fn encode_time(time: Duration, out: &mut Encoder) {
    out.integer(time.as_nanos().try_into().unwrap_or(u64::MAX));
}

fn decode_time(input: &mut Decoder<'_>) -> Result<Duration> {
    input.integer().map(Duration::from_nanos)
}

impl Cost {
    async fn measure(
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        opened: &Opened,
        views: &[View],
        tree: &Tree,
        plan: &Plan,
        pace: &mut Pace,
    ) -> Result<Self> {
        let clock = &db.store().env().clock;
        let schema = &opened.record.schema;
        let expands = matches!(bare(&tree.filter), Node::Term(Term::Pattern(_) | Term::Fuzzy(..)));
        let mut cost = Self::default();
        for view in views {
            let began = clock.monotonic();
            let mut matches = Matches::find(db, view, schema, plan, frontend, pace).await?;
            cost.matches += matches.ids(pace).await?.len();
            cost.time += clock.monotonic().saturating_sub(began);
            if expands {
                cost.expansions.extend(matches.expansions(pace).await?);
            }
            pace.after(STEP).await?;
        }
        Ok(cost)
    }

    fn merge(mut self, mut other: Self) -> Self {
        self.time = self.time.max(other.time);
        self.matches = self.matches.saturating_add(other.matches);
        self.expansions.append(&mut other.expansions);
        self
    }
}

/// A condition without the fields and attributes around it.
pub(crate) fn bare(node: &Node) -> &Node {
    match node {
        Node::InFields(_, node) | Node::Tuned(_, node) => bare(node),
        _ => node,
    }
}

pub(crate) fn operands_of(node: &Node) -> &[Node] {
    match bare(node) {
        Node::And(nodes) | Node::Or(nodes) => nodes,
        Node::Not(node) | Node::Optional(node) => std::slice::from_ref(node),
        _ => &[],
    }
}

struct Condition<'t> {
    node: &'t Node,
    /// The nodes that give it fields and attributes, outermost first.
    scopes: Vec<&'t Node>,
}

impl Condition<'_> {
    fn alone(&self) -> Tree {
        let within = |node: Node, scope: &&Node| match scope {
            Node::InFields(names, _) => Node::InFields(names.clone(), node.into()),
            Node::Tuned(tuning, _) => Node::Tuned(*tuning, node.into()),
            _ => node,
        };
        Tree { filter: self.scopes.iter().rev().fold(self.node.clone(), within), nearest: None }
    }
}

fn list_conditions<'t>(node: &'t Node, scopes: &[&'t Node], list: &mut Vec<Condition<'t>>) {
    if let Node::InFields(_, inner) | Node::Tuned(_, inner) = node {
        return list_conditions(inner, &[scopes, &[node]].concat(), list);
    }
    list.push(Condition { node, scopes: scopes.to_vec() });
    operands_of(node).iter().for_each(|operand| list_conditions(operand, scopes, list));
}
