//! The handle of a [vector set](crate::vector_sets), blocking.

use std::ops::Bound;

use bytes::Bytes;
use ferrokit_engine::block_on;

use super::{Ferrokit, OptimisticTransaction, blocking};
use crate::Result;
use crate::vector_sets::{self, AddOptions, Embedding, Info, Match, Probe, SearchOptions};

/// [`vector_sets::VectorSet`], blocking.
#[derive(Debug, Clone)]
pub struct VectorSet<'a>(vector_sets::VectorSet<'a>);

impl Ferrokit {
    /// A handle of the vector set under a key.
    pub fn vector_set(&self, key: impl AsRef<[u8]>) -> VectorSet<'static> {
        self.as_async().vector_set(key).blocking()
    }
}

impl OptimisticTransaction {
    /// A handle of the vector set under a key, inside this transaction.
    pub fn vector_set(&self, key: impl AsRef<[u8]>) -> VectorSet<'static> {
        self.as_async().vector_set(key).blocking()
    }
}

impl<'a> vector_sets::VectorSet<'a> {
    /// The handle without futures, in the same store or transaction.
    pub fn blocking(self) -> VectorSet<'a> {
        VectorSet(self)
    }
}

impl<'a> VectorSet<'a> {
    /// The handle with futures.
    pub fn as_async(&self) -> &vector_sets::VectorSet<'a> {
        &self.0
    }

    blocking! { crate::vector_sets::VectorSet:
        len() -> usize;
        is_empty() -> bool;
        info() -> Option<Info>;
        add(name: impl AsRef<[u8]> + Send, vector: &[f32]) -> bool;
        add_with(name: impl AsRef<[u8]> + Send, vector: &[f32], options: AddOptions<'_>) -> bool;
        remove(name: impl AsRef<[u8]> + Send) -> bool;
        contains(name: impl AsRef<[u8]> + Send) -> bool;
        get(name: impl AsRef<[u8]> + Send) -> Option<Embedding>;
        attributes(name: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        set_attributes(name: impl AsRef<[u8]> + Send, text: impl AsRef<[u8]> + Send) -> bool;
        nearest(vector: &[f32], count: usize) -> Vec<Match>;
        search(probe: Probe<'_>, options: SearchOptions<'_>) -> Vec<Match>;
        names(start: Bound<&[u8]>, count: usize) -> Vec<Bytes>;
        sample(count: usize) -> Vec<Bytes>;
    }
}
