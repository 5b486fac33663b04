//! The write operations of the engine API.
//!
//! A blind write goes straight to the log and the memtable. Some writes depend on what is stored:
//! updates, and writes that report or count existence. They read the key under the write lock if a
//! memtable has it. A version in the tables was read before, outside the lock; it is still current
//! if [`View::table_epoch`] is the same. So writes to hot keys, which are in memtables, never
//! retry.

use std::cell::Cell;
use std::collections::HashMap;
use std::ops::Bound;
use std::sync::MutexGuard;

use ferrokit_engine::{
    BatchOp, Durability, Entry, Error, ErrorKind, KeyRange, KeyspaceId, Op, Result, Sequence,
    UnixMillis, Update, WriteBatch, WriteOptions, Written,
};
use ferrokit_storage::SpaceEffect;
use smallvec::SmallVec;

use crate::admission::{effect_of, room, room_now};
use crate::compaction;
use crate::counters::count;
use crate::expiry::has_expired;
use crate::key::{
    HashedKey, PhysicalKeyspace, StoredKey, StoredRange, split_stored_key, stored_key,
};
use crate::keyspace_len::Recount;
use crate::memtable::Kind;
use crate::range_deletes::{RANGE_DELETES_MAX, stored_bounds};
use crate::read::get::get_from_memtables;
use crate::read::{Fault, Found, HeldBlocks, get_from_tables};
use crate::tree::{Tree, WriterState};
use crate::view::View;
use crate::visible::ChangedKey;
use crate::wal::LogChange;

/// The buffer for the new value of an update keeps at most this capacity between updates.
const NEW_VALUE_BYTES_KEPT: usize = 64 << 10;

/// Completes a write that has taken effect.
fn written<'a>(tree: &Tree, options: &WriteOptions, result: Result<Written>) -> Op<'a, Written> {
    let written = match result {
        Ok(written) => written,
        Err(error) => return Op::err(error),
    };
    let ticket = written.ticket;
    tree.core.answer(options.completion, ticket, |ticket| Written { ticket, ..written })
}

/// Whether every write has to read what it replaces: to keep exact counts, or to report the expiry
/// of the old entry to a change feed.
fn must_read_first(tree: &Tree) -> bool {
    tree.config.exact_len || tree.core.has_feeds()
}

/// A blind write: applied as soon as it is admitted.
fn blind<'a>(
    tree: &'a Tree,
    options: &WriteOptions,
    effect: SpaceEffect,
    apply: impl Fn(&Tree) -> Result<Written> + Send + 'a,
) -> Op<'a, Written> {
    match room_now(tree, effect) {
        Some(Ok(())) => written(tree, options, apply(tree)),
        Some(Err(error)) => Op::err(error),
        None => {
            let options = *options;
            Op::pending(async move {
                room(tree, effect).await?;
                written(tree, &options, apply(tree)).await
            })
        }
    }
}

/// The change that an operation makes. Putting an entry that has already expired is a delete.
fn change_of(op: BatchOp<'_>, now: UnixMillis) -> LogChange<'_> {
    match op {
        BatchOp::Put { keyspace, key, expire_at, .. } if Entry::is_expired_at(expire_at, now) => {
            LogChange::Delete { keyspace, key }
        }
        op => LogChange::from(op),
    }
}

fn apply_blind<'c>(
    tree: &Tree,
    key: ChangedKey,
    changes: impl ExactSizeIterator<Item = LogChange<'c>> + Clone,
    durability: Durability,
) -> Result<Written> {
    let (sequence, ticket) = tree.apply_blind(key, changes, durability)?;
    Ok(Written { existed: None, sequence: Some(sequence), ticket })
}

fn check_write(
    tree: &Tree,
    operation: &'static str,
    keyspace: KeyspaceId,
    key: &[u8],
    options: &WriteOptions,
) -> Result<()> {
    tree.core.check_open(operation)?;
    tree.capabilities.check_key(operation, keyspace, key)?;
    tree.capabilities.check_durability(operation, options.durability)
}

