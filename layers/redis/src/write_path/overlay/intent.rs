//! [`Intent`]: the swaps of keyspaces that complete a commit, also after a crash.
//!
//! No batch can hold a swap. So the batch writes each database at its [place](super::places), and
//! stores the swaps that must follow. That batch is the commit. The spares are cleared after the last
//! swap, and the record is deleted last. Recovery yields a prefix of these steps.
//!
//! A swap must not happen twice. So the batch that makes a swap the current one also puts a *marker*
//! into its first keyspace. The swap has happened if the marker is no longer there.
//!
//! ```text
//! record = format (1) | index of the current swap (1) | (keyspace (1) | keyspace (1))+
//! ```

use std::future::poll_fn;
use std::pin::Pin;

use ferrokit_engine::{
    CommitTicket, EditBatch, Error, ErrorKind, KeyspaceId, KvEngine, KvEngineExt, ReadOptions,
    Result, WriteBatch, WriteOptions, block_on, shrinking,
};

use super::Overlay;
use crate::layout::keyspaces::{DATABASES, METADATA, REPLICATION, SPARES, locate};
use crate::store::Store;
use crate::write_path::exchange::EXCHANGE_KEY;
use crate::write_path::write::Write;

pub(crate) const INTENT_KEY: &[u8] = b"intent";
const FORMAT: u8 = 0;
/// Its random end keeps it apart from the keys of users.
pub(crate) const MARKER: &[u8] =
    b"\xffferrokit-swap-\x9c\x41\xe7\x0b\x5a\xd3\x86\x2f\xb8\x74\x1d\xc6\x63\xfa\x08\x95";

struct Intent {
    swaps: Vec<(KeyspaceId, KeyspaceId)>,
    current: usize,
}

/// Whether the swap that an intent names as the current one has happened.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CurrentSwap {
    Due,
    Done,
}

impl Store {
    /// Completes a commit with [deferred](Overlay::defer_database_changes) changes of databases, or
    /// an [exchange](Self::exchange), if a crash has interrupted one. Call it after opening,
    /// before any other use of the store.
    ///
    /// # Errors
    /// The engine's errors, also if there is such a commit and the engine is read-only.
    pub async fn finish_interrupted_commit(&self) -> Result<()> {
        let engine = &**self.engine();
        if engine.capabilities().max_keyspaces < SPARES.end {
            return Ok(());
        }
        self.finish_exchange().await.map_err(unfinished)?;
        let Some(record) = engine.get(METADATA, INTENT_KEY).await? else { return Ok(()) };
        let intent = Intent::decode(&record)?;
        let is_due = has_marker(engine, intent.swaps[intent.current].0).await?;
        let current_swap = if is_due { CurrentSwap::Due } else { CurrentSwap::Done };
        let strongest = engine.capabilities().strongest_durability;
        let options = WriteOptions::with_durability(strongest).applied();
        let ticket = shrinking(true, intent.complete(self, current_swap, &options)).await;
        self.committed(ticket.map_err(unfinished)?).await
    }

    /// Whether an entry of the engine is the record of such a commit, in any tenant. A copy of the
    /// store that has it gets the swaps and flushes too.
    pub fn is_intent(keyspace: KeyspaceId, key: &[u8]) -> bool {
        matches!((locate(keyspace).1, key), (METADATA, INTENT_KEY) | (REPLICATION, EXCHANGE_KEY))
    }

    /// Whether [`finish_interrupted_commit`](Self::finish_interrupted_commit) has work to do.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn has_unfinished_commit(&self) -> Result<bool> {
        if self.has_unfinished_exchange().await? {
            return Ok(true);
        }
        Ok(self.has_keyspace(METADATA) && self.engine().contains(METADATA, INTENT_KEY).await?)
    }
}

impl Overlay {
    /// Writes the batch of a commit that has moved databases, and swaps them.
    pub(super) async fn write_and_swap(
        &self,
        store: &Store,
        mut batch: EditBatch,
        options: &WriteOptions,
    ) -> Result<CommitTicket> {
        let options = &store.logged(options);
        let shrinks = self.shrinks() || self.stored().next().is_none();
        let intent = Intent { swaps: self.places.swaps(), current: 0 };
        intent.add_to(&mut batch.writes);
        let _only_one = store.open_commit().lock().await;
        self.touch_watched(store).await?;
        let _under_way = store.stripes().write_all();
        let _swapping = store.swap_seqlock().begin_commit();
        let commit = async {
            let write = async { store.commit(Write::EditBatch(&batch), options).await };
            shrinking(shrinks, write).await?;
            let completed =
                shrinking(true, intent.complete(store, CurrentSwap::Due, options)).await;
            if completed.is_err() {
                // The next opening would swap later writes along. The first error says more.
                _ = store.whole_engine().close().await;
            }
            completed.map_err(unfinished)
        };
        let mut commit = RunsToEnd(Some(Box::pin(commit)));
        poll_fn(|cx| {
            // The future is moved out, so that the drop does not resume one that has panicked.
            let mut running = commit.0.take().expect("a commit is not polled after its end");
            let polled = running.as_mut().poll(cx);
            commit.0 = polled.is_pending().then_some(running);
            polled
        })
        .await
    }

