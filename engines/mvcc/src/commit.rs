//! The write path that single writes, updates, batches and transactions share, the removal of
//! versions that no view needs, and the clear and swap of keyspaces.
//!
//! [`Core::commit`] allocates a timestamp, turns the writes into one batch for the inner engine
//! ([`Plan`]) and applies it. The caller already holds the stripes of the keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{
    BatchOp, CommitTicket, Durability, Edit, EditBatch, Entry, Error, ErrorKind, KeyspaceId, Parts,
    Result, Splices, UnixMillis, Update, WriteBatch, WriteOptions, Written,
};

use crate::core::{Core, NewestVersion, RunToEnd};
use crate::edits::inner_edit;
use crate::garbage::{DeadKey, OldVersion};
use crate::keyspaces::{KeyspaceMap, PhysicalKeyspace, inner_keyspace};
use crate::operation_lock::SharedGuard;
use crate::oracle::{Allocated, Commit, CommitRequest, LastCommit, Reader};
use crate::record::{HEADER_SPAN, HISTORY, Header, Timestamp, version_key};
use crate::stripes::StripeGuard;

/// Versions removed per write beyond the number it writes.
const COLLECT_EXTRA: usize = 2;

/// The value that a write gives to a key.
#[derive(Clone, Copy)]
pub(crate) enum NewValue<'a> {
    Whole(&'a [u8]),
    /// The present value with these splices, which are checked.
    Edited(Splices<'a>),
}

/// A write to one key.
pub(crate) struct KeyWrite<'a> {
    pub(crate) physical: Arc<PhysicalKeyspace>,
    pub(crate) key: &'a [u8],
    /// `None` deletes.
    pub(crate) value: Option<(NewValue<'a>, Option<UnixMillis>)>,
}

impl KeyWrite<'_> {
    pub(crate) fn target(&self) -> (u32, &[u8]) {
        (self.physical.id, self.key)
    }
}

/// The locks that a commit holds, and what it depends on.
pub(crate) struct CommitContext {
    pub(crate) shared: SharedGuard,
    pub(crate) stripes: StripeGuard,
    /// The newest versions of the keys to write, if the caller has read them: one for each
    /// [`KeyWrite`].
    pub(crate) newest: Option<Vec<Option<NewestVersion>>>,
    /// Physical keyspaces that the transaction has swept. The commit conflicts if one of them was
    /// written after the timestamp beside it.
    pub(crate) unchanged: Vec<(Arc<LastCommit>, Timestamp)>,
    /// The transaction's own view. It is closed before the timestamp is allocated, so that the
    /// commit keeps no version for it.
    pub(crate) reader: Option<Reader>,
}

/// What goes to the inner engine for one commit.
struct Plan {
    /// Copies of replaced versions that are written before the batch, because it has edits or no
    /// room for them.
    copies: Vec<WriteBatch>,
    batch: EditBatch,
    replaced: Vec<OldVersion>,
    tombstones: Vec<DeadKey>,
}

