//! [`Matches`]: the documents of one index that a plan matches.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrokit_fulltext::{Highlighter, Hit, Options, Query as TextQuery, Scorer, Snapshot, Top};
use ferrokit_module::{Db, Frontend, Result};
use roaring::{MultiOps, RoaringBitmap};

use super::gather::{self, Distances, Gathered, Taken};
use super::plan::{Clause, Plan, VectorLeaf};
use super::scaling::Scaling;
use crate::catalog::View;
use crate::columns::Ids;
use crate::index::{Contents, Index, Lease};
use crate::pace::{Pace, of_text};
use crate::schema::Schema;
use crate::syntax::Tuning;
use crate::value::{Name, Row};

/// The text is evaluated as late as possible, because a search often needs only its best matches.
pub(crate) struct Matches {
    pub(crate) index: Arc<Index>,
    pub(crate) schema: Arc<Schema>,
    _lease: Lease,
    members: Ids,
    conjunction: Conjunction,
    /// Whether the ids of the conjunction all match its text.
    is_resolved: bool,
    text: Option<Snapshot>,
    options: Options,
    scaling: Scaling,
    distances: Vec<(Name, Distances)>,
    /// What KNN has found, nearest first.
    pub(crate) nearest: Option<Vec<u32>>,
}

/// The documents that satisfy both parts. All satisfy an absent one.
#[derive(Default)]
struct Conjunction {
    ids: Option<Ids>,
    text: Option<TextQuery>,
}

impl Matches {
    pub(crate) async fn find(
        db: &mut Db<'_>,
        view: &View,
        schema: &Arc<Schema>,
        plan: &Plan,
        frontend: &(impl Frontend + ?Sized),
        pace: &mut Pace,
    ) -> Result<Self> {
        let [taken] = gather::take(db, view, [plan], pace).await?;
        Self::finish(taken, view, schema, plan, frontend, pace).await
    }

    /// The second half of [`find`](Self::find), for plans that must see the index at the same moment.
    pub(crate) async fn finish(
        taken: Taken,
        view: &View,
        schema: &Arc<Schema>,
        plan: &Plan,
        frontend: &(impl Frontend + ?Sized),
        pace: &mut Pace,
    ) -> Result<Self> {
        let gathered = gather::gather(taken, &view.index, plan, pace).await?;
        let mut conjunction = gathered.fold(&plan.root);
        if !gathered.hidden.is_empty() {
            let ids = conjunction.ids.as_ref().unwrap_or(&gathered.members);
            conjunction.ids = Some((&**ids - &gathered.hidden).into());
        }
        let mut options = plan.options;
        if conjunction.text.is_none() && !plan.has_scorer {
            // BM25 has no words to weigh.
            options.scorer = Scorer::DocScore;
        }
        let mut matches = Self {
            index: Arc::clone(&view.index),
            schema: Arc::clone(schema),
            _lease: gathered.lease,
            members: gathered.members,
            is_resolved: conjunction.text.is_none(),
            conjunction,
            text: gathered.text,
            options,
            scaling: plan.scaling,
            distances: gathered.distances,
            nearest: None,
        };
        match &plan.nearest {
            Some(leaf) => matches.keep_nearest(leaf, frontend, pace).await?,
            None if frontend.hides_any() => matches.omit_hidden(frontend, pace).await?,
            None => {}
        }
        Ok(matches)
    }

    async fn omit_hidden(
        &mut self,
        frontend: &(impl Frontend + ?Sized),
        pace: &mut Pace,
    ) -> Result<()> {
        let ids = self.ids(pace).await?;
        let is_shown =
            |contents: &Contents, id| contents.key_of(id).is_some_and(|key| !frontend.hides(key));
        self.conjunction.ids = Some(gather::retain(&self.index, &ids, is_shown, pace).await?);
        Ok(())
    }

    async fn keep_nearest(
        &mut self,
        leaf: &VectorLeaf,
        frontend: &(impl Frontend + ?Sized),
        pace: &mut Pace,
    ) -> Result<()> {
        if !self.is_resolved {
            self.ids(pace).await?;
        }
        let mut found =
            gather::neighbors(&self.index, leaf, self.conjunction.ids.as_deref(), pace).await?;
        // Hidden keys are rare, and finding them all is slow.
        let is_hidden = |id| self.index.read().key_of(id).is_some_and(|key| frontend.hides(key));
        if frontend.hides_any() && found.iter().any(|it| is_hidden(it.id)) {
            self.omit_hidden(frontend, pace).await?;
            found =
                gather::neighbors(&self.index, leaf, self.conjunction.ids.as_deref(), pace).await?;
        }
        self.distances.extend(gather::distances(leaf, &found));
        self.conjunction.ids = Some(Arc::new(found.iter().map(|it| it.id).collect()));
        self.nearest = Some(found.iter().map(|it| it.id).collect());
        Ok(())
    }

