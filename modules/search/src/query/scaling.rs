//! [`Scaling`]: what some scorers do to the scores of the text index.

use ferrokit_fulltext::Scorer;
use ferrokit_module::Result;

use super::Query;
use crate::refusals::{self, shown};
use crate::settings::Limits;

const TANH_FACTOR: u32 = 4;

/// None of these changes the order of the matches.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scaling {
    None,
    /// BM25STD.TANH, with its factor.
    Tanh(f64),
    /// BM25STD.NORM: the best match has the score 1.
    ByHighest,
    /// HAMMING, in a query that has no payload.
    Zero,
}

impl Scaling {
    /// The scorer of a query, and what is done to its scores.
    pub(super) fn of(query: &Query, limits: &Limits) -> Result<(Scorer, Self)> {
        let Some(name) = &query.scorer else { return Ok((limits.scorer, Self::None)) };
        let factor = query.tanh_factor.map_or(TANH_FACTOR, u32::from);
        match &*name.to_ascii_uppercase() {
            "BM25STD.TANH" => Ok((Scorer::Bm25Std, Self::Tanh(factor.into()))),
            "BM25STD.NORM" => Ok((Scorer::Bm25Std, Self::ByHighest)),
            "HAMMING" => Ok((Scorer::DocScore, Self::Zero)),
            _ => match Scorer::named(name) {
                Some(scorer) => Ok((scorer, Self::None)),
                None => Err(refusals::no_such_scorer(shown(name))),
            },
        }
    }

    pub(super) fn apply(self, score: f64, highest: f64) -> f64 {
        match self {
            Self::Tanh(factor) => (score / factor).tanh(),
            Self::ByHighest if highest > 0.0 => score / highest,
            Self::None | Self::ByHighest => score,
            Self::Zero => 0.0,
        }
    }
}