impl Core {
    /// Commits writes to different keys whose stripes are held.
    pub(crate) async fn commit(
        self: &Arc<Self>,
        operation: &'static str,
        key_writes: &[KeyWrite<'_>],
        mut context: CommitContext,
        options: &WriteOptions,
    ) -> Result<Written> {
        let mut written: Vec<Arc<LastCommit>> = Vec::new();
        for key_write in key_writes {
            if !written.iter().any(|clock| Arc::ptr_eq(clock, &key_write.physical.clock)) {
                written.push(Arc::clone(&key_write.physical.clock));
            }
        }
        self.check_version_room(operation).await?;
        drop(context.reader.take());
        let mut is_unreserved = false;
        let commit = loop {
            let request = CommitRequest {
                is_unreserved,
                has_replaced: context.newest.is_some(),
                unchanged: &context.unchanged,
                written: &written,
            };
            match self.oracle.allocate(&request) {
                Allocated::Commit(commit) => break commit,
                Allocated::Reserve => {
                    let only_removes = key_writes.iter().all(|write| write.value.is_none());
                    is_unreserved = !self.try_reserve(only_removes && !is_unreserved).await?;
                }
                Allocated::Conflict => return Err(conflict(operation)),
                Allocated::ReadReplaced => {
                    let targets: Vec<_> = key_writes.iter().map(KeyWrite::target).collect();
                    context.newest = Some(self.read_newest(&targets, true).await?.0);
                }
            }
        };
        let timestamp = commit.timestamp;
        let lacks_copy =
            |old: &NewestVersion| old.record.is_empty() && commit.is_needed(old.header.timestamp);
        if context.newest.iter().flatten().flatten().any(lacks_copy) {
            // An edit has read only the header.
            let targets: Vec<_> = key_writes.iter().map(KeyWrite::target).collect();
            context.newest = Some(self.read_newest(&targets, true).await?.0);
        }
        let plan = self.plan(&commit, key_writes, context.newest.as_deref());
        let apply =
            apply(Arc::clone(self), plan, commit, context.shared, context.stripes, *options);
        let ticket = RunToEnd::new(self, apply).await?;
        self.collect(key_writes.len() + COLLECT_EXTRA).await;
        let ticket = self.complete(options.completion, ticket).await?;
        let sequence = (!is_unreserved).then(|| timestamp.sequence());
        Ok(Written { existed: None, sequence, ticket })
    }

    /// Reserves timestamps. Returns `false` if the device is full and the caller `may_do_without`.
    pub(crate) async fn try_reserve(self: &Arc<Self>, may_do_without: bool) -> Result<bool> {
        match self.reserve().await {
            Err(error) if may_do_without && error.kind() == ErrorKind::OutOfSpace => Ok(false),
            reserved => reserved.map(|()| true),
        }
    }

    /// Refuses to keep more versions than allowed.
    async fn check_version_room(self: &Arc<Self>, operation: &'static str) -> Result<()> {
        if self.garbage.len().0 < self.options.max_versions {
            return Ok(());
        }
        self.collect(64).await;
        if self.garbage.len().0 < self.options.max_versions {
            return Ok(());
        }
        let age_ms = self.views().1.map_or(0, |(_, age_ms)| age_ms);
        let message = format!(
            "{} older versions are kept, the limit: close the oldest snapshot or transaction, \
             open for {age_ms} ms",
            self.options.max_versions
        );
        Err(Error::new(ErrorKind::Busy, operation, message))
    }

    /// Open views, and the oldest one's timestamp and age in milliseconds.
    pub(crate) fn views(&self) -> (usize, Option<(Timestamp, u64)>) {
        let (open, oldest) = self.oracle.views();
        let now = self.clock.monotonic();
        let age = |opened| u64::try_from(now.saturating_sub(opened).as_millis());
        (open, oldest.map(|(at, opened)| (at, age(opened).unwrap_or(u64::MAX))))
    }

    fn plan(
        &self,
        commit: &Commit,
        key_writes: &[KeyWrite<'_>],
        newest: Option<&[Option<NewestVersion>]>,
    ) -> Plan {
        let now = self.now();
        let mut plan = Plan {
            copies: Vec::new(),
            batch: EditBatch::new(),
            replaced: Vec::new(),
            tombstones: Vec::new(),
        };
        let mut copies: Vec<(Vec<u8>, &[u8])> = Vec::new();
        let mut record = Vec::new();
        for (index, key_write) in key_writes.iter().enumerate() {
            let old = newest.and_then(|newest| newest.get(index)).and_then(Option::as_ref);
            let value = key_write.value.filter(|(_, at)| !Entry::is_expired_at(*at, now));
            let was_absent = newest.is_some() && old.is_none_or(|old| old.header.is_tombstone);
            if value.is_none() && was_absent {
                continue;
            }
            let (physical, key) = key_write.target();
            let previous = match old {
                Some(old) if commit.is_needed(old.header.timestamp) => {
                    let timestamp = old.header.timestamp;
                    copies.push((version_key(physical, key, timestamp), &old.record));
                    let until = commit.timestamp;
                    plan.replaced.push(OldVersion {
                        until,
                        record_bytes: old.record.len(),
                        timestamp,
                        physical,
                        key: key.to_vec(),
                    });
                    timestamp
                }
                // No view needs the replaced version, but an older view may need those below it.
                Some(old) if commit.has_view_before(old.header.timestamp) => old.header.previous,
                _ => Timestamp::NONE,
            };
            let timestamp = commit.timestamp;
            let header =
                |expire_at, is_tombstone| Header { timestamp, previous, expire_at, is_tombstone };
            record.clear();
            match value {
                Some((NewValue::Edited(splices), expire_at)) => {
                    let edit = inner_edit(&header(expire_at, false), splices);
                    plan.batch.edit(inner_keyspace(physical), key, edit.splices(), None);
                    continue;
                }
                Some((NewValue::Whole(value), expire_at)) => {
                    header(expire_at, false).encode(value, &mut record)
                }
                None if commit.has_view_before(timestamp) => {
                    header(None, true).encode(b"", &mut record);
                    let key = key.to_vec();
                    plan.tombstones.push(DeadKey { from: timestamp, timestamp, physical, key });
                }
                None => {
                    plan.batch.writes.delete(key_write.physical.inner_keyspace(), key);
                    continue;
                }
            }
            plan.batch.writes.put(key_write.physical.inner_keyspace(), key, &record, None);
        }
        self.add_copies(&mut plan, &copies);
        plan
    }

    /// Adds the copies of replaced versions to the batch if the inner engine's limits allow it.
    /// Otherwise they are written before the batch. That is safe because no reader finds a copy
    /// until the new version links to it.
    fn add_copies(&self, plan: &mut Plan, copies: &[(Vec<u8>, &[u8])]) {
        let limits = self.inner.capabilities();
        let bytes: usize = copies.iter().map(|(key, record)| key.len() + record.len()).sum();
        // The limits also count the whole values of edits, whose lengths are not known here.
        if plan.batch.edits().len() == 0
            && plan.batch.writes.len() + copies.len() <= limits.max_batch_ops
            && plan.batch.writes.bytes() + bytes <= limits.max_batch_bytes
        {
            for (key, record) in copies {
                plan.batch.writes.put(HISTORY, key, record, None);
            }
            return;
        }
        let mut chunk = WriteBatch::new();
        for (key, record) in copies {
            let is_full = chunk.len() >= limits.max_batch_ops
                || chunk.bytes() + key.len() + record.len() > limits.max_batch_bytes;
            if is_full && !chunk.is_empty() {
                plan.copies.push(std::mem::take(&mut chunk));
            }
            chunk.put(HISTORY, key, record, None);
        }
        plan.copies.push(chunk);
    }

    // ---- Collection.

    /// Removes up to `budget` versions that no view needs, and empties physical keyspaces that no
    /// view reads. What fails is tried again by a later call.
    pub(crate) async fn collect(self: &Arc<Self>, budget: usize) -> usize {
        let mut collected = 0;
        let watermark = || self.oracle.watermark();
        let options = self.logged(Durability::Memory);
        let limits = self.inner.capabilities();
        let (versions, in_transit) =
            self.garbage.take_versions(watermark, budget.min(limits.max_batch_ops));
        if !versions.is_empty() {
            let mut taken = TakenVersions { core: self, versions };
            let mut batch = WriteBatch::new();
            for version in &taken.versions {
                let key = version_key(version.physical, &version.key, version.timestamp);
                if batch.bytes() + key.len() > limits.max_batch_bytes {
                    break;
                }
                batch.delete(HISTORY, &key);
            }
            if self.write_inner(&batch, &options).await.is_ok() {
                collected += batch.len();
                taken.versions.drain(..batch.len());
            }
        }
        drop(in_transit);
        collected += self.remove_dead(budget).await;
        self.empty_retired_keyspaces().await;
        self.collected.fetch_add(collected as u64, Ordering::Relaxed);
        collected
    }

    /// Removes up to `budget` newest versions that are expired or deleted and that no view needs.
    /// The removal becomes durable with the next durable write.
    pub(crate) async fn remove_dead(&self, budget: usize) -> usize {
        let options = self.logged(Durability::Memory);
        let mut removed = 0;
        for dead in self.garbage.take_dead(|| self.oracle.watermark(), budget) {
            let mut taken = TakenDeadKey { core: self, dead: Some(dead) };
            if let Ok(is_removed) = taken.remove(&options).await {
                removed += usize::from(is_removed);
            }
        }
        removed
    }

    /// Removes the newest version of a key, unless a later write has replaced it meanwhile.
    async fn remove_dead_key(&self, dead: &DeadKey, options: &WriteOptions) -> Result<bool> {
        let mut is_removed = false;
        let mut change = |parts: Option<Parts<'_>>, _: &mut Edit| {
            let header = parts.and_then(|parts| Header::decode_parts(parts).ok());
            is_removed = header.is_some_and(|(header, _)| header.timestamp == dead.timestamp);
            if is_removed { Update::Delete } else { Update::Keep }
        };
        let keyspace = inner_keyspace(dead.physical);
        self.inner.edit(keyspace, &dead.key, &[HEADER_SPAN], options, &mut change).await?;
        Ok(is_removed)
    }

    /// Empties the physical keyspaces that no map refers to, so that they can be used again.
    pub(crate) async fn empty_retired_keyspaces(self: &Arc<Self>) {
        while let Some(physical) = self.keyspaces.take_retired() {
            let core = Arc::clone(self);
            let empty = async move {
                let options = core.logged(Durability::Memory);
                match core.inner.clear_keyspace(inner_keyspace(physical), &options).await {
                    Ok(_) => core.keyspaces.free(physical),
                    Err(_) => core.keyspaces.retire_again(physical),
                }
                core.keyspaces.has_retired()
            };
            let failed = RunToEnd::new(self, empty).await;
            if failed {
                return;
            }
        }
    }

    // ---- Changes of the keyspace map.

    /// Empties a keyspace.
    pub(crate) async fn clear(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        options: WriteOptions,
    ) -> Result<Written> {
        self.change_map("clear_keyspace", options, keyspace, None).await
    }

    /// Exchanges two keyspaces.
    pub(crate) async fn swap(
        self: &Arc<Self>,
        a: KeyspaceId,
        b: KeyspaceId,
        options: WriteOptions,
    ) -> Result<Written> {
        self.change_map("swap_keyspaces", options, a, Some(b)).await
    }

    async fn change_map(
        self: &Arc<Self>,
        operation: &'static str,
        options: WriteOptions,
        keyspace: KeyspaceId,
        swap_with: Option<KeyspaceId>,
    ) -> Result<Written> {
        let exclusive = self.operation_lock.lock_exclusive(|| self.poll_detached()).await;
        self.check_writable(operation, &options)?;
        let mut is_unreserved = false;
        let commit = loop {
            let request =
                CommitRequest { has_replaced: true, is_unreserved, unchanged: &[], written: &[] };
            match self.oracle.allocate(&request) {
                Allocated::Commit(commit) => break commit,
                _ => {
                    is_unreserved = !self.try_reserve(swap_with.is_none() && !is_unreserved).await?
                }
            }
        };
        let timestamp = commit.timestamp;
        let (next, batch) = match swap_with {
            Some(other) => self.keyspaces.swapped(keyspace, other),
            None => {
                self.empty_retired_keyspaces().await;
                let Some(fresh) = self.keyspaces.take_free() else {
                    let message = "open snapshots and transactions hold every spare keyspace";
                    return Err(Error::new(ErrorKind::Busy, operation, message));
                };
                self.keyspaces.cleared(keyspace, fresh)
            }
        };
        let core = Arc::clone(self);
        let logged = self.logged(options.durability);
        let may_clear_in_place = swap_with.is_none() && !commit.has_view_before(timestamp);
        let change = async move {
            // Without reserved timestamps the store may lack the geometry that a map needs.
            let result = match is_unreserved && may_clear_in_place {
                true => core.clear_in_place(keyspace, &logged).await,
                false => match core.store_map(next, &batch, &logged).await {
                    Err(error) if may_clear_in_place && error.kind() == ErrorKind::OutOfSpace => {
                        core.clear_in_place(keyspace, &logged).await
                    }
                    stored => stored,
                },
            };
            if let Ok(ticket) = result {
                commit.applied(ticket);
                if swap_with.is_none() {
                    core.note_clear();
                }
            }
            drop((commit, exclusive));
            result
        };
        let ticket = RunToEnd::new(self, change).await?;
        self.empty_retired_keyspaces().await;
        let ticket = self.complete(options.completion, ticket).await?;
        let sequence = (!is_unreserved).then(|| timestamp.sequence());
        Ok(Written { existed: None, sequence, ticket })
    }

    /// Writes the `batch` that stores a new map, and makes that map the current one.
    async fn store_map(
        &self,
        next: KeyspaceMap,
        batch: &WriteBatch,
        options: &WriteOptions,
    ) -> Result<CommitTicket> {
        let result = self.write_inner(batch, options).await;
        match &result {
            Ok(_) => self.keyspaces.replace(next),
            // A write that was refused for want of space has no effect.
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {}
            // The store may hold the new map although memory keeps the old one.
            Err(error) => self.poison(error),
        }
        result
    }

    /// Empties a keyspace without a new map, which a full device refuses. No view may be open.
    async fn clear_in_place(
        &self,
        keyspace: KeyspaceId,
        options: &WriteOptions,
    ) -> Result<CommitTicket> {
        let inner = self.physical(keyspace).inner_keyspace();
        Ok(self.inner.clear_keyspace(inner, options).await?.ticket)
    }
}

/// Versions taken for removal. Those that are not removed go back when this is dropped.
struct TakenVersions<'c> {
    core: &'c Core,
    versions: Vec<OldVersion>,
}

