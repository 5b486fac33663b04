//! The steps of a MATCH, in the order that the search has found.

use std::mem::{replace, take};

use super::access::{Access, Element, Join};
use super::effects::Parts;
use super::formula::{Formula, NameId, Slot};
use super::operator::{
    EdgeSlots, Expand, Find, HashJoin, Method, Operator, Output, RowCount, Walk, Yield,
};
use super::order::{Move, Search};
use super::pattern::{Link, Predicate, Shape};
use super::planner::Planner;
use crate::functions::{BinaryOperator, UnaryOperator};
use crate::graph::Side;
use crate::syntax::tree::{Direction, Expression, Pattern, Shortest};
use crate::{Error, ErrorKind, Result, Value};

/// So many labels of a node get a step each. The others share one.
const LABEL_STEPS_MAX: usize = 2;

struct Matching<'m, 'g> {
    planner: &'m mut Planner<'g>,
    shape: &'m Shape<'m>,
    /// For each slot of the shape.
    is_bound: Vec<bool>,
    /// The predicates that no step tests yet.
    untested: Vec<Option<&'m Predicate>>,
}

impl Planner<'_> {
    pub(super) fn matching(
        &mut self,
        patterns: &[Pattern],
        filter: Option<&Expression>,
    ) -> Result<()> {
        self.effects.reads |= Parts::EXISTENCE;
        let shape = self.shape(patterns, filter)?;
        let accesses = self.accesses(&shape)?;
        let order = Search::new(&shape, &accesses).best(self.graph, self.draft.rows)?;
        self.multiply_rows(order.rows / self.draft.rows);
        let is_bound = vec![false; shape.slot_count];
        let untested = shape.predicates.iter().map(Some).collect();
        Matching { planner: self, shape: &shape, is_bound, untested }.add_steps(&order.moves)
    }
}

