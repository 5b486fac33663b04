//! Keys that a store shares with other regions, all of which take writes.
//!
//! A [`Replicator`] reads the [record of changes](crate::changes) of these keys, and adds its own
//! entries to each commit. The writes of other regions come back as [joins](Transaction::begin_join).
//!
//! Its changes are those that feeds get, with [`Hints`] and with hidden [items](crate::changes::Item):
//!
//! | write | change |
//! |---|---|
//! | INCR and its relatives, PFADD, PFMERGE | one `set`: `Increment`, and the whole new `Value` |
//! | HINCRBY, HINCRBYFLOAT | `hset`: `Increment`, `Put` |
//! | ZINCRBY, ZADD with INCR | `zadd`: `Increment`, and `Scored` or `Unchanged` |
//! | SADD of a member, ZADD of its score | `sadd`, `zadd`: `Unchanged` |
//! | RENAME | the whole value and a `del`, never a `rename` |
//!
//! It gets only creations, updates and deletions. Expiry is none of these, but an
//! [eviction](Store::set_shared_eviction) is a deletion. A write without a merge rule is [refused](Store::no_merge).

mod flush;
mod record;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{CommitTicket, Error, KeyspaceId, UnixMillis, WriteBatch};
use ferrokit_protocol::refusal::Result;

pub use crate::concurrency::Boxed;
use crate::db::Db;
use crate::layout::changes::Changes;
pub use crate::layout::changes::{Arithmetic, Hints, Increment};
use crate::layout::keyspaces::{POSITIONS, REGION, SHADOWS};
use crate::listeners::events::ClientId;
use crate::store::Store;
pub use crate::store::recording::SharedKeys;
use crate::write_path::transaction::{KeySet, Transaction};
use crate::write_path::{Capturer, Overlay, Tally, Write, append};

const OPERATION: &str = "regions";

/// Passes the writes of shared keys on to other regions.
pub trait Replicator: Send + Sync {
    /// The shared keys. The store asks once, so that a write of another key needs no lock.
    fn shared_keys(&self) -> SharedKeys;

    /// Tells this replicator from all others, for the IDs of streams. The store asks once.
    fn writer(&self) -> u64;

    /// Sees a commit that holds its keys, while the engine still has the state before it. `batch` is
    /// empty, and joins the commit. It must get no write of a value. An error refuses the commit.
    ///
    /// Returns a number for [`end`](Self::end), if that is to be called.
    fn capture<'a>(
        &'a self,
        commit: Commit<'a>,
        batch: &'a mut WriteBatch,
    ) -> Boxed<'a, Option<u64>>;

    /// A commit has ended. Without `is_written` it has failed or was dropped, and only the engine
    /// knows whether it has the batch. This must not block, and must not call the store.
    fn end(&self, number: u64, is_written: bool);

    /// Whether the store may remove the fields that have expired by `now`, which is a write like
    /// HDEL. Otherwise they stay hidden.
    fn may_expire_fields(&self, _now: UnixMillis) -> bool {
        true
    }
}

/// A commit that changes shared keys.
#[non_exhaustive]
pub struct Commit<'a> {
    /// The store.
    pub store: &'a Store,
    /// The changes of shared keys, in their order. Several may concern one key.
    pub changes: Changes<'a>,
    /// Reads the state after the whole commit; [`Db::at`] gives the database. It is there for
    /// transactions, whole values, values of modules, and the commands `append` and `setrange`.
    pub after: Option<Db<'a>>,
}

impl Capturer for Arc<dyn Replicator> {
    fn capture<'a>(
        &'a self,
        store: &'a Store,
        changes: Changes<'a>,
        after: Option<(&'a mut Overlay, &'a mut Tally)>,
        batch: &'a mut WriteBatch,
    ) -> Boxed<'a, Option<u64>> {
        let after = after.map(|(overlay, tally)| {
            store.db(KeyspaceId(0), ClientId::default(), tally).unnoticed().inside(overlay)
        });
        Replicator::capture(&**self, Commit { store, changes, after }, batch)
    }

    fn end(&self, number: u64, is_written: bool) {
        Replicator::end(&**self, number, is_written);
    }

    fn may_expire_fields(&self, now: UnixMillis) -> bool {
        Replicator::may_expire_fields(&**self, now)
    }
}

impl Store {
    /// Waits for the commits that are under way, and gives all later ones to a replicator. `None` ends
    /// that, and so does [`become_replica`](Self::become_replica).
    ///
    /// Without one, a primary that [has a region's record](Self::has_region_record) refuses the writes
    /// of shared keys. Before its first replicator, these are all keys.
    ///
    /// # Errors
    /// `Unsupported` if the engine evicts by itself or has too few keyspaces, or if an earlier
    /// replicator of this `Store` had other keys; the engine's errors.
    pub async fn set_replicator(&self, replicator: Option<Arc<dyn Replicator>>) -> Result<()> {
        let _all_keys = Transaction::begin(self, KeySet::all()).await;
        let membership = &self.recording().membership;
        if let Some(replicator) = &replicator {
            self.check_recordable(OPERATION)?;
            let is_merged = |name: &_| matches!(self.element_tree(*name), Ok(Some(_)));
            membership.merged_types.get_or_init(|| self.type_names().filter(is_merged).collect());
            let keys = replicator.shared_keys();
            if *membership.keys.get_or_init(|| keys.clone()) != keys {
                let why = "the shared keys can only change with a restart";
                return Err(Error::unsupported(OPERATION, why).into());
            }
        }
        membership.writer.store(replicator.as_ref().map_or(0, |it| it.writer()), Ordering::SeqCst);
        self.change_readers(|readers| readers.replicator = replicator.map(|it| Arc::new(it) as _));
        match self.recording().lookups.get() {
            _ if self.is_replica() => Ok(()),
            Some(_) => self.load_membership().await,
            None => self.load_feeds().await,
        }
    }

    /// Writes entries of [`SHADOWS`], [`POSITIONS`] and [`REGION`], and logs them. The caller holds the
    /// keys that they belong to. [`committed`](Self::committed) awaits the ticket.
    ///
    /// # Errors
    /// `InvalidArgument` for another keyspace; the engine's errors. A replica refuses it.
    pub async fn write_beside(&self, batch: &WriteBatch) -> Result<CommitTicket> {
        if !is_beside(batch) {
            return Err(Error::invalid(OPERATION, "the batch writes another keyspace").into());
        }
        // A store that has become a replica must have no write that its primary lacks.
        let _role = self.demotion().read().await;
        let options = self.logged(&self.write_options(None));
        Ok(self.commit(Write::Batch(batch), &options).await?.ticket)
    }
}

impl<'s> Transaction<'s> {
    /// Like [`begin`](Self::begin), for the writes of other regions. Feeds, events, indexes and waiters
    /// learn of them, but the replicator does not. The commit is logged. A full feed may refuse it.
    pub async fn begin_join(store: &'s Store, keys: KeySet) -> Self {
        let mut transaction = Self::begin(store, keys).await;
        transaction.overlay.described.is_join = true;
        transaction
    }

    /// Adds entries of [`SHADOWS`], [`POSITIONS`] and [`REGION`] to the commit. No read finds them
    /// before that. Of two writes of an entry the later one counts.
    pub fn add_beside(&mut self, batch: &WriteBatch) {
        debug_assert!(is_beside(batch));
        append(&mut self.overlay.described.beside, batch);
    }
}

fn is_beside(batch: &WriteBatch) -> bool {
    batch.iter().all(|write| matches!(write.keyspace(), SHADOWS | POSITIONS | REGION))
}
