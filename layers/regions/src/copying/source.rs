//! [`Source`]: sends all keys, with their bases and their tombstones.

use std::collections::VecDeque;

use async_trait::async_trait;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{Result, Store};
use foldhash::HashSet;

use super::part::Part;
use super::sweep::{Name, SWEPT_ENTRIES, Sweep};
use super::visit::{Step, Visit, Walk, advance};
use crate::crdt::Delta;
use crate::keys::{KeyFilter, Keys, OpenKey};
use crate::state::wire::wire_fields;

/// A broken link repeats a group of keys. So groups begin small, and grow up to about these bytes.
const GROUP_BYTES: usize = 64 << 10;
const GROUP_ENTRIES_MIN: usize = 4;

/// The sending end of a copy. The default is its start. Writes during the copy may be missing.
#[derive(Debug, Default)]
pub struct Source {
    sweep: Sweep,
    /// What is left of the group.
    visits: VecDeque<Sending>,
    group: Group,
    /// A key that an earlier link has sent in part. The sweep need not find it again.
    torn: Option<Name>,
}

/// The keys that one step of the sweep has found.
#[derive(Debug, Default)]
struct Group {
    start: Sweep,
    entries: usize,
    sent_bytes: usize,
}

/// Where a copy from the same run of a store can go on. The default is its start.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bookmark {
    sweep: Sweep,
    torn: Option<Name>,
}

wire_fields!(Bookmark: sweep, torn);

impl Source {
    /// Goes on with a copy, for a new [`Receiver`](super::Receiver).
    pub(crate) fn resume(bookmark: Bookmark) -> Self {
        Self { sweep: bookmark.sweep, torn: bookmark.torn, ..Self::default() }
    }

    /// Returns the place behind the last chunk, or a little before it.
    pub(crate) fn bookmark(&self) -> Bookmark {
        let sweep = if self.visits.is_empty() { &self.sweep } else { &self.group.start };
        let begun = self.visits.front().filter(|visit| !visit.walk.is_at_start());
        Bookmark { sweep: sweep.clone(), torn: begun.map(|visit| visit.name.clone()) }
    }

    /// Appends a chunk, which may be empty. Returns whether more follow.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn export_step(
        &mut self,
        keys: &Keys,
        store: &Store,
        filter: &KeyFilter<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        if self.visits.is_empty() {
            self.begin_group(keys, store, filter).await?;
        }
        let chunk = advance(keys, store, &mut self.visits).await?;
        self.group.sent_bytes += chunk.len();
        out.extend(chunk);
        Ok(self.sweep.has_more() || !self.visits.is_empty())
    }

    async fn begin_group(
        &mut self,
        keys: &Keys,
        store: &Store,
        filter: &KeyFilter<'_>,
    ) -> Result<()> {
        let wanted = match self.group.sent_bytes {
            _ if self.sweep.begins_keyspace() => 0,
            ..GROUP_BYTES => self.group.entries * 2,
            _ => self.group.entries / 2,
        };
        let entries = wanted.clamp(GROUP_ENTRIES_MIN, SWEPT_ENTRIES);
        self.group = Group { start: self.sweep.clone(), entries, sent_bytes: 0 };
        let is_for_tombstones = self.sweep.is_in_shadows();
        let mut names = self.sweep.next(entries, store, keys.local().scope(), filter).await?;
        if let Some(torn) = self
            .torn
            .take()
            .filter(|(database, key)| filter(*database, key) && !store.is_feed(*database, key))
        {
            names.retain(|name| *name != torn);
            names.insert(0, torn);
        }
        let visit = |name| Sending { name, is_for_tombstones, walk: Walk::default() };
        self.visits.extend(names.into_iter().map(visit));
        Ok(())
    }
}

#[derive(Debug, Clone)]
struct Sending {
    name: Name,
    /// A key with a value is left to the sweep of its database.
    is_for_tombstones: bool,
    walk: Walk,
}

#[async_trait]
impl Visit for Sending {
    fn name(&self) -> (KeyspaceId, &[u8]) {
        (self.name.0, &self.name.1)
    }

    async fn advance(&mut self, open: &mut OpenKey<'_>, step: &mut Step<'_>) -> Result<bool> {
        let is_first = self.walk.is_at_start();
        let kind = open.shown().map(|shown| shown.kind);
        if is_first && self.is_for_tombstones && kind.is_some() {
            return Ok(true);
        }
        let mut delta = Delta::new(self.name.0, &self.name.1);
        if is_first {
            delta.head = open.head().clone();
        }
        let mut sent = HashSet::default();
        while let Some(element) = self.walk.next(open, step).await? {
            if sent.insert(element.clone()) {
                let cell = open.cell(&element).await?;
                step.charge(&element, &cell);
                delta.cells.push((element, cell));
            }
        }
        let is_last = self.walk.is_done();
        Part { is_first, is_last, kind, delta }.encode(&mut step.chunk);
        Ok(is_last)
    }
}
