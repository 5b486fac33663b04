//! [`Tags`]: finds the documents that have a tag.

use std::io;
use std::sync::Arc;

use ferrokit_spill::{Array, Budget, Charge};

use super::{Column, Dictionary, Ids, bitmap_bytes};

/// In a posting, the mark of the number of a bitmap.
const MANY: u64 = 1 << 32;
const NONE: u64 = u64::MAX;

/// The documents of a tag.
pub(crate) enum Postings<'t> {
    One(u32),
    Many(&'t Ids),
}

pub(crate) struct Tags {
    names: Dictionary,
    /// For each tag, its only document or its bitmap. So a unique tag needs no bitmap.
    postings: Array<u64>,
    free_tags: Array<u32>,
    /// Each with its length, which a bitmap has to add up.
    bitmaps: Vec<Option<(Ids, u32)>>,
    free_bitmaps: Vec<usize>,
    /// For each document, the numbers of its tags plus one, in ascending order.
    column: Column,
    members: usize,
    charge: Charge,
    codes: Vec<u64>,
    old_codes: Vec<u64>,
}

impl Tags {
    pub(crate) fn new(budget: &Budget, seed: u64) -> Self {
        Self {
            names: Dictionary::new(budget, seed),
            postings: Array::new(budget),
            free_tags: Array::new(budget),
            bitmaps: Vec::new(),
            free_bitmaps: Vec::new(),
            column: Column::new(budget),
            members: 0,
            charge: budget.charge(0),
            codes: Vec::new(),
            old_codes: Vec::new(),
        }
    }

    pub(crate) fn names(&self) -> &Dictionary {
        &self.names
    }

    pub(crate) fn column(&self) -> &Column {
        &self.column
    }

    pub(crate) fn of_document(&self, id: u32) -> impl Iterator<Item = &[u8]> + Clone {
        self.column.get(id).filter_map(|code| self.names.get(code as u32 - 1))
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<Postings<'_>> {
        match self.postings[self.names.find(name)? as usize] {
            NONE => None,
            id @ ..MANY => Some(Postings::One(id as u32)),
            bitmap => {
                self.bitmaps[(bitmap - MANY) as usize].as_ref().map(|it| Postings::Many(&it.0))
            }
        }
    }

    /// Returns whether the tags are others than before.
    pub(crate) fn set<'n>(
        &mut self,
        id: u32,
        names: impl Iterator<Item = &'n [u8]>,
    ) -> io::Result<bool> {
        self.codes.clear();
        for name in names {
            let tag = self.names.find(name).map_or_else(|| self.add_tag(name), Ok)?;
            self.codes.push(u64::from(tag) + 1);
        }
        self.codes.sort_unstable();
        self.codes.dedup();
        if self.column.has(id, &self.codes) {
            return Ok(false);
        }
        self.old_codes.clear();
        self.old_codes.extend(self.column.get(id));
        self.free_tags.reserve(self.old_codes.len())?;
        self.column.set(id, &self.codes)?;
        while let Some(code) = self.old_codes.pop() {
            if self.codes.binary_search(&code).is_err() {
                self.remove_posting(code as usize - 1, id)?;
            }
        }
        while let Some(code) = self.codes.pop() {
            self.add_posting(code as usize - 1, id);
        }
        self.charge.set(bitmap_bytes(self.bitmaps.len() - self.free_bitmaps.len(), self.members));
        Ok(true)
    }

    pub(crate) fn bytes(&self) -> usize {
        let arrays = self.postings.allocated_bytes() + self.free_tags.allocated_bytes();
        arrays + self.names.bytes() + self.column.bytes() + self.charge.bytes()
    }

    pub(crate) fn rebalance(&mut self) -> io::Result<()> {
        self.names.rebalance()?;
        self.postings.rebalance()?;
        self.column.rebalance()
    }

    fn add_tag(&mut self, name: &[u8]) -> io::Result<u32> {
        let tag = self.free_tags.last().copied().unwrap_or(self.postings.len() as u32);
        self.postings.resize(self.postings.len().max(tag as usize + 1), NONE)?;
        self.names.insert(tag, name)?;
        self.free_tags.pop();
        Ok(tag)
    }

    fn add_posting(&mut self, tag: usize, id: u32) {
        match self.postings[tag] {
            NONE => self.postings[tag] = id.into(),
            only if only == u64::from(id) => {}
            other @ ..MANY => {
                let place = self.free_bitmaps.pop().unwrap_or(self.bitmaps.len());
                self.bitmaps.resize(self.bitmaps.len().max(place + 1), None);
                self.bitmaps[place] = Some((Arc::new([other as u32, id].into()), 2));
                self.postings[tag] = MANY + place as u64;
                self.members += 2;
            }
            bitmap => {
                let (ids, len) = self.bitmaps[(bitmap - MANY) as usize].get_or_insert_default();
                if Arc::make_mut(ids).insert(id) {
                    *len += 1;
                    self.members += 1;
                }
            }
        }
    }

    fn remove_posting(&mut self, tag: usize, id: u32) -> io::Result<()> {
        let Some(place) = self.postings[tag].checked_sub(MANY).map(|it| it as usize) else {
            self.postings[tag] = NONE;
            self.names.remove(tag as u32);
            return self.free_tags.push(tag as u32);
        };
        let (ids, len) = self.bitmaps[place].get_or_insert_default();
        if Arc::make_mut(ids).remove(id) {
            *len -= 1;
            self.members -= 1;
        }
        if let Some(only) = (*len == 1).then(|| ids.min()).flatten() {
            self.postings[tag] = only.into();
            self.bitmaps[place] = None;
            self.free_bitmaps.push(place);
            self.members -= 1;
        }
        Ok(())
    }
}
