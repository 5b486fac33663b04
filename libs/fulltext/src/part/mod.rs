//! The parts of an index. Each numbers its documents from 0, in the order of their ids.

mod buffer;
mod deleted;
mod postings;
mod sections;
mod segment;
mod writer;

use std::io;
use std::sync::Arc;

pub(crate) use buffer::Buffer;
pub(crate) use deleted::Deleted;
pub(crate) use postings::{END, List, Postings};
pub(crate) use segment::Segment;
pub(crate) use writer::{KeyWriter, SegmentWriter};

use crate::analysis::Document;

/// The number of a document within its part.
pub(crate) type Doc = u32;

/// What a part knows of a document besides its words.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub(crate) id: u32,
    pub(crate) length: u32,
    pub(crate) peak: f32,
    pub(crate) score: f32,
}

impl Row {
    const BYTES: usize = 16;

    fn of(id: u32, document: &Document) -> Self {
        Self { id, length: document.length, peak: document.peak, score: document.score }
    }

    fn encode(self) -> [[u8; 4]; 4] {
        [self.id, self.length, self.peak.to_bits(), self.score.to_bits()].map(u32::to_le_bytes)
    }

    #[inline]
    fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let (words, _) = bytes.as_chunks();
        Self {
            id: u32::from_le_bytes(words[0]),
            length: u32::from_le_bytes(words[1]),
            peak: f32::from_le_bytes(words[2]),
            score: f32::from_le_bytes(words[3]),
        }
    }
}

#[derive(Clone)]
pub(crate) enum Body {
    Buffer(Arc<Buffer>),
    Segment(Arc<Segment>),
}

#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) body: Body,
    pub(crate) deleted: Deleted,
}

impl Part {
    pub(crate) fn new(body: Body) -> Self {
        Self { body, deleted: Deleted::default() }
    }

    /// Whether both have the same body.
    pub(crate) fn is(&self, other: &Self) -> bool {
        match (&self.body, &other.body) {
            (Body::Buffer(left), Body::Buffer(right)) => Arc::ptr_eq(left, right),
            (Body::Segment(left), Body::Segment(right)) => Arc::ptr_eq(left, right),
            _ => false,
        }
    }

    /// The number of documents, with the deleted ones.
    pub(crate) fn len(&self) -> u32 {
        match &self.body {
            Body::Buffer(buffer) => buffer.len(),
            Body::Segment(segment) => segment.len(),
        }
    }

    pub(crate) fn live(&self) -> u32 {
        self.len() - self.deleted.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        match &self.body {
            Body::Buffer(buffer) => buffer.bytes(),
            Body::Segment(segment) => segment.bytes().len(),
        }
    }

    /// About the size that it would have without its deleted documents.
    pub(crate) fn live_bytes(&self) -> usize {
        (self.bytes() as f64 * self.live_share()) as usize
    }

    pub(crate) fn live_share(&self) -> f64 {
        f64::from(self.live()) / f64::from(self.len().max(1))
    }

    #[inline]
    pub(crate) fn row(&self, doc: Doc) -> Row {
        match &self.body {
            Body::Buffer(buffer) => buffer.row(doc),
            Body::Segment(segment) => segment.row(doc),
        }
    }

    /// The first document whose id is not below `id`, or `len()`.
    pub(crate) fn first_from(&self, id: u32) -> Doc {
        match &self.body {
            Body::Buffer(buffer) => buffer.first_from(id),
            Body::Segment(segment) => segment.first_from(id),
        }
    }

    /// The document with this id, unless it is deleted.
    pub(crate) fn find(&self, id: u32) -> Option<Doc> {
        let doc = self.first_from(id);
        let found = doc < self.len() && self.row(doc).id == id && !self.deleted.contains(doc);
        found.then_some(doc)
    }

    /// The documents that have this key, if there are any.
    pub(crate) fn list(&self, key: &[u8]) -> io::Result<Option<List<'_>>> {
        Ok(match &self.body {
            Body::Buffer(buffer) => buffer.list(key),
            Body::Segment(segment) => {
                segment.dictionary().get(key)?.map(|place| List::Segment(segment, place))
            }
        })
    }
}
