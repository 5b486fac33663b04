//! [`Upkeep`]: keeps an index equal to the keys.
//!
//! There is one way to change an index: read a key again. That is done for the keys that the
//! follower names, for those past their deadline, and in a *scan* for all. A key is forgotten only
//! after it has been read, so a caller may be dropped at any wait.

use std::collections::VecDeque;
use std::sync::Arc;

use ferrokit_module::env::UnixMillis;
use ferrokit_module::follow::Follower;
use ferrokit_module::store::{CommitTicket, Entry, SweepCursor, prefetch};
use ferrokit_module::{Db, Result, pace};
use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::journal::Keys;
use super::reader::Reader;
use super::{Index, Statistics};
use crate::pace::{Pace, STEP};
use crate::refusals::of_io;
use crate::schema::Schema;

const KEYS_PER_SCAN_STEP: usize = 64;
const PREFETCHED_KEYS: usize = 16;
/// Queries wait for the first build in a database up to this size.
const SMALL_DATABASE_KEYS: u64 = 10_000;
/// While the file is loaded, more changed keys than these are forgotten for a scan.
const BACKLOG_MAX: usize = 1 << 20;
/// Commits are held back when at most so many keys are pending, or after so many attempts at that.
const HELD_KEYS_MAX: usize = 256;
const ATTEMPTS_BEFORE_HOLD: usize = 4;

/// How an index gets the keys that exist.
pub(crate) enum Start {
    /// It takes only these.
    Keys(Vec<Box<[u8]>>),
    /// A client has just asked for it, and knows that results are partial for a while.
    Build,
    /// Queries wait for a scan.
    Compare,
    /// Queries wait for its file.
    Load,
}

#[derive(Default)]
pub(super) struct Upkeep {
    follower: Option<Follower>,
    backlog: VecDeque<Box<[u8]>>,
    /// The follower's count of commits when the index last had the whole of each.
    whole_commits: u64,
    is_loading: bool,
    scan: Option<Scan>,
    /// The keys whose documents have changed, for the journal. `None` if they would not be all.
    pub(super) noted_keys: Option<Keys>,
    /// No document has an earlier deadline.
    next_deadline: Option<UnixMillis>,
    /// Covers all that the index has read.
    ticket: CommitTicket,
    reader: Reader,
    analyzed: u64,
    awaited_keys: u64,
    failures: u64,
    last_failure: Option<(Vec<u8>, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// The index is believed to be right.
    Precaution,
    /// Results are partial meanwhile.
    FirstBuild,
    Awaited,
}

struct Scan {
    urgency: Urgency,
    /// `None` after the last key.
    cursor: Option<SweepCursor>,
    /// The documents whose keys were not read since the scan began. `None` before its first step.
    unseen: Option<RoaringBitmap>,
    visited_keys: u64,
    all_keys: u64,
}

impl Upkeep {
    pub(super) fn new(follower: Option<Follower>, start: Start) -> Self {
        let mut upkeep = Self { follower, ..Self::default() };
        upkeep.restart(start);
        upkeep
    }

    pub(super) fn restart(&mut self, start: Start) {
        match start {
            Start::Keys(keys) => self.backlog.extend(keys),
            Start::Build => self.begin_scan(Urgency::FirstBuild),
            Start::Compare => self.begin_scan(Urgency::Awaited),
            Start::Load => self.is_loading = true,
        }
    }

    fn begin_scan(&mut self, urgency: Urgency) {
        let urgency = self.scan.as_ref().map_or(urgency, |running| running.urgency.max(urgency));
        let cursor = Some(SweepCursor::start());
        self.scan = Some(Scan { urgency, cursor, unseen: None, visited_keys: 0, all_keys: 0 });
        self.noted_keys.take_if(|_| urgency != Urgency::Precaution);
    }

    /// The file differs from the store in the `changed` keys. Without them, it may differ in any.
    pub(super) fn finish_loading(&mut self, index: &Index, changed: Option<Keys>) {
        self.is_loading = false;
        self.next_deadline = index.read().next_deadline();
        self.noted_keys = changed.clone();
        self.begin_scan(if changed.is_some() { Urgency::Precaution } else { Urgency::Awaited });
        self.backlog.extend(changed.into_iter().flatten());
    }

    pub(super) fn is_loading(&self) -> bool {
        self.is_loading
    }

