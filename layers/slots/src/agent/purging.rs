//! Deletes the keys of slots that other shards own, once those shards have them.
//!
//! A part of a slot, which a failed move has left, is deleted without a question. A whole copy stays
//! until the owner has a later one, on enough servers. If the owner has other data, the copy is
//! *stranded*, and stays until an operator decides.

use std::time::Duration;

use ferrokit_engine::Result;
use tokio::time::{sleep, timeout};

use super::Agent;
use super::arrival::Arriving;
use crate::wire::{Holdings, Move, Provenance};
use crate::{MapError, SlotSet, View, lock, refuse};

/// Replicas learn of a move before its keys go, and the slots of several moves share a purge.
const PURGE_DELAY: Duration = Duration::from_millis(200);
/// While keys stay, their owners are asked again after a pause that doubles between these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The slots of other shards whose keys a primary does not delete.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kept {
    /// Their owner does not answer, or has them on too few servers.
    pub unconfirmed: SlotSet,
    /// Their owner has not got these keys.
    pub stranded: SlotSet,
}

impl Kept {
    /// Both kinds.
    pub fn slots(&self) -> SlotSet {
        &self.unconfirmed | &self.stranded
    }
}

/// What the owners have answered.
#[derive(Default)]
struct Answers {
    slots: SlotSet,
    provenances: Vec<Provenance>,
    /// The provenances of the owners that have enough copies.
    replicated: Vec<Provenance>,
}

/// Holds slots back while their keys are deleted, in case this shard gets them meanwhile.
struct Purging<'a>(&'a Agent);

impl Drop for Purging<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.purging = SlotSet::default());
    }
}

impl Agent {
    /// The slots of other shards whose keys stay here. A replica names none.
    pub fn kept(&self) -> Kept {
        let state = lock(&self.state);
        state.led_shard().map(|_| state.kept.clone()).unwrap_or_default()
    }

    /// Deletes the keys of these slots, whether their owners have them or not.
    ///
    /// # Errors
    /// If this server is no primary, or a slot belongs to no other shard; those of the store.
    pub async fn discard(&self, slots: &SlotSet) -> Result<(), MapError> {
        const NO_PRIMARY: &str = "This server is a replica: send that to its primary";
        let Some(term) = self.term() else { return refuse(NO_PRIMARY) };
        if let Some(slot) = (slots - &self.gate.view().foreign).first() {
            return refuse(format!("Slot {slot} does not belong to another shard"));
        }
        let work = async {
            let mut arriving = self.arriving.lock().await;
            let (litter, _) = self.find_litter(&mut arriving).await?;
            self.purge_foreign(&(&litter & slots)).await
        };
        let Some(purged) = self.while_leading(term, |_| true, work).await else {
            return refuse(NO_PRIMARY);
        };
        purged.map_err(|error| MapError::Refused(error.to_string()))?;
        let Kept { unconfirmed, stranded } = self.kept();
        self.show_kept(Kept { unconfirmed: &unconfirmed - slots, stranded: &stranded - slots });
        Ok(())
    }

    /// Ends arrivals that are not in the map, and deletes the keys of other shards.
    pub(super) async fn keep_tidy(&self) {
        let mut views = self.gate.subscribe();
        let current = || self.term().map(|term| (term, self.map().epoch));
        let mut pause = PAUSE_MIN;
        loop {
            views.mark_unchanged();
            let state = current();
            let tidied = match state {
                Some((term, _)) => self.while_leading(term, |_| true, Box::pin(self.tidy())).await,
                None => None,
            };
            let time_max = match tidied {
                Some(Ok(())) if self.kept().slots().is_empty() => Duration::MAX,
                Some(Ok(())) => pause,
                Some(Err(error)) => {
                    tracing::warn!(%error, "the keys of other shards are deleted later");
                    pause
                }
                None => {
                    lock(&self.state).litter = SlotSet::default();
                    _ = views.changed().await;
                    continue;
                }
            };
            let change = async { while current() == state && views.changed().await.is_ok() {} };
            pause = match timeout(time_max, change).await {
                Ok(()) => PAUSE_MIN,
                Err(_) => PAUSE_MAX.min(pause * 2),
            };
        }
    }

