//! The variables that a part of a query can see.

use ferrokit_primitives::sort;
use foldhash::HashMap;

use super::semantic;
use super::types::Type;
use crate::Result;
use crate::syntax::tree::Name;

/// Each query, comprehension and FOREACH has a frame, which shadows the earlier ones.
#[derive(Default)]
pub(super) struct Scope {
    frames: Vec<HashMap<Name, Type>>,
    /// So many frames are out of sight.
    pub(super) hidden: usize,
}

impl Scope {
    pub(super) fn depth(&self) -> usize {
        self.frames.len()
    }

    pub(super) fn enter(&mut self) {
        self.frames.push(HashMap::default());
    }

    pub(super) fn leave(&mut self) {
        self.frames.pop();
    }

    /// Drops the frame before the last one, as a projection does.
    pub(super) fn drop_previous(&mut self) {
        self.frames.remove(self.frames.len() - 2);
    }

    /// The index of its frame, and its type.
    pub(super) fn find(&self, name: &str) -> Option<(usize, Type)> {
        let mut visible = (self.hidden..self.frames.len()).rev();
        visible.find_map(|index| Some((index, *self.frames[index].get(name)?)))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// Adds a variable, which may shadow another.
    pub(super) fn bind(&mut self, name: &Name, known: Type) {
        if let Some(frame) = self.frames.last_mut() {
            frame.insert(name.clone(), known);
        }
    }

    /// Adds a variable that must be new.
    pub(super) fn declare(&mut self, name: &Name, known: Type) -> Result<()> {
        if self.has(name) {
            return Err(semantic(format!("Variable `{name}` already declared")));
        }
        self.bind(name, known);
        Ok(())
    }

    /// In the order of `RETURN *`.
    pub(super) fn names(&self) -> Vec<Name> {
        let visible = self.frames[self.hidden..].iter();
        let mut names: Vec<Name> = visible.flat_map(|frame| frame.keys().cloned()).collect();
        sort::ascending(&mut names);
        names.dedup();
        names
    }
}