    /// Whether the index lacks only the writes that its follower names.
    pub(super) fn has_all_keys(&self) -> bool {
        self.is_ready(true)
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_scanning() || self.follower.as_ref().is_some_and(|follower| !follower.is_idle())
    }

    pub(super) fn is_ready(&self, complete: bool) -> bool {
        let is_ready = |scan: &Scan| match scan.urgency {
            Urgency::Precaution => true,
            Urgency::FirstBuild => !complete && scan.all_keys > SMALL_DATABASE_KEYS,
            Urgency::Awaited => false,
        };
        !self.is_loading && self.scan.as_ref().is_none_or(is_ready)
    }

    pub(super) fn ticket(&self) -> CommitTicket {
        self.ticket
    }

    pub(super) fn next_deadline(&self) -> Option<UnixMillis> {
        self.next_deadline
    }

    pub(super) fn report(&self, statistics: &mut Statistics) {
        let share =
            |scan: &Scan| (scan.visited_keys as f64 / scan.all_keys.max(1) as f64).min(0.99);
        let scan = self.scan.as_ref().filter(|scan| scan.urgency != Urgency::Precaution);
        statistics.progress = if self.is_loading { Some(0.0) } else { scan.map(share) };
        statistics.analyzed = self.analyzed;
        statistics.awaited_keys = self.awaited_keys;
        statistics.failures = self.failures;
        statistics.last_failure.clone_from(&self.last_failure);
    }

    pub(super) fn note_failure(&mut self, key: &[u8], fault: String) {
        self.failures += 1;
        self.last_failure = Some((key.to_vec(), fault));
    }

    /// Applies the writes and the expiries so far.
    pub(super) async fn apply_changes(&mut self, index: &Index, db: &mut Db<'_>) -> Result<()> {
        if let Some(follower) = self.follower.as_ref().filter(|follower| !follower.is_idle()) {
            self.backlog.extend(follower.take(usize::MAX));
            index.note_activity();
            // A gap discards the keys before it, so it must be looked for afterwards.
            if follower.take_gap() || self.is_loading && self.backlog.len() > BACKLOG_MAX {
                self.backlog.clear();
                self.begin_scan(Urgency::Awaited);
            }
        }
        if self.is_loading {
            return Ok(());
        }
        if !self.backlog.is_empty() {
            Box::pin(self.apply_backlog(index, db)).await?;
        }
        if self.next_deadline.is_some_and(|deadline| deadline <= db.now()) {
            Box::pin(self.apply_deadlines(index, db)).await?;
        }
        Ok(())
    }

    /// Applies changes until the index has all keys of each commit, or none.
    pub(super) async fn complete_commits(&mut self, index: &Index, db: &mut Db<'_>) -> Result<()> {
        for _ in 0..ATTEMPTS_BEFORE_HOLD {
            if self.follower.as_ref().is_none_or(|follower| follower.pending() <= HELD_KEYS_MAX) {
                break;
            }
            self.apply_changes(index, db).await?;
        }
        let Some(follower) = &self.follower else { return Ok(()) };
        let _held = follower.hold_commits().await;
        let commits = follower.commits();
        self.apply_changes(index, db).await?;
        self.whole_commits = commits;
        Ok(())
    }

    pub(super) fn has_whole_commits(&self) -> bool {
        self.follower.as_ref().is_none_or(|follower| follower.commits() == self.whole_commits)
    }

    async fn apply_backlog(&mut self, index: &Index, db: &mut Db<'_>) -> Result<()> {
        let schema = Arc::clone(&index.read().schema);
        let mut key = Vec::new();
        for done in 0..self.backlog.len() {
            if done % PREFETCHED_KEYS == 0 {
                self.prefetch(index, db);
            }
            key.clear();
            key.extend_from_slice(&self.backlog[0]);
            self.refresh(index, db, &schema, &key).await?;
            self.backlog.pop_front();
        }
        self.backlog.shrink_to(BACKLOG_MAX / 64);
        Ok(())
    }

    /// Lets the cache misses of the next keys overlap. They are most of what a small document costs.
    fn prefetch(&self, index: &Index, db: &Db<'_>) {
        let next = self.backlog.iter().take(PREFETCHED_KEYS).map(|key| &**key);
        let keys: SmallVec<[&[u8]; PREFETCHED_KEYS]> = next.collect();
        if keys.len() > 1 {
            prefetch(db, &keys);
            index.read().prefetch(&keys);
        }
    }

