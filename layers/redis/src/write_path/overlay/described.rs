//! [`Described`]: the changes that the writes of a transaction have described, and the record that
//! its commit makes of them.

use std::mem::take;

use ferrokit_engine::{KeyspaceId, WriteBatch};
use ferrokit_protocol::refusal::Result;

use super::{Overlay, PendingWrite};
use crate::concurrency::key_name::KeyName;
use crate::layout::keyspaces::is_database;
use crate::layout::type_name::KeyType;
use crate::layout::value::Type;
use crate::listeners::readers::Readers;
use crate::store::Store;
use crate::store::recording::IS_FEED;
use crate::write_path::recording::{Record, Source, WholeKey, WholeReason};
use crate::write_path::tally::Tally;

/// Beyond this, further writes are recorded as whole values, which need not fit into memory.
pub(crate) const DESCRIBED_BYTES_MAX: usize = 64 << 20;

/// What a transaction keeps for the record of its changes.
#[derive(Debug, Default)]
pub(crate) struct Described {
    /// The encoded changes so far.
    pub(crate) changes: Vec<u8>,
    /// The keys that a snapshot lists.
    pub(crate) listed: Vec<WholeKey>,
    /// A write is under way that will describe itself, so its inner steps must not.
    pub(crate) is_within_write: bool,
    /// The store itself writes. No full feed refuses that, and no other region gets it.
    pub(crate) is_upkeep: bool,
    /// Other regions get that upkeep after all.
    pub(crate) is_shared_upkeep: bool,
    /// Why the store removes keys.
    pub(crate) cause: Option<&'static str>,
    /// The keys only change their store, which is no change of the data.
    pub(crate) is_unrecorded: bool,
    /// The writes come from other regions, so the replicator does not get them.
    pub(crate) is_join: bool,
    /// The entries that regions keep beside the keys. No read of the transaction finds them.
    pub(crate) beside: WriteBatch,
}

/// How much of a key's writes the changes say.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KeyDescription {
    /// They say all.
    pub(super) is_complete: bool,
    /// The type after the last change, if there is one. It is `Some(None)` after a removal.
    pub(super) last_type: Option<Option<KeyType>>,
}

impl PendingWrite {
    pub(crate) fn is_described(&self) -> bool {
        self.stamp.is_none() || self.description.is_complete
    }
}

impl Overlay {
    /// Whether the next write of a key can be described. All earlier ones must have been.
    pub(crate) fn may_describe(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.described.changes.len() < DESCRIBED_BYTES_MAX
            && self.get(database, key).is_none_or(PendingWrite::is_described)
    }

    /// Notes that the changes say all that was written to a key, which now has this type.
    pub(crate) fn note_described(
        &mut self,
        database: KeyspaceId,
        key: &[u8],
        key_type: Option<KeyType>,
    ) {
        if let Some(index) = self.index_of(self.place_of(database), key) {
            self.entries[index].description =
                KeyDescription { is_complete: true, last_type: Some(key_type) };
        }
    }

    /// Whether the replicator gets the writes of shared keys.
    #[inline]
    pub(crate) fn is_captured(&self) -> bool {
        let described = &self.described;
        let is_local_upkeep = described.is_upkeep && !described.is_shared_upkeep;
        !(described.is_join || described.is_unrecorded || is_local_upkeep)
    }

    /// Whether the commit may have a reader.
    #[inline]
    pub(super) fn needs_record(&self, store: &Store) -> bool {
        // A database with shared keys never leaves its place.
        let is_shared =
            |it: &PendingWrite| store.is_in_shared_scope(it.name.keyspace, &it.name.key);
        let has_shared = || self.has_changes() || self.written().any(is_shared);
        store.is_recording() && !self.described.is_unrecorded
            || store.has_shared_keys() && self.is_captured() && has_shared()
    }

    /// Whether the commit has a record, even if it writes nothing else.
    pub(super) fn has_changes(&self) -> bool {
        !self.described.changes.is_empty() || !self.described.listed.is_empty()
    }

    /// Makes the sealed record of the commit.
    pub(super) async fn make_record<'s>(
        &mut self,
        store: &'s Store,
        tally: &mut Tally,
    ) -> Result<Record<'s>> {
        let readers = store.readers();
        let mut whole_keys = self.undescribed_keys(store, &readers)?;
        whole_keys.append(&mut self.described.listed);
        let mut record = Record::new(store, readers, take(&mut self.described.changes));
        record.is_upkeep = self.described.is_upkeep;
        record.is_captured &= self.is_captured();
        record.shrinks = self.shrinks() || self.only_deletes();
        for key in &whole_keys {
            let source = Source { overlay: self, base: None };
            store.lookups().record_whole(source, key, &mut record, tally).await?;
            record.pass_on_if_long().await?;
            store.pause().await;
        }
        record.seal(Some(self)).await?;
        Ok(record)
    }

    /// A full device takes deletes, and must not refuse them for their record.
    fn only_deletes(&self) -> bool {
        let has_writes = self.written().next().is_some() || self.places.moved().next().is_some();
        has_writes && self.stored().next().is_none()
    }

    /// The keys that have a reader, and writes that no change says.
    fn undescribed_keys(&self, store: &Store, readers: &Readers) -> Result<Vec<WholeKey>> {
        let mut keys = Vec::new();
        for entry in self.written() {
            let database = self.places.database_at(entry.name.keyspace);
            let Some(database) = database.filter(|it| is_database(*it)) else { continue };
            if let Some(failure) = &readers.failure {
                return Err(failure.clone());
            }
            if entry.is_described() {
                continue;
            }
            let key = &entry.name.key;
            let is_in_scope = self.is_captured() && store.is_in_shared_scope(database, key);
            let coverage = readers.coverage(database, key).shared_if(is_in_scope);
            if coverage.is_feed && !may_be_stream(entry) {
                return Err(IS_FEED);
            }
            if coverage.is_recorded {
                let last_type = entry.description.last_type;
                let reason = last_type.map_or(WholeReason::Written, WholeReason::PartlyDescribed);
                keys.push(WholeKey { name: KeyName::new(database, key), reason });
            }
        }
        Ok(keys)
    }
}

fn may_be_stream(entry: &PendingWrite) -> bool {
    match &entry.value {
        Some(value) => KeyType::of(value) == KeyType::Builtin(Type::Stream),
        None => entry.edit.is_some(),
    }
}
