//! [`Attribute`]: what an index keeps for one field, beside its text.

use std::io;
use std::sync::Arc;

use ferrokit_module::Result;
use ferrokit_spill::Budget;
use ferrokit_vectors as vectors;

use super::backlog::Backlog;
use super::document::{IS_PRESENT, IS_UNEMBEDDED, Values};
use crate::codec::Encoder;
use crate::columns::{Column, Ids, Ranges, Strings, Tags, number_of};
use crate::schema::{Field, FieldKind};
use crate::value::Value;

/// Stands for the fingerprints of vectors that are not all inserted. Real ones are odd.
const INCOMPLETE: u64 = 2;

pub(crate) struct Attribute {
    lookup: Lookup,
    sort_keys: Strings,
    /// The members that lack the field, if it has INDEXMISSING.
    missing: Option<Ids>,
    pub(super) backlog: Backlog,
}

enum Lookup {
    Text,
    Tags(Box<Tags>),
    Ranges(Box<Ranges>),
    /// With the fingerprints of each document's vectors.
    Vectors(Box<vectors::Index>, Box<Column>),
}

/// Adds or removes an id, and returns whether that changed the set. A shared set is copied only then.
pub(super) fn set_member(ids: &mut Ids, id: u32, is_member: bool) -> bool {
    ids.contains(id) != is_member
        && if is_member { Arc::make_mut(ids).insert(id) } else { Arc::make_mut(ids).remove(id) }
}

impl Attribute {
    pub(super) fn new(field: &Field, budget: &Budget, seed: u64) -> Result<Self> {
        let lookup = match &field.kind {
            FieldKind::Text { .. } => Lookup::Text,
            FieldKind::Tag { .. } => Lookup::Tags(Tags::new(budget, seed).into()),
            FieldKind::Numeric | FieldKind::Geo => Lookup::Ranges(Ranges::new(budget).into()),
            FieldKind::Vector(options) => {
                let index = vectors::Index::new(options.codec()?, options.algorithm, budget);
                Lookup::Vectors(index.into(), Column::new(budget).into())
            }
        };
        let missing = field.indexes_missing.then(Ids::default);
        Ok(Self { lookup, sort_keys: Strings::new(budget), missing, backlog: Backlog::default() })
    }

    pub(crate) fn tags(&self) -> Option<&Tags> {
        if let Lookup::Tags(tags) = &self.lookup { Some(tags) } else { None }
    }

    pub(crate) fn ranges(&self) -> Option<&Ranges> {
        if let Lookup::Ranges(ranges) = &self.lookup { Some(ranges) } else { None }
    }

    pub(crate) fn vectors(&self) -> Option<&vectors::Index> {
        if let Lookup::Vectors(index, _) = &self.lookup { Some(index) } else { None }
    }

    pub(super) fn vectors_mut(&mut self) -> Option<&mut vectors::Index> {
        if let Lookup::Vectors(index, _) = &mut self.lookup { Some(index) } else { None }
    }

    /// Its codes by document.
    pub(super) fn column(&self) -> Option<&Column> {
        match &self.lookup {
            Lookup::Text => None,
            Lookup::Tags(tags) => Some(tags.column()),
            Lookup::Ranges(ranges) => Some(ranges.column()),
            Lookup::Vectors(_, fingerprints) => Some(fingerprints),
        }
    }

    pub(crate) fn missing(&self) -> Option<&Ids> {
        self.missing.as_ref()
    }

    /// Whether [`value`](Self::value) knows the values of a field.
    pub(crate) fn has_values(field: &Field) -> bool {
        let has_strings = matches!(field.kind, FieldKind::Text { .. } | FieldKind::Tag { .. });
        field.kind == FieldKind::Numeric || has_strings && field.is_sortable
    }

    /// The first value of a document.
    pub(crate) fn value(&self, id: u32) -> Value {
        match &self.lookup {
            Lookup::Ranges(ranges) => ranges.column().get(id).next().map(|it| number_of(it).into()),
            _ => self.sort_keys.get(id).map(Value::from),
        }
        .unwrap_or_default()
    }

    /// All numbers of a document. Several are a list.
    pub(crate) fn numbers(&self, id: u32) -> Value {
        let codes = self.ranges().into_iter().flat_map(|ranges| ranges.column().get(id));
        Value::of_all(codes.map(|code| number_of(code).into()).collect())
    }

    /// Returns whether anything has changed.
    pub(super) fn set(&mut self, id: u32, is_member: bool, values: &Values) -> io::Result<bool> {
        let mut has_changed = match &mut self.lookup {
            Lookup::Text => false,
            Lookup::Tags(tags) => tags.set(id, values.strings.iter())?,
            Lookup::Ranges(ranges) => ranges.set(id, &values.codes)?,
            Lookup::Vectors(_, fingerprints) if fingerprints.has(id, &values.codes) => false,
            Lookup::Vectors(index, fingerprints) => {
                fingerprints.set(id, &[INCOMPLETE])?;
                index.remove(id);
                values.vectors.iter().try_for_each(|vector| index.insert(id, vector))?;
                fingerprints.set(id, &values.codes)?;
                true
            }
        };
        has_changed |= self.sort_keys.set(id, values.sort_key.get(0))?;
        has_changed |= self.backlog.set(id, values.unembedded);
        if let Some(missing) = &mut self.missing {
            has_changed |= set_member(missing, id, is_member && !values.is_present);
        }
        Ok(has_changed)
    }

    pub(super) fn export(&self, id: u32, out: &mut Encoder) {
        let is_present = self.missing.as_ref().is_none_or(|missing| !missing.contains(id));
        let bit = |bit, is_set| if is_set { bit } else { 0 };
        out.integer(bit(IS_PRESENT, is_present) | bit(IS_UNEMBEDDED, self.backlog.has(id)));
        // Tags are saved by their names.
        let column = self.column().filter(|_| self.tags().is_none());
        let codes = column.into_iter().flat_map(|column| column.get(id));
        out.count(codes.clone().count());
        codes.for_each(|code| out.word(code));
        let tags = self.tags().into_iter().flat_map(|tags| tags.of_document(id));
        out.count(tags.clone().count());
        tags.for_each(|tag| out.bytes(tag));
        out.list(self.sort_keys.get(id), Encoder::bytes);
    }

    /// Without the sort keys.
    pub(super) fn bytes(&self) -> usize {
        match &self.lookup {
            Lookup::Text => 0,
            Lookup::Tags(tags) => tags.bytes(),
            Lookup::Ranges(ranges) => ranges.bytes(),
            Lookup::Vectors(index, fingerprints) => index.allocated_bytes() + fingerprints.bytes(),
        }
    }

    pub(super) fn sort_key_bytes(&self) -> usize {
        self.sort_keys.bytes()
    }

    pub(super) fn rebalance(&mut self) -> io::Result<()> {
        match &mut self.lookup {
            Lookup::Text => {}
            Lookup::Tags(tags) => tags.rebalance()?,
            Lookup::Ranges(ranges) => ranges.rebalance()?,
            Lookup::Vectors(index, fingerprints) => {
                index.rebalance()?;
                fingerprints.rebalance()?;
            }
        }
        self.sort_keys.rebalance()
    }
}
