//! Fills new indexes in several writes, and removes those that will never be complete.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_cypher::graph::Host;
use ferrokit_cypher::{Error, ErrorKind, Result};

use super::{StoredGraph, kind_and_id};
use crate::run::damaged;
use crate::search::Searching;
use crate::storage::Index;
use crate::storage::format::keys::Key;
use crate::storage::format::progress::Progress;

/// A writer waits for about so long.
const STEP_TIME_MAX: Duration = Duration::from_millis(20);
/// A step touches fewer bytes of pages in a microsecond.
const BYTES_PER_MICROSECOND: usize = 4 << 10;
/// This ends a step whatever the clock says.
const BYTES_PER_ENTITY: usize = 4 << 10;
/// The removal of a vector changes several pages.
const BYTES_PER_REMOVAL: usize = 32 << 10;

/// The bytes of pages that a step may touch. A larger one would spill, and so copy the graph.
#[derive(Clone, Copy)]
pub(crate) struct StepSize(pub(crate) usize);

/// What the statement keeps between two steps.
pub(crate) struct Build {
    /// As the last step has stored it.
    progress: Progress,
    /// Without its cached vectors, each step would read most of them again.
    searching: Searching,
}

impl StepSize {
    fn time(self) -> Duration {
        STEP_TIME_MAX.min(Duration::from_micros((self.0 / BYTES_PER_MICROSECOND) as u64))
    }

    fn entities(self) -> usize {
        self.0 / BYTES_PER_ENTITY
    }

    fn removals(self) -> usize {
        (self.0 / BYTES_PER_REMOVAL).max(1)
    }
}

impl StoredGraph<'_, '_> {
    /// Runs a statement that only creates indexes of one label or type, and then the first step.
    /// Returns `None` if that has completed them. No other build of the graph may be running.
    pub(crate) fn begin_build(
        &mut self,
        size: StepSize,
        statement: &mut dyn FnMut(&mut Self) -> Result<()>,
    ) -> Result<Option<Build>> {
        self.abandon_build()?;
        self.defers_filling = true;
        statement(self)?;
        let Some(index) = self.schema.unfinished.first() else { return Ok(None) };
        // New entities are left to the steps, because a writer that indexes one outdates their cache.
        // But the gap has an end, so that the build ends however fast the graph grows.
        let mut gap = 0..self.id_limit(index.entity).saturating_mul(2);
        self.fill(size, &mut gap)?;
        if gap.is_empty() {
            self.publish()?;
            return Ok(None);
        }
        let build = self.random();
        self.end_step(Progress { build, seal: 0, gap }).map(Some)
    }

    /// Runs a further step. Returns `None` if that has completed the indexes.
    pub(crate) fn continue_build(&mut self, size: StepSize, build: Build) -> Result<Option<Build>> {
        let own = self.progress()?.filter(|it| it.build == build.progress.build);
        let why = "The index was dropped, or its graph was replaced, before it was complete";
        let mut progress = own.ok_or_else(|| Error::new(ErrorKind::Schema, why))?;
        if progress == build.progress && self.entries.try_reserve(build.searching.bytes()) {
            self.searching = build.searching;
        }
        self.fill(size, &mut progress.gap)?;
        if progress.gap.is_empty() {
            self.publish()?;
            self.remove_progress()?;
            return Ok(None);
        }
        self.end_step(progress).map(Some)
    }

    /// Nobody will complete the unfinished indexes. A writer discards them, and a reader hides them.
    pub(crate) fn abandon_build(&mut self) -> Result<()> {
        if !self.entries.may_write() {
            self.hides_unfinished = true;
            return Ok(());
        }
        let schema = Arc::clone(&self.schema);
        schema.unfinished.iter().try_for_each(|index| self.discard(index))
    }

    /// Whether a list of the indexes should leave the unfinished ones out.
    pub(crate) fn hides_unfinished(&self) -> bool {
        self.hides_unfinished
    }

    /// Removes some vectors of the discarded indexes.
    pub(crate) fn clear_discarded(&mut self, size: StepSize) -> Result<()> {
        let Some(index) = self.schema.discarded.first() else { return Ok(()) };
        let vectors = *index.as_vector().ok_or_else(damaged)?;
        let left = vectors.remove_some(&mut self.entries, size.removals())?;
        if left == 0 {
            self.schema_mut()?.discarded.remove(0);
        }
        Ok(())
    }

    /// Gives up an unfinished index.
    pub(super) fn discard(&mut self, index: &Index) -> Result<()> {
        match index.as_vector() {
            // Its entries in the table can only be removed one by one.
            Some(_) => self.schema_mut()?.discarded.push(index.clone()),
            None => self.clear_index(index)?,
        }
        self.schema_mut()?.unfinished.retain(|it| it.number != index.number);
        if self.schema.unfinished.is_empty() { self.remove_progress() } else { Ok(()) }
    }

    /// Announces a change of an entity. Returns whether the writer must apply it to the unfinished
    /// indexes, because no step will.
    pub(super) fn note_change_beside_build(&mut self, id: u32) -> Result<bool> {
        let progress = self.progress()?.ok_or_else(damaged)?;
        if progress.gap.contains(&id) {
            return Ok(false);
        }
        if progress.seal != 0 {
            self.store_progress(&Progress { seal: 0, ..progress })?;
        }
        Ok(true)
    }

    /// `None` if no index is unfinished.
    pub(super) fn progress(&mut self) -> Result<Option<Progress>> {
        if self.schema.unfinished.is_empty() {
            return Ok(None);
        }
        let bytes = self.entries.table_get(&Key::PROGRESS.in_table())?;
        bytes.and_then(Progress::decode).map(Some).ok_or_else(damaged)
    }

    /// Indexes the first entities of the gap, and at least one.
    fn fill(&mut self, size: StepSize, gap: &mut Range<u32>) -> Result<()> {
        let schema = Arc::clone(&self.schema);
        let &Index { entity: kind, label, .. } = schema.unfinished.first().ok_or_else(damaged)?;
        let deadline = self.elapsed() + size.time();
        let mut count = 0;
        let mut next = gap.end;
        self.for_each_from(kind, Some(label), gap.start, &mut |graph, entity| {
            let id = kind_and_id(entity).1;
            let is_over = count > 0 && (count >= size.entities() || graph.elapsed() >= deadline);
            if is_over || id >= gap.end {
                next = id.min(gap.end);
                return Ok(ControlFlow::Break(()));
            }
            count += 1;
            schema.unfinished.iter().try_for_each(|index| graph.add_to_index(index, entity))?;
            Ok(ControlFlow::Continue(()))
        })?;
        gap.start = next;
        Ok(())
    }

    fn end_step(&mut self, mut progress: Progress) -> Result<Build> {
        progress.seal = self.random().max(1);
        self.store_progress(&progress)?;
        Ok(Build { progress, searching: std::mem::take(&mut self.searching) })
    }

    fn publish(&mut self) -> Result<()> {
        let schema = self.schema_mut()?;
        schema.indexes.append(&mut schema.unfinished);
        Ok(())
    }

    fn store_progress(&mut self, progress: &Progress) -> Result<()> {
        self.entries.table_put(&Key::PROGRESS.in_table(), &progress.encode()).map(drop)
    }

    fn remove_progress(&mut self) -> Result<()> {
        self.entries.table_remove(&Key::PROGRESS.in_table()).map(drop)
    }
}