    async fn apply_deadlines(&mut self, index: &Index, db: &mut Db<'_>) -> Result<()> {
        let mut due = Vec::new();
        index.read().deadlines.find(&(0..=db.now().0), &mut due);
        for ids in due {
            self.refresh_ids(index, db, ids.iter()).await?;
        }
        self.next_deadline = index.read().next_deadline();
        Ok(())
    }

    async fn refresh_ids(
        &mut self,
        index: &Index,
        db: &mut Db<'_>,
        ids: impl IntoIterator<Item = u32>,
    ) -> Result<()> {
        let schema = Arc::clone(&index.read().schema);
        for id in ids {
            let key = index.read().key_of(id).map(<[u8]>::to_vec);
            if let Some(key) = key {
                self.refresh(index, db, &schema, &key).await?;
            }
        }
        Ok(())
    }

    /// Reads a few more keys of the scan, if one is running.
    pub(super) async fn advance_scan(&mut self, index: &Index, db: &mut Db<'_>) -> Result<()> {
        let Some(scan) = self.scan.as_mut().filter(|_| !self.is_loading) else { return Ok(()) };
        if scan.unseen.is_none() {
            scan.all_keys = db.len().await?.entries;
        }
        let unseen = scan.unseen.get_or_insert_with(|| index.read().known.clone());
        let Some(cursor) = &scan.cursor else {
            let ids: Vec<u32> = unseen.iter().take(KEYS_PER_SCAN_STEP).collect();
            if ids.is_empty() {
                self.scan = None;
            }
            return self.refresh_ids(index, db, ids).await;
        };
        let schema = Arc::clone(&index.read().schema);
        let mut keep = |key: &[u8], _: Entry<'_>| {
            self.backlog.extend(schema.covers(key).then(|| key.into()));
        };
        let swept = db.sweep_readable_keys(cursor, KEYS_PER_SCAN_STEP, &mut keep).await?;
        scan.cursor = swept.next;
        scan.visited_keys += swept.visited as u64;
        if scan.urgency == Urgency::Awaited {
            self.awaited_keys += swept.visited as u64;
        }
        pace::note_work(STEP);
        db.store().pause().await;
        self.apply_backlog(index, db).await
    }

    async fn refresh(
        &mut self,
        index: &Index,
        db: &mut Db<'_>,
        schema: &Schema,
        key: &[u8],
    ) -> Result<()> {
        db.store().pause().await;
        let fault = self.reader.read(db, schema, key).await?;
        self.ticket = self.ticket.join(db.tally().ticket);
        if let Some(fault) = fault {
            self.note_failure(key, fault);
        }
        if self.store_document(index, schema, key)? {
            // The job does not keep up with merging.
            let mut pace = Pace::unhurried(db.store().env());
            Box::pin(index.merge_text(&mut pace)).await?;
        }
        Ok(())
    }

    /// Returns whether the text index is behind with its merges.
    fn store_document(&mut self, index: &Index, schema: &Schema, key: &[u8]) -> Result<bool> {
        let document = &self.reader.document;
        let contents = index.read();
        let known_id = contents.id_of(key);
        let has_text = known_id.is_some_and(|id| contents.has_text_of(id, document));
        drop(contents);
        if known_id.is_none() && !document.is_member && document.deadline.is_none() {
            return Ok(false);
        }
        let needs_text = document.text_fingerprint.is_some() && !has_text;
        let text = needs_text.then(|| document.analyze(schema));
        if needs_text {
            self.analyzed += 1;
            pace::note_work(STEP);
        }
        self.next_deadline = self.next_deadline.into_iter().chain(document.deadline).min();
        let mut contents = index.write();
        let changes = contents.changes;
        let id = known_id.map_or_else(|| contents.add_key(key), Ok).map_err(of_io)?;
        let updated = contents.update(id, document, text);
        if let Some(noted) = self.noted_keys.as_mut().filter(|_| contents.changes != changes)
            && !noted.contains(key)
        {
            noted.insert(key.into());
        }
        updated.map_err(of_io)?;
        if let Some(unseen) = self.scan.as_mut().and_then(|scan| scan.unseen.as_mut()) {
            unseen.remove(id);
        }
        Ok(needs_text && contents.text.as_ref().is_some_and(|text| text.is_behind()))
    }
}