    /// Marks the watched keys as changed that are written, or exist in a moved database before or
    /// after the commit.
    async fn touch_watched(&self, store: &Store) -> Result<()> {
        for (database, place) in self.places.moved() {
            for key in store.stripes().watched_keys(database) {
                if has(&**store.engine(), database, &key).await?
                    || has(&**store.engine(), place, &key).await?
                {
                    store.stripes().touch(database, &key);
                }
            }
        }
        for name in self.written().map(|entry| &entry.name) {
            if let Some(database) = self.places.database_at(name.keyspace) {
                store.stripes().touch(database, &name.key);
            }
        }
        Ok(())
    }
}

impl Intent {
    fn decode(record: &[u8]) -> Result<Self> {
        let damaged =
            || Error::new(ErrorKind::Corruption, "open", "the record of a commit is damaged");
        let (&[format, current], pairs) = record.split_first_chunk().ok_or_else(damaged)?;
        if format != FORMAT {
            let why = "a newer version has to finish the last commit";
            return Err(Error::new(ErrorKind::VersionTooNew, "open", why));
        }
        let is_known = |byte: &u8| u32::from(*byte) < DATABASES || SPARES.contains(&(*byte).into());
        let (chunks, []) = pairs.as_chunks() else { return Err(damaged()) };
        if usize::from(current) >= chunks.len() || !pairs.iter().all(is_known) {
            return Err(damaged());
        }
        let swaps = chunks.iter().map(|&[a, b]| (KeyspaceId(a.into()), KeyspaceId(b.into())));
        Ok(Self { swaps: swaps.collect(), current: current.into() })
    }

    /// Adds the record, and the marker of the current swap.
    fn add_to(&self, batch: &mut WriteBatch) {
        let mut record = vec![FORMAT, self.current as u8];
        record.extend(self.swaps.iter().flat_map(|(a, b)| [a.0 as u8, b.0 as u8]));
        batch.put(METADATA, INTENT_KEY, &record, None);
        batch.put(self.swaps[self.current].0, MARKER, &[], None);
    }

    /// Runs the remaining steps.
    async fn complete(
        mut self,
        store: &Store,
        current_swap: CurrentSwap,
        options: &WriteOptions,
    ) -> Result<CommitTicket> {
        let (first, mut marked) = self.swaps[self.current];
        if current_swap == CurrentSwap::Due {
            store.commit(Write::Swap(first, marked), options).await?;
        }
        while let Some(&(a, b)) = self.swaps.get(self.current + 1) {
            self.current += 1;
            let mut batch = WriteBatch::new();
            if marked != a {
                batch.delete(marked, MARKER);
            }
            self.add_to(&mut batch);
            store.commit(Write::Batch(&batch), options).await?;
            store.commit(Write::Swap(a, b), options).await?;
            marked = b;
        }
        // An engine may otherwise count the marker as removed twice, after a crash.
        store.commit(Write::delete(marked, MARKER), &options.reporting_existed()).await?;
        for spare in SPARES.map(KeyspaceId) {
            if self.swaps.iter().any(|(_, place)| *place == spare) {
                store.commit(Write::Clear(spare), options).await?;
            }
        }
        Ok(store.commit(Write::delete(METADATA, INTENT_KEY), options).await?.ticket)
    }
}

/// A future that its drop finishes, because no other writer may come between its steps.
struct RunsToEnd<F: Future>(Option<Pin<Box<F>>>);

impl<F: Future> Drop for RunsToEnd<F> {
    fn drop(&mut self) {
        if let Some(running) = self.0.take() {
            block_on(running);
        }
    }
}

async fn has_marker(engine: &dyn KvEngine, keyspace: KeyspaceId) -> Result<bool> {
    has(engine, keyspace, MARKER).await
}

async fn has(engine: &dyn KvEngine, keyspace: KeyspaceId, key: &[u8]) -> Result<bool> {
    if key.len() > engine.capabilities().max_key_bytes {
        return Ok(false);
    }
    let seen =
        engine.get_parts_with(keyspace, key, &[], &ReadOptions::APPLIED, &mut |_| {}).await?;
    Ok(seen.found > 0)
}

#[cold]
fn unfinished(cause: Error) -> Error {
    let why = "a transaction that swaps or flushes databases is unfinished; open the store again, \
               for writing, to finish it";
    Error::new(cause.kind(), "commit", why).with_source(cause)
}
