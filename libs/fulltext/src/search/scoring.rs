//! The formulas of the scorers, and the statistics that they need.

use std::io;

use super::cursor::Cursor;
use super::lists::{Lists, WeightedList};
use crate::part::{END, Part, Row};
use crate::query::{Scorer, Term};
use crate::snapshot::State;
use crate::task::Pacer;

const K1: f64 = 1.2;
const B: f64 = 0.75;
/// The older BM25 has these. Clients compare its scores to the last digit.
const OLD_K1: f64 = 1.2_f32 as f64;
const OLD_B: f64 = 0.5;

/// Up to so many postings of a term in a part, its live documents are counted exactly.
const COUNTED_POSTINGS: usize = 2048;

pub(super) struct Scoring {
    scorer: Scorer,
    /// The inverse document frequency of each term.
    rarities: Vec<f64>,
    average_length: f64,
    /// What each word of a document adds to the divisor of BM25.
    length_factor: f64,
}

impl Scoring {
    pub(super) async fn new(
        state: &State,
        scorer: Scorer,
        terms: &[Term],
        lists: &Lists<'_>,
        pacer: &mut Pacer,
    ) -> io::Result<Self> {
        let documents = state.documents.max(1) as f64;
        let needs_rarity = !matches!(scorer, Scorer::DisMax | Scorer::DocScore);
        let mut rarities = vec![1.0; terms.len()];
        for (index, term) in terms.iter().enumerate() {
            if term.negated || !needs_rarity {
                continue;
            }
            let mut having = 0.0;
            for (number, part) in state.parts.iter().enumerate() {
                having += count_live(part, lists.of(index, number), pacer).await?;
            }
            rarities[index] = rarity(scorer, having.clamp(1.0, documents), documents);
        }
        let average_length = state.total_length.max(1) as f64 / documents;
        Ok(Self { scorer, rarities, average_length, length_factor: K1 * B / average_length })
    }

    /// Whether the score is divided by the distance between the clauses of the query.
    pub(super) fn penalizes_distance(&self) -> bool {
        matches!(self.scorer, Scorer::Bm25 | Scorer::TfIdf | Scorer::TfIdfDocNorm)
    }

    #[inline]
    pub(super) fn of_term(&self, term: usize, frequency: f64, row: &Row) -> f64 {
        self.of_word(self.rarities[term], frequency, row)
    }

    /// A query that is only `*` counts as a word that each document has once.
    pub(super) fn of_all(&self, row: &Row) -> f64 {
        self.of_word(1.0, 1.0, row)
    }

    #[inline]
    fn of_word(&self, rarity: f64, frequency: f64, row: &Row) -> f64 {
        let product = rarity * frequency;
        match self.scorer {
            Scorer::Bm25Std => {
                let damping = K1 * (1.0 - B) + self.length_factor * f64::from(row.length);
                product * (K1 + 1.0) / (frequency + damping)
            }
            Scorer::Bm25 => {
                product / (frequency + OLD_K1 * (1.0 - OLD_B + OLD_B * self.average_length))
            }
            _ => product,
        }
    }

    #[inline]
    pub(super) fn of_alternatives(&self, left: f64, right: f64) -> f64 {
        if self.scorer == Scorer::DisMax { left.max(right) } else { left + right }
    }

    /// `sum` is the score of the query's root.
    #[inline]
    pub(super) fn of_document(&self, sum: f64, row: &Row) -> f64 {
        let own = f64::from(row.score);
        match self.scorer {
            Scorer::Bm25Std | Scorer::Bm25 => own * sum,
            Scorer::TfIdf if row.peak > 0.0 => own * sum / f64::from(row.peak),
            Scorer::TfIdfDocNorm if row.length > 0 => own * sum / f64::from(row.length),
            Scorer::TfIdf | Scorer::TfIdfDocNorm => 0.0,
            Scorer::DisMax => sum,
            Scorer::DocScore => own,
        }
    }
}

fn rarity(scorer: Scorer, having: f64, documents: f64) -> f64 {
    if scorer == Scorer::Bm25Std {
        (1.0 + (documents - having + 0.5) / (having + 0.5)).ln()
    } else {
        (1.0 + (documents + 1.0) / having).log2().floor()
    }
}

/// The number of live documents in the lists. It is an estimate for long lists, since a rare word
/// together with a common one must not cost as much as the common one alone.
pub(super) async fn count_live(
    part: &Part,
    lists: &[WeightedList<'_>],
    pacer: &mut Pacer,
) -> io::Result<f64> {
    let postings: usize = lists.iter().map(|weighted| weighted.list.len() as usize).sum();
    let is_long = postings > COUNTED_POSTINGS;
    if lists.is_empty() || (lists.len() == 1 && (is_long || part.deleted.len() == 0)) {
        return Ok(postings as f64 * part.live_share());
    }
    let mut cursor = Cursor::open(lists, false, pacer).await?;
    let mut read = 0;
    let mut distinct = 0_u32;
    let mut live = 0_u32;
    let mut doc = cursor.seek(0);
    while doc != END && read < COUNTED_POSTINGS {
        read += cursor.width();
        distinct += 1;
        live += u32::from(!part.deleted.contains(doc));
        doc = cursor.seek(doc + 1);
    }
    pacer.spend(read).await;
    if !is_long {
        return Ok(f64::from(live));
    }
    // The first postings show how much the lists overlap, but not how many documents are deleted:
    // old ones go first.
    Ok(postings as f64 * f64::from(distinct) / read as f64 * part.live_share())
}
