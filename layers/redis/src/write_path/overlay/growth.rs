//! [`Growth`]: whether the commits of collections only remove data.
//!
//! A removal rewrites the head and some pages, which an engine cannot tell from an insertion. So its
//! write is marked as [shrinking](mod@ferrokit_engine::shrinking), and a full device accepts it.

use smallvec::SmallVec;

use super::WriteStamp;
use crate::drafts::{Resize, Size};

/// The sum of the commits within a transaction.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    change: Size,
    has_removal: bool,
    /// The writes of the heads, in ascending order.
    heads: SmallVec<[WriteStamp; 4]>,
}

impl Growth {
    pub(crate) fn add(&mut self, resize: Resize, head: Option<WriteStamp>) {
        self.change.elements = self.change.elements.saturating_add(resize.change.elements);
        self.change.bytes = self.change.bytes.saturating_add(resize.change.bytes);
        self.has_removal |= resize.is_removal;
        self.heads.extend(head);
    }

    /// Whether the transaction removes elements or moves them, and stores nothing else. `stored` has
    /// the last write of each key that keeps a value, without the pages.
    pub(crate) fn only_removes(&self, mut stored: impl Iterator<Item = WriteStamp>) -> bool {
        self.has_removal
            && self.change.elements <= 0
            && self.change.bytes <= 0
            && stored.all(|write| self.heads.binary_search(&write).is_ok())
    }
}
