//! The documents of a part that have a key.

use std::io;

use tantivy::DocSet;
use tantivy::postings::{Postings as _, SegmentPostings, TermInfo};

use super::{Doc, Segment};

/// Where a cursor is after the last document.
pub(crate) const END: Doc = tantivy::TERMINATED;

/// The postings of a key, not yet decoded.
pub(crate) enum List<'a> {
    Buffer(Vec<(Doc, &'a [u32])>),
    Segment(&'a Segment, TermInfo),
}

impl List<'_> {
    /// The number of documents, with the deleted ones.
    pub(crate) fn len(&self) -> u32 {
        match self {
            Self::Buffer(entries) => entries.len() as u32,
            Self::Segment(_, place) => place.doc_freq,
        }
    }

    pub(crate) fn open(&self, with_positions: bool) -> io::Result<Postings<'_>> {
        Ok(match self {
            Self::Buffer(entries) => Postings::Buffer(entries),
            Self::Segment(segment, place) => {
                Postings::Segment(Box::new(segment.postings(place, with_positions)?))
            }
        })
    }
}

/// A cursor in a [`List`].
pub(crate) enum Postings<'a> {
    /// The entries from the current one on.
    Buffer(&'a [(Doc, &'a [u32])]),
    Segment(Box<SegmentPostings>),
}

impl Postings<'_> {
    #[inline]
    pub(crate) fn doc(&self) -> Doc {
        match self {
            Self::Buffer(rest) => rest.first().map_or(END, |&(doc, _)| doc),
            Self::Segment(postings) => postings.doc(),
        }
    }

    /// Moves to the first document from `target` on, which is not behind the cursor.
    #[inline(always)]
    pub(crate) fn seek(&mut self, target: Doc) -> Doc {
        match self {
            Self::Buffer(rest) => {
                *rest = &rest[rest.iter().take_while(|&&(doc, _)| doc < target).count()..];
                self.doc()
            }
            Self::Segment(postings) => postings.seek(target),
        }
    }

    #[inline]
    pub(crate) fn frequency(&self) -> u32 {
        match self {
            Self::Buffer(rest) => rest[0].1.len() as u32,
            Self::Segment(postings) => postings.term_freq(),
        }
    }

    #[inline]
    pub(crate) fn append_positions(&mut self, output: &mut Vec<u32>) {
        match self {
            Self::Buffer(rest) => output.extend_from_slice(rest[0].1),
            Self::Segment(postings) => postings.append_positions_with_offset(0, output),
        }
    }
}
