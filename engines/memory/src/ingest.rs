//! [`MemoryIngest`]: an ingestion of sorted entries.

use std::sync::Arc;

use ferrokit_engine::{
    Change, CommitTicket, Delta, Error, Ingest, KeyspaceId, Op, Result, UnixMillis, Written,
};

use crate::state::{CAPABILITIES, LockedState, wake};

/// Key, value and expiry.
type Pending = (Vec<u8>, Vec<u8>, Option<UnixMillis>);

/// Sorted entries that no reader sees until the ingestion is finished.
pub(crate) struct MemoryIngest {
    shared: Arc<LockedState>,
    keyspace: KeyspaceId,
    entries: Vec<Pending>,
}

impl MemoryIngest {
    pub(crate) fn new(shared: Arc<LockedState>, keyspace: KeyspaceId) -> Self {
        Self { shared, keyspace, entries: Vec::new() }
    }

    fn add(&mut self, key: &[u8], value: &[u8], expire_at: Option<UnixMillis>) -> Result<()> {
        self.shared.check_open("ingest.put")?;
        CAPABILITIES.check_key("ingest.put", self.keyspace, key)?;
        CAPABILITIES.check_value("ingest.put", key, value)?;
        if self.entries.last().is_some_and(|(last, ..)| last.as_slice() >= key) {
            let error = Error::invalid("ingest.put", "keys must come in ascending order");
            return Err(error.with_key(key));
        }
        self.entries.push((key.to_vec(), value.to_vec(), expire_at));
        Ok(())
    }

    fn commit(&self) -> Result<Written> {
        let keyspace = self.keyspace;
        let changes = self.entries.iter().map(|(key, value, expire_at)| Change::Put {
            keyspace,
            key,
            value,
            expire_at: *expire_at,
        });
        let changes: Vec<_> = changes.map(Delta::Change).collect();
        let mut state = self.shared.open_state("ingest.finish")?;
        let committed = state.commit("ingest.finish", &changes, self.shared.clock.now())?;
        drop(state);
        wake(committed.wakers);
        Ok(Written { existed: None, sequence: committed.sequence, ticket: CommitTicket::NONE })
    }
}

impl Ingest for MemoryIngest {
    fn put<'a>(
        &'a mut self,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    ) -> Op<'a, ()> {
        self.add(key, value, expire_at).into()
    }

    fn finish(self: Box<Self>) -> Op<'static, Written> {
        self.commit().into()
    }
}