pub(crate) fn put<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    key: &'a [u8],
    value: &'a [u8],
    expire_at: Option<UnixMillis>,
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = check_write(tree, "lsm.put", keyspace, key, options)
        .and_then(|()| tree.capabilities.check_value("lsm.put", key, value))
    {
        return Op::err(error);
    }
    if options.report_existed || must_read_first(tree) {
        let needs = Needs::Existence;
        return read_modify_write(
            tree,
            keyspace,
            key,
            options,
            needs,
            move |_, out: &mut Vec<u8>| {
                out.extend_from_slice(value);
                Update::Put { expire_at }
            },
        );
    }
    let durability = options.durability;
    blind(tree, options, SpaceEffect::Takes, move |tree| {
        let put = BatchOp::Put { keyspace, key, value, expire_at };
        let now = if expire_at.is_some() { tree.clock.now() } else { UnixMillis(0) };
        let change = change_of(put, now);
        apply_blind(tree, ChangedKey::one(key), std::iter::once(change), durability)
    })
}

pub(crate) fn delete<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    key: &'a [u8],
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = check_write(tree, "lsm.delete", keyspace, key, options) {
        return Op::err(error);
    }
    if options.report_existed || must_read_first(tree) {
        let needs = Needs::Existence;
        return read_modify_write(tree, keyspace, key, options, needs, |_, _: &mut Vec<u8>| {
            Update::Delete
        });
    }
    let durability = options.durability;
    blind(tree, options, SpaceEffect::Frees, move |tree| {
        let change = LogChange::Delete { keyspace, key };
        apply_blind(tree, ChangedKey::one(key), std::iter::once(change), durability)
    })
}

pub(crate) fn update<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    key: &'a [u8],
    options: &WriteOptions,
    change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
) -> Op<'a, Written> {
    if let Err(error) = check_write(tree, "lsm.update", keyspace, key, options) {
        return Op::err(error);
    }
    let options = WriteOptions { report_existed: true, ..*options };
    read_modify_write(tree, keyspace, key, &options, Needs::Value, change)
}

pub(crate) fn write<'a>(
    tree: &'a Tree,
    batch: &'a WriteBatch,
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = tree
        .core
        .check_open("lsm.write")
        .and_then(|()| tree.capabilities.check_durability("lsm.write", options.durability))
        .and_then(|()| tree.capabilities.check_batch("lsm.write", batch))
    {
        return Op::err(error);
    }
    if batch.is_empty() {
        return Op::ok(Written::default());
    }
    if must_read_first(tree) {
        return write_reading_first(tree, batch, options);
    }
    let durability = options.durability;
    blind(tree, options, effect_of(batch), move |tree| {
        let now = tree.clock.now();
        let changes = batch.iter().map(|op| change_of(op, now));
        apply_blind(tree, ChangedKey::MANY, changes, durability)
    })
}

pub(crate) fn delete_range<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    range: &'a KeyRange,
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = tree
        .core
        .check_open("lsm.delete_range")
        .and_then(|()| tree.capabilities.check_range("lsm.delete_range", keyspace, range))
        .and_then(|()| tree.capabilities.check_durability("lsm.delete_range", options.durability))
    {
        return Op::err(error);
    }
    let (from, to) = range.to_half_open();
    if range.is_empty() || to.as_ref().is_some_and(|to| *to <= from) {
        return Op::ok(Written::default());
    }
    let options = *options;
    Op::pending(async move {
        room(tree, SpaceEffect::Frees).await?;
        let change = LogChange::DeleteRange { keyspace, from: &from, to: to.as_deref() };
        loop {
            let ticket = tree.core.progress().ticket();
            match try_delete_range(tree, change, options.durability) {
                Some(result) => return written(tree, &options, result).await,
                // Flushes merge range deletes, so that there may be fewer.
                None => tree.core.progress().changed(ticket).await,
            }
        }
    })
}

