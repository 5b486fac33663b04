//! A primary records which slots it owns, and tells other shards what it has in how many copies.

use std::time::Duration;

use ferrokit_engine::{Error, Result};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::Agent;
use super::calls::{Fault, ask};
use crate::wire::call::Subject;
use crate::wire::{Custody, Holdings, Shard};
use crate::{SlotSet, View, lock};

/// A replica that takes longer to catch up counts as no copy.
const CATCH_UP_TIME: Duration = Duration::from_secs(3);
const CALL_TIME: Duration = CATCH_UP_TIME.saturating_add(Duration::from_secs(2));

impl Agent {
    /// Records each change of the shard's slots. Slots that have arrived are held until then, so
    /// that an archive of the store has no write to a slot before the record that it is owned.
    pub(super) async fn keep_record(&self) {
        let mut views = self.gate.subscribe();
        let mut recorded_in = None;
        loop {
            views.mark_unchanged();
            let state = self.term().map(|term| (term, self.map().epoch));
            let arrived = lock(&self.state).unrecorded.clone();
            if let Some((term, _)) = state.filter(|_| state != recorded_in) {
                // `keep_tidy` reports a failure, and tries again.
                self.while_leading(term, |_| true, self.record_owned()).await;
                if !arrived.is_empty() {
                    self.change(|state| state.unrecorded = &state.unrecorded - &arrived);
                }
            }
            recorded_in = state;
            _ = views.changed().await;
        }
    }

    /// Brings the store's record up to date. Returns it, with the view that it agrees with.
    pub(super) async fn record_owned(&self) -> Result<(Holdings, std::sync::Arc<View>)> {
        let _turn = self.moving.recording.lock().await;
        let view = self.gate.view();
        let shard = view.shard().filter(|shard| self.term() == Some(shard.term));
        let shard = shard.ok_or_else(|| Error::invalid("cluster", "this server is no primary"))?;
        if shard.source.is_some() {
            return Ok((Holdings::default(), view));
        }
        let held = self.data.note_owned(&shard.slots()).await?;
        let mut holdings = self.data.holdings().await?;
        holdings.hold(&held);
        Ok((holdings, view))
    }

    /// Asks the primary of another shard. It need not count more copies than `wanted`.
    pub(super) async fn ask_custody(&self, shard: &Shard, wanted: u32) -> Result<Custody, Fault> {
        self.send_map_to(shard.primary).await?;
        let cluster = self.current_cluster()?;
        ask(&cluster, shard.primary, Subject::Custody(wanted), CALL_TIME).await
    }

    pub(super) async fn answer_custody(&self, wanted: u32) -> Result<Custody, Fault> {
        let no_primary = || Fault::busy("the server is not the primary of its shard yet");
        let term = self.term().ok_or_else(no_primary)?;
        let work = async {
            let (holdings, view) = self.record_owned().await?;
            let owned = view.shard().map_or_else(SlotSet::default, Shard::slots);
            let replicas = if wanted > 1 { self.count_current_replicas().await } else { 0 };
            Ok(Custody {
                slot_bounds: owned.bounds(),
                provenances: holdings.within(&owned).provenances,
                copies: 1 + replicas,
            })
        };
        self.while_leading(term, |_| true, work).await.unwrap_or_else(|| Err(no_primary()))
    }

    async fn count_current_replicas(&self) -> u32 {
        let catch_up = |node| timeout(CATCH_UP_TIME, self.data.replicated(Some(node)));
        let waits: Vec<_> = self.data.followers().iter().map(|it| catch_up(it.node)).collect();
        join_all(waits).await.iter().flatten().count() as u32
    }
}
