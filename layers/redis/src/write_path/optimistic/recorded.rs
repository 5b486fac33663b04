//! The record of changes of an optimistic commit.

use ferrokit_engine::{BatchOp, Entry, Error, KvRead, ReadOptions, Transaction, WriteBatch};
use ferrokit_protocol::refusal::Result;

use super::{CommitGuard, KeyWrite, WriteSet};
use crate::concurrency::key_name::KeyName;
use crate::layout::changes::Changes;
use crate::layout::journal::OPERATION;
use crate::layout::type_name::KeyType;
use crate::layout::value::Type;
use crate::listeners::readers::Readers;
use crate::store::Store;
use crate::store::recording::IS_FEED;
use crate::write_path::recording::{Record, Source, WholeKey, WholeReason};
use crate::write_path::{Overlay, Tally};

impl CommitGuard<'_> {
    /// Adds the record of the changes to the transaction, if a [feed](crate::feeds) captures them.
    /// It must precede the commit. That has to be [refused](Self::refused) after an error.
    ///
    /// A value that only the commit would decide is read here, so it can conflict.
    ///
    /// # Errors
    /// If a feed is full, or its stream is replaced; `NOMERGE` for a shared key; `Unsupported` for a captured key with a
    /// versionstamp; the engine's errors.
    pub async fn record(&mut self, transaction: &mut dyn Transaction) -> Result<()> {
        let Self { store, set, .. } = *self;
        set.check_all_local(store)?;
        if !store.is_recording() || set.writes.is_empty() && set.stamped.is_empty() {
            return Ok(());
        }
        let readers = store.readers();
        if let Some(failure) = &readers.failure {
            return Err(failure.clone());
        }
        set.check_stamped(&readers)?;
        let changes = set.complete_changes();
        let mut record = Record::new(store, readers, changes);
        record.shrinks = set.only_removes();
        let mut tally = Tally::default();
        for KeyWrite { name, is_described, .. } in set.keys() {
            let coverage = record.readers.coverage(name.keyspace, &name.key);
            if let Some(open) = record.readers.feed_at(name.keyspace, &name.key) {
                if !is_stream(transaction, name).await? {
                    return Err(IS_FEED);
                }
                store.review_feed(open);
            }
            if coverage.is_recorded && !is_described {
                let key = WholeKey { name: name.clone(), reason: WholeReason::Written };
                let source = Source { overlay: &mut Overlay::default(), base: Some(transaction) };
                store.lookups().record_whole(source, &key, &mut record, &mut tally).await?;
                record.pass_on_if_long().await?;
            }
        }
        record.seal(None).await?;
        let mut batch = WriteBatch::new();
        record.add_to(&mut batch);
        self.options = record.options(&self.options);
        self.record = Some(Box::new(record));
        for write in batch.iter() {
            if let BatchOp::Put { keyspace, key, value, expire_at } = write {
                transaction.put(keyspace, key, value, expire_at)?;
            }
        }
        Ok(())
    }
}

impl WriteSet {
    fn check_all_local(&self, store: &Store) -> Result<()> {
        let stamped = self.stamped.iter().map(|(name, _)| name);
        let mut names = self.keys().map(|write| &write.name).chain(stamped);
        if names.any(|name| store.shares(name.keyspace, &name.key)) {
            return Err(store.no_merge("an optimistic transaction cannot write a shared key"));
        }
        Ok(())
    }

    fn check_stamped(&self, readers: &Readers) -> Result<()> {
        let mut names = self.stamped.iter().map(|(name, _)| name);
        let Some(name) = names.find(|it| readers.coverage(it.keyspace, &it.key).is_recorded) else {
            return Ok(());
        };
        let why = "a feed cannot capture a key with a versionstamp, which only the commit decides";
        Err(Error::unsupported(OPERATION, why).with_key(&name.key).into())
    }

    /// The changes of the keys whose writes were all described. The writes are merged.
    fn complete_changes(&self) -> Vec<u8> {
        let mut complete = Vec::new();
        for change in Changes::new(&self.changes) {
            let name = KeyName::new(change.database, change.key);
            let found = self.writes.binary_search_by(|write| write.name.cmp(&name));
            if found.is_ok_and(|index| self.writes[index].is_described) {
                complete.extend_from_slice(change.encoded);
            }
        }
        complete
    }
}

async fn is_stream(transaction: &dyn KvRead, name: &KeyName) -> Result<bool> {
    let mut key_type = None;
    let mut look = |entry: Entry<'_>| key_type = Some(KeyType::of(entry.value));
    transaction.get_with(name.keyspace, &name.key, &ReadOptions::APPLIED, &mut look).await?;
    Ok(key_type == Some(KeyType::Builtin(Type::Stream)))
}
