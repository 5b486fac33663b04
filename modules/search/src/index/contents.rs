//! [`Contents`]: all that an index knows of its documents.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ferrokit_fulltext as fulltext;
use ferrokit_module::Result;
use ferrokit_module::env::UnixMillis;
use ferrokit_spill::{Budget, Charge};
use roaring::RoaringBitmap;

use super::attribute::{Attribute, set_member};
use super::document::Document;
use super::ids::{IdPool, Lease};
use super::statistics::Statistics;
use crate::codec::Encoder;
use crate::columns::{Column, Dictionary, Ids, Ranges};
use crate::schema::Schema;

/// The latest deadline that is a code.
const DEADLINE_MAX: u64 = u64::MAX >> 1;

/// Where contents take their space.
#[derive(Clone)]
pub(crate) struct Space {
    pub(crate) budget: Budget,
    /// The directory of this index alone.
    pub(crate) directory: Option<PathBuf>,
    /// Keeps clients from choosing strings whose hashes collide.
    pub(crate) seed: u64,
}

impl Space {
    pub(super) fn text_directory(&self) -> Option<PathBuf> {
        self.directory.as_ref().map(|directory| directory.join("text"))
    }
}

pub(crate) struct Contents {
    pub(super) schema: Arc<Schema>,
    pub(super) ids: IdPool,
    /// The keys of the members, and of those that a deadline may turn into members.
    keys: Dictionary,
    pub(super) known: RoaringBitmap,
    pub(crate) members: Ids,
    pub(super) deadlines: Ranges,
    pub(crate) attributes: Vec<Attribute>,
    pub(super) text: Option<fulltext::Index>,
    text_fingerprints: Column,
    text_charge: Charge,
    /// Counts what a save would record.
    pub(super) changes: u64,
    /// The ids that have changed during the save that is running.
    pub(super) changed_in_save: Option<RoaringBitmap>,
}

impl Contents {
    pub(super) fn new(schema: &Arc<Schema>, space: &Space) -> Result<Self> {
        let budget = &space.budget;
        let mut contents = Self {
            schema: Arc::clone(schema),
            ids: IdPool::default(),
            keys: Dictionary::new(budget, space.seed),
            known: RoaringBitmap::new(),
            members: Ids::default(),
            deadlines: Ranges::new(budget),
            attributes: Vec::new(),
            text: None,
            text_fingerprints: Column::new(budget),
            text_charge: budget.charge(0),
            changes: 0,
            changed_in_save: None,
        };
        contents.extend(schema, space)?;
        Ok(contents)
    }

    /// Adds the fields that a later schema has.
    pub(super) fn extend(&mut self, schema: &Arc<Schema>, space: &Space) -> Result<()> {
        for field in &schema.fields()[self.attributes.len()..] {
            self.attributes.push(Attribute::new(field, &space.budget, space.seed)?);
        }
        if let Some(text) = &mut self.text {
            text.set_schema(schema.text.clone());
        } else if schema.has_text_index() {
            self.text = Some(fulltext::Index::new(schema.text.clone(), space.text_directory()));
        }
        self.schema = Arc::clone(schema);
        self.changes += 1;
        Ok(())
    }

    pub(crate) fn lease(&self) -> Lease {
        self.ids.lease()
    }

    pub(crate) fn id_of(&self, key: &[u8]) -> Option<u32> {
        self.keys.find(key)
    }

    /// Loads what an update of these keys will read into the processor's cache.
    pub(super) fn prefetch(&self, keys: &[&[u8]]) {
        let ids = self.keys.prefetch(keys);
        for column in self.attributes.iter().filter_map(Attribute::column) {
            std::hint::black_box(ids.iter().fold(0, |all, id| all ^ column.cell(*id)));
        }
    }

    /// `None` if the document has gone.
    pub(crate) fn key_of(&self, id: u32) -> Option<&[u8]> {
        self.keys.get(id)
    }

    pub(crate) fn text_snapshot(&self) -> Option<fulltext::Snapshot> {
        self.text.as_ref().map(fulltext::Index::snapshot)
    }

    /// Whether the text index has a document as it is.
    pub(super) fn has_text_of(&self, id: u32, document: &Document) -> bool {
        self.text_fingerprints.has(id, document.text_fingerprint.as_slice())
    }

    pub(super) fn add_key(&mut self, key: &[u8]) -> io::Result<u32> {
        let id = self.ids.take();
        self.restore_key(id, key).inspect_err(|_| self.ids.give_back(id))?;
        Ok(id)
    }

