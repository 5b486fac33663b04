//! [`CommitHook`]: adds writes to the commits that change certain keys, as a secondary index does.

use std::sync::Arc;

use ferrokit_engine::{Error, KeyspaceId, UnixMillis, WriteBatch};

use super::Commit;
use crate::db::{Boxed, Tally};
use crate::keyspaces::is_database;
use crate::overlay::Overlay;
use crate::refusal::Result;
use crate::store::Store;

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
        let hook: Arc<dyn Methods> = Arc::new(hook);
        if self.evicts_by_itself() {
            let why = "an engine with a data_limit would evict the entries of the hook";
            return Err(Error::unsupported("register_hook", why).into());
        }
        self.finish_interrupted_commit().await?;
        let keyspace = self.allot_keyspace(hook.name()).await?;
        if self.hooks.0.iter().any(|it| it.keyspace == keyspace) {
            let why = format!("a hook named \"{}\" is registered already", hook.name());
            return Err(Error::invalid("register_hook", why).into());
        }
        self.hooks.0.push(Registered { keyspace, hook });
        Ok(keyspace)
    }
}

/// The hooks of a store. They do not change while it is shared.
#[derive(Default, Clone)]
pub(crate) struct Hooks(Vec<Registered>);

#[derive(Clone)]
struct Registered {
    keyspace: KeyspaceId,
    hook: Arc<dyn Methods>,
}

impl Hooks {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a write of this key has to go through an overlay. The caller holds the key.
    #[inline]
    pub(crate) fn cover(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        !self.is_empty()
            && is_database(keyspace)
            && self.0.iter().any(|it| it.hook.covers(keyspace, key))
    }

    /// Shows a commit to the hooks that it concerns, and adds their writes to it. Returns whether
    /// there was such a hook.
    pub(crate) async fn prepare(
        &self,
        store: &Store,
        overlay: &mut Overlay,
        tally: &mut Tally,
    ) -> Result<bool> {
        let mut is_seen = false;
        for Registered { keyspace, hook } in &self.0 {
            let mut commit =
                Commit::new(store, overlay, |database, key| hook.covers(database, key));
            if commit.is_empty() {
                continue;
            }
            let mut writes = HookWrites { keyspace: *keyspace, batch: WriteBatch::new() };
            hook.prepare(&mut commit, &mut writes).await?;
            tally.join(commit.ticket());
            writes.batch.iter().for_each(|write| overlay.add_untold(write));
            is_seen = true;
        }
        Ok(is_seen)
    }
}

/// The methods of a [`CommitHook`], for a trait object.
trait Methods: Send + Sync {
    fn name(&self) -> &str;

    fn covers(&self, database: KeyspaceId, key: &[u8]) -> bool;

    fn prepare<'a>(
        &'a self,
        commit: &'a mut Commit<'_>,
        writes: &'a mut HookWrites,
    ) -> Boxed<'a, ()>;
}

impl<H: CommitHook> Methods for H {
    fn name(&self) -> &str {
        CommitHook::name(self)
    }

    fn covers(&self, database: KeyspaceId, key: &[u8]) -> bool {
        CommitHook::covers(self, database, key)
    }

    fn prepare<'a>(
        &'a self,
        commit: &'a mut Commit<'_>,
        writes: &'a mut HookWrites,
    ) -> Boxed<'a, ()> {
        Box::pin(CommitHook::prepare(self, commit, writes))
    }
}
