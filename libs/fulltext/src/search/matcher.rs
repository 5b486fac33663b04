//! Matches the tree of a query against the documents of a part, in rising order.
//!
//! Both of its questions take bounded work. So the walk can pause at any document, also
//! while nothing matches.

use std::ops::Range;

use super::cursor::Cursor;
use super::proximity::{self, Span};
use super::scoring::Scoring;
use crate::part::{Doc, END, Part};
use crate::query::{Node, Plan, Proximity};

/// How often the clauses of a root conjunction overtake each other before the walk may pause.
const LEAPS: usize = 16;
/// The walk cannot pause within a document. This bounds the time and the spans that one may take.
const DOCUMENT_WORK_MAX: usize = 1 << 23;

/// What a clause has to find out besides its score.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Score,
    /// It is the root, and the distance between its clauses lowers the score.
    Distance,
    /// It leaves the places of its matches on the stack of spans, sorted.
    Spans,
}

pub(super) struct Matcher<'a> {
    scoring: &'a Scoring,
    root: &'a Node,
    part: &'a Part,
    /// One for each term.
    cursors: Vec<Cursor<'a>>,
    /// A stack of the matches of the clauses that are being looked at.
    spans: Vec<Span>,
    /// A stack of the ranges of `spans` that belong to each clause.
    clauses: Vec<Range<usize>>,
    places: Vec<Span>,
    positions: Vec<u32>,
    /// Where the part of a phrase that was looked at ends.
    phrase_ends: Vec<u32>,
    work: usize,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(
        scoring: &'a Scoring,
        root: &'a Node,
        part: &'a Part,
        cursors: Vec<Cursor<'a>>,
    ) -> Self {
        Self {
            scoring,
            root,
            part,
            cursors,
            spans: Vec::new(),
            clauses: Vec::new(),
            places: Vec::new(),
            positions: Vec::new(),
            phrase_ends: Vec::new(),
            work: 0,
        }
    }

    /// The work since the last call.
    #[inline]
    pub(super) fn take_work(&mut self) -> usize {
        1 + std::mem::take(&mut self.work)
    }

    /// Whether the current document has taken too much work. Its score means nothing then.
    #[inline]
    pub(super) fn is_overworked(&self) -> bool {
        self.work > DOCUMENT_WORK_MAX
    }

    /// The first document from `target` on that may match.
    #[inline]
    pub(super) fn candidate(&mut self, target: Doc) -> Doc {
        let Node::And(nodes, _) = self.root else { return self.skip(self.root, target) };
        let mut doc = target;
        for _ in 0..LEAPS {
            self.work += nodes.len();
            let first = self.skip(&nodes[0], doc);
            doc = nodes[1..].iter().fold(first, |doc, node| self.skip(node, doc));
            if doc == first {
                break;
            }
        }
        doc
    }

    /// The score of a document, if it matches.
    #[inline]
    pub(super) fn score(&mut self, doc: Doc) -> Option<f64> {
        let need = if self.scoring.penalizes_distance() { Need::Distance } else { Need::Score };
        let sum = self.evaluate(self.root, doc, need)?;
        Some(self.scoring.of_document(sum, &self.part.row(doc)))
    }

    /// Terms are most of the nodes, and take no call.
    #[inline(always)]
    fn skip(&mut self, node: &Node, target: Doc) -> Doc {
        match node {
            Node::Term(term) => self.cursors[*term].seek(target),
            _ => self.skip_branch(node, target),
        }
    }

    fn skip_branch(&mut self, node: &Node, target: Doc) -> Doc {
        match node {
            Node::And(nodes, _) => {
                self.work += nodes.len();
                nodes.iter().fold(target, |target, node| self.skip(node, target))
            }
            Node::Or(nodes) => {
                self.work += nodes.len();
                nodes.iter().map(|node| self.skip(node, target)).min().unwrap_or(END)
            }
            Node::Weight(_, node) => self.skip(node, target),
            _ => target,
        }
    }

    /// Leaves no spans if the node does not match.
    #[inline(always)]
    fn evaluate(&mut self, node: &Node, doc: Doc, need: Need) -> Option<f64> {
        let Node::Term(term) = *node else { return self.evaluate_branch(node, doc, need) };
        let cursor = &mut self.cursors[term];
        if cursor.seek(doc) != doc {
            return None;
        }
        self.work += cursor.width() / 2;
        if need == Need::Spans {
            if self.work > DOCUMENT_WORK_MAX {
                return None;
            }
            cursor.positions(&mut self.positions);
            self.spans.extend(self.positions.iter().map(|&at| Span { first: at, last: at }));
            self.work += 3 + self.positions.len();
        }
        Some(self.scoring.of_term(term, cursor.frequency(), &self.part.row(doc)))
    }

    fn evaluate_branch(&mut self, node: &Node, doc: Doc, need: Need) -> Option<f64> {
        self.work += 1;
        match node {
            Node::Term(_) => self.evaluate(node, doc, need),
            Node::ScoredAll => Some(self.scoring.of_all(&self.part.row(doc))),
            Node::All => Some(0.0),
            Node::Ids(ids) => ids.contains(self.part.row(doc).id).then_some(0.0),
            Node::And(nodes, None) if need == Need::Score => {
                self.work += nodes.len();
                nodes.iter().map(|node| self.evaluate(node, doc, need)).sum()
            }
            Node::And(nodes, Some(Proximity::PHRASE))
                if need == Need::Score && nodes.iter().all(|it| matches!(it, Node::Term(_))) =>
            {
                self.phrase(nodes, doc)
            }
            Node::And(nodes, proximity) => self.all_placed(nodes, *proximity, doc, need),
            Node::Or(nodes) => self.any(nodes, doc, need),
            Node::Not(node) => self.evaluate(node, doc, Need::Score).is_none().then_some(0.0),
            Node::Optional(node) => Some(self.evaluate(node, doc, need).unwrap_or(0.0)),
            Node::Weight(weight, node) => Some(weight * self.evaluate(node, doc, need)?),
        }
    }

    fn any(&mut self, nodes: &[Node], doc: Doc, need: Need) -> Option<f64> {
        self.work += nodes.len();
        let need = if need == Need::Spans { Need::Spans } else { Need::Score };
        let scoring = self.scoring;
        let first_span = self.spans.len();
        let scores = nodes.iter().filter_map(|node| self.evaluate(node, doc, need));
        let score = scores.reduce(|left, right| scoring.of_alternatives(left, right));
        self.spans[first_span..].sort_unstable();
        score
    }

    /// The commonest case of [`all_placed`](Self::all_placed): terms in a row. Most documents that
    /// have them all do not match, so it stops early and scores last.
    fn phrase(&mut self, nodes: &[Node], doc: Doc) -> Option<f64> {
        self.work += nodes.len();
        if !nodes.iter().all(|node| self.skip(node, doc) == doc) {
            return None;
        }
        for (index, node) in nodes.iter().enumerate() {
            let Node::Term(term) = *node else { continue };
            self.cursors[term].positions(&mut self.positions);
            self.work += 3 + self.positions.len() / 2;
            if self.is_overworked()
                || index > 0 && !proximity::keep_followers(&mut self.positions, &self.phrase_ends)
            {
                return None;
            }
            std::mem::swap(&mut self.positions, &mut self.phrase_ends);
        }
        nodes.iter().map(|node| self.evaluate(node, doc, Need::Score)).sum()
    }

    /// A conjunction in which the positions matter.
    fn all_placed(
        &mut self,
        nodes: &[Node],
        proximity: Option<Proximity>,
        doc: Doc,
        need: Need,
    ) -> Option<f64> {
        // Positions cost more than documents.
        self.work += nodes.len();
        if !nodes.iter().all(|node| self.skip(node, doc) == doc) {
            return None;
        }
        let first_span = self.spans.len();
        let first_clause = self.clauses.len();
        let mut score = self.push_clauses(nodes, proximity.is_some(), doc);
        if need == Need::Distance {
            let distance = proximity::distance(&self.spans, &self.clauses[first_clause..]);
            score = score.map(|score| score / distance);
        }
        if let Some(proximity) = proximity
            && self.clauses.len() > first_clause
        {
            score = score.filter(|_| self.find_places(proximity, first_clause, need));
            self.spans.truncate(first_span);
            self.spans.append(&mut self.places);
        }
        self.clauses.truncate(first_clause);
        if score.is_some() && need == Need::Spans {
            self.spans[first_span..].sort_unstable();
        } else {
            self.spans.truncate(first_span);
        }
        score
    }

    /// Evaluates the clauses, and puts those that have words on the stacks.
    fn push_clauses(&mut self, nodes: &[Node], strict: bool, doc: Doc) -> Option<f64> {
        let mut sum = 0.0;
        for node in nodes {
            // An optional clause must not make a match fail by being far away.
            let need = if strict && is_optional(node) { Need::Score } else { Need::Spans };
            let start = self.spans.len();
            sum += self.evaluate(node, doc, need)?;
            if self.spans.len() > start {
                self.clauses.push(start..self.spans.len());
            }
        }
        Some(sum)
    }

    /// Puts the places into `places`, or only the first unless all are needed.
    fn find_places(&mut self, proximity: Proximity, first_clause: usize, need: Need) -> bool {
        self.work += (self.clauses.len() - first_clause) * self.spans.len() / 8;
        if self.is_overworked() {
            return false;
        }
        let clauses = &mut self.clauses[first_clause..];
        proximity::find(proximity, &self.spans, clauses, |place| {
            self.places.push(place);
            need == Need::Spans
        });
        !self.places.is_empty()
    }
}

fn is_optional(node: &Node) -> bool {
    match node {
        Node::Optional(_) => true,
        Node::Weight(_, node) => is_optional(node),
        _ => false,
    }
}

/// For each term, whether its positions may be read.
pub(super) fn positional_terms(plan: &Plan, all: bool) -> Vec<bool> {
    fn mark(node: &Node, placed: bool, marks: &mut [bool]) {
        match node {
            Node::Term(term) => marks[*term] = placed,
            Node::All | Node::ScoredAll | Node::Ids(_) => {}
            Node::And(nodes, proximity) => {
                nodes.iter().for_each(|node| mark(node, placed || proximity.is_some(), marks));
            }
            Node::Or(nodes) => nodes.iter().for_each(|node| mark(node, placed, marks)),
            Node::Not(node) => mark(node, false, marks),
            Node::Optional(node) | Node::Weight(_, node) => mark(node, placed, marks),
        }
    }
    let mut marks = vec![false; plan.terms.len()];
    plan.root.iter().for_each(|root| mark(root, all, &mut marks));
    marks
}
