//! [`Newest`]: the entry that a write replaces.
//!
//! A write reads the memtables under the write lock. It has read the tables before, outside the
//! lock. That read is still current if [`View::table_epoch`] is the same. So writes to hot keys,
//! which are in memtables, never retry.

use std::sync::Arc;

use ferrokit_engine::{ErrorKind, KeyspaceId, Result, UnixMillis};

use crate::lookup::{View, get_from_tables};
use crate::operations::expiry::has_expired;
use crate::records::Kind;
use crate::records::key::{HashedKey, PhysicalKeyspace};
use crate::tables::{Fault, Found, HeldBlocks};
use crate::tree::Tree;
use crate::tree::tally::Replaced;

/// What a write has to know of the entry that it replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Needs {
    Existence,
    Length,
    /// Spans of the value. The value is read through the cache of long values.
    Parts,
    Value,
}

/// The newest version of a key, which is a put that no range delete hides.
#[derive(Clone, Copy)]
pub(super) struct Newest<'a> {
    /// Its value is in memory. It is empty unless `has_value` is set.
    pub(super) found: Found<'a>,
    pub(super) has_value: bool,
    /// The length of the value. It may be 0 if neither the write nor the inventory needs it.
    pub(super) len: usize,
    pub(super) is_expired: bool,
    pub(super) is_in_active_memtable: bool,
}

/// The tables have to be read, or read again.
pub(super) struct Unread;

impl<'a> Newest<'a> {
    /// Finds the entry of a key. The caller holds the write lock.
    #[inline]
    pub(super) fn find(
        tree: &Tree,
        view: &'a View,
        keyspace: PhysicalKeyspace,
        key: &HashedKey,
        table_read: Option<&'a TableRead>,
    ) -> Result<Option<Self>, Unread> {
        let in_memtables = view.memtables().enumerate().find_map(|(age, memtable)| {
            Some((age, Found::in_memtable(memtable.get(key, u64::MAX)?)))
        });
        let (found, has_value, len) = match in_memtables {
            Some((_, found)) => (found, true, found.known_len()),
            None => {
                let is_valid =
                    |it: &&TableRead| it.table_epoch == view.table_epoch && it.keyspace == keyspace;
                let table_read = table_read.filter(is_valid).ok_or(Unread)?;
                let Some(version) = &table_read.version else { return Ok(None) };
                (version.as_found(), version.value.is_some(), version.len)
            }
        };
        if found.kind != Kind::Put || view.is_range_deleted(&key.key, found.sequence, u64::MAX) {
            return Ok(None);
        }
        if len.is_none() && tree.inventory.is_wanted() {
            return Err(Unread);
        }
        Ok(Some(Self {
            found,
            has_value,
            len: len.unwrap_or(0),
            is_expired: has_expired(tree, &tree.expiry.queued(), &key.key, &found),
            is_in_active_memtable: matches!(in_memtables, Some((0, _))),
        }))
    }

    pub(super) fn replaced(self) -> Replaced {
        Replaced::of(&self.found, self.len)
    }
}

/// What the tables hold of a key. It is current as long as the view has the same `table_epoch`.
pub(super) struct TableRead {
    table_epoch: u64,
    keyspace: PhysicalKeyspace,
    pub(super) version: Option<OwnedVersion>,
}

pub(super) struct OwnedVersion {
    kind: Kind,
    sequence: u64,
    expire_at: Option<UnixMillis>,
    len: Option<usize>,
    value: Option<Arc<[u8]>>,
}

impl OwnedVersion {
    /// Stands for a version in a damaged block, so that a put or a delete can replace it.
    const DAMAGED: Self =
        Self { kind: Kind::Put, sequence: u64::MAX, expire_at: None, len: Some(0), value: None };

    fn of(tree: &Tree, found: Found<'_>, needs: Needs, held: &HeldBlocks) -> Result<Self, Fault> {
        let copy = || found.lend(held, |entry| Arc::from(entry.value));
        let value = match needs {
            Needs::Existence | Needs::Length => None,
            Needs::Parts => Some(
                found
                    .cached_value(held, &tree.cache.values, &tree.budget)?
                    .map_or_else(copy, Ok)?,
            ),
            Needs::Value => Some(copy()?),
        };
        let len = match &value {
            Some(value) => Some(value.len()),
            None if needs == Needs::Length => Some(found.len(held)?),
            None if tree.inventory.is_wanted() => match found.len(held) {
                Err(Fault::Failed(error)) if error.kind() == ErrorKind::Corruption => Some(0),
                len => Some(len?),
            },
            None => None,
        };
        let Found { kind, sequence, expire_at, .. } = found;
        Ok(Self { kind, sequence, expire_at, len, value })
    }

    fn as_found(&self) -> Found<'_> {
        let value = self.value.as_deref().unwrap_or_default();
        Found::with_value(self.sequence, self.kind, self.expire_at, value)
    }
}

/// Reads a key from the tables, and fetches what is missing.
pub(super) async fn read_tables(
    tree: &Tree,
    keyspace: KeyspaceId,
    key: &[u8],
    needs: Needs,
) -> Result<TableRead> {
    let view = tree.view.load_full();
    let physical = view.keyspaces.physical(keyspace);
    let stored = HashedKey::new(physical, key);
    let mut held = HeldBlocks::default();
    loop {
        match try_read_tables(tree, &view, physical, &stored, needs, &held) {
            Ok(table_read) => return Ok(table_read),
            Err(Fault::Failed(error)) => return Err(error),
            Err(Fault::Missing(missing)) => match held.fetch(&tree.cache, [missing]).await {
                Err(error)
                    if needs == Needs::Existence && error.kind() == ErrorKind::Corruption =>
                {
                    let version = Some(OwnedVersion::DAMAGED);
                    return Ok(TableRead {
                        table_epoch: view.table_epoch,
                        keyspace: physical,
                        version,
                    });
                }
                fetched => fetched?,
            },
        }
    }
}

/// Reads a key from the tables if no memtable has it. Runs without the write lock, so that no other
/// writer waits for its cache misses.
pub(super) fn read_tables_now(
    tree: &Tree,
    keyspace: KeyspaceId,
    key: &[u8],
    needs: Needs,
) -> Result<Option<TableRead>, Fault> {
    let view = tree.view.load();
    let physical = view.keyspaces.physical(keyspace);
    let stored = HashedKey::new(physical, key);
    if view.memtables().any(|memtable| memtable.get(&stored, u64::MAX).is_some()) {
        return Ok(None);
    }
    try_read_tables(tree, &view, physical, &stored, needs, &HeldBlocks::default()).map(Some)
}

fn try_read_tables(
    tree: &Tree,
    view: &View,
    keyspace: PhysicalKeyspace,
    stored: &HashedKey,
    needs: Needs,
    held: &HeldBlocks,
) -> Result<TableRead, Fault> {
    let version = get_from_tables(&view.table_set, stored, u64::MAX, held, |found| {
        // The value that a range delete hides may be lost.
        let is_hidden = view.is_range_deleted(&stored.key, found.sequence, u64::MAX);
        OwnedVersion::of(tree, found, if is_hidden { Needs::Existence } else { needs }, held)
    })?;
    Ok(TableRead { table_epoch: view.table_epoch, keyspace, version: version.transpose()? })
}