/// Deletes a range. `None` if there are too many range deletes, and a flush may reduce their
/// number.
fn try_delete_range(
    tree: &Tree,
    change: LogChange<'_>,
    durability: Durability,
) -> Option<Result<Written>> {
    let LogChange::DeleteRange { keyspace, from, to } = change else { return None };
    let mut writer = tree.lock_writer();
    let view = tree.view.load_full();
    let count: usize = view.range_deletes().iter().map(|deletes| deletes.len()).sum();
    if count >= RANGE_DELETES_MAX {
        if !view.sealed.is_empty()
            && tree.flush_failure.get().is_none()
            && tree.core.poison().is_none()
        {
            return None;
        }
        compaction::wake(tree);
        return Some(Err(Error::new(
            ErrorKind::Busy,
            "lsm.delete_range",
            format!("{count} range deletes have not been applied to the tables yet"),
        )));
    }
    let (start, end) = stored_bounds(view.keyspaces.physical(keyspace), from, to);
    let range = StoredRange { start: Bound::Included(start), end: Bound::Excluded(end) };
    let recount = match Recount::begin_removal(tree, &writer, &view, vec![range]) {
        Ok(recount) => recount,
        Err(error) => return Some(Err(error)),
    };
    let applied = tree.apply(&mut writer, std::iter::once(change), durability);
    if applied.is_ok() {
        recount.end(tree)
    } else {
        recount.give_up(tree)
    }
    Some(applied.map(|(sequence, ticket)| Written {
        existed: None,
        sequence: Some(sequence),
        ticket,
    }))
}

pub(crate) fn clear_keyspace<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = check_write(tree, "lsm.clear_keyspace", keyspace, &[], options) {
        return Op::err(error);
    }
    let durability = options.durability;
    blind(tree, options, SpaceEffect::Frees, move |tree| {
        let mut writer = tree.lock_writer();
        let next = tree.view.load().keyspaces.next;
        if next == u32::MAX {
            return Err(Error::new(
                ErrorKind::OutOfSpace,
                "lsm.clear_keyspace",
                "no unused physical keyspace is left",
            ));
        }
        let change = LogChange::Clear { keyspace, fresh: PhysicalKeyspace(next) };
        let (sequence, ticket) = tree.apply(&mut writer, std::iter::once(change), durability)?;
        drop(writer);
        // Whole tables may be garbage now.
        compaction::wake(tree);
        Ok(Written { existed: None, sequence: Some(sequence), ticket })
    })
}

pub(crate) fn swap_keyspaces<'a>(
    tree: &'a Tree,
    a: KeyspaceId,
    b: KeyspaceId,
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = check_write(tree, "lsm.swap_keyspaces", a, &[], options)
        .and_then(|()| tree.capabilities.check_keyspace("lsm.swap_keyspaces", b))
    {
        return Op::err(error);
    }
    let durability = options.durability;
    blind(tree, options, SpaceEffect::Frees, move |tree| {
        let swap = std::iter::once(LogChange::Swap { a, b });
        let (sequence, ticket) = tree.apply(&mut tree.lock_writer(), swap, durability)?;
        Ok(Written { existed: None, sequence: Some(sequence), ticket })
    })
}

/// What the tables hold of a key. It is current as long as the view has the same `table_epoch`.
struct TableRead {
    table_epoch: u64,
    keyspace: PhysicalKeyspace,
    version: Option<OwnedVersion>,
}

struct OwnedVersion {
    kind: Kind,
    sequence: u64,
    expire_at: Option<UnixMillis>,
    value: Vec<u8>,
}

/// Whether a write needs the value that it replaces, or only has to know whether there is one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    Value,
    Existence,
}

impl OwnedVersion {
    fn of(found: Found<'_>, needs: Needs, held: &HeldBlocks) -> Result<Self, Fault> {
        let value = match needs {
            Needs::Value => found.value(held)?.to_vec(),
            Needs::Existence => Vec::new(),
        };
        let Found { kind, sequence, expire_at, .. } = found;
        Ok(Self { kind, sequence, expire_at, value })
    }

    fn as_found(&self) -> Found<'_> {
        Found::with_value(self.sequence, self.kind, self.expire_at, &self.value)
    }
}

fn try_read_tables(
    view: &View,
    keyspace: PhysicalKeyspace,
    stored: &HashedKey,
    needs: Needs,
    held: &HeldBlocks,
) -> Result<TableRead, Fault> {
    let version = get_from_tables(&view.table_set, stored, u64::MAX, held, |found| {
        OwnedVersion::of(found, needs, held)
    })?;
    Ok(TableRead { table_epoch: view.table_epoch, keyspace, version: version.transpose()? })
}

