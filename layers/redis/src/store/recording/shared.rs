//! Which keys are [shared](crate::shared). A write learns that without a lock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferrokit_engine::{KeyspaceId, KvEngineExt};
use ferrokit_protocol::refusal::{Refusal, Result};

use crate::layout::keyspaces::{REGION, REGION_RECORD_KEY, is_database};
use crate::layout::kind::Kind;
use crate::layout::type_name::TypeName;
use crate::store::Store;

const NO_FLUSH: &str = "a database with shared keys cannot be swapped, or flushed in one step";

/// The keys that a store shares with other regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedKeys {
    /// Bit *n* stands for database *n*.
    pub databases: u16,
    /// A shared key begins with one of these. Without any, all keys of the databases are shared.
    pub prefixes: Vec<Vec<u8>>,
}

impl SharedKeys {
    #[inline]
    fn has_database(&self, database: KeyspaceId) -> bool {
        self.databases >> database.0 & 1 == 1
    }

    #[inline]
    fn has_prefix_of(&self, key: &[u8]) -> bool {
        // Most keys differ in the first byte, for which a call of `memcmp` is too slow.
        let begins =
            |it: &Vec<u8>| it.len() <= key.len() && it.iter().zip(key).all(|(a, b)| a == b);
        self.prefixes.is_empty() || self.prefixes.iter().any(begins)
    }
}

/// A store's part in a region. It changes only while all keys are locked.
#[derive(Default)]
pub(crate) struct Membership {
    /// Whether there is a replicator, or a primary lacks the one that its data need.
    pub(crate) is_on: AtomicBool,
    /// Until they are known, all keys count as shared.
    pub(crate) keys: OnceLock<SharedKeys>,
    /// The types of modules that have a merge rule.
    pub(crate) merged_types: OnceLock<Vec<TypeName>>,
    pub(crate) writer: AtomicU64,
    refused_writes: AtomicU64,
    evicts: AtomicBool,
}

impl Store {
    /// Whether other regions get the writes of any key. On a replica they do not.
    #[inline]
    pub fn has_shared_keys(&self) -> bool {
        self.recording.membership.is_on.load(Ordering::Acquire)
    }

    /// Whether other regions get the writes of some keys of a database.
    #[inline]
    pub fn shares_any(&self, database: KeyspaceId) -> bool {
        self.has_shared_keys()
            && is_database(database)
            && self.recording.membership.keys.get().is_none_or(|it| it.has_database(database))
    }

    /// Whether other regions get the writes of a key. The stream of a feed is never shared.
    #[inline]
    pub fn shares(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.is_in_shared_scope(database, key) && !self.is_feed(database, key)
    }

    #[inline]
    pub(crate) fn is_in_shared_scope(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.has_shared_keys() && self.look_up_scope(database, key)
    }

    #[inline(never)]
    fn look_up_scope(&self, database: KeyspaceId, key: &[u8]) -> bool {
        let has_key = |it: &SharedKeys| it.has_database(database) && it.has_prefix_of(key);
        is_database(database) && self.recording.membership.keys.get().is_none_or(has_key)
    }

    /// Whether the data belong to a region.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn has_region_record(&self) -> Result<bool> {
        if !self.has_keyspace(REGION) {
            return Ok(false);
        }
        let engine = self.engine();
        match engine.contains(REGION, REGION_RECORD_KEY).await.map_err(Refusal::from) {
            // Damage elsewhere can fail the read of an absent key.
            Err(it) if it.is_damage() => Ok(engine.keyspace_len(REGION).await?.entries > 0),
            found => found,
        }
    }

    /// The caller holds all keys.
    pub(crate) async fn load_membership(&self) -> Result<()> {
        let is_on = self.readers().replicator.is_some() || self.has_region_record().await?;
        self.recording.membership.is_on.store(is_on, Ordering::SeqCst);
        Ok(())
    }

    /// Drops the replicator of a store that becomes a replica. The caller holds all keys.
    pub(crate) fn close_membership(&self) {
        self.change_readers(|readers| readers.replicator = None);
        self.recording.membership.writer.store(0, Ordering::SeqCst);
        self.recording.membership.is_on.store(false, Ordering::SeqCst);
    }

    /// The [writer](crate::shared::Replicator::writer) of the replicator, or 0 without one.
    pub fn shared_writer(&self) -> u64 {
        self.recording.membership.writer.load(Ordering::Acquire)
    }

    /// Counts a write that regions could not merge, and returns its refusal: `NOMERGE` and `why`.
    #[cold]
    pub fn no_merge(&self, why: &str) -> Refusal {
        self.recording.membership.refused_writes.fetch_add(1, Ordering::Relaxed);
        Refusal::Text(format!("NOMERGE {why}").into())
    }

    /// Refuses a type that a shared key cannot have.
    pub(crate) fn check_merge_rule(&self, kind: Kind) -> Result<()> {
        let merged = self.recording.membership.merged_types.get();
        match kind {
            Kind::Array => Err(self.no_merge("a shared key cannot hold an array")),
            Kind::Module(name) if merged.is_some_and(|it| !it.contains(&name)) => {
                Err(self.no_merge(&format!("a shared key cannot hold the type '{name}'")))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a flush or a swap of these databases, if one may have shared keys.
    pub(crate) fn check_none_shared(&self, databases: &[KeyspaceId]) -> Result<()> {
        if databases.iter().any(|database| self.shares_any(*database)) {
            return Err(self.no_merge(NO_FLUSH));
        }
        Ok(())
    }

    /// Whether no key is local.
    pub fn shares_all(&self) -> bool {
        (0..self.databases()).all(|number| self.is_in_shared_scope(KeyspaceId(number), &[]))
    }

    /// Lets eviction take shared keys, or not. Other regions get such an eviction as a deletion.
    pub fn set_shared_eviction(&self, evicts: bool) {
        self.recording.membership.evicts.store(evicts, Ordering::Relaxed);
    }

    pub(crate) fn evicts_shared_keys(&self) -> bool {
        self.recording.membership.evicts.load(Ordering::Relaxed)
    }

    /// How often [`no_merge`](Self::no_merge) was called.
    pub fn refused_shared_writes(&self) -> u64 {
        self.recording.membership.refused_writes.load(Ordering::Relaxed)
    }
}
