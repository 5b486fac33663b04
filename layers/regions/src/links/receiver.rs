//! The receiving half of a link: it takes batches, marks, gossip and chunks in their order.

use std::time::Duration;

use ferrokit_primitives::leb128;
use tokio::sync::{mpsc, watch};

use super::Primary;
use super::link::Link;
use super::message::{Ack, Batch, Chunk, Mark, Message, Progress, unexpected};
use crate::Result;
use crate::crdt::EncodedDelta;
use crate::keys::may_need_steps;
use crate::state::{Heard, Mesh, Record, failure};

/// Batches that have queued up are joined together, up to this size.
const GATHERED_BYTES_MAX: usize = 64 << 10;

/// A link ends so long after a batch that it has passed over. Its acknowledgement leaves meanwhile,
/// and a merge that meets the value again is not repeated more often.
const PASSING_TIME: Duration = Duration::from_secs(1);

pub(super) struct Receiver<'a> {
    primary: &'a Primary,
    link: &'a Link,
    applied: &'a watch::Sender<Ack>,
    demands: u64,
    /// A join has needed a merge, and the sender does not know that yet.
    awaits_merge: bool,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(
        primary: &'a Primary,
        link: &'a Link,
        applied: &'a watch::Sender<Ack>,
    ) -> Self {
        Self { primary, link, applied, demands: 0, awaits_merge: false }
    }

    pub(super) async fn run(mut self, mut queued: mpsc::Receiver<Message>) -> Result<()> {
        let link = self.link;
        let mut next = None;
        while !link.has_ended() {
            if next.is_none() {
                next = link.unless_ended(queued.recv()).await.flatten();
            }
            match next.take() {
                Some(Message::Batch(mut batch)) if link.is_live() => {
                    next = gather(&mut batch, &mut queued);
                    self.take_batch(&batch).await?;
                }
                Some(Message::Mark(mark)) if link.is_live() => self.take_mark(&mark).await?,
                Some(Message::Gossip(mesh)) => self.take_gossip(&mesh).await?,
                Some(Message::Chunk(chunk)) => self.take_chunk(Some(chunk)).await?,
                Some(Message::Copied) => self.take_chunk(None).await?,
                Some(_) => return Err(unexpected()),
                None => break,
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn take_batch(&mut self, batch: &Batch) -> Result<()> {
        let Primary { keys, store, .. } = self.primary;
        let is_merged = batch.progress.merge.is_some();
        self.awaits_merge &= !batch.merges_all;
        let commits = self.split(&batch.commits)?;
        if !commits.is_empty() {
            if !is_merged {
                self.note_gaps().await?;
            }
            let Some(step) = self.primary.step(self.link.own.term).await? else { return Ok(()) };
            let applied = match keys.apply(store, &commits).await {
                Err(refusal) if may_need_steps(&refusal) => {
                    drop(step);
                    self.pass_over(batch).await?;
                    return Err(refusal);
                }
                applied => applied?,
            };
            self.primary.site.note_applied(commits.len());
            if applied.needs_merge && !batch.merges_all && !self.awaits_merge {
                self.awaits_merge = true;
                self.demands += 1;
            }
        }
        let merge = batch.progress.merge.filter(|_| !self.awaits_merge);
        let progress = Progress { merge, ..batch.progress };
        self.applied.send_replace(Ack { progress, demands: self.demands });
        let mut state = self.primary.state();
        let Some(session) = state.sessions.on(self.link) else { return Ok(()) };
        session.is_whole = merge.is_some();
        if let Some(time) =
            batch.through.filter(|_| merge.is_some() && self.sees_all(&state.record))
        {
            state.seen.raise(self.link.peer.writer, time);
        }
        Ok(())
    }

    /// Gives up a batch with a value that this store cannot hold. The next link goes on behind it,
    /// and merges. So later writes arrive, and the merge ends once that value is gone.
    async fn pass_over(&self, batch: &Batch) -> Result<()> {
        self.note_gaps().await?;
        let progress = Progress { merge: None, ..batch.progress };
        self.applied.send_replace(Ack { progress, demands: self.demands + 1 });
        self.link.unless_ended(tokio::time::sleep(PASSING_TIME)).await;
        Ok(())
    }

    fn split<'b>(&self, mut bytes: &'b [u8]) -> Result<Vec<&'b [u8]>> {
        let mut commits = Vec::new();
        while !bytes.is_empty() {
            let commit = leb128::take_bytes(&mut bytes);
            commits.push(commit.ok_or_else(|| failure("a commit of the link is cut off"))?);
        }
        commits.retain(|commit| !commit.is_empty());
        let slots = &self.link.own.slots;
        if !slots.is_all() {
            for delta in commits.iter().flat_map(|commit| EncodedDelta::split(commit)) {
                if !self.primary.is_in(slots, delta?.key) {
                    return Err(failure("the link has sent a key of another shard"));
                }
            }
        }
        Ok(commits)
    }

    /// Returns whether this store gets keys from the peer, and no other region gets more.
    fn sees_all(&self, record: &Record) -> bool {
        let Link { own, peer, .. } = self.link;
        let mut others = record.peers().filter(|(name, _)| **name != peer.name);
        let has_scope = own.scope.covers(&peer.scope)
            || others.all(|(_, about)| own.scope.covers(&about.scope.intersection(&peer.scope)));
        has_scope && own.slots.overlaps(&peer.slots)
    }

    async fn note_gaps(&self) -> Result<()> {
        let name = &self.link.peer.name;
        if let Some(session) = self.primary.state().sessions.on(self.link) {
            session.is_whole = false;
        }
        self.update(&|record| {
            if !record.merging.contains(name) {
                record.merging.push(name.clone());
            }
            Ok(())
        })
        .await
    }

    async fn take_mark(&self, mark: &Mark) -> Result<()> {
        if mark.heard != Heard::default() {
            self.update(&|record| {
                record.hearing.heard.join(&mark.heard);
                Ok(())
            })
            .await?;
        }
        if let Some(session) = self.primary.state().sessions.on(self.link) {
            session.mark = session.is_whole.then_some(mark.round);
        }
        self.primary.changed.notify_waiters();
        Ok(())
    }

    async fn take_gossip(&self, mesh: &Mesh) -> Result<()> {
        let Link { own, peer, .. } = self.link;
        self.update(&|record| record.learn(&peer.name, mesh, &own.slots)).await
    }

    async fn take_chunk(&self, chunk: Option<Chunk>) -> Result<()> {
        let chunks = self.link.inbox().chunks.clone().ok_or_else(unexpected)?;
        let sent = self.link.unless_ended(chunks.send(chunk)).await;
        sent.unwrap_or(Ok(())).map_err(|_| failure("the copy was given up"))
    }

    /// Edits the record, unless the link has ended.
    async fn update(&self, edit: &(dyn Fn(&mut Record) -> Result<()> + Sync)) -> Result<()> {
        self.primary
            .update(&|record| if self.link.has_ended() { Ok(()) } else { edit(record) })
            .await
    }
}

/// Appends the batches that wait. Returns the message that it has taken beyond them.
fn gather(batch: &mut Batch, queued: &mut mpsc::Receiver<Message>) -> Option<Message> {
    let stage = |batch: &Batch| (batch.progress.merge, batch.merges_all);
    while batch.commits.len() < GATHERED_BYTES_MAX {
        match queued.try_recv().ok()? {
            Message::Batch(later) if stage(&later) == stage(batch) => {
                batch.commits.extend_from_slice(&later.commits);
                batch.progress = later.progress;
                batch.through = later.through.or(batch.through);
            }
            other => return Some(other),
        }
    }
    None
}
