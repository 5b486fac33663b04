//! Reads and writes what is no key: [records](crate::records), and the libraries of functions.

use ferrokit_engine::{Entry, Error, KeyspaceId, ReadOptions};
use ferrokit_protocol::refusal::{Refusal, Result};

use crate::concurrency::key_name::KeyName;
use crate::db::Db;
use crate::dump::functions::{LIBRARIES_KEY, TOO_FEW_KEYSPACES, write};
use crate::layout::keyspaces::METADATA;
use crate::layout::records::{OPERATION, RECORDS_KEY, Records, decode, encode, is_lasting};
use crate::write_path::transaction::KeySet;

const ENTRY_BYTES_MAX: usize = 8 << 20;

impl Db<'_> {
    /// A number that changes whenever the records may have. Read it before them. `None` if this
    /// transaction has changed them.
    pub fn records_version(&self) -> Option<u64> {
        let is_committed = self.overlay.as_deref().is_none_or(|it| it.records.is_none());
        is_committed.then(|| self.store.records_version())
    }

    /// All records.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn records(&mut self) -> Result<Records> {
        decode(&self.encoded_records().await?)
    }

    /// Replaces the records. To base them on the current ones, call both within a transaction over
    /// [all keys](KeySet::all).
    ///
    /// # Errors
    /// If they take more than 8 MiB; on a replica; the engine's errors.
    pub async fn set_records(&mut self, records: &Records) -> Result<()> {
        let entry = encode(records);
        if entry.len() > ENTRY_BYTES_MAX {
            return Err(Refusal::text(
                "ERR the definitions of all indexes and pipelines may take 8 MiB",
            ));
        }
        if self.base.is_some() {
            let why = "an optimistic transaction cannot change them";
            return Err(Error::unsupported(OPERATION, why).into());
        }
        let capabilities = self.store.engine().capabilities();
        capabilities.check_keyspace(OPERATION, METADATA)?;
        capabilities.check_value(OPERATION, RECORDS_KEY, &entry)?;
        let mut scope = self.begin(KeySet::all()).await;
        let db = self.within(&mut scope);
        db.tally.changes += 1;
        if let Some(overlay) = db.overlay {
            overlay.records = Some(entry);
        }
        self.commit(scope).await
    }

    /// Removes all but the lasting records at the commit, if a flush of these databases does. The
    /// caller is within a transaction over all keys.
    pub(crate) async fn flush_records(&mut self, databases: &[KeyspaceId]) -> Result<()> {
        if databases.contains(&KeyspaceId::DEFAULT)
            && let Some(kept) = self.records_after_flush().await?
            && let Some(overlay) = self.overlay.as_deref_mut()
        {
            overlay.records = Some(kept);
        }
        Ok(())
    }

    /// Their stored form, unless it stays the same. A flush also removes records that are unreadable.
    async fn records_after_flush(&mut self) -> Result<Option<Vec<u8>>> {
        let stored = match self.encoded_records().await {
            Err(refusal) if refusal.is_damage() => return Ok(Some(Vec::new())),
            stored => stored?,
        };
        let mut records = decode(&stored).unwrap_or_default();
        records.retain(|name, _| is_lasting(name));
        Ok(Some(encode(&records)).filter(|kept| *kept != stored))
    }

    /// Empty if there are none.
    async fn encoded_records(&mut self) -> Result<Vec<u8>> {
        if let Some(pending) = self.overlay.as_deref().and_then(|it| it.records.as_ref()) {
            return Ok(pending.clone());
        }
        let mut stored = Vec::new();
        if self.store.has_keyspace(METADATA) {
            let mut keep = |entry: Entry<'_>| stored = entry.value.to_vec();
            let engine = self.store.engine();
            let read = engine.get_with(METADATA, RECORDS_KEY, &ReadOptions::APPLIED, &mut keep);
            self.tally.join(read.await?.ticket);
        }
        Ok(stored)
    }

    /// Like [`Store::set_libraries`](crate::Store::set_libraries). Inside a [`Transaction`](crate::Transaction), the change is a
    /// part of its commit.
    ///
    /// # Errors
    /// Those of [`Store::set_libraries`](crate::Store::set_libraries).
    pub async fn set_libraries(&mut self, libraries: &[&[u8]]) -> Result<()> {
        let Some(overlay) = self.overlay.as_deref_mut().filter(|_| self.base.is_none()) else {
            return self.store.set_libraries(libraries, self.tally).await;
        };
        if !self.store.has_keyspace(METADATA) {
            return Err(TOO_FEW_KEYSPACES);
        }
        let payload = (!libraries.is_empty()).then(|| write(libraries.iter().copied()));
        let capabilities = self.store.engine().capabilities();
        capabilities.check_value(
            "functions",
            LIBRARIES_KEY,
            payload.as_deref().unwrap_or_default(),
        )?;
        overlay.last_entry = Some((KeyName::new(METADATA, LIBRARIES_KEY), payload));
        self.tally.changes += 1;
        Ok(())
    }
}