impl Matching<'_, '_> {
    fn add_steps(mut self, moves: &[Move<'_>]) -> Result<()> {
        let shape = self.shape;
        for (index, node) in shape.nodes.iter().enumerate() {
            if node.slot < shape.first_slot {
                let subject = self.node_text(index, None);
                self.planner.add_about("Argument", subject, Operator::RequireNode(node.slot));
                self.bind_node(index, None);
            }
        }
        self.test_ready()?;
        for step in moves {
            match *step {
                Move::Find(access) => self.find(access),
                Move::Follow(link, from) => self.follow(&shape.links[link], from),
            }
            self.test_ready()?;
        }
        for link in &shape.links {
            if let Some(shortest) = link.shortest {
                self.shortest(link, shortest)?;
            }
        }
        if !shape.paths.is_empty() {
            self.planner.add("Project", Operator::Project(shape.paths.clone()));
        }
        self.test(&Vec::from_iter(0..shape.predicates.len()));
        Ok(())
    }

    fn is_bound(&self, slot: Slot) -> bool {
        slot.checked_sub(self.shape.first_slot).is_none_or(|own| self.is_bound[own])
    }

    fn bind(&mut self, slot: Slot) {
        if let Some(own) = slot.checked_sub(self.shape.first_slot) {
            self.is_bound[own] = true;
        }
    }

    /// Also tests its labels, but for the one that it is known to have.
    fn bind_node(&mut self, index: usize, known: Option<NameId>) {
        let node = &self.shape.nodes[index];
        self.bind(node.slot);
        let mut labels = node.labels.iter().map(|it| it.0).filter(|it| Some(*it) != known);
        for label in labels.by_ref().take(LABEL_STEPS_MAX) {
            let subject = self.node_text(index, Some(label));
            self.planner.add_about("Label Filter", subject, Operator::HasLabel(node.slot, label));
        }
        let others: Vec<_> = labels.collect();
        if !others.is_empty() {
            self.filter(vec![Formula::HasLabels(Box::new(Formula::Slot(node.slot)), others)]);
        }
    }

    fn test_ready(&mut self) -> Result<()> {
        self.planner.graph.work(self.untested.len())?;
        let is_ready =
            |it: &Predicate| !it.is_random && it.inputs.iter().all(|slot| self.is_bound(*slot));
        let ready = (0..self.untested.len()).filter(|it| self.untested[*it].is_some_and(is_ready));
        self.test(&ready.collect::<Vec<_>>());
        Ok(())
    }

    fn test(&mut self, predicates: &[usize]) {
        let mut formulas = Vec::new();
        let mut inputs = Vec::new();
        for predicate in predicates.iter().filter_map(|index| self.untested[*index].take()) {
            self.planner.draft.nested.extend(predicate.nested.iter().cloned());
            formulas.push(predicate.formula.clone());
            inputs.extend(&predicate.inputs);
        }
        if !formulas.is_empty() {
            let id = self.planner.program.descriptions.len();
            self.planner.filter_inputs.insert(id, inputs);
            self.filter(formulas);
        }
    }

    fn filter(&mut self, mut formulas: Vec<Formula>) {
        let all = if formulas.len() > 1 { Some(Formula::And(formulas)) } else { formulas.pop() };
        if let Some(all) = all {
            self.planner.add("Filter", Operator::Filter(all));
        }
    }

    fn find(&mut self, access: &Access) {
        let outer = access.join.as_ref().map(|join| (join, take(&mut self.planner.draft.pipeline)));
        let mut checks = Vec::new();
        let slots = match access.element {
            Element::Node(node) => self.find_node(node, access),
            Element::Link(link) => self.find_edge(&self.shape.links[link], access, &mut checks),
        };
        if let Some((Join { filters, equality, .. }, outer)) = outer {
            self.test(filters);
            let build = replace(&mut self.planner.draft.pipeline, outer);
            let (keys, probes) = equality.iter().cloned().unzip();
            let join = HashJoin { state: self.planner.new_state(), build, slots, keys, probes };
            let name = if equality.is_some() { "Value Hash Join" } else { "Cartesian Product" };
            self.planner.add(name, Operator::HashJoin(Box::new(join)));
        }
        for predicate in &access.solves {
            self.untested[*predicate] = None;
        }
        self.filter(checks);
    }

    /// Returns the slots that it fills.
    fn find_node(&mut self, node: usize, access: &Access) -> Vec<Slot> {
        let label = access.label();
        self.planner.effects.reads |= label.map_or(Parts::NODES, Parts::members);
        let name = match access.method {
            Method::Scan(_) if label.is_none() => "All Node Scan",
            Method::Scan(_) => "Node By Label Scan",
            Method::Given(_) | Method::Id(_) | Method::IdRange(None, _) => "NodeByIdSeek",
            Method::IdRange(..) => "Node By Label and ID Scan",
            Method::Any(_) | Method::Index { .. } => "Node By Index Scan",
        };
        let slot = self.shape.nodes[node].slot;
        let find = Find { method: access.method.clone(), output: Output::Node(slot) };
        self.planner.add_about(name, self.node_text(node, label), Operator::Find(find));
        self.bind_node(node, label);
        vec![slot]
    }

    /// Returns the slots that it fills. `checks` gets what ties the edge to the rest of the match.
    fn find_edge(
        &mut self,
        link: &Link<'_>,
        access: &Access,
        checks: &mut Vec<Formula>,
    ) -> Vec<Slot> {
        let compare = |operator, slots: [Slot; 2]| {
            Formula::Binary(operator, Box::new(slots.map(Formula::Slot)))
        };
        for other in self.rivals(link).filter(|other| self.is_bound(other.slot)) {
            let operator =
                if other.is_single() { BinaryOperator::Equal } else { BinaryOperator::In };
            let is_taken = compare(operator, [link.slot, other.slot]);
            checks.push(Formula::Unary(UnaryOperator::Not, Box::new(is_taken)));
        }
        let mut new_nodes = Vec::new();
        let mut ends = link.ends.map(|node| {
            let slot = self.shape.nodes[node].slot;
            if !self.is_bound(slot) && !new_nodes.contains(&node) {
                new_nodes.push(node);
                return slot;
            }
            let found = self.planner.new_slot();
            checks.push(compare(BinaryOperator::Equal, [found, slot]));
            found
        });
        if link.pattern.direction == Direction::Left {
            ends.reverse();
        }
        let name = match access.method {
            Method::Scan(_) => "Edge Scan",
            Method::Given(_) | Method::Id(_) | Method::IdRange(..) => "EdgeByIdSeek",
            Method::Any(_) | Method::Index { .. } => "Edge By Index Scan",
        };
        let output = Output::Edge {
            slots: EdgeSlots { edge: link.slot, source: Some(ends[0]), target: Some(ends[1]) },
            kinds: link.kinds.clone(),
            is_undirected: link.pattern.direction == Direction::Either,
        };
        let slots = output.slots();
        let find = Find { method: access.method.clone(), output };
        self.planner.add_about(name, self.link_text(link, 0), Operator::Find(find));
        self.bind(link.slot);
        for node in new_nodes {
            self.bind_node(node, None);
        }
        slots
    }

    /// The other links that could match the same edge.
    fn rivals<'s>(&'s self, link: &'s Link<'s>) -> impl Iterator<Item = &'s Link<'s>> {
        self.shape.links.iter().filter(|other| other.slot != link.slot && other.overlaps(link))
    }

