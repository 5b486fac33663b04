//! What a merge reads: segments, and the single documents of buffers.

use std::io;

use tantivy::termdict::TermStreamer;

use crate::analysis::Document;
use crate::part::{Body, Doc, END, Part, Postings, Segment};

/// The new number of a deleted document.
pub(super) const DROPPED: Doc = Doc::MAX;

/// Keys in order.
pub(super) enum Source<'a> {
    Document { document: &'a Document, number: Doc, next: usize, positions: &'a [u32] },
    Segment { segment: &'a Segment, numbers: &'a [Doc], keys: Box<TermStreamer<'a>> },
}

impl<'a> Source<'a> {
    /// `numbers` has the new number of each document of each part.
    pub(super) fn all(parts: &'a [Part], numbers: &'a [Vec<Doc>]) -> io::Result<Vec<Self>> {
        let mut sources = Vec::new();
        for (part, numbers) in parts.iter().zip(numbers) {
            match &part.body {
                Body::Buffer(buffer) => {
                    let live = buffer.documents().filter(|&(doc, _)| !part.deleted.contains(doc));
                    sources.extend(live.map(|(doc, document)| {
                        let number = numbers[doc as usize];
                        Self::Document { document, number, next: 0, positions: &[] }
                    }));
                }
                Body::Segment(segment) => {
                    let keys = Box::new(segment.dictionary().stream()?);
                    sources.push(Self::Segment { segment, numbers, keys });
                }
            }
        }
        Ok(sources)
    }

    /// Moves to the next key, if there is one, and copies it.
    pub(super) fn next_key(&mut self, output: &mut Vec<u8>) -> bool {
        let key = match self {
            Self::Document { document, next, positions, .. } => {
                let Some(entry) = document.entry(*next) else { return false };
                *next += 1;
                *positions = entry.1;
                entry.0
            }
            Self::Segment { keys, .. } => {
                let Some((key, _)) = keys.next() else { return false };
                key
            }
        };
        output.clear();
        output.extend_from_slice(key);
        true
    }

    pub(super) fn reader(&self) -> io::Result<Reader<'a>> {
        Ok(match self {
            Self::Document { number, positions, .. } => Reader::Document(*number, positions),
            Self::Segment { segment, numbers, keys } => {
                let postings = Box::new(segment.postings(keys.value(), true)?);
                Reader::Segment(Postings::Segment(postings), numbers)
            }
        })
    }
}

/// The postings of one key in one source, under their new numbers.
pub(super) enum Reader<'a> {
    Document(Doc, &'a [u32]),
    Segment(Postings<'a>, &'a [Doc]),
}

impl Reader<'_> {
    /// When the current posting is due, or [`END`]. That of a deleted document is due at once.
    pub(super) fn turn(&self) -> Doc {
        match self {
            Self::Document(number, _) => *number,
            Self::Segment(postings, numbers) => match numbers.get(postings.doc() as usize) {
                None => END,
                Some(&DROPPED) => 0,
                Some(&number) => number,
            },
        }
    }

    /// Moves on, and returns the posting that was current unless its document is deleted.
    pub(super) fn take<'b>(&'b mut self, scratch: &'b mut Vec<u32>) -> Option<(Doc, &'b [u32])> {
        scratch.clear();
        match self {
            Self::Document(number, positions) => Some((std::mem::replace(number, END), positions)),
            Self::Segment(postings, numbers) => {
                let doc = postings.doc();
                let number = numbers[doc as usize];
                if number != DROPPED {
                    postings.append_positions(scratch);
                }
                postings.seek(doc + 1);
                (number != DROPPED).then_some((number, scratch.as_slice()))
            }
        }
    }
}
