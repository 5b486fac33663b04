//! The sending half of a link: the log, merges, marks, gossip, and copies for a stale peer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::leb128;

use super::Primary;
use super::link::Link;
use super::merges::Merge;
use super::message::{Batch, Chunk, Mark, Message, Progress};
use crate::Result;
use crate::copying::Source;
use crate::crdt::{EncodedDelta, Time};
use crate::keys::ExportCursor;
use crate::log::Commits;
use crate::planted::{self, Fault};
use crate::state::{Heard, Record, Round, Slots};

/// After a batch that has emptied the log, commits gather for this long.
const GATHER_TIME: Duration = Duration::from_millis(1);
/// After one of so many commits, they gather for longer. Each batch costs both sides system calls.
const BUSY_COMMITS_MIN: u64 = 16;
const BUSY_GATHER_TIME: Duration = Duration::from_millis(5);
/// A read below both sizes has only stopped at a commit that was under way.
const BACKLOG_COMMITS_MIN: u64 = 256;
const BACKLOG_BYTES_MIN: usize = 32 << 10;

pub(super) struct Sender<'a> {
    primary: &'a Primary,
    link: &'a Link,
    progress: Progress,
    /// A merge begins behind this position, so that what is left of the log arrives in order.
    backlog_end: u64,
    merge: Option<Merge>,
    demands: u64,
    /// The last ones that the peer has got.
    record: Option<Arc<Record>>,
    heard: Heard,
    mark: Option<Round>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(primary: &'a Primary, link: &'a Link) -> Self {
        let mut state = primary.state();
        let position = state.acknowledged.get(&link.peer.name).map_or(0, |hint| hint.position);
        let resumed = state.sessions.on(link).and_then(|session| session.resume(link));
        let anew = Progress { position, ..Progress::default() };
        let (progress, merge) = resumed.unwrap_or((anew, None));
        Self {
            primary,
            link,
            progress,
            backlog_end: primary.log.next(),
            merge,
            demands: 0,
            record: None,
            heard: Heard::default(),
            mark: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<()> {
        let Self { primary, link, .. } = self;
        if link.is_live() {
            link.unsent.store(self.progress.position, Ordering::Relaxed);
        }
        if link.is_live() && self.progress.position >= primary.log.first() {
            // Tells an idle peer whether the session resumes.
            self.send_batch(Vec::new(), None).await?;
        }
        while !link.has_ended() {
            let changed = primary.changed.notified();
            // The members of a round must arrive before its mark.
            let mark = primary.state().mark;
            self.gossip().await?;
            if !link.is_live() {
                self.serve_copy().await?;
                link.unless_ended(changed).await;
                continue;
            }
            let start = self.progress.position;
            let has_backlog = self.send_log().await?;
            let is_merging = self.merge_step().await?;
            self.send_mark(mark).await?;
            if has_backlog || is_merging {
                tokio::task::yield_now().await;
            } else if self.progress.position >= start + BUSY_COMMITS_MIN {
                tokio::time::sleep(BUSY_GATHER_TIME).await;
            } else if self.progress.position > start {
                tokio::time::sleep(GATHER_TIME).await;
            } else {
                tokio::select! {
                    biased;
                    _ = link.unless_ended(changed) => {}
                    () = primary.log.wait_for(start) => {}
                }
            }
        }
        Ok(())
    }

    async fn gossip(&mut self) -> Result<()> {
        let record = self.primary.record();
        if self.record.as_ref().is_some_and(|sent| Arc::ptr_eq(sent, &record)) {
            return Ok(());
        }
        if record.mesh != *self.record.as_ref().map_or(&self.link.own.mesh, |sent| &sent.mesh) {
            self.send(Message::Gossip(record.mesh.clone())).await?;
        }
        self.record = Some(record);
        Ok(())
    }

    /// Sends one read of the log. Returns whether more had been waiting.
    async fn send_log(&mut self) -> Result<bool> {
        let Primary { local, log, store, .. } = self.primary;
        // A commit takes its number before its time, so all up to this time lie before `end`.
        let time = local.tick();
        let end = log.next();
        let commits = log.read(store, self.progress.position).await?;
        if commits.numbers.end == self.progress.position {
            return Ok(false);
        }
        if commits.numbers.start > self.progress.position && !planted::is(Fault::GapIgnored) {
            self.note_gap();
        }
        self.progress.position = commits.numbers.end;
        self.link.unsent.store(self.progress.position, Ordering::Relaxed);
        let has_backlog = commits.numbers.end < end;
        let is_long = commits.numbers.end - commits.numbers.start >= BACKLOG_COMMITS_MIN
            || commits.bytes.len() >= BACKLOG_BYTES_MIN;
        self.send_batch(self.select(commits)?, (!has_backlog).then_some(time)).await?;
        Ok(has_backlog && is_long)
    }

    async fn send_log_until(&mut self, end: u64) -> Result<()> {
        while self.progress.position < end {
            self.primary.log.wait_for(self.progress.position).await;
            self.send_log().await?;
        }
        Ok(())
    }

    /// Keeps the deltas that the peer holds. Those of slots that have moved away are among them.
    fn select(&self, commits: Commits) -> Result<Vec<u8>> {
        let peer = &self.link.peer;
        if peer.slots.is_all() && peer.scope.is_all() {
            return Ok(commits.bytes);
        }
        let mut selected = Vec::new();
        let mut kept = Vec::new();
        for commit in commits.iter() {
            for delta in EncodedDelta::split(commit) {
                let EncodedDelta { database, key, bytes, .. } = delta?;
                if peer.scope.contains(database, key) && self.primary.is_in(&peer.slots, key) {
                    kept.extend_from_slice(bytes);
                }
            }
            if !kept.is_empty() {
                leb128::push_bytes(&mut selected, &kept);
                kept.clear();
            }
        }
        Ok(selected)
    }

    fn note_gap(&mut self) {
        self.progress.merge = None;
        self.mark = None;
        self.merge.take_if(|merge| merge.moved.is_some());
        if let Some(merge) = &mut self.merge {
            merge.number = None;
        }
        if let Some(session) = self.primary.state().sessions.on(self.link) {
            session.forbid_resumption();
        }
    }

    /// Lets a later link go on behind the next batch.
    fn add_checkpoint(&mut self) {
        if let Some(merge) = self.merge.as_ref().filter(|merge| merge.moved.is_none())
            && let Some(session) = self.primary.state().sessions.on(self.link)
        {
            self.progress.checkpoint = session.checkpoints.add(self.progress.checkpoint, merge);
        }
    }

    /// Sends a step of a merge, and returns whether one was due.
    async fn merge_step(&mut self) -> Result<bool> {
        let demands = self.link.inbox().demands;
        if std::mem::replace(&mut self.demands, demands) != demands {
            self.note_gap();
            self.send_batch(Vec::new(), None).await?;
        }
        let number = Some(self.primary.state().sessions.merge);
        if self.progress.merge == number || self.progress.position < self.backlog_end {
            return Ok(false);
        }
        let begin = || Merge { cursor: ExportCursor::default(), moved: None, number };
        let mut merge = self.merge.take().unwrap_or_else(begin);
        let mut commit = Vec::new();
        let has_more = self.export(&mut merge, &mut commit).await?;
        self.merge = Some(merge);
        if !commit.is_empty() {
            // The shadows may show a part of a commit that is still in the log.
            self.send_log_until(self.primary.log.next()).await?;
            let mut commits = Vec::new();
            leb128::push_bytes(&mut commits, &commit);
            self.add_checkpoint();
            self.send_batch(commits, None).await?;
        }
        if has_more {
            return Ok(true);
        }
        self.progress.merge = self.merge.take().and_then(|merge| merge.number);
        self.progress.checkpoint = self.progress.checkpoint.wrapping_add(1);
        self.primary.local.counters.merges.add(1);
        let time = self.primary.local.tick();
        let has_all = self.progress.position == self.primary.log.next();
        self.send_batch(Vec::new(), has_all.then_some(time)).await?;
        Ok(true)
    }

    /// Returns whether more follows.
    async fn export(&self, merge: &mut Merge, out: &mut Vec<u8>) -> Result<bool> {
        let Link { own, peer, .. } = self.link;
        let slots = merge.moved.clone().unwrap_or_else(|| own.slots.intersection(&peer.slots));
        if slots.is_empty() {
            return Ok(false);
        }
        let Some(_step) = self.primary.step(own.term).await? else { return Ok(true) };
        let filter = |database, key: &[u8]| self.both_share(&slots, database, key);
        self.primary.keys.export_step(&self.primary.store, &mut merge.cursor, &filter, out).await
    }

    async fn send_mark(&mut self, mark: Option<(Round, u64)>) -> Result<()> {
        let Some((round, position)) = mark else { return Ok(()) };
        let is_merged = self.progress.merge == Some(self.primary.state().sessions.merge);
        if self.mark == Some(round) || self.progress.position < position || !is_merged {
            return Ok(());
        }
        let heard = self.primary.record().hearing.heard.since(&self.heard);
        self.heard.join(&heard);
        self.mark = Some(round);
        self.send(Message::Mark(Mark { round, heard })).await
    }

    async fn serve_copy(&mut self) -> Result<()> {
        let Some(wanted) = self.link.inbox().wanted_copy.take() else { return Ok(()) };
        let Primary { keys, store, .. } = self.primary;
        let slots = wanted.slots.intersection(&self.link.own.slots);
        let mut source = Source::resume(wanted.from);
        let mut has_more = true;
        while has_more && !self.link.has_ended() {
            let Some(step) = self.primary.step(self.link.own.term).await? else { return Ok(()) };
            let filter = |database, key: &[u8]| self.both_share(&slots, database, key);
            let mut chunk = Vec::new();
            has_more = source.export_step(keys, store, &filter, &mut chunk).await?;
            drop(step);
            if !chunk.is_empty() {
                let chunk = Chunk { bytes: chunk, bookmark: source.bookmark() };
                self.send(Message::Chunk(chunk)).await?;
            }
            self.gossip().await?;
            tokio::task::yield_now().await;
        }
        self.send(Message::Copied).await
    }

    fn both_share(&self, slots: &Slots, database: KeyspaceId, key: &[u8]) -> bool {
        self.link.peer.scope.contains(database, key) && self.primary.shares_in(slots, database, key)
    }

    async fn send_batch(&self, commits: Vec<u8>, through: Option<Time>) -> Result<()> {
        let is_partial = self.merge.as_ref().is_some_and(|merge| merge.moved.is_some());
        let merges_all = self.progress.merge.is_none() && !is_partial;
        self.send(Message::Batch(Batch { progress: self.progress, through, merges_all, commits }))
            .await
    }

    async fn send(&self, message: Message) -> Result<()> {
        let compresses = self.primary.state().tuning.compresses;
        self.link.send(message, compresses).await
    }
}
