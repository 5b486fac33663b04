//! [`Commit`]: what a hook sees of a commit.

use ferrokit_engine::{CommitTicket, KeyspaceId, UnixMillis};
use ferrokit_protocol::refusal::Result;

use crate::concurrency::key_name::KeyName;
use crate::db::Db;
use crate::extensions::types::{AnyContents, ValueReader, ValueType};
use crate::layout::keyspaces::is_database;
use crate::layout::type_name::KeyType;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::{Overlay, Tally};

/// The net effect of a command or a transaction. First whole databases change, and then keys.
pub struct Commit<'c> {
    store: &'c Store,
    overlay: &'c mut Overlay,
    databases: Vec<DatabaseChange>,
    /// Each key with the number that its database has after the commit.
    keys: Vec<KeyName>,
    visited_keys: usize,
    before: Tally,
    after: Tally,
}

/// A database that a commit flushes or swaps. A transaction may show the flush of a small database
/// as the removal of its keys instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatabaseChange {
    /// The database.
    pub database: KeyspaceId,
    /// The database whose keys it gets, as they were before the commit. `None` if it becomes empty.
    pub source: Option<KeyspaceId>,
}

/// A key that a commit writes: its value or only its expiry. RENAME and MOVE write two keys.
#[non_exhaustive]
pub struct KeyChange<'a> {
    /// The key's database after the commit.
    pub database: KeyspaceId,
    /// The key.
    pub key: &'a [u8],
    /// What the key holds after the changes of databases, and before this write.
    pub before: KeyVersion<'a>,
    /// What the key holds after the commit.
    pub after: KeyVersion<'a>,
}

/// Reads a key as of one side of a commit. A read costs what the same command costs, and counts as
/// no access. Every method fails with the engine's errors.
pub struct KeyVersion<'a> {
    db: Db<'a>,
    key: &'a [u8],
}

impl<'c> Commit<'c> {
    pub(super) fn new(
        store: &'c Store,
        overlay: &'c mut Overlay,
        covers: impl Fn(KeyspaceId, &[u8]) -> bool,
    ) -> Self {
        let databases = overlay
            .moved_databases()
            .map(|(database, place)| DatabaseChange {
                database,
                source: Some(place).filter(|place| is_database(*place)),
            })
            .collect();
        let keys = overlay
            .written_keys()
            .filter(|(database, key)| covers(*database, key))
            .map(|(database, key)| KeyName::new(database, key))
            .collect();
        let tally = Tally::default();
        Self { store, overlay, databases, keys, visited_keys: 0, before: tally, after: tally }
    }

    /// The store.
    pub fn store(&self) -> &'c Store {
        self.store
    }

    /// The databases that change as a whole. They all do so at once.
    pub fn databases(&self) -> &[DatabaseChange] {
        &self.databases
    }

    /// Returns the next written key that the hook covers. Each key comes once.
    pub fn next_key(&mut self) -> Option<KeyChange<'_>> {
        let KeyName { keyspace: database, ref key, .. } = *self.keys.get(self.visited_keys)?;
        self.visited_keys += 1;
        let client = ClientId::default();
        let before = self.store.db(self.overlay.place_of(database), client, &mut self.before);
        let after = self.store.db(database, client, &mut self.after).inside(self.overlay);
        Some(KeyChange {
            database,
            key,
            before: KeyVersion { db: before.unnoticed(), key },
            after: KeyVersion { db: after.unnoticed(), key },
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.databases.is_empty() && self.keys.is_empty()
    }

    /// Covers all that the hook has read.
    pub(super) fn ticket(&self) -> CommitTicket {
        self.before.ticket.join(self.after.ticket)
    }
}

impl KeyVersion<'_> {
    /// The type of the value. `None` if the key is absent.
    pub async fn type_of(&mut self) -> Result<Option<KeyType>> {
        self.db.type_of(self.key).await
    }

    /// When the key expires. `None` if it does not, or is absent.
    pub async fn expire_at(&mut self) -> Result<Option<UnixMillis>> {
        Ok(self.db.peek_expiry(self.key).await?.flatten())
    }

    /// Visits the value of each of these fields in turn. Fails with `WRONG_TYPE` unless the key is
    /// absent or holds a hash.
    pub async fn hash_get(
        &mut self,
        fields: &[&[u8]],
        visit: &mut (dyn FnMut(Option<&[u8]>) + Send),
    ) -> Result<()> {
        self.db.hash_get(self.key, fields, visit).await
    }

    /// Opens a value of a module's type, as [`Db::read_value`] does.
    pub async fn read_value<T: ValueType>(&mut self) -> Result<ValueReader<'_>> {
        self.db.read_value::<T>(self.key).await
    }

    /// Copies the whole value of any type into memory. `None` if the key is absent.
    pub async fn contents(&mut self) -> Result<Option<AnyContents>> {
        self.db.peek_any_contents(self.key).await
    }
}
