//! [`Unexpired`]: the reads of an engine whose clock is stopped, without the expired entries.

#![deny(clippy::missing_trait_methods)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{
    Clock, Direction, Entry, Error, ErrorKind, KeyRange, KeyspaceId, KvRead, Op, Ordered,
    ReadOptions, Result, ScanLimits, Scanned, Seen, Sequence, Snapshot, SweepCursor, Swept,
    UnixMillis,
};

pub(super) type VisitKeyed<'a> = dyn FnMut(&[u8], Entry<'_>) + Send + 'a;

/// Reads an engine or one of its snapshots.
pub(super) struct Unexpired<T> {
    source: Arc<dyn KvRead>,
    shared: Arc<ClockAndStatus>,
    /// The time of a snapshot.
    fixed_time: Option<UnixMillis>,
    /// What only an engine has, or the sequence of a snapshot.
    pub(super) own: T,
}

/// What an engine shares with its snapshots.
struct ClockAndStatus {
    clock: Arc<dyn Clock>,
    is_closed: AtomicBool,
}

impl<T> Unexpired<T> {
    pub(super) fn over(source: Arc<dyn KvRead>, clock: Arc<dyn Clock>, own: T) -> Self {
        let shared = ClockAndStatus { clock, is_closed: false.into() };
        Self { source, shared: Arc::new(shared), fixed_time: None, own }
    }

    /// Returns the reader of a snapshot that was just opened.
    pub(super) fn of_snapshot(&self, source: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        let fixed_time = Some(self.now());
        let own = source.sequence();
        Arc::new(Unexpired { source, shared: Arc::clone(&self.shared), fixed_time, own })
    }

    fn now(&self) -> UnixMillis {
        self.fixed_time.unwrap_or_else(|| self.shared.clock.now())
    }

    pub(super) fn mark_closed(&self) {
        self.shared.is_closed.store(true, Ordering::Release);
    }

    pub(super) fn check_open(&self, operation: &'static str) -> Result<()> {
        match self.shared.is_closed.load(Ordering::Acquire) {
            true => Err(Error::new(ErrorKind::Closed, operation, "")),
            false => Ok(()),
        }
    }

    /// Returns the filter for one read.
    pub(super) fn filter(&self, operation: &'static str) -> Result<Filter<'_>> {
        self.check_open(operation)?;
        Ok(Filter { clock: &*self.shared.clock, now: self.fixed_time, shown: 0 })
    }
}

/// Decides which entries a read shows, and counts them.
pub(super) struct Filter<'a> {
    clock: &'a dyn Clock,
    /// One time for all entries, so that those of a batch expire together.
    now: Option<UnixMillis>,
    pub(super) shown: usize,
}

impl Filter<'_> {
    pub(super) fn shows(&mut self, expire_at: Option<UnixMillis>) -> bool {
        let now = || self.clock.now();
        let shows = expire_at.is_none_or(|at| at > *self.now.get_or_insert_with(now));
        self.shown += usize::from(shows);
        shows
    }

    /// Returns a visitor that passes the unexpired entries on.
    pub(super) fn keyed(
        &mut self,
        visit: &mut VisitKeyed<'_>,
    ) -> impl FnMut(&[u8], Entry<'_>) + Send {
        move |key, entry| {
            if self.shows(entry.expire_at) {
                visit(key, entry);
            }
        }
    }
}

impl<T: Send + Sync> KvRead for Unexpired<T> {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let options = *options;
        Op::start(async move {
            let mut filter = self.filter("get")?;
            let mut show = |entry: Entry<'_>| {
                if filter.shows(entry.expire_at) {
                    visit(entry);
                }
            };
            let seen = self.source.get_with(keyspace, key, &options, &mut show).await?;
            Ok(Seen { found: filter.shown, ..seen })
        })
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let options = *options;
        Op::start(async move {
            let mut filter = self.filter("get_many")?;
            let mut show = |index: usize, entry: Entry<'_>| {
                if filter.shows(entry.expire_at) {
                    visit(index, entry);
                }
            };
            let seen = self.source.get_many_with(keyspace, keys, &options, &mut show).await?;
            Ok(Seen { found: filter.shown, ..seen })
        })
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.source.prefetch(keyspace, keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut VisitKeyed<'a>,
    ) -> Op<'a, Swept> {
        let options = *options;
        Op::start(async move {
            let mut filter = self.filter("sweep")?;
            let mut show = filter.keyed(visit);
            let swept = self.source.sweep(keyspace, cursor, budget, &options, &mut show).await?;
            drop(show);
            Ok(Swept { visited: filter.shown, ..swept })
        })
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        self.source.as_ordered().map(|_| self as _)
    }
}

impl<T: Send + Sync> Ordered for Unexpired<T> {
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        options: &ReadOptions,
        visit: &'a mut VisitKeyed<'a>,
    ) -> Op<'a, Scanned> {
        let options = *options;
        Op::start(async move {
            let unordered = || Error::unsupported("scan", "the engine does not order its keys");
            let source = self.source.as_ordered().ok_or_else(unordered)?;
            let mut filter = self.filter("scan")?;
            let mut show = filter.keyed(visit);
            let scanned =
                source.scan_with(keyspace, range, direction, limits, &options, &mut show).await?;
            drop(show);
            Ok(Scanned { visited: filter.shown, ..scanned })
        })
    }
}

impl Snapshot for Unexpired<Option<Sequence>> {
    fn sequence(&self) -> Option<Sequence> {
        self.own
    }

    fn opened_at(&self) -> UnixMillis {
        self.now()
    }
}
