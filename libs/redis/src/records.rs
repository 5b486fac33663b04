//! Records: named values that belong to database 0, but are no keys. The definitions of search
//! indexes are such records.
//!
//! They change within transactions, reach replicas and checkpoints, and a flush of database 0
//! removes them. One entry of [`METADATA`] has them all:
//!
//! ```text
//! entry = format (1) | (name_len (4) | name | value_len (4) | value)*
//! ```

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Entry, Error, ErrorKind, KeyspaceId, ReadOptions};

use crate::db::Db;
use crate::keyspaces::METADATA;
use crate::refusal::{Refusal, Result};
use crate::store::Store;
use crate::transaction::KeySet;

pub(crate) const RECORDS_KEY: &[u8] = b"records";
const FORMAT: u8 = 0;
const OPERATION: &str = "records";
const ENTRY_BYTES_MAX: usize = 8 << 20;

/// The records by name. A module begins their names with its own.
pub type Records = BTreeMap<Vec<u8>, Vec<u8>>;

impl Store {
    pub(crate) fn note_changed_records(&self) {
        self.records_version.fetch_add(1, Ordering::SeqCst);
        self.wake_jobs();
    }
}

impl Db<'_> {
    /// A number that changes whenever the records may have. Read it before them. `None` if this
    /// transaction has changed them.
    pub fn records_version(&self) -> Option<u64> {
        let is_committed = self.overlay.as_deref().is_none_or(|it| it.records.is_none());
        is_committed.then(|| self.store.records_version.load(Ordering::SeqCst))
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
            return Err(Refusal::text("ERR the definitions of all indexes may take 8 MiB"));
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

    /// Removes the records at the commit, if a flush of these databases does. The caller is within a
    /// transaction over all keys.
    pub(crate) async fn flush_records(&mut self, databases: &[KeyspaceId]) -> Result<()> {
        if databases.contains(&KeyspaceId::DEFAULT)
            && self.may_have_records().await?
            && let Some(overlay) = self.overlay.as_deref_mut()
        {
            overlay.records = Some(Vec::new());
        }
        Ok(())
    }

    /// A flush also removes damaged ones.
    async fn may_have_records(&mut self) -> Result<bool> {
        match self.encoded_records().await {
            Err(Refusal::Engine(error)) if error.kind() == ErrorKind::Corruption => Ok(true),
            records => Ok(!records?.is_empty()),
        }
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
}

/// The stored form. It is empty if there are no records.
pub fn encode(records: &Records) -> Vec<u8> {
    let mut entry = if records.is_empty() { Vec::new() } else { vec![FORMAT] };
    for field in records.iter().flat_map(|(name, value)| [name, value]) {
        entry.extend(u32::try_from(field.len()).unwrap_or(u32::MAX).to_le_bytes());
        entry.extend(field);
    }
    entry
}

/// Reads the stored form.
///
/// # Errors
/// `VersionTooNew`, `Corruption`.
pub fn decode(entry: &[u8]) -> Result<Records> {
    let mut records = Records::new();
    let mut rest = match entry {
        [] => entry,
        [FORMAT, rest @ ..] => rest,
        _ => {
            let why = "a newer version has written the records";
            return Err(Error::new(ErrorKind::VersionTooNew, OPERATION, why).into());
        }
    };
    while !rest.is_empty() {
        let record = take_field(&mut rest).zip(take_field(&mut rest));
        let damaged = || Error::new(ErrorKind::Corruption, OPERATION, "the records are damaged");
        let (name, value) = record.ok_or_else(damaged)?;
        records.insert(name.to_vec(), value.to_vec());
    }
    Ok(records)
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
    bytes.split_off(..len as usize)
}
