//! Moves some keys of database 0 to another store, while commands go on using them.
//!
//! An [`Export`] reads heads and pages as they are stored, so a collection of any size takes no lock.
//! A feed names what has changed meanwhile, and that is read again, in rounds. A round during which
//! nothing has changed completes a copy of one moment. An [`Import`] stores the chunks.
//!
//! A chunk is one [batch of deltas](ferrokit_engine::deltas::encode_batch). Pages have new ids in
//! it, because the other store may still be reclaiming an earlier copy. A key that a
//! [hook](crate::commit::CommitHook) covers travels as the payload of DUMP, so that the hook of the
//! other store sees it.
//!
//! The [feeds](crate::feeds) of changes add the deadlines of the keys, and at last their handover. A
//! [region](crate::shared) adds the entries that it keeps beside them.

mod beside;
mod deadlines;
mod export;
mod feed;
mod history;
mod import;
mod partitions;
mod restored_feeds;

use ferrokit_engine::{CommitTicket, Durability, KeyspaceId, KvEngineExt, WriteOptions, shrinking};
use ferrokit_protocol::refusal::Result;

pub use self::export::{Export, StillExport, Unread, records_chunk, region_chunk};
pub use self::feed::VisibleFeed;
pub use self::history::KeptLog;
pub use self::import::Import;
pub use self::partitions::Portion;
pub use self::restored_feeds::RestoredFeeds;
pub use crate::concurrency::reservation::Selection;
use crate::layout::keyspaces::{SHARD, SPOOL, delta_of};
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

const DATABASE: KeyspaceId = KeyspaceId::DEFAULT;
/// In a chunk, a put to this keyspace has a payload of DUMP.
const PAYLOADS: KeyspaceId = SPOOL;
/// The new owner's log writes so few bytes even during a sync, so its clients do not wait for that.
const CHUNK_BYTES: usize = 128 << 10;
const SHARD_KEY: &[u8] = b"slots";
const TERM_KEY: &[u8] = b"term";

impl Store {
    /// Whether a hook covers this key of database 0.
    pub fn is_hooked(&self, key: &[u8]) -> bool {
        self.has_participant_for(DATABASE, key)
    }

    /// Removes keys of database 0 that another store has got. No keyspace event tells of that.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn remove_moved(&self, keys: &[Box<[u8]>], tally: &mut Tally) -> Result<()> {
        let mut db = self.db(DATABASE, ClientId::default(), tally).unnoticed();
        let mut scope = db.begin(db.key_set(keys.iter().map(|key| &**key))).await;
        scope.0.iter_mut().for_each(|it| it.overlay().described.is_unrecorded = true);
        let mut inside = db.within(&mut scope);
        for key in keys {
            // The pages may have arrived only in part, so they are left to the reclaimer.
            if inside.remove_value(key).await? {
                inside.modified(key);
            }
        }
        shrinking(true, db.commit(scope)).await
    }

    /// The record of which slots the store holds. Replicas have that of their primary.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn shard_record(&self) -> ferrokit_engine::Result<Option<Vec<u8>>> {
        self.own_engine().get(SHARD, SHARD_KEY).await
    }

    /// Replaces that record. The write is logged.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_shard_record(&self, value: &[u8]) -> ferrokit_engine::Result<CommitTicket> {
        self.put_into_shard_keyspace(SHARD_KEY, value).await
    }

    /// The record of the last term of its shard that the store has. Replicas get it too.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn term_record(&self) -> ferrokit_engine::Result<Option<Vec<u8>>> {
        self.own_engine().get(SHARD, TERM_KEY).await
    }

    /// Replaces that record. The write is logged.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_term_record(&self, value: &[u8]) -> ferrokit_engine::Result<CommitTicket> {
        self.put_into_shard_keyspace(TERM_KEY, value).await
    }

    async fn put_into_shard_keyspace(
        &self,
        key: &[u8],
        value: &[u8],
    ) -> ferrokit_engine::Result<CommitTicket> {
        let options = self.logged(&WriteOptions::with_durability(Durability::Memory));
        shrinking(true, self.commit_deltas(&[delta_of(SHARD, key, Some(value))], &options)).await
    }
}