impl Drop for TakenVersions<'_> {
    fn drop(&mut self) {
        self.core.garbage.add_versions(self.versions.drain(..));
    }
}

/// A dead key taken for removal. It goes back if the removal fails or its future is dropped.
struct TakenDeadKey<'c> {
    core: &'c Core,
    dead: Option<DeadKey>,
}

impl TakenDeadKey<'_> {
    async fn remove(&mut self, options: &WriteOptions) -> Result<bool> {
        let Some(dead) = &self.dead else { return Ok(false) };
        let is_removed = self.core.remove_dead_key(dead, options).await?;
        self.core.garbage.removed(dead);
        self.dead = None;
        Ok(is_removed)
    }
}

impl Drop for TakenDeadKey<'_> {
    fn drop(&mut self) {
        if let Some(dead) = self.dead.take() {
            self.core.garbage.add_again(dead);
        }
    }
}

async fn apply(
    core: Arc<Core>,
    plan: Plan,
    commit: Commit,
    shared: SharedGuard,
    stripes: StripeGuard,
    options: WriteOptions,
) -> Result<CommitTicket> {
    let options = options.applied();
    let in_transit = core.garbage.announce(&plan.replaced, &plan.tombstones);
    let written = plan.write(&core, &options).await;
    if written.as_ref().is_err_and(had_no_effect) {
        plan.remove_copies(&core, &options).await;
    }
    let ticket = written?;
    commit.applied(ticket);
    core.garbage.add_versions(plan.replaced);
    plan.tombstones.into_iter().for_each(|dead| core.garbage.add_tombstone(dead));
    drop((in_transit, commit, stripes, shared));
    Ok(ticket)
}

