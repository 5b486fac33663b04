//! Joins the commits that a link has brought, many of them in one transaction.

use ferrokit_engine::CommitTicket;
use ferrokit_redis::{Refusal, Result, Store};
use foldhash::HashMap;
use smallvec::SmallVec;

use super::oversized::may_need_steps;
use super::{Keys, Locked, Shown};
use crate::crdt::{EncodedDelta, Kind};
use crate::shadows;

/// A transaction takes no further commit beyond this, because clients wait for its keys.
const JOINED_BYTES_MAX: usize = 8 << 10;
const PREFETCHED_KEYS: usize = 16;

/// The outcome of [`Keys::apply`].
#[derive(Debug, Default)]
pub struct Applied {
    /// Completes when the joins are durable.
    pub ticket: CommitTicket,
    /// A patch of a string has lacked its predecessor. Unless it was sent during a merge, the sender
    /// must merge, and its marks do not count until then.
    pub needs_merge: bool,
}

impl Keys {
    /// Joins encoded commits, each of them whole. Deltas of keys that are not shared are skipped.
    pub async fn apply(&self, store: &Store, mut commits: &[&[u8]]) -> Result<Applied> {
        let mut applied = Applied::default();
        let mut count = count_to_join(commits);
        while count > 0 {
            let deltas = deltas_by_key(store, &commits[..count])?;
            match Box::pin(self.join_at_once(store, &deltas, &mut applied)).await {
                Err(refusal) if may_need_steps(&refusal) && count > 1 => {
                    count /= 2;
                    continue;
                }
                Err(refusal) if may_need_steps(&refusal) => {
                    Box::pin(self.join_oversized(store, &deltas, &mut applied)).await?;
                }
                joined => joined?,
            }
            commits = &commits[count..];
            count = count_to_join(commits);
        }
        Ok(applied)
    }

    /// The deltas of each key are adjacent.
    pub(super) async fn join_at_once(
        &self,
        store: &Store,
        deltas: &[EncodedDelta<'_>],
        applied: &mut Applied,
    ) -> Result<()> {
        let by_key: Vec<_> = deltas.chunk_by(have_one_key).collect();
        let names: Vec<_> = by_key.iter().map(|it| (it[0].database, it[0].key)).collect();
        let mut locked = self.lock(store, &names).await;
        // Such a store has skipped all deltas, which must not count as received.
        if !store.has_shared_keys() {
            return Err(Refusal::text("READONLY the store is not a primary of its region"));
        }
        for some in by_key.chunks(PREFETCHED_KEYS) {
            prefetch(store, some);
            for of_key in some {
                if !locked.join_overwrites(of_key).await? {
                    join_key(&mut locked, of_key, applied).await?;
                }
            }
        }
        applied.ticket = applied.ticket.join(locked.commit().await?);
        Ok(())
    }
}

async fn join_key(
    locked: &mut Locked<'_>,
    deltas: &[EncodedDelta<'_>],
    applied: &mut Applied,
) -> Result<()> {
    let mut open = locked.open_shadow(deltas[0].database, deltas[0].key).await?;
    match open.status.kind {
        // A counter without a deadline is still there.
        Some(kind @ Kind::String) if open.status.has_runs && open.head.deadline().is_none() => {
            open.shown = Some(Shown { kind, deadline: None });
            open.has_bases = true;
        }
        _ => open.look_at_value().await?,
    }

    for delta in deltas {
        applied.needs_merge |= !open.receive(&mut delta.decode()?).await?;
    }
    if open.is_changed {
        open.finish().await?;
    }
    open.db.maintain_transaction().await
}

fn count_to_join(commits: &[&[u8]]) -> usize {
    let mut bytes = 0;
    let last = commits.iter().position(|commit| {
        bytes += commit.len();
        bytes >= JOINED_BYTES_MAX
    });
    last.map_or(commits.len(), |last| last + 1)
}

/// The deltas of one key keep their order.
fn deltas_by_key<'c>(store: &Store, commits: &[&'c [u8]]) -> Result<Vec<EncodedDelta<'c>>> {
    let all = commits.iter().flat_map(|commit| EncodedDelta::split(commit));
    let mut deltas = all.collect::<Result<Vec<_>>>()?;
    deltas.retain(|delta| store.shares(delta.database, delta.key));
    // By the first delta of each key, most are in order already.
    let mut firsts = HashMap::with_capacity_and_hasher(deltas.len(), Default::default());
    let mut order = Vec::with_capacity(deltas.len());
    for (index, delta) in deltas.iter().enumerate() {
        order.push((*firsts.entry((delta.database, delta.key)).or_insert(index), index));
    }
    order.sort_by_key(|(first, _)| *first);
    Ok(order.into_iter().map(|(_, index)| deltas[index]).collect())
}

fn have_one_key(first: &EncodedDelta<'_>, second: &EncodedDelta<'_>) -> bool {
    first.database == second.database && first.key == second.key
}

fn prefetch(store: &Store, by_key: &[&[EncodedDelta<'_>]]) {
    shadows::prefetch(store, by_key.iter().map(|it| (it[0].database, it[0].key)));
    let keys: SmallVec<[_; PREFETCHED_KEYS]> = by_key.iter().map(|it| it[0].key).collect();
    let database = by_key[0][0].database;
    store.prefetch(database, &keys);
    store.engine().prefetch(database, &keys);
}
