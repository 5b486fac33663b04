//! Answers queries: finds the lists of each term, weighs the terms, and walks each part.

mod collect;
mod cursor;
mod disjunction;
mod expand;
mod lists;
mod matcher;
mod proximity;
mod scoring;
mod spelling;

use std::collections::BTreeSet;

use collect::{Best, Collector, Ids};
pub use collect::{Hit, Top};
use cursor::Cursor;
use disjunction::Disjunction;
use lists::Lists;
use matcher::Matcher;
use roaring::RoaringBitmap;
use scoring::Scoring;

use crate::error::Result;
use crate::part::{Doc, Part};
use crate::query::{Form, Node, Options, Plan, Query, Scorer};
use crate::snapshot::Snapshot;
use crate::task::{Pacer, Task};

/// A filter leads the walk of a part that has this many times more documents.
const SPARSE_FILTER: u64 = 32;

/// Each search looks only at the ids in `filter`, if there is one. The filter changes no score.
impl Snapshot {
    /// The ids of the documents that match.
    pub fn matches<'a>(
        &'a self,
        query: &'a Query,
        options: &Options,
        filter: Option<&'a RoaringBitmap>,
    ) -> Task<'a, Result<RoaringBitmap>> {
        let options = Options { scorer: Scorer::DocScore, ..*options };
        Task::new(self.search(query, options, filter, Ids::default()))
    }

    /// The documents that match, with their scores, in the order of their ids.
    pub fn scores<'a>(
        &'a self,
        query: &'a Query,
        options: &Options,
        filter: Option<&'a RoaringBitmap>,
    ) -> Task<'a, Result<Vec<Hit>>> {
        Task::new(self.search(query, *options, filter, Vec::new()))
    }

    /// The number of documents that match, and the best `count` of them.
    pub fn top<'a>(
        &'a self,
        query: &'a Query,
        options: &Options,
        filter: Option<&'a RoaringBitmap>,
        count: usize,
    ) -> Task<'a, Result<Top>> {
        let scorer = if count == 0 { Scorer::DocScore } else { options.scorer };
        Task::new(self.search(query, Options { scorer, ..*options }, filter, Best::new(count)))
    }

    /// The words for which the patterns and the fuzzy terms of a query stand.
    pub fn expansions<'a>(
        &'a self,
        query: &'a Query,
        options: &'a Options,
    ) -> Task<'a, Result<BTreeSet<String>>> {
        Task::new(async move {
            let parts = &self.0.parts;
            let mut pacer = Pacer::default();
            let mut all = BTreeSet::new();
            for term in &Plan::new(&self.0.schema, query, options)?.terms {
                let Form::Pattern(pattern) = &term.form else { continue };
                let words = expand::expand(
                    parts,
                    &term.fields,
                    pattern,
                    options.max_expansions,
                    &mut pacer,
                );
                all.extend(words.await?.into_keys());
            }
            Ok(all)
        })
    }

    async fn search<C: Collector>(
        &self,
        query: &Query,
        options: Options,
        filter: Option<&RoaringBitmap>,
        mut collector: C,
    ) -> Result<C::Outcome> {
        let state = &*self.0;
        let plan = Plan::new(&state.schema, query, &options)?;
        let Some(root) = &plan.root else { return Ok(collector.finish()) };
        let mut pacer = Pacer::default();
        let lists = Lists::find(state, &plan.terms, options.max_expansions, &mut pacer).await?;
        let scoring = Scoring::new(state, options.scorer, &plan.terms, &lists, &mut pacer).await?;
        let positional = matcher::positional_terms(&plan, scoring.penalizes_distance());
        let mut disjunction = Disjunction::of(root).filter(|_| filter.is_none());
        for (index, part) in state.parts.iter().enumerate() {
            if !may_match(root, &|term| !lists.of(term, index).is_empty()) {
                continue;
            }
            let mut cursors = Vec::with_capacity(positional.len());
            for (term, &with_positions) in positional.iter().enumerate() {
                let lists = lists.of(term, index);
                cursors.push(Cursor::open(lists, with_positions, &mut pacer).await?);
            }
            if let Some(disjunction) = &mut disjunction {
                disjunction.walk(part, &mut cursors, &scoring, &mut collector, &mut pacer).await;
            } else {
                let mut matcher = Matcher::new(&scoring, root, part, cursors);
                walk(part, &mut matcher, filter, &mut collector, &mut pacer).await?;
            }
            collector.end_part();
        }
        Ok(collector.finish())
    }
}

/// Whether a part that has only some of the terms can have a match.
fn may_match(node: &Node, has: &impl Fn(usize) -> bool) -> bool {
    match node {
        Node::Term(term) => has(*term),
        Node::And(nodes, _) => nodes.iter().all(|node| may_match(node, has)),
        Node::Or(nodes) => nodes.iter().any(|node| may_match(node, has)),
        Node::Weight(_, node) => may_match(node, has),
        Node::All | Node::ScoredAll | Node::Ids(_) | Node::Not(_) | Node::Optional(_) => true,
    }
}

async fn walk(
    part: &Part,
    matcher: &mut Matcher<'_>,
    filter: Option<&RoaringBitmap>,
    collector: &mut impl Collector,
    pacer: &mut Pacer,
) -> Result<()> {
    let end = part.len();
    let filter_leads = filter.is_some_and(|ids| ids.len() * SPARSE_FILTER < u64::from(end));
    let mut target: Doc = 0;
    while target < end {
        pacer.spend(matcher.take_work()).await;
        let doc = matcher.candidate(target);
        if doc >= end {
            break;
        }
        target = doc + 1;
        // Most candidates of a phrase fail before their row is read.
        let id = || part.row(doc).id;
        if let Some(ids) = filter
            && !ids.contains(id())
        {
            if filter_leads {
                target = ids.range(id()..).next().map_or(end, |next| part.first_from(next));
            }
        } else if !part.deleted.contains(doc)
            && let Some(score) = matcher.score(doc)
        {
            collector.add(Hit { id: id(), score });
        }
        if matcher.is_overworked() {
            return Err(crate::Error::TooComplex);
        }
    }
    Ok(())
}