    async fn tidy(&self) -> Result<()> {
        if self.find_litter(&mut *self.arriving.lock().await).await?.0.is_empty() {
            self.show_kept(Kept::default());
            return Ok(());
        }
        sleep(PURGE_DELAY).await;
        let (holdings, view) = self.record_owned().await?;
        let answers = self.ask_owners(&view, &holdings).await;

        let mut arriving = self.arriving.lock().await;
        let (litter, holdings) = self.find_litter(&mut arriving).await?;
        let needed = &litter & &holdings.irreplaceable(&answers.replicated);
        let stranded = &(&needed & &answers.slots) & &holdings.irreplaceable(&answers.provenances);
        let unconfirmed = &needed - &stranded;
        // No owner was asked for the slots that have left meanwhile. The next round follows at once.
        let unasked = &unconfirmed - &view.foreign;
        let kept = Kept {
            unconfirmed: self.unless_without_keys(&unconfirmed - &unasked).await?,
            stranded: self.unless_without_keys(stranded).await?,
        };
        let unneeded = &(&litter - &kept.slots()) - &unasked;
        self.show_kept(kept);
        self.purge_foreign(&unneeded).await
    }

    async fn ask_owners(&self, view: &View, holdings: &Holdings) -> Answers {
        let slots = &holdings.whole() & &view.foreign;
        let own_copies = view.shard().map_or(1, |own| view.map.size_of(own)).max(holdings.copies);
        let mut answers = Answers::default();
        for owner in view.map.shards.values() {
            if (&slots & &owner.slots()).is_empty() {
                continue;
            }
            let wanted = own_copies.min(view.map.size_of(owner));
            let Ok(custody) = self.ask_custody(owner, wanted).await else { continue };
            answers.slots = &answers.slots | &SlotSet::from_bounds(&custody.slot_bounds);
            if custody.copies >= wanted {
                answers.replicated.extend_from_slice(&custody.provenances);
            }
            answers.provenances.extend(custody.provenances);
        }
        answers
    }

    /// Returns no slot if none of them has a key.
    pub(super) async fn unless_without_keys(&self, slots: SlotSet) -> Result<SlotSet> {
        let has_keys = !slots.is_empty() && self.data.has_keys_in(&slots).await?;
        Ok(if has_keys { slots } else { SlotSet::default() })
    }

    fn show_kept(&self, kept: Kept) {
        let before = {
            let mut state = lock(&self.state);
            state.litter = &state.litter - &kept.stranded;
            std::mem::replace(&mut state.kept, kept.clone())
        };
        if !(&kept.stranded - &before.stranded).is_empty() {
            tracing::error!(
                slots = %kept.stranded,
                "keys are stranded: the owners of their slots have not got them. Assign the slots \
                 to this shard, or delete the keys with CLUSTER PURGESLOTS"
            );
        }
        if !(&kept.unconfirmed - &before.unconfirmed).is_empty() {
            let slots = &kept.unconfirmed;
            tracing::warn!(%slots, "moved keys stay until their owner confirms enough copies");
        }
        if kept != before {
            self.wants_report.notify_one();
        }
    }

    /// The caller holds `arriving`.
    async fn purge_foreign(&self, slots: &SlotSet) -> Result<()> {
        if slots.is_empty() {
            return Ok(());
        }
        let _purging = Purging(self);
        // The map may have changed during the last wait.
        let foreign = self.change(|state| {
            state.purging = slots & &self.gate.view().foreign;
            state.purging.clone()
        });
        self.data.purge(&foreign).await?;
        let mut state = lock(&self.state);
        state.litter = &state.litter - slots;
        Ok(())
    }

    /// The slots of other shards that have keys here, except those that a move is bringing.
    async fn find_litter(&self, arriving: &mut Option<Arriving>) -> Result<(SlotSet, Holdings)> {
        let (holdings, view) = self.record_owned().await?;
        arriving.take_if(|it| view.map.move_of(it.attempt).is_none());
        // What a failed attempt has brought must not take room until the next one begins.
        let begun = *lock(&self.moving.last_arrival);
        let has_failed = |it: &Move| it.id == begun.move_id && it.attempt > begun.number;
        let own = view.shard().map(|shard| shard.id);
        let moves = view.map.moves.iter().filter(|it| Some(it.to) == own && !has_failed(it));
        let awaited = moves.fold(SlotSet::default(), |all, it| &all | &it.slots());
        let served = &holdings.whole() - &holdings.unserved();
        let litter = &(&holdings.held() & &view.foreign) - &(&awaited - &served);
        let mut state = lock(&self.state);
        state.litter = &litter - &state.kept.stranded;
        Ok((litter, holdings))
    }
}
