//! The job that brings a stale store up to date.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::Primary;
use super::link::Link;
use super::message::{CopyRequest, Message};
use super::sources::{Part, Plan, plan};
use crate::Result;
use crate::copying::{Bookmark, Receiver};
use crate::crdt::Writer;
use crate::state::{Copying, Heard, Phase, Record, Slots};

/// A shorter wait for a source is no failure: the links are being dialed.
const PATIENCE: Duration = Duration::from_secs(3);

/// A copy within one term. Each of its steps does nothing once the term is over.
struct Copier<'a> {
    primary: &'a Primary,
    term: u64,
    interrupted: Vec<Interrupted>,
}

/// A part whose link has broken.
struct Interrupted {
    /// The writer and its term.
    source: (Writer, u64),
    slots: Slots,
    bookmark: Bookmark,
}

impl Primary {
    pub(super) async fn keep_copying(&self) -> Result<()> {
        loop {
            let changed = self.changed.notified();
            let (term, slots) = self.refresh_slots();
            let record = self.record();
            if record.stale.is_some() && !slots.is_empty() && !record.is_removed() {
                Box::pin(Copier { primary: self, term, interrupted: Vec::new() }.run()).await?;
            } else {
                changed.await;
            }
        }
    }
}

impl Copier<'_> {
    async fn run(mut self) -> Result<()> {
        let mut prepared = None;
        let mut copied = Vec::new();
        while let Some(plan) = self.await_plan(&copied).await {
            let id = self.primary.store.env().random.next_u64().max(1);
            self.update(&|record| begin(record, &plan, id)).await?;
            let Phase::Copying(copying) = self.primary.local.phase() else { break };
            let is_new = prepared.replace(copying.id) != Some(copying.id);
            let receiver = Receiver::new(copying);
            if is_new {
                copied.clear();
                self.interrupted.clear();
                self.prepare(receiver).await?;
                continue;
            }
            let Some((link, part)) = plan.sources.into_iter().next() else {
                return self.finish(receiver, &copied).await;
            };
            // The rest of a copy that has failed must not pass for the next one.
            if self.fetch(receiver, &link, &part).await.inspect_err(|_| link.end())? {
                copied.push(part);
            }
        }
        Ok(())
    }

    async fn await_plan(&self, copied: &[Part]) -> Option<Plan> {
        let primary = self.primary;
        let deadline = primary.now() + PATIENCE;
        loop {
            let changed = primary.changed.notified();
            if primary.refresh_slots().0 != self.term {
                return None;
            }
            let planned = plan(&primary.state(), copied);
            let obstacle = planned.as_ref().err().filter(|_| primary.now() >= deadline);
            primary.set_obstacle(obstacle);
            if let Ok(plan) = planned {
                return Some(plan);
            }
            timeout(PATIENCE, changed).await.ok();
        }
    }

    async fn prepare(&self, mut receiver: Receiver) -> Result<()> {
        let Primary { keys, store, .. } = self.primary;
        tracing::info!("regions: this store is new or outdated, and copies from the others");
        // In this phase, settling only forgets its queue, which has the epochs of before.
        keys.settle_step(store, &|_, _| false).await?;
        while let Some(step) = self.primary.step(self.term).await? {
            if !receiver.prepare_step(keys, store).await? {
                break;
            }
            drop(step);
            yield_now().await;
        }
        self.update(&|record| record.outdate().adopted = Some(record.scope.clone())).await
    }

    /// Returns whether the whole part has arrived.
    async fn fetch(
        &mut self,
        mut receiver: Receiver,
        link: &Arc<Link>,
        part: &Part,
    ) -> Result<bool> {
        let Primary { keys, store, .. } = self.primary;
        let (chunks, mut arrived) = mpsc::channel(1);
        link.inbox().chunks = Some(chunks);
        let source = (link.peer.writer, link.peer.term);
        let mut bookmark = self.take_bookmark(source, &part.slots);
        let request = CopyRequest { slots: part.slots.clone(), from: bookmark.clone() };
        if link.send(Message::Copy(request), false).await.is_err() {
            link.end();
        }
        while let Some(next) = link.unless_ended(arrived.recv()).await.flatten() {
            let Some(chunk) = next else { return Ok(true) };
            let Some(_step) = self.primary.step(self.term).await? else { break };
            receiver.take(keys, store, &chunk.bytes).await?;
            bookmark = chunk.bookmark;
            self.primary.site.note_applied(1);
        }
        self.interrupted.push(Interrupted { source, slots: part.slots.clone(), bookmark });
        Ok(false)
    }

    /// Returns where a source goes on. The bookmarks of others for these slots become void, because
    /// this one may leave a key half-copied that they have passed.
    fn take_bookmark(&mut self, source: (Writer, u64), slots: &Slots) -> Bookmark {
        let own = self.interrupted.iter().find(|it| it.source == source && it.slots == *slots);
        let bookmark = own.map(|it| it.bookmark.clone()).unwrap_or_default();
        self.interrupted.retain(|it| !it.slots.overlaps(slots));
        bookmark
    }

    async fn finish(&self, mut receiver: Receiver, copied: &[Part]) -> Result<()> {
        let primary = self.primary;
        let was_copied = |database, key: &[u8]| {
            copied
                .iter()
                .any(|it| it.scope.contains(database, key) && primary.is_in(&it.slots, key))
        };
        let mut has_more = true;
        while has_more {
            yield_now().await;
            let Some(_step) = primary.step(self.term).await? else { return Ok(()) };
            has_more = receiver.finish_step(&primary.keys, &primary.store, &was_copied).await?;
        }
        // The log has removals that the copy has dropped. The merges send what has survived.
        primary.drop_log().await?;
        self.update(&|record| {
            record.stale = None;
            record.copying = None;
            record.merging = record.peers().map(|(name, _)| name.clone()).collect();
        })
        .await?;
        if primary.record().stale.is_none() {
            primary.local.counters.copies.add(1);
            tracing::info!("regions: the copy is complete");
        }
        Ok(())
    }

    async fn update(&self, edit: &(dyn Fn(&mut Record) + Sync)) -> Result<()> {
        let edit_in_term = |record: &mut Record| {
            if self.primary.refresh_slots().0 == self.term {
                edit(record);
            }
            Ok(())
        };
        self.primary.update(&edit_in_term).await
    }
}

/// Takes the round of the other regions, unless a copy has begun that is still recent.
fn begin(record: &mut Record, plan: &Plan, id: u64) {
    let Some(stale) = &record.stale else { return };
    if record.copying.is_some() && !record.round.is_outdated_by(plan.round) {
        return;
    }
    // What a store has counted alone means nothing in the mesh.
    let joins = record.is_joining();
    let mut heard = Heard::default();
    plan.sources.iter().for_each(|(link, _)| heard.join(&link.peer.heard));
    if plan.sources.is_empty() && !joins {
        heard.join(&record.hearing.heard);
    }
    record.round = if joins { plan.round } else { plan.round.max(record.round) };
    record.hearing.restart(heard.clone(), record.round);
    let shared_before = stale.adopted.as_ref().unwrap_or(&stale.shared_before).clone();
    record.copying = Some(Copying { id, heard, shared_before });
}
