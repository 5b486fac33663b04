//! [`Disjunction`]: walks a part for a query that matches any of its terms.
//!
//! The rows of the matches lie far apart, so most of them miss the cache. The
//! [`Matcher`](super::matcher::Matcher) waits for each in turn. Here every posting is a match, so
//! the rows of a batch can be read in one loop, in which the misses overlap.

use super::collect::{Collector, Hit};
use super::cursor::Cursor;
use super::scoring::Scoring;
use crate::part::{Doc, END, Part, Row};
use crate::query::Node;
use crate::task::Pacer;

/// A batch ends with the document at which it has taken this much work.
const BATCH_WORK: usize = 256;

pub(super) struct Disjunction {
    /// In the order in which their scores are added.
    terms: Vec<usize>,
    /// Those of the batch, in the order of their documents.
    postings: Vec<Posting>,
    /// One for each posting.
    rows: Vec<Row>,
}

struct Posting {
    doc: Doc,
    term: usize,
    frequency: f64,
}

impl Disjunction {
    /// `None` unless the query is a term, or a union of terms.
    pub(super) fn of(root: &Node) -> Option<Self> {
        let nodes = match root {
            Node::Or(nodes) => nodes,
            _ => std::slice::from_ref(root),
        };
        let term_of = |node: &Node| match node {
            Node::Term(term) => Some(*term),
            _ => None,
        };
        let terms = nodes.iter().map(term_of).collect::<Option<_>>()?;
        Some(Self { terms, postings: Vec::new(), rows: Vec::new() })
    }

    pub(super) async fn walk(
        &mut self,
        part: &Part,
        cursors: &mut [Cursor<'_>],
        scoring: &Scoring,
        collector: &mut impl Collector,
        pacer: &mut Pacer,
    ) {
        let mut next = self.terms.iter().map(|&term| cursors[term].seek(0)).min().unwrap_or(END);
        while next < part.len() {
            let work = self.read_postings(part, cursors, &mut next);
            self.rows.clear();
            self.rows.extend(self.postings.iter().map(|posting| part.row(posting.doc)));
            self.score(scoring, collector);
            pacer.spend(work).await;
        }
    }

    /// Reads a batch from the document `next` on, and moves that behind it. Returns the work.
    fn read_postings(&mut self, part: &Part, cursors: &mut [Cursor<'_>], next: &mut Doc) -> usize {
        self.postings.clear();
        let mut work = 0;
        while *next < part.len() && work < BATCH_WORK {
            let doc = std::mem::replace(next, END);
            let is_live = !part.deleted.contains(doc);
            for &term in &self.terms {
                let cursor = &mut cursors[term];
                if is_live && cursor.seek(doc) == doc {
                    self.postings.push(Posting { doc, term, frequency: cursor.frequency() });
                    work += cursor.width() / 2;
                }
                *next = cursor.seek(doc + 1).min(*next);
            }
            work += 1 + self.terms.len();
        }
        work
    }

    fn score(&self, scoring: &Scoring, collector: &mut impl Collector) {
        let mut first = 0;
        for postings in self.postings.chunk_by(|one, other| one.doc == other.doc) {
            let row = &self.rows[first];
            first += postings.len();
            let scores = postings.iter().map(|it| scoring.of_term(it.term, it.frequency, row));
            let sum = scores.reduce(|left, right| scoring.of_alternatives(left, right));
            let score = scoring.of_document(sum.unwrap_or_default(), row);
            collector.add(Hit { id: row.id, score });
        }
    }
}
