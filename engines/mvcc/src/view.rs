//! [`View`]: consistent reads at a timestamp, for snapshots ([`MvccSnapshot`]) and transactions.
//!
//! A read gets the newest version of a key. If that is newer than the view, it follows the links to
//! older versions until one is old enough.

use std::sync::Arc;

use ferrokit_engine::{
    CommitTicket, Completion, Entry, Error, KeyspaceId, KvRead, Op, Ordered, ReadOptions, Result,
    Seen, Sequence, Snapshot, Snapshots, SweepCursor, Swept, UnixMillis,
};

use crate::core::Core;
use crate::engine::{Mvcc, start_checked};
use crate::keyspaces::{KeyspaceMap, PhysicalKeyspace};
use crate::oracle::Reader;
use crate::record::{HISTORY, Header, Timestamp, corrupt, version_key};

/// The state of all keyspaces at a timestamp.
pub(crate) struct View {
    pub(crate) core: Arc<Core>,
    pub(crate) reader: Reader,
    pub(crate) map: Arc<KeyspaceMap>,
    pub(crate) opened_at: UnixMillis,
    /// How many expired ("dead") keys had been found when the view was opened.
    found_dead: u64,
}

/// What a view sees of a version.
enum Visibility<'v> {
    Present(Entry<'v>),
    Absent,
    /// The version is newer than the view. The one linked here may be visible.
    Older(Timestamp),
}

impl View {
    /// Opens a view of the current state, and waits until all that it sees is durable.
    pub(crate) async fn open(core: &Arc<Core>) -> Result<Self> {
        core.check_open("view")?;
        let shared = core.lock_shared().await;
        let reader = core.oracle.register(core.clock.monotonic())?;
        let ticket = core.oracle.wait_applied(reader.timestamp, || core.poll_detached()).await;
        let map = core.keyspaces.current();
        let (opened_at, found_dead) = (core.now(), core.garbage.found());
        drop(shared);
        core.complete(Completion::Durable, ticket).await?;
        Ok(Self { core: Arc::clone(core), reader, map, opened_at, found_dead })
    }

