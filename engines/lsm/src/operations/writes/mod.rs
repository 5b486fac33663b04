//! The write operations of the engine API.
//!
//! A blind write goes straight to the log and the memtable. Other writes depend on what is stored:
//! updates, edits, and writes that report or count what they replace.
//!
//! | module | subject |
//! |---|---|
//! | `newest` | how such a write finds the newest version of a key |
//! | `modify`, `batch` | how it is committed, for one key and for many |
//! | `edits` | whether an edit is logged as an edit or as a value |

mod batch;
mod edits;
mod modify;
mod newest;

use std::cell::Cell;
use std::ops::Bound;

use ferrokit_engine::{
    BatchOp, CommitTicket, Durability, Entry, Error, ErrorKind, KeyRange, KeyspaceId, Op, Result,
    Sequence, UnixMillis, Update, WriteBatch, WriteOptions, Written,
};
use ferrokit_storage::SpaceEffect;

use self::batch::write_reading_first;
pub(crate) use self::edits::{edit, write_edits};
use self::modify::{LockedKey, read_modify_write};
use self::newest::Needs;
use crate::records::key::{PhysicalKeyspace, StoredRange};
use crate::records::partitions::{BINDINGS, UNBOUND};
use crate::records::range_deletes::{RANGE_DELETES_MAX, stored_bounds};
use crate::records::wal::LogChange;
use crate::tree::Tree;
use crate::tree::admission::{effect_of, room, room_for_range, room_now};
use crate::tree::recount::Recount;
use crate::tree::visible::ChangedKey;

/// The buffer for the new value of an update keeps at most this capacity between updates.
const NEW_VALUE_BYTES_KEPT: usize = 64 << 10;

thread_local! {
    /// The buffer for the new value of an update.
    static NEW_VALUE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The change of one key, and the length of its value afterwards.
#[derive(Clone, Copy)]
struct KeyChange<'a> {
    change: LogChange<'a>,
    len: Option<usize>,
}

impl<'a> KeyChange<'a> {
    fn of(tree: &Tree, op: BatchOp<'a>) -> Self {
        let expires = matches!(op, BatchOp::Put { expire_at: Some(_), .. });
        match change_of(op, if expires { tree.clock.now() } else { UnixMillis(0) }) {
            change @ LogChange::Put { value, .. } => Self { change, len: Some(value.len()) },
            change => Self { change, len: None },
        }
    }
}

fn blind_result((sequence, ticket): (Sequence, CommitTicket)) -> Written {
    Written { existed: None, sequence: Some(sequence), ticket }
}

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
    tree.logs_expiries()
}

/// A clear or a swap: applied as soon as it is admitted.
fn change_keyspaces<'a>(
    tree: &'a Tree,
    options: &WriteOptions,
    apply: impl Fn(&Tree) -> Result<Written> + Send + 'a,
) -> Op<'a, Written> {
    let options = *options;
    if let Some(Ok(())) = room_now(tree, SpaceEffect::Frees) {
        return written(tree, &options, apply(tree));
    }
    Op::pending(async move {
        room_for_range(tree).await?;
        written(tree, &options, apply(tree)).await
    })
}

#[inline]
fn when_admitted<'a>(
    tree: &'a Tree,
    effect: SpaceEffect,
    write: impl FnOnce() -> Op<'a, Written> + Send + 'a,
) -> Op<'a, Written> {
    match room_now(tree, effect) {
        Some(Ok(())) => write(),
        Some(Err(error)) => Op::err(error),
        None => Op::pending(async move {
            room(tree, effect).await?;
            write().await
        }),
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

/// Commits a blind write. `None` if it has to read first after all.
#[inline]
fn apply_blind<'a, 'c>(
    tree: &Tree,
    key: ChangedKey,
    changes: impl ExactSizeIterator<Item = LogChange<'c>> + Clone,
    options: &WriteOptions,
) -> Option<Op<'a, Written>> {
    let applied = tree.apply_blind(key, changes, options.durability).transpose()?;
    Some(written(tree, options, applied.map(blind_result)))
}

/// A put or a delete.
#[inline]
fn write_one<'a>(
    tree: &'a Tree,
    op: BatchOp<'a>,
    effect: SpaceEffect,
    options: WriteOptions,
) -> Op<'a, Written> {
    let reading_first = move || {
        read_modify_write(tree, op.keyspace(), op.key(), options, Needs::Existence, move |locked| {
            locked.commit(KeyChange::of(tree, op)).map(Some)
        })
    };
    if options.report_existed || must_read_first(tree) {
        return reading_first();
    }
    when_admitted(tree, effect, move || {
        if tree.may_hide_expiry(std::iter::once(op.keyspace())) {
            return reading_first();
        }
        let change = std::iter::once(KeyChange::of(tree, op).change);
        apply_blind(tree, ChangedKey::one(op.key()), change, &options).unwrap_or_else(reading_first)
    })
}

