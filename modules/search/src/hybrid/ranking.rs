//! [`Ranking`]: the best matches of one of the two queries.

use ferrokit_module::Result;
use ferrokit_vectors::Metric;

use crate::codec::{Decoder, Encoder};
use crate::order::SortKey;
use crate::pace::{Least, Pace};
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
        for (id, score) in scored {
            let candidate = |key| Candidate { key, score, distance: Value::Null };
            self.candidates.extend(matches.key_of(id).map(candidate));
            pace.after(1).await?;
        }
        Ok(())
    }

    pub(super) async fn add_nearest(
        &mut self,
        matches: Matches,
        count: usize,
        metric: Metric,
        pace: &mut Pace,
    ) -> Result<()> {
        for &id in matches.nearest.iter().flatten().take(count) {
            if let Some((key, distance)) = matches.key_of(id).zip(matches.nearest_distance(id)) {
                let score = similarity(metric, distance);
                self.candidates.push(Candidate { key, score, distance: distance.into() });
            }
            pace.after(1).await?;
        }
        Ok(())
    }

    /// Keeps the best candidates of several views or shards. Equal ones keep their order.
    pub(super) async fn cut(&mut self, count: usize, pace: &mut Pace) -> Result<()> {
        let mut best = Least::new(count);
        for (place, candidate) in self.candidates.iter().enumerate() {
            best.offer((SortKey::descending(candidate.score.into()), place));
            pace.after(1).await?;
        }
        let best = best.take(pace).await?;
        let mut all = std::mem::take(&mut self.candidates);
        self.candidates = best.iter().map(|(_, place)| std::mem::take(&mut all[*place])).collect();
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

/// It is 1 for the same vector, and falls towards 0. For inner products, that takes unit vectors.
fn similarity(metric: Metric, distance: f64) -> f64 {
    if metric == Metric::L2 { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 }
}
