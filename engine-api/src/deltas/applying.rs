//! [`apply`]: writes the deltas of one engine to another.

use std::collections::HashMap;
use std::ops::Bound;

use super::Delta;
use crate::changes::Change;
use crate::edit::Edit;
use crate::edit_batch::{EditBatch, KeyEdit};
use crate::engine::KvEngine;
use crate::entry::{KeyspaceId, UnixMillis, Update};
use crate::error::{Error, Result};
use crate::ext::KvEngineExt;
use crate::options::{CommitTicket, WriteOptions};
use crate::ordered::KeyRange;
use crate::parts::Parts;

const OPERATION: &str = "apply";

/// Writes deltas in their order. Consecutive deltas of single keys are one atomic write, even if
/// they come from many batches. Nothing else may write to their keys meanwhile.
///
/// An edit needs its key. So the engine's [clock](crate::Clock::now) must stand before the expiry
/// that the key had then; the feed itself says when a key has expired.
///
/// # Errors
/// `NotFound` if an edited key is absent; `InvalidArgument` for a write beyond the engine's largest
/// batch. Nothing of that write has taken effect then. The engine's other errors.
pub async fn apply(
    engine: &dyn KvEngine,
    deltas: &[Delta<'_>],
    options: &WriteOptions,
) -> Result<CommitTicket> {
    let mut ticket = CommitTicket::NONE;
    for run in deltas.chunk_by(|a, b| a.key().is_some() && b.key().is_some()) {
        ticket = ticket.join(match run {
            [only] => apply_one(engine, only, options).await?,
            _ => apply_together(engine, run, options).await?,
        });
    }
    Ok(ticket)
}

async fn apply_one(
    engine: &dyn KvEngine,
    delta: &Delta<'_>,
    options: &WriteOptions,
) -> Result<CommitTicket> {
    let change = match *delta {
        Delta::Change(change) => change,
        Delta::Edit(edit) => return apply_edit(engine, edit, options).await,
    };
    let written = match change {
        Change::Put { keyspace, key, value, expire_at } => {
            engine.put(keyspace, key, value, expire_at, options).await
        }
        Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
            engine.delete(keyspace, key, options).await
        }
        Change::Clear { keyspace } => engine.clear_keyspace(keyspace, options).await,
        Change::Swap { a, b } => engine.swap_keyspaces(a, b, options).await,
        Change::DeleteRange { keyspace, from, to } => {
            let lacks_ranges = || Error::unsupported(OPERATION, "the engine deletes no ranges");
            let end = to.map_or(Bound::Unbounded, |to| Bound::Excluded(to.to_vec()));
            let range = KeyRange { start: Bound::Included(from.to_vec()), end };
            engine.as_bulk().ok_or_else(lacks_ranges)?.delete_range(keyspace, &range, options).await
        }
    };
    Ok(written?.ticket)
}

async fn apply_edit(
    engine: &dyn KvEngine,
    edit: KeyEdit<'_>,
    options: &WriteOptions,
) -> Result<CommitTicket> {
    let mut if_present = |current: Option<Parts<'_>>, out: &mut Edit| {
        out.extend(edit.splices);
        current.map_or(Update::Keep, |_| Update::Put { expire_at: edit.expire_at })
    };
    let written = engine.edit(edit.keyspace, edit.key, &[], options, &mut if_present).await?;
    if written.existed == Some(false) { Err(edit.absent()) } else { Ok(written.ticket) }
}

/// What several deltas make of one key.
enum Outcome {
    Edited(Edit, Option<UnixMillis>),
    Put(Vec<u8>, Option<UnixMillis>),
    Deleted,
}

async fn apply_together(
    engine: &dyn KvEngine,
    deltas: &[Delta<'_>],
    options: &WriteOptions,
) -> Result<CommitTicket> {
    // An edited key may occur only once in a batch.
    let mut edited: HashMap<(KeyspaceId, &[u8]), Option<Outcome>> = HashMap::new();
    let edits = deltas.iter().filter(|delta| matches!(delta, Delta::Edit(_)));
    edited.extend(edits.filter_map(Delta::key).map(|name| (name, None)));
    let mut batch = EditBatch::new();
    for delta in deltas {
        let Some((keyspace, key)) = delta.key() else { continue };
        match (edited.get_mut(&(keyspace, key)), *delta) {
            (Some(outcome), _) => *outcome = Some(follow(engine, outcome.take(), delta).await?),
            (None, Delta::Change(Change::Put { value, expire_at, .. })) => {
                batch.writes.put(keyspace, key, value, expire_at);
            }
            (None, _) => _ = batch.writes.delete(keyspace, key),
        }
    }
    // In the order of the deltas, so that equal input gives an equal log.
    for (keyspace, key) in deltas.iter().filter_map(Delta::key) {
        match edited.get_mut(&(keyspace, key)).and_then(Option::take) {
            Some(Outcome::Edited(edit, at)) => _ = batch.edit(keyspace, key, edit.splices(), at),
            Some(Outcome::Put(value, at)) => _ = batch.writes.put(keyspace, key, &value, at),
            Some(Outcome::Deleted) => _ = batch.writes.delete(keyspace, key),
            None => {}
        }
    }
    let written = match engine.as_edit_batches().filter(|_| batch.edits().len() > 0) {
        Some(batches) => batches.write_edits(&batch, options).await,
        None => engine.write(&batch.writes, options).await,
    };
    Ok(written?.ticket)
}

/// Returns the outcome after one more delta of its key.
async fn follow(
    engine: &dyn KvEngine,
    before: Option<Outcome>,
    delta: &Delta<'_>,
) -> Result<Outcome> {
    let edit = match *delta {
        Delta::Edit(edit) => edit,
        Delta::Change(Change::Put { value, expire_at, .. }) => {
            return Ok(Outcome::Put(value.to_vec(), expire_at));
        }
        Delta::Change(_) => return Ok(Outcome::Deleted),
    };
    let mut value = match before {
        Some(Outcome::Deleted) => return Err(edit.absent()),
        Some(Outcome::Put(value, _)) => value,
        Some(Outcome::Edited(mut earlier, _)) => {
            earlier.extend(edit.splices);
            return Ok(Outcome::Edited(earlier, edit.expire_at));
        }
        None if engine.as_edit_batches().is_some() => {
            return Ok(Outcome::Edited(edit.splices.into(), edit.expire_at));
        }
        None => engine.get(edit.keyspace, edit.key).await?.ok_or_else(|| edit.absent())?,
    };
    engine.capabilities().check_edit(OPERATION, edit.key, edit.splices, value.len())?;
    edit.splices.apply(&mut value);
    Ok(Outcome::Put(value, edit.expire_at))
}
