//! Queries, and what they mean for a schema.

mod fuzzy;
mod pattern;
mod plan;

use std::sync::Arc;

pub use fuzzy::Fuzzy;
pub(crate) use pattern::Pattern;
pub(crate) use plan::{Form, Node, Plan, Proximity, Term};
use roaring::RoaringBitmap;

use crate::analysis::{Language, Schema};
use crate::key::FieldId;

/// How deeply a [`Query`] may be nested.
pub const MAX_DEPTH: usize = 128;

/// A condition on the text of a document.
///
/// Each string is one word without escapes, in any case. A clause that has only stop words is left
/// out of the clause around it.
#[derive(Clone, Debug)]
pub enum Query {
    /// The word, or another with its stem. In a phonetic field, also one with its sound.
    Word(String),
    /// Exactly these words in a row, apart from stop words, in one value.
    Phrase(Vec<String>),
    /// A word that begins so.
    Prefix(String),
    /// A word that ends so.
    Suffix(String),
    /// A word that contains this.
    Infix(String),
    /// A word that fits: `*` is any characters, `?` is one, and a backslash escapes the next.
    Wildcard(String),
    /// A word within this Levenshtein distance, of at most 3.
    Fuzzy(String, u8),
    /// Any of these words, or another with one of their stems. They are scored as one.
    Synonyms(Vec<String>),
    /// An empty value.
    Empty,
    /// Every document. As a clause it adds nothing to the score. As the whole query it counts as a
    /// word of rarity 1 that each document has once.
    All,
    /// The documents with these ids. It adds nothing to the score.
    Ids(Arc<RoaringBitmap>),
    /// All of the clauses.
    And(Vec<Query>),
    /// All of the clauses, close together. Clauses that match no word may be anywhere.
    Near {
        /// The clauses.
        clauses: Vec<Query>,
        /// How many other words may be between them in all, if there is a limit.
        slop: Option<u32>,
        /// Whether the text must have them in this order.
        in_order: bool,
    },
    /// Any of the clauses.
    Or(Vec<Query>),
    /// The documents that do not match.
    Not(Box<Query>),
    /// Every document. Those that match get the score of the clause.
    Optional(Box<Query>),
    /// The clause, in those of these fields that the clauses around it allow.
    Fields(Vec<FieldId>, Box<Query>),
    /// The clause, with its score multiplied.
    Weight(f64, Box<Query>),
}

/// How matches are scored. `docs/design.md` has the formulas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scorer {
    /// Okapi BM25.
    #[default]
    Bm25Std,
    /// RediSearch's older variant of BM25, which ignores the length of the document.
    Bm25,
    /// TF-IDF, relative to the document's most frequent word.
    TfIdf,
    /// TF-IDF, relative to the length of the document.
    TfIdfDocNorm,
    /// The sum of the frequencies, and the highest among alternatives.
    DisMax,
    /// The document's own score.
    DocScore,
}

impl Scorer {
    /// The scorer that RediSearch calls so, in any case.
    pub fn named(name: &str) -> Option<Self> {
        match name.to_ascii_uppercase().as_str() {
            "BM25STD" => Some(Self::Bm25Std),
            "BM25" => Some(Self::Bm25),
            "TFIDF" => Some(Self::TfIdf),
            "TFIDF.DOCNORM" => Some(Self::TfIdfDocNorm),
            "DISMAX" => Some(Self::DisMax),
            "DOCSCORE" => Some(Self::DocScore),
            _ => None,
        }
    }
}

/// How a [`Query`] is read and scored.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The language of the query's words.
    pub language: Language,
    /// Whether words match only themselves, and not by their stems or sounds.
    pub verbatim: bool,
    /// Whether stop words stay in the query. No document has them.
    pub keep_stop_words: bool,
    /// How matches are scored.
    pub scorer: Scorer,
    /// A pattern or a fuzzy word stands for at most so many words: the first in byte order.
    pub max_expansions: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            language: Language::default(),
            verbatim: false,
            keep_stop_words: false,
            scorer: Scorer::default(),
            max_expansions: 200,
        }
    }
}

impl Schema {
    /// Whether a query has only stop words. Alone it matches nothing; as a clause it is left out.
    pub fn ignores(&self, query: &Query, options: &Options) -> bool {
        Plan::new(self, query, options).is_ok_and(|plan| plan.root.is_none())
    }
}