    pub(super) fn restore_key(&mut self, id: u32, key: &[u8]) -> io::Result<()> {
        self.keys.insert(id, key)?;
        self.known.insert(id);
        self.note_change(id);
        Ok(())
    }

    /// Brings a known id up to date. `text` is needed if the text has changed.
    pub(super) fn update(
        &mut self,
        id: u32,
        document: &Document,
        text: Option<fulltext::Document>,
    ) -> io::Result<()> {
        let updated = self.update_parts(id, document, text);
        if !matches!(updated, Ok(false)) {
            self.note_change(id);
        }
        if updated? && !document.is_member && document.deadline.is_none() {
            self.keys.remove(id);
            self.known.remove(id);
            self.ids.give_back(id);
        }
        Ok(())
    }

    /// Returns whether anything has changed, or nothing is left.
    fn update_parts(
        &mut self,
        id: u32,
        document: &Document,
        text: Option<fulltext::Document>,
    ) -> io::Result<bool> {
        let deadline = document.deadline.map(|at| at.0.clamp(1, DEADLINE_MAX));
        let mut has_changed = self.deadlines.set(id, deadline.as_slice())?;
        for (attribute, values) in self.attributes.iter_mut().zip(&document.fields) {
            has_changed |= attribute.set(id, document.is_member, values)?;
        }
        if !self.has_text_of(id, document) {
            self.text_fingerprints.set(id, document.text_fingerprint.as_slice())?;
            match (&mut self.text, text) {
                (Some(index), Some(text)) => index.insert(id, text),
                (Some(index), None) => _ = index.remove(id),
                (None, _) => {}
            }
            has_changed = true;
        }
        has_changed |= set_member(&mut self.members, id, document.is_member);
        Ok(has_changed || !document.is_member && deadline.is_none())
    }

    fn note_change(&mut self, id: u32) {
        self.changes += 1;
        if let Some(changed) = &mut self.changed_in_save {
            changed.insert(id);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<UnixMillis> {
        self.deadlines.first().map(UnixMillis)
    }

    /// Writes what [`Document::import`] reads.
    pub(super) fn export(&self, id: u32, out: &mut Encoder) {
        out.flag(self.members.contains(id));
        out.integer(self.deadlines.column().get(id).next().unwrap_or(0));
        out.integer(self.text_fingerprints.get(id).next().unwrap_or(0));
        self.attributes.iter().for_each(|attribute| attribute.export(id, out));
    }

    /// Counts the memory of the text index against the budget.
    pub(super) fn charge_text(&mut self) {
        let bytes = self.text_snapshot().map_or(0, |text| text.memory_bytes());
        self.text_charge.set(bytes);
    }

    pub(super) fn rebalance(&mut self) -> io::Result<()> {
        self.attributes.iter_mut().try_for_each(Attribute::rebalance)?;
        self.deadlines.rebalance()?;
        self.text_fingerprints.rebalance()?;
        self.keys.rebalance()
    }

    pub(super) fn statistics(&self) -> Statistics {
        let sum =
            |of: fn(&Attribute) -> usize| self.attributes.iter().map(of).sum::<usize>() as u64;
        let mut statistics = Statistics {
            documents: self.members.len(),
            ids: self.ids.end().into(),
            key_bytes: self.keys.bytes() as u64,
            document_bytes: (self.deadlines.bytes() + self.text_fingerprints.bytes()) as u64,
            sort_key_bytes: sum(Attribute::sort_key_bytes),
            lookup_bytes: sum(|it| if it.vectors().is_some() { 0 } else { it.bytes() }),
            vector_bytes: sum(|it| if it.vectors().is_some() { it.bytes() } else { 0 }),
            vector_backlog: sum(|it| it.vectors().map_or(0, |index| index.backlog())),
            embedding_backlog: sum(|it| it.backlog.waiting_len()),
            rejected_texts: sum(|it| it.backlog.rejected_len()),
            ..Statistics::default()
        };
        if let Some(text) = self.text_snapshot().map(|text| text.statistics()) {
            statistics.terms = text.terms;
            statistics.records = text.records;
            statistics.positions = text.positions;
            statistics.postings_bytes = text.postings_bytes;
            statistics.position_bytes = text.positions_bytes;
            statistics.text_bytes = text.memory_bytes + text.file_bytes;
        }
        statistics
    }
}
