//! [`Ranking`]: the best matches of one of the two queries.

use std::cmp::Reverse;

use ferrokit_module::Result;
use ferrokit_vectors::Metric;

use crate::codec::{Decoder, Encoder};
use crate::columns::code_of;
use crate::pace::{Least, Pace, STEP};
use crate::query::Matches;
use crate::value::Value;

#[derive(Default)]
pub(super) struct Ranking {
    /// The best first, once they are [cut](Self::cut).
    pub(super) candidates: Vec<Candidate>,
    pub(super) has_timed_out: bool,
}

#[derive(Default)]
pub(super) struct Candidate {
    pub(super) key: Vec<u8>,
    /// The score of the text, or the similarity of the vector.
    pub(super) score: f64,
    /// Null for the text query.
    pub(super) distance: Value,
}

impl Ranking {
    /// Adds the best matches of the text query. Without words, they all get the score `otherwise`.
    pub(super) async fn add_text(
        &mut self,
        mut matches: Matches,
        count: usize,
        otherwise: f64,
        pace: &mut Pace,
    ) -> Result<()> {
        let scored: Vec<(u32, f64)> = match matches.best(count, pace).await? {
            Some(top) => top.hits.iter().map(|hit| (hit.id, hit.score)).collect(),
            None => matches.ids(pace).await?.iter().take(count).map(|id| (id, otherwise)).collect(),
        };
        let candidate = |key, score| Candidate { key, score, distance: Value::Null };
        self.add(&matches, &scored, candidate, pace).await
    }

    pub(super) async fn add_nearest(
        &mut self,
        matches: Matches,
        count: usize,
        metric: Metric,
        pace: &mut Pace,
    ) -> Result<()> {
        let ids = matches.nearest.iter().flatten().take(count);
        let measured: Vec<_> =
            ids.filter_map(|&id| Some((id, matches.nearest_distance(id)?))).collect();
        let candidate = |key, distance| Candidate {
            key,
            score: similarity(metric, distance),
            distance: distance.into(),
        };
        self.add(&matches, &measured, candidate, pace).await
    }

    /// Makes candidates of ids with their scores or distances, unless their documents have gone.
    async fn add(
        &mut self,
        matches: &Matches,
        found: &[(u32, f64)],
        candidate: impl Fn(Vec<u8>, f64) -> Candidate,
        pace: &mut Pace,
    ) -> Result<()> {
        self.candidates.reserve(found.len());
        for step in found.chunks(STEP) {
            let keys = matches.keys_of(step.iter().map(|(id, _)| *id));
            for (key, (_, figure)) in keys.into_iter().zip(step) {
                self.candidates.extend(key.map(|key| candidate(key, *figure)));
            }
            pace.after(step.len()).await?;
        }
        Ok(())
    }

    /// Keeps the best candidates of several views or shards. Equal ones keep their order.
    pub(super) async fn cut(&mut self, count: usize, pace: &mut Pace) -> Result<()> {
        let best = places_of_best(self.candidates.iter().map(|it| it.score), count, pace).await?;
        let mut all = std::mem::take(&mut self.candidates);
        self.candidates = best.into_iter().map(|place| std::mem::take(&mut all[place])).collect();
        Ok(())
    }

    pub(super) fn append(&mut self, mut other: Self) {
        self.candidates.append(&mut other.candidates);
        self.has_timed_out |= other.has_timed_out;
    }

    pub(super) fn encode(&self, out: &mut Encoder) {
        out.flag(self.has_timed_out);
        out.list(&self.candidates, |out, candidate| {
            out.bytes(&candidate.key);
            out.float(candidate.score);
            candidate.distance.encode(out);
        });
    }

    pub(super) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let candidate = |input: &mut Decoder<'_>| {
            Ok(Candidate {
                key: input.vec()?,
                score: input.float()?,
                distance: Value::decode(input)?,
            })
        };
        Ok(Self { has_timed_out: input.flag()?, candidates: input.list(candidate)? })
    }
}

/// The places of the `count` highest scores, the highest first. Equal ones keep their order.
pub(super) async fn places_of_best(
    scores: impl Iterator<Item = f64>,
    count: usize,
    pace: &mut Pace,
) -> Result<Vec<usize>> {
    let mut best = Least::new(count);
    for (place, score) in scores.enumerate() {
        best.offer((Reverse(code_of(score)), place));
        pace.after(1).await?;
    }
    Ok(best.take(pace).await?.into_iter().map(|(_, place)| place).collect())
}

/// It is 1 for the same vector, and falls towards 0. For inner products, that takes unit vectors.
fn similarity(metric: Metric, distance: f64) -> f64 {
    if metric == Metric::L2 { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 }
}