    pub(crate) async fn ids(&mut self, pace: &mut Pace) -> Result<Ids> {
        let Conjunction { ids, text } = &mut self.conjunction;
        if let (Some(snapshot), Some(query), false) = (&self.text, &*text, self.is_resolved) {
            *ids = Some(
                pace.run(snapshot.matches(query, &self.options, ids.as_deref())).await?.into(),
            );
            self.is_resolved = true;
        }
        Ok(Arc::clone(ids.as_ref().unwrap_or(&self.members)))
    }

    /// The matches with the highest scores, if the scores decide their order.
    pub(crate) async fn best(&self, count: usize, pace: &mut Pace) -> Result<Option<Top>> {
        let Conjunction { ids, text } = &self.conjunction;
        let is_ranked = text.is_some() || self.schema.score_input.is_some();
        let Some(snapshot) = self.text.as_ref().filter(|_| is_ranked) else { return Ok(None) };
        let query = text.as_ref().unwrap_or(const { &TextQuery::All });
        let mut top = pace.run(snapshot.top(query, &self.options, ids.as_deref(), count)).await?;
        let highest = top.hits.first().map_or(0.0, |hit| hit.score);
        self.scale(&mut top.hits, highest);
        Ok(Some(top))
    }

    /// The scores of some matches.
    pub(crate) async fn scores(&self, ids: &RoaringBitmap, pace: &mut Pace) -> Result<Scores> {
        let own = self.schema.definition.score;
        let otherwise = self.scaling.apply(own, own);
        let Some(snapshot) = &self.text else { return Ok(Scores { hits: Vec::new(), otherwise }) };
        let query = self.conjunction.text.as_ref().unwrap_or(const { &TextQuery::All });
        let mut hits = pace.run(snapshot.scores(query, &self.options, Some(ids))).await?;
        let mut highest = 0.0;
        if self.scaling == Scaling::ByHighest {
            let all = self.conjunction.ids.as_deref();
            let top = pace.run(snapshot.top(query, &self.options, all, 1)).await?;
            highest = top.hits.first().map_or(0.0, |hit| hit.score);
        }
        self.scale(&mut hits, highest);
        Ok(Scores { hits, otherwise })
    }

    fn scale(&self, hits: &mut [Hit], highest: f64) {
        hits.iter_mut().for_each(|hit| hit.score = self.scaling.apply(hit.score, highest));
    }

    /// The words for which the patterns and fuzzy terms stand.
    pub(super) async fn expansions(&self, pace: &mut Pace) -> Result<BTreeSet<String>> {
        match (&self.text, &self.conjunction.text) {
            (Some(snapshot), Some(query)) => {
                pace.run(snapshot.expansions(query, &self.options)).await
            }
            _ => Ok(BTreeSet::new()),
        }
    }

    pub(crate) fn highlighter(&self) -> Result<Highlighter> {
        let query = self.conjunction.text.as_ref().unwrap_or(const { &TextQuery::All });
        Highlighter::new(&self.schema.text, query, &self.options).map_err(of_text)
    }

    /// The distances that the query yields for a match.
    pub(crate) fn distances_of(&self, id: u32) -> Row {
        let mut row = Row::default();
        for (name, distances) in &self.distances {
            distances.get(&id).into_iter().for_each(|it| row.set(name, f64::from(*it).into()));
        }
        row
    }

    /// The distance of a match of KNN.
    pub(crate) fn nearest_distance(&self, id: u32) -> Option<f64> {
        let (_, distances) = self.distances.last().filter(|_| self.nearest.is_some())?;
        distances.get(&id).copied().map(f64::from)
    }

    /// `None` if the document has gone.
    pub(crate) fn key_of(&self, id: u32) -> Option<Vec<u8>> {
        self.index.read().key_of(id).map(<[u8]>::to_vec)
    }