    fn follow(&mut self, link: &Link<'_>, from: usize) {
        let walk = self.walk(link, from);
        let is_into = walk.expand.is_into;
        let (name, operator) = match link.is_single() {
            true if is_into => ("Expand Into", Operator::Expand(walk.expand)),
            true => ("Conditional Traverse", Operator::Expand(walk.expand)),
            false => ("Conditional Variable Length Traverse", Operator::Walk(Box::new(walk))),
        };
        self.planner.add_about(name, self.link_text(link, from), operator);
        self.bind(link.slot);
        if !is_into {
            self.bind_node(link.ends[1 - from], None);
        }
    }

    fn shortest(&mut self, link: &Link<'_>, shortest: Shortest) -> Result<()> {
        if link.is_single() {
            return self.shortest_edge(link, shortest);
        }
        let walk = self.walk(link, 0);
        if walk.least > 1 {
            let message = "The minimal length of a shortest path must be 0 or 1";
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        let name = if shortest == Shortest::All { "All Shortest Paths" } else { "Shortest Path" };
        let operator = Operator::Shortest(shortest, Box::new(walk));
        self.planner.add_about(name, self.link_text(link, 0), operator);
        self.bind(link.slot);
        self.test_ready()
    }

    /// Without a length, each edge between the nodes is a shortest path.
    fn shortest_edge(&mut self, link: &Link<'_>, shortest: Shortest) -> Result<()> {
        let outer = take(&mut self.planner.draft.pipeline);
        self.follow(link, 0);
        self.test_ready()?;
        if shortest == Shortest::One {
            let one = RowCount { keyword: "LIMIT", formula: Formula::Constant(Value::Integer(1)) };
            let state = self.planner.new_state();
            self.planner.add("Limit", Operator::Limit(state, one));
        }
        let inner = replace(&mut self.planner.draft.pipeline, outer);
        self.planner.add("Apply", Operator::Apply(vec![inner]));
        Ok(())
    }

    fn walk(&self, link: &Link<'_>, from: usize) -> Walk {
        let rivals = self.rivals(link).map(|other| other.slot);
        let (taken, later): (Vec<_>, Vec<_>) = rivals.partition(|slot| self.is_bound(*slot));
        let to = self.shape.nodes[link.ends[1 - from]].slot;
        let expand = Expand {
            from: self.shape.nodes[link.ends[from]].slot,
            edge: link.slot,
            to,
            is_into: self.is_bound(to),
            side: side(link, from),
            kinds: link.kinds.clone(),
            taken,
        };
        let (least, most) = link.pattern.length.unwrap_or((1, Some(1)));
        Walk {
            expand,
            least: least as usize,
            most: most.map_or(usize::MAX, |most| most as usize),
            filter: link.filter.clone(),
            is_reversed: from == 1,
            yields: if link.is_named || !later.is_empty() { Yield::Paths } else { Yield::Ends },
        }
    }

    fn node_text(&self, node: usize, label: Option<NameId>) -> String {
        let variable = self.shape.nodes[node].variable.map_or("", |name| name);
        match label {
            Some(label) => format!("({variable}:{})", self.planner.text_of(label)),
            None => format!("({variable})"),
        }
    }

    fn link_text(&self, link: &Link<'_>, from: usize) -> String {
        let variable = link.pattern.variable.as_deref().unwrap_or("");
        let colon = if link.kinds.is_empty() { "" } else { ":" };
        // Clients split a line of EXPLAIN at its bars.
        let kinds = link.pattern.kinds.join(",");
        let length = match link.pattern.length {
            None => String::new(),
            Some((least, None)) => format!("*{least}..INF"),
            Some((least, Some(most))) => format!("*{least}..{most}"),
        };
        let (before, after) = match side(link, from) {
            Some(Side::Outgoing) => ("-", "->"),
            Some(Side::Incoming) => ("<-", "-"),
            None => ("-", "-"),
        };
        let start = self.node_text(link.ends[from], None);
        let end = self.node_text(link.ends[1 - from], None);
        format!("{start}{before}[{variable}{colon}{kinds}{length}]{after}{end}")
    }
}

fn side(link: &Link<'_>, from: usize) -> Option<Side> {
    match (link.pattern.direction, from) {
        (Direction::Either, _) => None,
        (Direction::Right, 0) | (Direction::Left, 1) => Some(Side::Outgoing),
        _ => Some(Side::Incoming),
    }
}