fn check_write(
    tree: &Tree,
    operation: &'static str,
    keyspace: KeyspaceId,
    key: &[u8],
    options: &WriteOptions,
) -> Result<()> {
    tree.core.check_open(operation)?;
    tree.capabilities.with_partitions().check_key(operation, keyspace, key)?;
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
    write_one(tree, BatchOp::Put { keyspace, key, value, expire_at }, SpaceEffect::Takes, *options)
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
    write_one(tree, BatchOp::Delete { keyspace, key }, SpaceEffect::Frees, *options)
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
    read_modify_write(tree, keyspace, key, options, Needs::Value, move |locked: LockedKey<'_>| {
        let mut value = NEW_VALUE.take();
        value.clear();
        let update = match locked.current() {
            Some(current) => current.found.lend_resident(|entry| change(Some(entry), &mut value)),
            None => change(None, &mut value),
        };
        let written = match update {
            Update::Keep => Ok(locked.keep()),
            Update::Delete => locked.commit(KeyChange::of(tree, BatchOp::Delete { keyspace, key })),
            Update::Put { expire_at } => {
                tree.capabilities.check_value("lsm.update", key, &value)?;
                let put = BatchOp::Put { keyspace, key, value: &value, expire_at };
                locked.commit(KeyChange::of(tree, put))
            }
        };
        if value.capacity() <= NEW_VALUE_BYTES_KEPT {
            NEW_VALUE.set(value);
        }
        written.map(Some)
    })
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
        .and_then(|()| tree.capabilities.with_partitions().check_batch("lsm.write", batch))
    {
        return Op::err(error);
    }
    if batch.is_empty() {
        return Op::ok(Written::default());
    }
    let options = *options;
    let reading_first = move || Op::pending(write_reading_first(tree, batch, Vec::new(), options));
    if must_read_first(tree) {
        return reading_first();
    }
    when_admitted(tree, effect_of(batch), move || {
        if tree.may_hide_expiry(batch.iter().map(|op| op.keyspace())) {
            return reading_first();
        }
        let now = tree.clock.now();
        let changes = batch.iter().map(|op| change_of(op, now));
        apply_blind(tree, ChangedKey::MANY, changes, &options).unwrap_or_else(reading_first)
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
        room_for_range(tree).await?;
        let change = LogChange::DeleteRange { keyspace, from: &from, to: to.as_deref() };
        loop {
            let ticket = tree.core.progress().ticket();
            match try_delete_range(tree, change, options.durability).transpose() {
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
) -> Result<Option<Written>> {
    let LogChange::DeleteRange { keyspace, from, to } = change else { return Ok(None) };
    let mut writer = tree.lock_writer();
    let view = tree.view.load_full();
    let count: usize = view.range_deletes().iter().map(|deletes| deletes.len()).sum();
    if count >= RANGE_DELETES_MAX {
        if !view.sealed.is_empty()
            && tree.flush_failure.get().is_none()
            && tree.core.poison().is_none()
        {
            return Ok(None);
        }
        tree.retry_compactions();
        return Err(Error::new(
            ErrorKind::Busy,
            "lsm.delete_range",
            format!("{count} range deletes have not been applied to the tables yet"),
        ));
    }
    let (start, end) = stored_bounds(view.keyspaces.physical(keyspace), from, to);
    let range = StoredRange { start: Bound::Included(start), end: Bound::Excluded(end) };
    let recount = Recount::begin_removal(tree, &writer, &view, vec![range])?;
    let applied = tree.apply(&mut writer, std::iter::once(change), durability);
    if applied.is_ok() {
        recount.end(tree)
    } else {
        recount.give_up(tree)
    }
    applied.map(blind_result).map(Some)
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
    change_keyspaces(tree, options, move |tree| {
        let mut writer = tree.lock_writer();
        let next = tree.view.load().keyspaces.next;
        let is_unused = tree.view.load().keyspaces.physical(keyspace) == UNBOUND;
        if next >= BINDINGS.0 {
            return Err(Error::new(
                ErrorKind::OutOfSpace,
                "lsm.clear_keyspace",
                "no unused physical keyspace is left",
            ));
        }
        let change = LogChange::Clear { keyspace, fresh: PhysicalKeyspace(next) };
        let applied = tree.apply(&mut writer, std::iter::once(change), durability)?;
        drop(writer);
        if !is_unused {
            // Whole tables may be garbage now.
            tree.retry_compactions();
        }
        Ok(blind_result(applied))
    })
}

pub(crate) fn swap_keyspaces<'a>(
    tree: &'a Tree,
    a: KeyspaceId,
    b: KeyspaceId,
    options: &WriteOptions,
) -> Op<'a, Written> {
    if let Err(error) = check_write(tree, "lsm.swap_keyspaces", a, &[], options)
        .and_then(|()| tree.capabilities.with_partitions().check_swap("lsm.swap_keyspaces", a, b))
    {
        return Op::err(error);
    }
    let durability = options.durability;
    change_keyspaces(tree, options, move |tree| {
        let swap = std::iter::once(LogChange::Swap { a, b });
        let mut writer = tree.lock_writer();
        let applied = tree.apply(&mut writer, swap, durability)?;
        if durability == Durability::Memory {
            // The swap is logged, but no ticket covers it.
            writer.last_volatile = writer.last_sequence;
        }
        Ok(blind_result(applied))
    })
}

#[cfg(test)]
mod tests;
