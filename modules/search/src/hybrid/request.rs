//! [`Hybrid`]: what a hybrid query asks for.

use super::Fusion;
use crate::aggregate::Step;
use crate::order::SortBy;
use crate::query::Query;

/// A text query and a vector query, whose rankings are fused into one.
///
/// A row has the properties `__key` and `__score`, or else those that are loaded. It also has the
/// scores that are given a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Hybrid {
    /// SEARCH. Its parameters and its timeout also hold for the vector query.
    pub query: Query,
    /// The property that gets the score of the text query.
    pub text_score_as: Option<String>,
    /// VSIM.
    pub similarity: Similarity,
    /// COMBINE.
    pub fusion: Fusion,
    /// WINDOW: how many of the best matches of each query are fused.
    pub window: usize,
    /// The property that gets the fused score, in place of `__score`.
    pub score_as: Option<String>,
    /// LOAD: fields, paths, `__key`, `__score` or `vector_distance`, each with its name in the row.
    pub loads: Vec<(String, String)>,
    /// LOAD *.
    pub loads_all: bool,
    /// The steps through which the rows pass, the best row first.
    pub steps: Vec<Step>,
    /// SORTBY: the order of the rows after the steps.
    pub sort_by: Vec<SortBy>,
    /// LIMIT: the rows to skip.
    pub offset: usize,
    /// LIMIT: the most rows to return.
    pub count: usize,
}

/// The vector query of a [`Hybrid`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Similarity {
    /// The name of a VECTOR field.
    pub field: String,
    /// The vector, as little-endian elements of the field's type. For an embedded field, it may be a text.
    pub vector: Vec<u8>,
    /// Which vectors match.
    pub neighbors: Neighbors,
    /// FILTER: a query that the documents must match. It changes no score.
    pub filter: Option<Vec<u8>>,
    /// EF_RUNTIME. The default is that of the field.
    pub ef_runtime: Option<usize>,
    /// EPSILON. The default is that of the field.
    pub epsilon: Option<f64>,
    /// POLICY ADHOC: compare every vector that passes the filter.
    pub is_exhaustive: bool,
    /// The property that gets the similarity.
    pub score_as: Option<String>,
}

/// The vectors that a [`Similarity`] matches.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Neighbors {
    /// KNN: this many of the nearest.
    Nearest(usize),
    /// RANGE: all up to this distance.
    Within(f64),
}

impl Hybrid {
    /// The ten best rows by reciprocal rank fusion of the twenty best matches of each query.
    pub fn new(query: impl Into<Query>, similarity: Similarity) -> Self {
        Self {
            query: query.into(),
            text_score_as: None,
            similarity,
            fusion: Fusion::default(),
            window: 20,
            score_as: None,
            loads: Vec::new(),
            loads_all: false,
            steps: Vec::new(),
            sort_by: Vec::new(),
            offset: 0,
            count: 10,
        }
    }

    /// This query with another way of fusion.
    #[must_use]
    pub fn fused(self, fusion: Fusion) -> Self {
        Self { fusion, ..self }
    }

    /// This query for another page.
    #[must_use]
    pub fn limit(self, offset: usize, count: usize) -> Self {
        Self { offset, count, ..self }
    }

    /// This query, but its rows have these properties.
    #[must_use]
    pub fn loading(self, properties: &[&str]) -> Self {
        let named = properties.iter().map(|it| ((*it).to_owned(), (*it).to_owned()));
        Self { loads: named.collect(), ..self }
    }
}

impl Similarity {
    /// The ten nearest neighbours of a vector of `f32`.
    pub fn new(field: &str, vector: &[f32]) -> Self {
        Self {
            field: field.to_owned(),
            vector: vector.iter().flat_map(|it| it.to_le_bytes()).collect(),
            neighbors: Neighbors::Nearest(10),
            filter: None,
            ef_runtime: None,
            epsilon: None,
            is_exhaustive: false,
            score_as: None,
        }
    }

    /// This query for other neighbours.
    #[must_use]
    pub fn neighbors(self, neighbors: Neighbors) -> Self {
        Self { neighbors, ..self }
    }

    /// This query among the documents that match a filter.
    #[must_use]
    pub fn filtered(self, filter: impl AsRef<[u8]>) -> Self {
        Self { filter: Some(filter.as_ref().to_vec()), ..self }
    }
}
