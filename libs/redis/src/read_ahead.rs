//! Reads the pages that a write will need, before it locks its key.
//!
//! The writers of a collection run one at a time, and so would their reads from a device. Readers
//! run side by side, and leave the pages in the engine's cache.

use std::sync::atomic::{AtomicU8, Ordering};

use ferrokit_engine::KeyspaceId;

use crate::db::Tally;
use crate::events::ClientId;
use crate::hashes::FIELDS;
use crate::key_name::KeyHash;
use crate::refusal::Result;
use crate::sets::MEMBERS;
use crate::sorted_sets::layout;
use crate::store::Store;
use crate::value::Type;

/// Keys that share a counter make each other read ahead for nothing.
const COUNTERS: usize = 256;
/// So many writes read ahead after a page has come from a device.
const WRITES_AFTER_WAIT: u8 = 32;

/// The element that a write is going to change.
#[derive(Debug, Clone, Copy)]
pub enum Target<'a> {
    /// A field of a hash.
    Field(&'a [u8]),
    /// A member of a set.
    Member(&'a [u8]),
    /// A member of a sorted set, and its new score if that is known.
    Scored(&'a [u8], Option<f64>),
}

/// The collections whose pages have lately come from a device.
pub(crate) struct ColdKeys(Box<[AtomicU8]>);

impl Default for ColdKeys {
    fn default() -> Self {
        Self((0..COUNTERS).map(|_| AtomicU8::new(0)).collect())
    }
}

impl ColdKeys {
    pub(crate) fn note_wait(&self, hash: KeyHash) {
        self.counter(hash).store(WRITES_AFTER_WAIT, Ordering::Relaxed);
    }

    #[inline]
    fn counter(&self, hash: KeyHash) -> &AtomicU8 {
        &self.0[hash.0 as usize % COUNTERS]
    }
}

impl Store {
    /// Whether the next write of a collection should [read ahead](Self::read_ahead). Call it once
    /// for each write.
    #[inline]
    pub fn should_read_ahead(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let counter = self.cold_keys.counter(KeyHash::of(keyspace, key));
        let Some(left) = counter.load(Ordering::Relaxed).checked_sub(1) else { return false };
        counter.store(left, Ordering::Relaxed);
        true
    }

    /// Reads the pages that a write of `target` needs. No client can tell.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn read_ahead(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        target: Target<'_>,
    ) -> Result<()> {
        let mut tally = Tally::default();
        let mut db = self.db(keyspace, ClientId::default(), &mut tally).unnoticed();
        let (kind, table, element) = match target {
            Target::Field(field) => (Type::Hash, FIELDS, field),
            Target::Member(member) => (Type::Set, MEMBERS, member),
            Target::Scored(member, new) => {
                let mut set = db.read_collection(key, Type::SortedSet).await?;
                let old = layout::score_of(&mut set, member).await?;
                for score in old.into_iter().chain(new) {
                    layout::rank(&mut set, member, score).await?;
                }
                return Ok(());
            }
        };
        table.contains(&mut db.read_collection(key, kind).await?, element).await.map(drop)
    }
}