async fn read_tables(
    tree: &Tree,
    keyspace: KeyspaceId,
    key: &[u8],
    needs: Needs,
) -> Result<TableRead> {
    let view = tree.view.load_full();
    let physical = view.keyspaces.physical(keyspace);
    let stored = HashedKey::new(physical, key);
    let mut held = HeldBlocks::default();
    loop {
        match try_read_tables(&view, physical, &stored, needs, &held) {
            Ok(table_read) => return Ok(table_read),
            Err(Fault::Failed(error)) => return Err(error),
            Err(Fault::Missing(missing)) => held.fetch(&tree.cache, [missing]).await?,
        }
    }
}

fn read_modify_write<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    key: &'a [u8],
    options: &WriteOptions,
    needs: Needs,
    mut change: impl FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a,
) -> Op<'a, Written> {
    let options = *options;
    // Its effect is not known yet. If it turns out to be a put, the log refuses it on a full
    // device.
    let effect = SpaceEffect::Frees;
    match room_now(tree, effect) {
        Some(Ok(())) => {}
        Some(Err(error)) => return Op::err(error),
        None => {
            return Op::pending(async move {
                room(tree, effect).await?;
                modify_cold(tree, keyspace, key, &options, needs, change).await
            });
        }
    }
    match read_tables_now(tree, keyspace, key, needs) {
        // Normally all blocks are in memory, and no future is allocated.
        Ok(table_read) => {
            let result =
                try_modify(tree, keyspace, key, &options, table_read.as_ref(), &mut change);
            if let Some(result) = result {
                return written(tree, &options, result);
            }
        }
        Err(Fault::Failed(error)) => return Op::err(error),
        Err(Fault::Missing(_)) => count(&tree.counters.cold_reads),
    }
    Op::pending(async move { modify_cold(tree, keyspace, key, &options, needs, change).await })
}

/// Reads a key from the tables if no memtable has it. Runs without the write lock, so that no other
/// writer waits for its cache misses.
fn read_tables_now(
    tree: &Tree,
    keyspace: KeyspaceId,
    key: &[u8],
    needs: Needs,
) -> Result<Option<TableRead>, Fault> {
    let view = tree.view.load();
    let physical = view.keyspaces.physical(keyspace);
    let stored = HashedKey::new(physical, key);
    if view.memtables().any(|memtable| memtable.get(&stored, u64::MAX).is_some()) {
        return Ok(None);
    }
    try_read_tables(&view, physical, &stored, needs, &HeldBlocks::default()).map(Some)
}

async fn modify_cold(
    tree: &Tree,
    keyspace: KeyspaceId,
    key: &[u8],
    options: &WriteOptions,
    needs: Needs,
    mut change: impl FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send,
) -> Result<Written> {
    let mut table_read = read_tables(tree, keyspace, key, needs).await?;
    loop {
        let done = try_modify(tree, keyspace, key, options, Some(&table_read), &mut change);
        match done {
            Some(result) => return written(tree, options, result).await,
            // A flush may have moved the newest version into the tables: read them again.
            None => table_read = read_tables(tree, keyspace, key, needs).await?,
        }
    }
}

/// Reads the key, calls `change` and applies the result, all under the write lock. `None` if the
/// newest version is in the tables, and `table_read` is missing or out of date.
fn try_modify(
    tree: &Tree,
    keyspace: KeyspaceId,
    key: &[u8],
    options: &WriteOptions,
    table_read: Option<&TableRead>,
    change: &mut (impl FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send),
) -> Option<Result<Written>> {
    let writer = tree.lock_key(ChangedKey::one(key));
    let view = tree.view.load();
    let physical = view.keyspaces.physical(keyspace);
    let stored = HashedKey::new(physical, key);
    let newest = view.memtables().find_map(|memtable| memtable.get(&stored, u64::MAX));
    let found = match newest {
        Some(entry) => Some(Found::in_memtable(entry)),
        None => {
            let is_valid = |table_read: &&TableRead| {
                table_read.table_epoch == view.table_epoch && table_read.keyspace == physical
            };
            table_read.filter(is_valid)?.version.as_ref().map(OwnedVersion::as_found)
        }
    };
    Some(modify(tree, writer, &view, keyspace, key, &stored, options, found, change))
}

