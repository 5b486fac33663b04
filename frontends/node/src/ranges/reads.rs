//! The leader's reads. Those that arrive together share one read index.
//!
//! A read also waits for the batch that is under way, whose timestamps may be below its own, and for
//! the locks that are on its keys by then. Later batches and locks get greater timestamps.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::encode;
use ferrokit_engine::{Direction, KvRead, ScanLimits};
use ferrokit_proto::v1::Reason;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64;

use super::data;
use super::leader::{Leader, View};
use super::locks::Locks;
use super::part::Keys;
use super::span::successor;
use super::window::Window;
use super::wire::failure::Kind;
use super::wire::request::Call;
use super::wire::{Change, Failure, Outcome, RangeState, Request, Response, Scan, Span};
use crate::lock;
use crate::store::Store;

/// How long a watch waits here. Then it asks again, which finds a leader that is cut off.
pub(super) const WATCH_TIME: Duration = Duration::from_secs(5);
/// How long a read waits here for a lock. Then its proxy tries again.
const LOCK_TIME: Duration = Duration::from_secs(2);

/// Tells the values of a watched key apart. It is never 0.
pub(super) fn digest(value: Option<&Bytes>) -> u64 {
    value.map_or(1, |value| xxh3_64(value) | 2)
}

/// Forgets a key when its last watcher goes.
struct Watcher<'a>(&'a Mutex<View>, &'a Bytes, watch::Receiver<()>);

impl Leader {
    pub(super) async fn confirm_reads(
        &self,
        mut reads: mpsc::UnboundedReceiver<oneshot::Sender<u64>>,
    ) -> Outcome<Infallible> {
        let mut ended = self.ended.subscribe();
        let mut waiting = Vec::new();
        loop {
            reads.recv_many(&mut waiting, usize::MAX).await;
            let batch = self.begun.load(Ordering::SeqCst);
            let confirmation = self.leadership.confirm();
            #[cfg(test)]
            let confirmation = super::simulation::planted::at_read_index(confirmation);
            if confirmation.await.is_ok() {
                _ = ended.wait_for(|ended| *ended >= batch).await;
                waiting.drain(..).for_each(|read| _ = read.send(batch));
            }
            waiting.clear();
        }
    }

    /// Only a get's future is inline, as each call pays for copies of the largest.
    pub(super) async fn read(&self, request: &Request) -> Outcome {
        match &request.call {
            Some(Call::Get(at)) => {
                self.load.note(&request.key);
                let value = self.get(&request.key, if *at == 0 { u64::MAX } else { *at }).await?;
                Ok(Response { value, ..Response::default() })
            }
            Some(Call::Scan(scan)) => {
                self.load.note(&request.key);
                Box::pin(self.scan(scan)).await
            }
            Some(Call::Watch(known)) => Box::pin(self.watch(&request.key, *known)).await,
            Some(Call::OpenView(scan)) => Box::pin(self.open_view(scan)).await,
            Some(Call::ReadJournal(read)) => Box::pin(self.read_journal(&request.key, read)).await,
            Some(Call::Describe(_)) => {
                self.pass_read_index().await?;
                let range = self.state();
                if !range.span().contains(&request.key) {
                    return Err(Failure::moved(&range));
                }
                let members = encode(&self.leadership.members());
                Ok(Response { range: Some(Box::new(range)), members, ..Response::default() })
            }
            _ => Err(Failure::refused(
                Reason::Unsupported,
                "the range's leader is of an older version",
            )),
        }
    }

    /// Returns the last batch that the read must see.
    pub(super) async fn pass_read_index(&self) -> Outcome<u64> {
        let (read, batch) = oneshot::channel();
        _ = self.reads.send(read);
        batch.await.map_err(|_| Failure::no_leader())
    }

    pub(super) async fn await_locks(&self, keys: &Keys<'_>, batch: u64) -> Outcome<()> {
        let mut ended = self.ended.subscribe();
        let is_free = |_: &u64| !lock(&self.view).locks.hold_up_read(keys, batch);
        tokio::select! {
            biased;
            free = timeout(LOCK_TIME, async { ended.wait_for(is_free).await.map(drop) }) => {
                free.map(drop).map_err(|_| Failure::new(Kind::Yielded, "an undecided transaction holds the key"))
            }
            () = self.retired() => Err(Failure::no_leader()),
        }
    }