    /// Like [`key_of`](Self::key_of) for each id. All keys are found before any is copied, so that
    /// their cache misses overlap.
    pub(crate) fn keys_of(&self, ids: impl Iterator<Item = u32>) -> Vec<Option<Vec<u8>>> {
        let contents = self.index.read();
        let keys: Vec<_> = ids.map(|id| contents.key_of(id)).collect();
        keys.iter().map(|key| key.map(<[u8]>::to_vec)).collect()
    }

    /// Lets go of the index's past state, and returns about how many bytes remain. No further
    /// scores can be had.
    pub(crate) fn shrink(&mut self) -> usize {
        self.text = None;
        self.members = Ids::default();
        self.conjunction = Conjunction::default();
        self.distances.iter().map(|(_, it)| it.capacity() * size_of::<(u32, f32, u32)>()).sum()
    }
}

pub(crate) struct Scores {
    /// In the order of their ids.
    hits: Vec<Hit>,
    otherwise: f64,
}

impl Scores {
    pub(crate) fn of(&self, id: u32) -> f64 {
        self.hits
            .binary_search_by_key(&id, |hit| hit.id)
            .map_or(self.otherwise, |at| self.hits[at].score)
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&*self.hits)
    }
}

impl Conjunction {
    fn of_ids(ids: impl Into<Ids>) -> Self {
        Self { ids: Some(ids.into()), text: None }
    }

    fn of_text(text: TextQuery) -> Self {
        Self { ids: None, text: Some(text) }
    }

    fn into_query(self) -> TextQuery {
        match (self.ids.map(TextQuery::Ids), self.text) {
            (Some(ids), Some(text)) => TextQuery::And(vec![ids, text]),
            (ids, text) => ids.or(text).unwrap_or(TextQuery::All),
        }
    }
}

/// Combines bitmaps here, and leaves to the text index what involves text.
impl Gathered {
    fn fold(&self, clause: &Clause) -> Conjunction {
        match clause {
            Clause::All => Conjunction::default(),
            Clause::Leaf(leaf) => Conjunction::of_ids(Arc::clone(&self.leaves[*leaf])),
            Clause::Text(query) => Conjunction::of_text(query.clone()),
            Clause::And(clauses, tuning) => self.intersect(clauses, tuning),
            Clause::Or(clauses) => self.unite(clauses),
            Clause::Not(clause) => match self.fold(clause) {
                Conjunction { text: None, ids } => {
                    Conjunction::of_ids(&*self.members - &**ids.as_ref().unwrap_or(&self.members))
                }
                negated => Conjunction::of_text(TextQuery::Not(negated.into_query().into())),
            },
            Clause::Optional(clause) => match self.fold(clause) {
                Conjunction { text: None, .. } => Conjunction::default(),
                optional => Conjunction::of_text(TextQuery::Optional(optional.into_query().into())),
            },
            Clause::Weight(weight, clause) => {
                let Conjunction { ids, text } = self.fold(clause);
                Conjunction { ids, text: text.map(|text| TextQuery::Weight(*weight, text.into())) }
            }
        }
    }

    fn intersect(&self, clauses: &[Clause], tuning: &Tuning) -> Conjunction {
        let mut sets = Vec::new();
        let mut texts = Vec::new();
        for Conjunction { ids, text } in clauses.iter().map(|clause| self.fold(clause)) {
            sets.extend(ids);
            texts.extend(text);
        }
        let ids = match sets.len() {
            0 | 1 => sets.pop(),
            _ => Some(sets.iter().map(|ids| &**ids).intersection().into()),
        };
        let in_order = tuning.in_order.unwrap_or(false);
        let text = match texts.len() {
            0 | 1 => texts.pop(),
            _ if tuning.slop.is_none() && !in_order => Some(TextQuery::And(texts)),
            _ => Some(TextQuery::Near { clauses: texts, slop: tuning.slop, in_order }),
        };
        Conjunction { ids, text }
    }

    fn unite(&self, clauses: &[Clause]) -> Conjunction {
        let mut sets = Vec::new();
        let mut texts = Vec::new();
        for folded in clauses.iter().map(|clause| self.fold(clause)) {
            match folded {
                Conjunction { text: None, ids } => {
                    sets.push(ids.unwrap_or_else(|| Arc::clone(&self.members)))
                }
                with_text => texts.push(with_text.into_query()),
            }
        }
        let ids = sets.iter().map(|ids| &**ids).union();
        if texts.is_empty() {
            return Conjunction::of_ids(ids);
        }
        texts.extend((!ids.is_empty()).then(|| TextQuery::Ids(ids.into())));
        Conjunction::of_text(TextQuery::Or(texts))
    }
}
