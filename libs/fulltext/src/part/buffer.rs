//! The newest documents, which are searched one by one until they become a segment.

use std::sync::Arc;

use super::{Doc, List, Row};
use crate::analysis::{Document, Fingerprint};

#[derive(Clone, Default)]
pub(crate) struct Buffer {
    slots: Vec<Slot>,
    bytes: usize,
    /// A closed buffer is immutable, and waits for a merge.
    pub(crate) closed: bool,
}

#[derive(Clone)]
struct Slot {
    id: u32,
    /// A copy, so that a search reads one array.
    fingerprint: Fingerprint,
    document: Arc<Document>,
}

impl Buffer {
    pub(crate) fn len(&self) -> u32 {
        self.slots.len() as u32
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes + size_of_val(&*self.slots)
    }

    /// Adds a document whose id is not in the buffer.
    pub(crate) fn insert(&mut self, id: u32, document: Document) {
        self.bytes += document.bytes();
        let fingerprint = document.fingerprint.clone();
        let slot = Slot { id, fingerprint, document: Arc::new(document) };
        self.slots.insert(self.first_from(id) as usize, slot);
    }

    pub(crate) fn remove(&mut self, doc: Doc) {
        self.bytes -= self.slots.remove(doc as usize).document.bytes();
    }

    pub(crate) fn documents(&self) -> impl Iterator<Item = (Doc, &Document)> {
        (0..).zip(self.slots.iter().map(|slot| &*slot.document))
    }

    pub(super) fn row(&self, doc: Doc) -> Row {
        let slot = &self.slots[doc as usize];
        Row::of(slot.id, &slot.document)
    }

    pub(super) fn first_from(&self, id: u32) -> Doc {
        self.slots.partition_point(|slot| slot.id < id) as Doc
    }

    pub(super) fn list(&self, key: &[u8]) -> Option<List<'_>> {
        let hash = Fingerprint::hash(key);
        let entries: Vec<_> = (0..)
            .zip(&self.slots)
            .filter(|(_, slot)| slot.fingerprint.may_contain(hash))
            .filter_map(|(doc, slot)| Some((doc, slot.document.positions(key)?)))
            .collect();
        (!entries.is_empty()).then_some(List::Buffer(entries))
    }
}