    async fn get(&self, key: &Bytes, at: u64) -> Outcome<Option<Bytes>> {
        let batch = self.pass_read_index().await?;
        let store = &self.context.store;
        loop {
            let found = {
                let view = lock(&self.view);
                view.state.check(view.state.span().contains(key))?;
                if view.locks.hold_up_read(&Keys::One(key), batch) {
                    None
                } else if let Some(value) = view.window.get(key, at)? {
                    return Ok(value);
                } else {
                    Some((base(&view.window, at)?, view.changes))
                }
            };
            let Some((base, changes)) = found else {
                Box::pin(self.await_locks(&Keys::One(key), batch)).await?;
                continue;
            };
            let value =
                store.report(data::get(base.as_deref().unwrap_or(&*store.engine), key).await)?;
            if base.is_some() || self.is_unchanged(changes)? {
                return Ok(value);
            }
        }
    }

    async fn scan(&self, scan: &Scan) -> Outcome {
        let batch = self.pass_read_index().await?;
        loop {
            let (span, changes) = {
                let view = lock(&self.view);
                let span = scan.span().within(view.state.span());
                let has_first_key = if scan.is_reverse {
                    span.end == scan.span().end
                } else {
                    span.start == scan.span().start
                };
                view.state.check(has_first_key && !span.is_empty())?;
                (span, view.changes)
            };
            let page = read_page(&self.context.store, &self.view, scan, span, batch).await?;
            match page {
                Page::Held(covered) => self.await_locks(&Keys::Many(covered), batch).await?,
                Page::Read { page, has_base } if has_base || self.is_unchanged(changes)? => {
                    return Ok(page);
                }
                Page::Read { .. } | Page::Outdated => {}
            }
        }
    }

    async fn watch(&self, key: &Bytes, known: u64) -> Outcome {
        let written = lock(&self.view).watched.entry(key.clone()).or_default().subscribe();
        let mut watcher = Watcher(&self.view, key, written);
        let value = self.get(key, u64::MAX).await?;
        if digest(value.as_ref()) != known
            || timeout(WATCH_TIME, watcher.2.changed()).await.is_err()
        {
            return Ok(Response { value, ..Response::default() });
        }
        Ok(Response {
            value: self.get(key, u64::MAX).await?,
            is_written: true,
            ..Response::default()
        })
    }

    async fn open_view(&self, scan: &Scan) -> Outcome {
        let batch = self.pass_read_index().await?;
        self.await_locks(&Keys::Many(scan.span().clone()), batch).await?;
        let _between_batches = self.turn.lock().await;
        let store = &self.context.store;
        let snapshot = store.report(data::snapshot(&*store.engine).await)?;
        let view = lock(&self.view);
        view.state.check(view.state.span().contains(&scan.span().start))?;
        // A merge may have brought locks since the wait.
        let span = scan.span().within(view.state.span());
        if view.changes != self.replica.changes()
            || view.locks.hold_up_read(&Keys::Many(span.clone()), batch)
        {
            return Err(Failure::no_leader());
        }
        let mut window = view.window.copy_at(scan.timestamp)?;
        if window.is_empty() {
            window.open(snapshot);
        }
        let copy = View {
            state: view.state.clone(),
            window,
            locks: Locks::default(),
            changes: 0,
            watched: BTreeMap::new(),
        };
        let rest = Span::new(&span.end, &scan.span().end);
        self.context.views.keep(scan.backup, span, copy);
        Ok(Response { rest: Some(rest), node: self.context.cluster.id(), ..Response::default() })
    }

    /// Whether the engine still has the state that a read began with. An entry of this leader opens
    /// a slice first, so the read can be repeated.
    fn is_unchanged(&self, changes: u64) -> Outcome<bool> {
        if self.replica.changes() == changes {
            return Ok(true);
        }
        let view = lock(&self.view);
        if view.window.is_empty() && view.changes == changes {
            Err(Failure::no_leader())
        } else {
            Ok(false)
        }
    }
}