    fn visibility<'v>(
        &self,
        physical: &PhysicalKeyspace,
        key: &[u8],
        record: &'v [u8],
    ) -> Result<Visibility<'v>> {
        let (header, value) = Header::decode(record)?;
        let is_live =
            || self.core.is_live_to(physical.id, key, &header, self.opened_at, self.found_dead);
        Ok(if header.timestamp > self.reader.timestamp {
            if header.previous == Timestamp::NONE {
                Visibility::Absent
            } else {
                Visibility::Older(header.previous)
            }
        } else if is_live() {
            Visibility::Present(header.entry(value))
        } else {
            if !header.is_tombstone {
                self.core.found_dead(physical.id, key, &header);
            }
            Visibility::Absent
        })
    }

    pub(crate) fn check(&self, operation: &'static str, keyspace: KeyspaceId) -> Result<()> {
        self.core.check_open(operation)?;
        self.core.capabilities.check_keyspace(operation, keyspace)
    }

    pub(crate) fn check_keys(
        &self,
        operation: &'static str,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
    ) -> Result<()> {
        self.check(operation, keyspace)?;
        let capabilities = &self.core.capabilities;
        keys.iter().try_for_each(|key| capabilities.check_key(operation, keyspace, key))
    }

    /// Reads keys. `visit` gets the index and the entry of each one that is present.
    pub(crate) async fn get_many(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        visit: &mut (dyn FnMut(usize, Entry<'_>) + Send + '_),
    ) -> Result<usize> {
        let physical = self.map.physical(keyspace);
        let (mut older, mut found, mut failed) = (Vec::new(), 0, None);
        let mut step = |index: usize, entry: Entry<'_>| match self.visibility(
            physical,
            keys.get(index).copied().unwrap_or_default(),
            entry.value,
        ) {
            Ok(Visibility::Present(entry)) => {
                found += 1;
                visit(index, entry);
            }
            Ok(Visibility::Absent) => {}
            Ok(Visibility::Older(previous)) => older.push((index, previous)),
            Err(error) => failed = Some(error),
        };
        let (inner, options) = (&self.core.inner, &ReadOptions::APPLIED);
        inner.get_many_with(physical.inner_keyspace(), keys, options, &mut step).await?;
        if let Some(error) = failed {
            return Err(error);
        }
        for (index, previous) in older {
            let key = keys.get(index).copied().unwrap_or_default();
            let mut visit_one = |entry: Entry<'_>| visit(index, entry);
            found += usize::from(self.follow(physical, key, previous, &mut visit_one).await?);
        }
        Ok(found)
    }

    /// Follows the links from the version at `timestamp` to the one that this view sees, and visits
    /// it.
    async fn follow(
        &self,
        physical: &PhysicalKeyspace,
        key: &[u8],
        mut timestamp: Timestamp,
        visit: &mut (dyn FnMut(Entry<'_>) + Send + '_),
    ) -> Result<bool> {
        loop {
            let at = version_key(physical.id, key, timestamp);
            let mut found: Option<Result<Option<Timestamp>>> = None;
            let mut is_present = false;
            let mut step = |entry: Entry<'_>| {
                found = Some(self.visibility(physical, key, entry.value).map(|step| match step {
                    Visibility::Older(previous) => Some(previous),
                    Visibility::Absent => None,
                    Visibility::Present(entry) => {
                        is_present = true;
                        visit(entry);
                        None
                    }
                }));
            };
            let options = &ReadOptions::APPLIED;
            self.core.inner.get_with(HISTORY, &at, options, &mut step).await?;
            match found {
                None => return Err(missing(key)),
                Some(Err(error)) => return Err(error.with_key(key)),
                Some(Ok(None)) => return Ok(is_present),
                Some(Ok(Some(previous))) if previous < timestamp => timestamp = previous,
                Some(Ok(Some(_))) => return Err(missing(key)),
            }
        }
    }

    /// One step of a sweep over the newest versions. Every key that the view sees has one, at least
    /// a tombstone.
    pub(crate) async fn sweep(
        &self,
        keyspace: KeyspaceId,
        cursor: &SweepCursor,
        budget: usize,
        visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
    ) -> Result<Swept> {
        let physical = self.map.physical(keyspace);
        let (mut older, mut visited, mut failed) = (Vec::new(), 0, None);
        let mut step =
            |key: &[u8], entry: Entry<'_>| match self.visibility(physical, key, entry.value) {
                Ok(Visibility::Present(entry)) => {
                    visited += 1;
                    visit(key, entry);
                }
                Ok(Visibility::Absent) => {}
                Ok(Visibility::Older(previous)) => older.push((key.to_vec(), previous)),
                Err(error) => failed = Some(error.with_key(key)),
            };
        let (inner, options) = (&self.core.inner, &ReadOptions::APPLIED);
        let swept =
            inner.sweep(physical.inner_keyspace(), cursor, budget, options, &mut step).await?;
        if let Some(error) = failed {
            return Err(error);
        }
        for (key, previous) in older {
            let mut visit_one = |entry: Entry<'_>| visit(&key, entry);
            visited += usize::from(self.follow(physical, &key, previous, &mut visit_one).await?);
        }
        Ok(Swept { next: swept.next, visited, ticket: CommitTicket::NONE })
    }
}

#[cold]
fn missing(key: &[u8]) -> Error {
    corrupt("a version that an open view needs is not there").with_key(key)
}

/// A snapshot. Reading a key that has changed since costs one more inner read for each version in
/// between.
pub(crate) struct MvccSnapshot(View);

#[deny(clippy::missing_trait_methods)]
impl KvRead for MvccSnapshot {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.0.check_keys("snapshot.get", keyspace, &[key]);
        start_checked(checked, async move {
            let mut visit_many = |_: usize, entry: Entry<'_>| visit(entry);
            let found = self.0.get_many(keyspace, &[key], &mut visit_many).await?;
            Ok(Seen { found, ticket: CommitTicket::NONE })
        })
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.0.check_keys("snapshot.get_many", keyspace, keys);
        start_checked(checked, async move {
            let found = self.0.get_many(keyspace, keys, visit).await?;
            Ok(Seen { found, ticket: CommitTicket::NONE })
        })
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.0.core.prefetch(&self.0.map, keyspace, keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        let checked = self.0.check("snapshot.sweep", keyspace);
        start_checked(checked, self.0.sweep(keyspace, cursor, budget, visit))
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

impl Snapshot for MvccSnapshot {
    fn sequence(&self) -> Option<Sequence> {
        Some(self.0.reader.timestamp.sequence())
    }

    fn opened_at(&self) -> UnixMillis {
        self.0.opened_at
    }
}

impl Snapshots for Mvcc {
    fn snapshot(&self) -> Op<'_, Arc<dyn Snapshot>> {
        Op::start(async move {
            let view = View::open(&self.core).await?;
            Ok(Arc::new(MvccSnapshot(view)) as Arc<dyn Snapshot>)
        })
    }
}
