//! [`CommitHook`]: adds writes to the commits that change certain keys, as a secondary index does.

use std::sync::Arc;

use ferrokit_engine::{Error, KeyspaceId, UnixMillis, WriteBatch};
use ferrokit_protocol::refusal::Result;

use super::change::Commit;
use crate::concurrency::Boxed;
use crate::store::Store;
use crate::write_path::{Overlay, Participant, Tally};

/// Sees what a commit changes before the engine has it, and adds writes to its batch. Readers and
/// recovery find both or neither. [Register](Store::register_hook) it before the store serves.
///
/// Two things change keys without a call:
/// - Expiry is no write. Give the entries of a key that key's [expiry](super::KeyVersion::expire_at).
/// - A program that opens the store without the hook.
pub trait CommitHook: Send + Sync + 'static {
    /// The name under which the hook's keyspace is [allotted](Store::allot_keyspace).
    fn name(&self) -> &str;

    /// Whether the hook wants to see the changes of a key. Every write asks, so this must be quick.
    /// A write of a covered key costs as much as a transaction, and is always logged.
    ///
    /// The answer may change. A write asks while it holds its key, so code that locks the key
    /// afterwards, in order to index it, misses no write.
    fn covers(&self, database: KeyspaceId, key: &[u8]) -> bool;

    /// Called once for each commit that changes a covered key, or flushes or swaps databases. An
    /// error fails the commit, and nothing is written. An implementation may write it as `async fn`.
    ///
    /// The changed keys are locked, so it must not write through a [`Db`](crate::Db). Commits of
    /// other keys run meanwhile, so each entry of the hook should belong to one key. The commit may
    /// still fail after the call.
    fn prepare(
        &self,
        commit: &mut Commit<'_>,
        writes: &mut HookWrites,
    ) -> impl Future<Output = Result<()>> + Send;
}

/// What a hook adds to a commit. All of it goes to the hook's keyspace.
#[derive(Debug)]
pub struct HookWrites {
    keyspace: KeyspaceId,
    batch: WriteBatch,
}

impl HookWrites {
    /// The hook's keyspace, which it can read from the [engine](Store::engine).
    pub fn keyspace(&self) -> KeyspaceId {
        self.keyspace
    }

    /// Stores an entry. Of several writes to one entry, the last counts.
    pub fn put(&mut self, key: &[u8], value: &[u8], expire_at: Option<UnixMillis>) {
        self.batch.put(self.keyspace, key, value, expire_at);
    }

    /// Removes an entry.
    pub fn delete(&mut self, key: &[u8]) {
        self.batch.delete(self.keyspace, key);
    }
}

impl Store {
    /// Adds a hook, and returns its keyspace.
    ///
    /// A flush or a swap is then [deferred](Overlay::defer_database_changes), so that it is atomic
    /// with the hook's writes. So this also [finishes](Self::finish_interrupted_commit) one that a
    /// crash has interrupted. Optimistic transactions must not write the keys that a hook covers.
    ///
    /// # Errors
    /// `Unsupported` if the engine evicts entries by itself; `InvalidArgument` if another hook has
    /// the name; those of [`allot_keyspace`](Self::allot_keyspace).
    pub async fn register_hook(&mut self, hook: impl CommitHook) -> Result<KeyspaceId> {
        if self.evicts_by_itself() {
            let why = "an engine with a data_limit would evict the entries of the hook";
            return Err(Error::unsupported("register_hook", why).into());
        }
        self.finish_interrupted_commit().await?;
        let keyspace = self.allot_keyspace(hook.name()).await?;
        if self.has_participant_in(keyspace) {
            let why = format!("a hook named \"{}\" is registered already", hook.name());
            return Err(Error::invalid("register_hook", why).into());
        }
        self.add_participant(Arc::new(Registered { keyspace, hook }));
        Ok(keyspace)
    }
}

/// A hook with its keyspace.
struct Registered<H> {
    keyspace: KeyspaceId,
    hook: H,
}

impl<H: CommitHook> Participant for Registered<H> {
    fn keyspace(&self) -> KeyspaceId {
        self.keyspace
    }

    fn covers(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.hook.covers(database, key)
    }

    fn prepare<'a>(
        &'a self,
        store: &'a Store,
        overlay: &'a mut Overlay,
        tally: &'a mut Tally,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut commit =
                Commit::new(store, overlay, |database, key| self.covers(database, key));
            if commit.is_empty() {
                return Ok(false);
            }
            let mut writes = HookWrites { keyspace: self.keyspace, batch: WriteBatch::new() };
            self.hook.prepare(&mut commit, &mut writes).await?;
            tally.join(commit.ticket());
            writes.batch.iter().for_each(|write| overlay.add_untold(write));
            Ok(true)
        })
    }
}
