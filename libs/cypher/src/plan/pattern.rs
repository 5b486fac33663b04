//! [`Shape`]: the patterns and the WHERE of one MATCH, as a graph with predicates.

use std::mem::take;
use std::ptr;
use std::sync::Arc;

use ferrokit_primitives::sort;
use foldhash::HashMap;

use super::effects::Parts;
use super::formula::{Formula, Loop, NameId, Slot};
use super::operator::Pipeline;
use super::planner::Planner;
use crate::functions::BinaryOperator;
use crate::schema::{EntityKind, NameKind};
use crate::syntax::tree::{
    EdgePattern, Expression, Name, NodePattern, Pattern, Quantifier, Shortest,
};
use crate::{Error, ErrorKind, Result};

/// Planning takes time by the square of this, and running takes stack by it.
const ELEMENTS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Shape<'t> {
    /// The slots below this are bound before the match.
    pub(super) first_slot: Slot,
    /// How many slots the nodes, links and paths have from there on.
    pub(super) slot_count: usize,
    pub(super) nodes: Vec<Node<'t>>,
    pub(super) links: Vec<Link<'t>>,
    pub(super) paths: Vec<(Slot, Formula)>,
    pub(super) predicates: Vec<Predicate>,
    /// How many nodes the graph has.
    pub(super) node_count: f64,
}

pub(super) struct Node<'t> {
    pub(super) slot: Slot,
    pub(super) variable: Option<&'t Name>,
    /// With their counts, the rarest first.
    pub(super) labels: Vec<(NameId, f64)>,
    properties: Vec<&'t Expression>,
}

/// An edge of the pattern, of fixed or variable length.
pub(super) struct Link<'t> {
    pub(super) slot: Slot,
    pub(super) pattern: &'t EdgePattern,
    /// The indexes of its left and right nodes.
    pub(super) ends: [usize; 2],
    pub(super) kinds: Vec<NameId>,
    /// How many edges have these kinds.
    pub(super) count: f64,
    pub(super) shortest: Option<Shortest>,
    /// Whether a variable has it, alone or in a path.
    pub(super) is_named: bool,
    /// For each edge, if the length is variable.
    pub(super) filter: Option<(Slot, Formula)>,
}

pub(super) struct Predicate {
    pub(super) formula: Formula,
    /// The varying slots that it reads.
    pub(super) inputs: Vec<Slot>,
    /// Those of each operand, if it is a comparison.
    pub(super) operand_inputs: Option<[Vec<Slot>; 2]>,
    /// Its operands, if it is an OR.
    pub(super) alternatives: Vec<Self>,
    /// Such a predicate is tested once for each whole match.
    pub(super) is_random: bool,
    pub(super) nested: Vec<Arc<Pipeline>>,
}

impl Predicate {
    fn new(formula: Formula, inputs: Vec<Slot>) -> Self {
        Self {
            formula,
            inputs,
            operand_inputs: None,
            alternatives: Vec::new(),
            is_random: false,
            nested: Vec::new(),
        }
    }

    fn comparison(operator: BinaryOperator, [left, right]: [(Formula, Vec<Slot>); 2]) -> Self {
        let inputs = [&*left.1, &right.1].concat();
        let formula = Formula::binary(operator, left.0, right.0);
        Self { operand_inputs: Some([left.1, right.1]), ..Self::new(formula, inputs) }
    }

    fn any(alternatives: Vec<Self>) -> Self {
        let formula = Formula::Or(alternatives.iter().map(|it| it.formula.clone()).collect());
        let inputs = alternatives.iter().flat_map(|it| &it.inputs).copied().collect();
        Self { alternatives, ..Self::new(formula, inputs) }
    }

    /// The guessed share of rows that pass.
    pub(super) fn selectivity(&self) -> f64 {
        match self.formula {
            Formula::Binary(BinaryOperator::Equal, _) => 0.05,
            Formula::Binary(BinaryOperator::In | BinaryOperator::StartsWith, _) => 0.1,
            Formula::Binary(BinaryOperator::NotEqual, _) => 0.95,
            _ => 0.4,
        }
    }
}

impl Link<'_> {
    /// Whether its slot gets one edge, and not a list.
    pub(super) fn is_single(&self) -> bool {
        self.pattern.length.is_none()
    }

    /// Whether one edge could match both.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let is_open = self.kinds.is_empty() || other.kinds.is_empty();
        is_open || self.kinds.iter().any(|kind| other.kinds.binary_search(kind).is_ok())
    }
}

