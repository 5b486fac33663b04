//! The handle of a [vector set](crate::vector_sets), blocking.

use std::ops::Bound;

use bytes::Bytes;
use ferrokit_engine::block_on;

use super::{blocking, handles};
use crate::Result;
use crate::vector_sets::{AddOptions, Embedding, Info, Match, Probe, SearchOptions};

handles!(vector_sets: VectorSet);

impl VectorSet<'_> {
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