impl RangeState {
    pub(super) fn check(&self, has_keys: bool) -> Outcome<()> {
        if self.frozen_for.is_some() {
            return Err(Failure::no_leader());
        }
        if has_keys { Ok(()) } else { Err(Failure::moved(self)) }
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        let watched = &mut lock(self.0).watched;
        if watched
            .get(self.1)
            .is_some_and(|it| it.receiver_count() == 1 && it.subscribe().same_channel(&self.2))
        {
            watched.remove(self.1);
        }
    }
}

fn base(window: &Window, at: u64) -> Outcome<Option<Arc<dyn KvRead>>> {
    Ok(window.at(at)?.next().map(|slice| Arc::clone(&slice.base) as _))
}

#[allow(clippy::large_enum_variant, reason = "it is returned once, and nearly always read")]
pub(super) enum Page {
    /// Without a base it was read from the engine itself.
    Read { page: Response, has_base: bool },
    /// A lock lies within this span.
    Held(Span),
    /// The view has moved on meanwhile.
    Outdated,
}

/// Reads the first entries of `span`, a part of the scan's: those of the base, and the versions over them.
pub(super) async fn read_page(
    store: &Store,
    view: &Mutex<View>,
    scan: &Scan,
    span: Span,
    batch: u64,
) -> Outcome<Page> {
    let Scan { timestamp, is_reverse, .. } = *scan;
    let limits = ScanLimits { entries: scan.entries.max(1) as usize, bytes: scan.bytes as usize };
    let direction = if is_reverse { Direction::Backward } else { Direction::Forward };
    let (source, generation) = {
        let view = lock(view);
        (base(&view.window, timestamp)?, view.state.generation)
    };
    let stored =
        data::scan(source.as_deref().unwrap_or(&*store.engine), &span, direction, limits).await;
    let (stored, rest) = store.report(stored)?;
    let up_to = |covered: &Span, key: &Bytes| match is_reverse {
        true => Span::new(key, &covered.end),
        false => Span::new(&covered.start, &successor(key)),
    };
    let mut covered = match rest {
        Some(rest) if is_reverse => Span::new(&rest.end, &span.end),
        Some(rest) => Span::new(&span.start, &rest.start),
        None => span.clone(),
    };

    let view = lock(view);
    let address = |source: &Arc<dyn KvRead>| Arc::as_ptr(source).cast::<()>();
    let has_same_base =
        base(&view.window, timestamp)?.as_ref().map(address) == source.as_ref().map(address);
    if !has_same_base || view.state.generation != generation || !view.state.span().covers(&span) {
        return Ok(Page::Outdated);
    }
    let mut merged: BTreeMap<_, _> =
        stored.into_iter().map(|entry| (entry.key, entry.value)).collect();
    for slice in view.window.at(timestamp)? {
        let mut written =
            slice.versions.keys.range::<[u8], _>(covered.bounds()).map(|(key, _)| key);
        let next = || if is_reverse { written.next_back() } else { written.next() };
        let keys: Vec<_> = std::iter::from_fn(next).take(crate::backend::PAGE.entries).collect();
        if keys.len() == crate::backend::PAGE.entries {
            covered = up_to(&covered, keys[keys.len() - 1]);
        }
        keys.into_iter().for_each(|key| _ = merged.entry(key.clone()).or_default());
    }
    let mut page = Response::default();
    let mut bytes = 0;
    while let Some((key, stored)) = if is_reverse { merged.pop_last() } else { merged.pop_first() }
        && covered.contains(&key)
    {
        let value = view.window.get(&key, timestamp)?.unwrap_or(stored);
        let Some(entry) = value.is_some().then_some(Change { key, value }) else { continue };
        bytes += entry.bytes() - 1;
        if page.entries.len() + 1 >= limits.entries || bytes >= limits.bytes {
            covered = up_to(&covered, &entry.key);
        }
        page.entries.push(entry);
    }
    if view.locks.hold_up_read(&Keys::Many(covered.clone()), batch) {
        return Ok(Page::Held(covered));
    }
    let whole = scan.span();
    let rest = if is_reverse {
        Span::new(&whole.start, &covered.start)
    } else {
        Span::new(&covered.end, &whole.end)
    };
    page.rest = Some(rest).filter(|rest| !rest.is_empty());
    Ok(Page::Read { page, has_base: source.is_some() })
}