thread_local! {
    /// The buffer for the new value of an update.
    static NEW_VALUE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

#[expect(clippy::too_many_arguments, reason = "one call; a struct would only rename them")]
fn modify(
    tree: &Tree,
    writer: MutexGuard<'_, WriterState>,
    view: &View,
    keyspace: KeyspaceId,
    key: &[u8],
    stored: &HashedKey,
    options: &WriteOptions,
    found: Option<Found<'_>>,
    change: &mut (impl FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send),
) -> Result<Written> {
    let is_there = |found: &Found<'_>| {
        found.kind == Kind::Put && !view.is_range_deleted(&stored.key, found.sequence, u64::MAX)
    };
    let stored_put = found.filter(is_there);
    let is_expired = stored_put
        .is_some_and(|found| has_expired(tree, &tree.expiry.queued(), &stored.key, &found));
    let current = stored_put.filter(|_| !is_expired);
    // In memory: it is in a memtable, or was copied before.
    let value = current.map(|found| found.value_now()).transpose()?;
    let entry = current.zip(value.as_deref()).map(|(found, value)| Entry {
        value,
        expire_at: found.expire_at,
        sequence: Some(Sequence(found.sequence)),
    });
    let mut out = NEW_VALUE.take();
    out.clear();
    let update = match change(entry, &mut out) {
        // Putting an entry that has already expired is a delete.
        Update::Put { expire_at } if Entry::is_expired_at(expire_at, tree.clock.now()) => {
            Update::Delete
        }
        update => update,
    };
    // The update must not complete before the writes that it read are durable.
    let saw = tree.core.pending().ticket(stored.hash).join(view.keyspaces.ticket);
    let saw = saw.join(view.range_delete_ticket());
    let existed = options.report_existed.then_some(current.is_some());
    let expired = is_expired.then_some(LogChange::Expired { keyspace, key });
    let (changes, entries) = match update {
        Update::Keep => {
            if let (Some(change), Some(found)) = (expired, found) {
                remove_expired(tree, writer, change, (stored, found.sequence));
            }
            return Ok(Written { existed, sequence: None, ticket: saw });
        }
        Update::Put { expire_at } => {
            tree.capabilities.check_value("lsm.update", key, &out)?;
            let put = LogChange::Put { keyspace, key, value: &out, expire_at };
            ([expired, Some(put)], i64::from(stored_put.is_none()))
        }
        // There is nothing to delete, except an expired entry, which is removed as such.
        Update::Delete if current.is_none() => ([expired, None], -i64::from(is_expired)),
        Update::Delete => ([Some(LogChange::Delete { keyspace, key }), None], -1),
    };
    let changes: SmallVec<[LogChange<'_>; 2]> = changes.into_iter().flatten().collect();
    let applied = if changes.is_empty() {
        None
    } else {
        let count = (view.keyspaces.physical(keyspace), entries);
        let changes = changes.iter().copied();
        let key = ChangedKey::one(key);
        Some(tree.apply_update(writer, key, changes, options.durability, count)?)
    };
    drop(changes);
    if out.capacity() <= NEW_VALUE_BYTES_KEPT {
        NEW_VALUE.set(out);
    }
    Ok(Written {
        existed,
        sequence: applied.map(|(sequence, _)| sequence),
        ticket: applied.map_or(saw, |(_, ticket)| ticket.join(saw)),
    })
}

/// Removes an expired entry that an update read but did not replace. If that fails, the update
/// still succeeds, and the expiry job removes the entry.
fn remove_expired(
    tree: &Tree,
    writer: MutexGuard<'_, WriterState>,
    change: LogChange<'_>,
    (stored, sequence): (&HashedKey, u64),
) {
    let LogChange::Expired { key, .. } = change else { return };
    let Some((physical, _)) = split_stored_key(&stored.key) else { return };
    let (changes, durability) = (std::iter::once(change), Durability::Memory);
    match tree.apply_update(writer, ChangedKey::one(key), changes, durability, (physical, -1)) {
        Ok(_) => count(&tree.counters.expired_keys),
        Err(_) => tree.expiry.add(tree, (stored.key.clone(), sequence)),
    }
}

/// What is stored under a key that a batch writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Nothing,
    Entry,
    ExpiredEntry,
}

impl Stored {
    fn of(tree: &Tree, view: &View, key: &[u8], found: Found<'_>) -> Self {
        match found.kind {
            Kind::Delete => Self::Nothing,
            Kind::Put if view.is_range_deleted(key, found.sequence, u64::MAX) => Self::Nothing,
            Kind::Put if has_expired(tree, &tree.expiry.queued(), key, &found) => {
                Self::ExpiredEntry
            }
            Kind::Put => Self::Entry,
        }
    }
}

