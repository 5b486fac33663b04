//! An index at one moment.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use crate::analysis::Schema;
use crate::files::Folder;
use crate::part::{Body, Buffer, Part, Segment};

#[derive(Clone)]
pub(crate) struct State {
    pub(crate) schema: Schema,
    pub(crate) folder: Option<Arc<Folder>>,
    /// An id is live in at most one of them. Only the last can be an open buffer.
    pub(crate) parts: Vec<Part>,
    /// The number of live documents.
    pub(crate) documents: u64,
    /// The sum of their lengths.
    pub(crate) total_length: u64,
}

/// An index at one moment. Later changes and merges do not affect it.
#[derive(Clone)]
pub struct Snapshot(pub(crate) Arc<State>);

/// The size of an index. All but `documents` count deleted documents that no merge has dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statistics {
    /// Live documents.
    pub documents: u64,
    /// Segments, without the buffers of the newest documents.
    pub segments: u64,
    /// Words and stems. Each counts once for every field and every segment that has it.
    pub terms: u64,
    /// Pairs of a term and a document.
    pub records: u64,
    /// Occurrences of terms.
    pub positions: u64,
    /// The bytes of the segments' dictionaries.
    pub dictionary_bytes: u64,
    /// The bytes of the segments' records, and those of the buffers.
    pub postings_bytes: u64,
    /// The bytes of the positions.
    pub positions_bytes: u64,
    /// The bytes on the heap.
    pub memory_bytes: u64,
    /// The bytes of the segments' files.
    pub file_bytes: u64,
}

impl Snapshot {
    /// The size of the index. It reads the buffered documents, and no segment.
    pub fn statistics(&self) -> Statistics {
        let mut statistics = Statistics { documents: self.0.documents, ..Statistics::default() };
        for part in &self.0.parts {
            match &part.body {
                Body::Buffer(buffer) => statistics.add_buffer(buffer),
                Body::Segment(segment) => statistics.add_segment(segment),
            }
        }
        statistics.memory_bytes = self.memory_bytes() as u64;
        statistics
    }

    /// The bytes on the heap. Unlike [`statistics`](Self::statistics), it reads no document.
    pub fn memory_bytes(&self) -> usize {
        let of_part = |part: &Part| match &part.body {
            Body::Segment(segment) if segment.is_mapped => part.deleted.bytes(),
            _ => part.deleted.bytes() + part.bytes(),
        };
        self.0.parts.iter().map(of_part).sum()
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Snapshot").field("documents", &self.0.documents).finish()
    }
}

impl Statistics {
    fn add_buffer(&mut self, buffer: &Buffer) {
        let mut keys = HashSet::new();
        let mut positions_bytes = 0;
        for (_, document) in buffer.documents() {
            keys.extend(document.entries_from(&[]).map(|(key, _)| key));
            self.records += document.key_count() as u64;
            self.positions += document.position_count() as u64;
            positions_bytes += document.position_count() * size_of::<u32>();
        }
        self.terms += keys.len() as u64;
        self.postings_bytes += (buffer.bytes() - positions_bytes) as u64;
        self.positions_bytes += positions_bytes as u64;
    }

    fn add_segment(&mut self, segment: &Segment) {
        self.segments += 1;
        self.terms += segment.dictionary().num_terms() as u64;
        self.records += segment.trailer.records;
        self.positions += segment.trailer.positions;
        self.dictionary_bytes += segment.trailer.dictionary_bytes();
        self.postings_bytes += segment.trailer.postings_bytes();
        self.positions_bytes += segment.trailer.positions_bytes();
        if segment.file().is_some() {
            self.file_bytes += segment.bytes().len() as u64;
        }
    }
}