impl Plan {
    async fn write(&self, core: &Core, options: &WriteOptions) -> Result<CommitTicket> {
        let mut ticket = CommitTicket::NONE;
        for batch in &self.copies {
            ticket = ticket.join(core.write_inner(batch, options).await?);
        }
        Ok(ticket.join(core.write_inner_edits(&self.batch, options).await?))
    }

    /// Removes the copies of a refused commit while its stripes are held. They cannot wait with the
    /// garbage: the next commit of the key makes the same copy, and later views may need that one.
    async fn remove_copies(&self, core: &Core, options: &WriteOptions) {
        for copy in self.copies.iter().flat_map(WriteBatch::iter) {
            if let BatchOp::Put { key, .. } = copy {
                // If this fails too, the next run removes the copy.
                let _ = core.inner.delete(HISTORY, key, options).await;
            }
        }
    }
}

/// Whether a failed write was certainly not applied.
fn had_no_effect(error: &Error) -> bool {
    use ErrorKind::{Busy, InvalidArgument, NotFound, OutOfSpace};
    matches!(error.kind(), Busy | InvalidArgument | NotFound | OutOfSpace)
}

#[cold]
pub(crate) fn conflict(operation: &'static str) -> Error {
    let message = "a concurrent write won; begin the transaction again";
    Error::new(ErrorKind::Conflict, operation, message)
}