/// A batch that reads every key before it replaces it.
fn write_reading_first<'a>(
    tree: &'a Tree,
    batch: &'a WriteBatch,
    options: &WriteOptions,
) -> Op<'a, Written> {
    let options = *options;
    Op::pending(async move {
        room(tree, effect_of(batch)).await?;
        let mut table_reads: HashMap<StoredKey, TableRead> = HashMap::new();
        loop {
            let unknown = match try_write_reading_first(tree, batch, &options, &table_reads) {
                Ok(result) => return written(tree, &options, result).await,
                Err(unknown) => unknown,
            };
            for op in unknown {
                let table_read =
                    read_tables(tree, op.keyspace(), op.key(), Needs::Existence).await?;
                table_reads.insert(stored_key(table_read.keyspace, op.key()), table_read);
            }
        }
    })
}

/// Applies the batch, or returns the operations whose keys have to be read from the tables first.
fn try_write_reading_first<'b>(
    tree: &Tree,
    batch: &'b WriteBatch,
    options: &WriteOptions,
    table_reads: &HashMap<StoredKey, TableRead>,
) -> std::result::Result<Result<Written>, Vec<BatchOp<'b>>> {
    let mut writer = tree.lock_writer();
    let view = tree.view.load_full();
    let key_of = |op: &BatchOp<'_>| stored_key(view.keyspaces.physical(op.keyspace()), op.key());
    let mut stored: HashMap<StoredKey, Stored> = HashMap::new();
    let mut unknown = Vec::new();
    for op in batch.iter() {
        let key = key_of(&op);
        let hashed = HashedKey::from(key.clone());
        let in_memtables = get_from_memtables(view.memtables(), &hashed, u64::MAX, |found| {
            Stored::of(tree, &view, &key, found)
        });
        let table_read = || {
            let table_read = table_reads
                .get(&key)
                .filter(|table_read| table_read.table_epoch == view.table_epoch)?;
            let version = table_read.version.as_ref();
            let of = |version: &OwnedVersion| Stored::of(tree, &view, &key, version.as_found());
            Some(version.map_or(Stored::Nothing, of))
        };
        match in_memtables.or_else(table_read) {
            Some(found) => {
                stored.insert(key, found);
            }
            None => unknown.push(op),
        }
    }
    if !unknown.is_empty() {
        return Err(unknown);
    }
    // Expired entries are removed by a record of their own. Otherwise a batch of the greatest size
    // could exceed the longest log record. Readers cannot tell this removal from the expiry itself.
    let mut expired: Vec<LogChange<'_>> = Vec::new();
    for op in batch.iter() {
        let found = stored.entry(key_of(&op)).or_insert(Stored::Nothing);
        if *found == Stored::ExpiredEntry {
            expired.push(LogChange::Expired { keyspace: op.keyspace(), key: op.key() });
            *found = Stored::Nothing;
        }
    }
    if !expired.is_empty() {
        if let Err(error) = tree.apply(&mut writer, expired.iter().copied(), options.durability) {
            return Ok(Err(error));
        }
        for change in &expired {
            if let LogChange::Expired { keyspace, .. } = change {
                writer.count(view.keyspaces.physical(*keyspace), -1);
            }
        }
    }
    let now = tree.clock.now();
    let mut counts: Vec<(PhysicalKeyspace, i64)> = Vec::with_capacity(batch.len());
    for op in batch.iter() {
        let found = stored.entry(key_of(&op)).or_insert(Stored::Nothing);
        let is_put = matches!(change_of(op, now), LogChange::Put { .. });
        let change = i64::from(is_put) - i64::from(*found != Stored::Nothing);
        counts.push((view.keyspaces.physical(op.keyspace()), change));
        *found = if is_put { Stored::Entry } else { Stored::Nothing };
    }
    let changes = batch.iter().map(|op| change_of(op, now));
    let applied = tree.apply(&mut writer, changes, options.durability);
    Ok(applied.map(|(sequence, ticket)| {
        for (keyspace, change) in counts {
            writer.count(keyspace, change);
        }
        Written { existed: None, sequence: Some(sequence), ticket }
    }))
}

#[cfg(test)]
mod tests;