impl Shape<'_> {
    /// How many nodes have the rarest label of a node.
    pub(super) fn candidates(&self, node: usize) -> f64 {
        self.nodes[node].labels.first().map_or(self.node_count, |label| label.1)
    }
}

impl Planner<'_> {
    /// Declares the variables of the patterns.
    pub(super) fn shape<'t>(
        &mut self,
        patterns: &'t [Pattern],
        filter: Option<&Expression>,
    ) -> Result<Shape<'t>> {
        if patterns.iter().map(|it| 1 + 2 * it.steps.len()).sum::<usize>() > ELEMENTS_MAX {
            let message =
                format!("A MATCH can have at most {ELEMENTS_MAX} nodes and relationships");
            return Err(Error::new(ErrorKind::Limit, message));
        }
        let mut shape = Shape { first_slot: self.program.slot_count, ..Shape::default() };
        shape.node_count = self.count(EntityKind::Node, None)?;
        for pattern in patterns {
            self.add_pattern(&mut shape, pattern)?;
        }
        shape.slot_count = self.program.slot_count - shape.first_slot;
        for node in &shape.nodes {
            for properties in &node.properties {
                shape.predicates.extend(self.property_predicates(node.slot, properties)?);
            }
        }
        for link in 0..shape.links.len() {
            self.add_link_properties(&mut shape, link)?;
        }
        if let Some(filter) = filter {
            self.add_conjuncts(&mut shape, filter)?;
        }
        for node in &mut shape.nodes {
            sort::by_key(&mut node.labels, |(label, count)| (*count as u64, *label));
            node.labels.dedup();
        }
        Ok(shape)
    }

    fn count(&mut self, entity: EntityKind, label: Option<NameId>) -> Result<f64> {
        let label = label.map(|label| self.text_of(label));
        self.program.assumptions.count(self.graph, entity, label.as_ref())
    }

    fn add_pattern<'t>(&mut self, shape: &mut Shape<'t>, pattern: &'t Pattern) -> Result<()> {
        let start = self.add_node(shape, &pattern.start)?;
        let mut left = start;
        let mut edges = Vec::new();
        for (edge, node) in &pattern.steps {
            let right = self.add_node(shape, node)?;
            let slot = self.link_slot(shape, edge);
            let kinds = self.names(NameKind::Type, &edge.kinds);
            shape.links.push(Link {
                slot,
                pattern: edge,
                ends: [left, right],
                count: self.read_kinds(&kinds)?,
                kinds,
                shortest: pattern.shortest,
                is_named: pattern.variable.is_some() || edge.variable.is_some(),
                filter: None,
            });
            edges.push(slot);
            left = right;
        }
        if pattern.variable.is_some() {
            let slot = self.declare(pattern.variable.as_ref());
            shape.paths.push((slot, Formula::Path(shape.nodes[start].slot, edges)));
        }
        Ok(())
    }

    /// A link always gets a new slot. If its variable is bound, the two must be equal.
    fn link_slot(&mut self, shape: &mut Shape<'_>, edge: &EdgePattern) -> Slot {
        let Some(bound) = self.find(edge.variable.as_ref()) else {
            return self.declare(edge.variable.as_ref());
        };
        let slot = self.new_slot();
        let operands = [slot, bound].map(|slot| (Formula::Slot(slot), vec![slot]));
        shape.predicates.push(Predicate::comparison(BinaryOperator::Equal, operands));
        slot
    }

    /// Returns how many edges have the kinds.
    fn read_kinds(&mut self, kinds: &[NameId]) -> Result<f64> {
        if kinds.is_empty() {
            self.effects.reads |= Parts::EDGES;
            return self.count(EntityKind::Edge, None);
        }
        let mut count = 0.0;
        for kind in kinds {
            self.effects.reads |= Parts::members(*kind);
            count += self.count(EntityKind::Edge, Some(*kind))?;
        }
        Ok(count)
    }

    fn add_node<'t>(&mut self, shape: &mut Shape<'t>, node: &'t NodePattern) -> Result<usize> {
        let variable = node.variable.as_ref();
        let slot = self.find(variable).unwrap_or_else(|| self.declare(variable));
        let index = shape.nodes.iter().position(|it| it.slot == slot).unwrap_or(shape.nodes.len());
        if index == shape.nodes.len() {
            shape.nodes.push(Node { slot, variable, labels: Vec::new(), properties: Vec::new() });
        }
        shape.nodes[index].properties.extend(&node.properties);
        self.add_labels(&mut shape.nodes[index], &node.labels)?;
        Ok(index)
    }

    fn add_labels(&mut self, node: &mut Node<'_>, labels: &[Name]) -> Result<()> {
        for label in self.read_labels(labels) {
            node.labels.push((label, self.count(EntityKind::Node, Some(label))?));
        }
        Ok(())
    }

    fn add_link_properties(&mut self, shape: &mut Shape<'_>, link: usize) -> Result<()> {
        let link = &mut shape.links[link];
        let Some(properties) = &link.pattern.properties else { return Ok(()) };
        if link.is_single() {
            shape.predicates.extend(self.property_predicates(link.slot, properties)?);
            return Ok(());
        }
        let item = self.new_slot();
        let predicates = self.property_predicates(item, properties)?;
        let mut inputs: Vec<_> = predicates.iter().flat_map(|it| it.inputs.clone()).collect();
        inputs.retain(|slot| *slot != item);
        let body = Formula::And(predicates.into_iter().map(|it| it.formula).collect());
        // Shortest paths are searched when all nodes are bound.
        let is_known = |slot: &Slot| {
            let is_node = shape.nodes.iter().any(|node| node.slot == *slot);
            *slot < shape.first_slot || (is_node && link.shortest.is_some())
        };
        if inputs.iter().all(is_known) {
            link.filter = Some((item, body));
            return Ok(());
        }
        link.is_named = true;
        inputs.push(link.slot);
        let each = Box::new(Loop { list: Formula::Slot(link.slot), item, body });
        shape.predicates.push(Predicate::new(Formula::Quantified(each, Quantifier::All), inputs));
        Ok(())
    }

    fn property_predicates(&mut self, slot: Slot, map: &Expression) -> Result<Vec<Predicate>> {
        let Expression::Map(entries) = map else {
            let message = "The properties in a pattern to match must be written as a map";
            return Err(Error::new(ErrorKind::Semantic, message));
        };
        let mut predicates = Vec::new();
        // As in any map, the last value of a key counts. Else MERGE would not find what it creates.
        let last: HashMap<_, _> = entries.iter().map(|entry| (&entry.0, entry)).collect();
        for (key, value) in entries.iter().filter(|entry| ptr::eq(*entry, last[&entry.0])) {
            let random_calls = self.random_calls;
            let property = (Formula::property_of(slot, self.read_key(key)), vec![slot]);
            let operands = [property, self.traced(value)?];
            let predicate = Predicate::comparison(BinaryOperator::Equal, operands);
            predicates.push(self.completed(predicate, random_calls));
        }
        Ok(predicates)
    }

    fn add_conjuncts(&mut self, shape: &mut Shape<'_>, filter: &Expression) -> Result<()> {
        if let Expression::HasLabels(subject, labels) = filter
            && let Expression::Variable(name) = &**subject
            && let Some(node) = shape.nodes.iter_mut().find(|node| node.variable == Some(name))
        {
            return self.add_labels(node, labels);
        }
        if let Expression::And(parts) = filter {
            return parts.iter().try_for_each(|part| self.add_conjuncts(shape, part));
        }
        let random_calls = self.random_calls;
        let predicate = match filter {
            Expression::Or(parts) => Predicate::any(
                parts.iter().map(|part| self.predicate(part)).collect::<Result<_>>()?,
            ),
            _ => self.predicate(filter)?,
        };
        shape.predicates.push(self.completed(predicate, random_calls));
        Ok(())
    }

    fn predicate(&mut self, filter: &Expression) -> Result<Predicate> {
        match filter {
            Expression::Binary(operator, operands) if *operator != BinaryOperator::Subscript => {
                let operands = [self.traced(&operands[0])?, self.traced(&operands[1])?];
                Ok(Predicate::comparison(*operator, operands))
            }
            _ => self.traced(filter).map(|(formula, inputs)| Predicate::new(formula, inputs)),
        }
    }

    fn completed(&mut self, predicate: Predicate, earlier_random_calls: usize) -> Predicate {
        let is_random = self.random_calls > earlier_random_calls;
        Predicate { is_random, nested: take(&mut self.draft.nested), ..predicate }
    }
}
