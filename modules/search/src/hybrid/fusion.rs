//! [`Fusion`]: makes one ranking of two.

use std::collections::HashMap;

use ferrokit_module::Result;

use super::ranking::{Candidate, places_of_best};
use crate::pace::Pace;
use crate::refusals;

/// The value that Cormack, Clarke and Büttcher recommend.
const CONSTANT: f64 = 60.0;
pub(super) const ALPHA: f64 = 0.3;
pub(super) const BETA: f64 = 0.7;

/// How the score of a document follows from two rankings. A ranking that lacks it adds nothing.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Fusion {
    /// RRF: each ranking adds `1 / (constant + rank)`, where the best rank is 1.
    ReciprocalRank {
        /// The greater it is, the less the first ranks stand out. The default is 60.
        constant: f64,
    },
    /// LINEAR: a weighted sum of the scores.
    Linear {
        /// The weight of the text query's score.
        alpha: f64,
        /// The weight of the similarity.
        beta: f64,
    },
}

impl Default for Fusion {
    fn default() -> Self {
        Self::ReciprocalRank { constant: CONSTANT }
    }
}

/// A document that at least one of the queries has found.
#[derive(Clone, Copy)]
pub(super) struct Fused<'c> {
    pub(super) key: &'c [u8],
    pub(super) score: f64,
    pub(super) text: Option<&'c Candidate>,
    pub(super) vector: Option<&'c Candidate>,
}

impl<'c> Fused<'c> {
    pub(super) fn of_text(candidate: &'c Candidate, score: f64) -> Self {
        Self { key: &candidate.key, score, text: Some(candidate), vector: None }
    }

    pub(super) fn of_vector(candidate: &'c Candidate, score: f64) -> Self {
        Self { key: &candidate.key, score, text: None, vector: Some(candidate) }
    }
}

impl Fusion {
    pub(super) fn check(self) -> Result<()> {
        match self {
            Self::ReciprocalRank { constant } if constant.is_finite() && constant >= 0.0 => Ok(()),
            Self::ReciprocalRank { .. } => Err(refusals::out_of_range("CONSTANT")),
            Self::Linear { alpha, beta } if alpha.is_finite() && beta.is_finite() => Ok(()),
            Self::Linear { .. } => Err(refusals::out_of_range("ALPHA or BETA")),
        }
    }

    /// The best document comes first. Among equals, the text query decides.
    pub(super) async fn fuse<'c>(
        self,
        text: &'c [Candidate],
        vector: &'c [Candidate],
        pace: &mut Pace,
    ) -> Result<Vec<Fused<'c>>> {
        let mut all = Vec::with_capacity(text.len() + vector.len());
        let mut places = HashMap::with_capacity(text.len());
        for (index, candidate) in text.iter().enumerate() {
            places.insert(&candidate.key, index);
            all.push(Fused::of_text(candidate, self.of_text(index, candidate)));
            pace.after(1).await?;
        }
        for (index, candidate) in vector.iter().enumerate() {
            let score = self.of_vector(index, candidate);
            if let Some(&place) = places.get(&candidate.key) {
                all[place].score += score;
                all[place].vector = Some(candidate);
            } else {
                all.push(Fused::of_vector(candidate, score));
            }
            pace.after(1).await?;
        }
        let order = places_of_best(all.iter().map(|it| it.score), all.len(), pace).await?;
        Ok(order.into_iter().map(|place| all[place]).collect())
    }

    fn of_text(self, index: usize, candidate: &Candidate) -> f64 {
        match self {
            Self::ReciprocalRank { constant } => reciprocal_rank(constant, index),
            Self::Linear { alpha, .. } => alpha * candidate.score,
        }
    }

    fn of_vector(self, index: usize, candidate: &Candidate) -> f64 {
        match self {
            Self::ReciprocalRank { constant } => reciprocal_rank(constant, index),
            Self::Linear { beta, .. } => beta * candidate.score,
        }
    }
}

fn reciprocal_rank(constant: f64, index: usize) -> f64 {
    1.0 / (constant + 1.0 + index as f64)
}
