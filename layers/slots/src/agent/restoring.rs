//! [`Restoration`]: a primary takes the keys of a backup, for slots that have no owner.
//!
//! No client can use such slots. So nobody sees a part of the keys, also after a crash.

use bytes::Bytes;

use super::Agent;
use super::arrival::Arriving;
use super::calls::Fault;
use super::moving::Room;
use crate::wire::transfer::Step;
use crate::wire::{Attempt, Transfer};
use crate::{MapError, Precision, SlotSet, View, refuse};

/// A restore that has begun on this server.
pub struct Restoration {
    term: u64,
    arriving: Arriving,
}

impl Agent {
    /// Checks that about so many bytes fit in place of the shard's keys. It changes nothing.
    ///
    /// # Errors
    /// If a server of the shard has no room for the difference.
    pub async fn check_replacement(&self, bytes: u64) -> Result<(), MapError> {
        let all = SlotSet::all();
        // A damaged store cannot be measured, and needs the restore most.
        let Ok(present) = self.data.measure(&all, Precision::Sampled).await else { return Ok(()) };
        let shard = self.gate.view().shard().map_or(0, |shard| shard.id);
        Ok(self.check_room(shard, Room::Store, bytes.saturating_sub(present.bytes)).await?)
    }

    /// Prepares for about so many bytes of these slots.
    ///
    /// # Errors
    /// If this server is no primary, a slot has an owner or keys, or the shard has no room.
    pub async fn begin_restore(
        &self,
        slots: &SlotSet,
        bytes: u64,
    ) -> Result<Restoration, MapError> {
        let Some(term) = self.term() else { return refuse("This server is no primary") };
        let work = async {
            let shard = self.gate.view().shard().map_or(0, |shard| shard.id);
            self.check_room(shard, Room::Store, bytes).await?;
            self.begin_arrival(Attempt::default(), slots.clone(), Vec::new()).await
        };
        let arriving = self.while_unassigned(term, slots, work).await?;
        Ok(Restoration { term, arriving })
    }

    /// Stores a piece of a chunk, as a [`Departure`](crate::Departure) reads them.
    ///
    /// # Errors
    /// If this server or the slots have changed their part; those of the store.
    pub async fn restore_piece(
        &self,
        restoration: &mut Restoration,
        piece: Bytes,
        is_last: bool,
    ) -> Result<(), MapError> {
        let step = if is_last { Step::LastPiece } else { Step::Piece };
        self.take_restoring_step(restoration, step, piece).await
    }

    /// Completes when the device and the candidates have all keys. The slots can be assigned then.
    ///
    /// # Errors
    /// As [`restore_piece`](Self::restore_piece).
    pub async fn finish_restore(&self, mut restoration: Restoration) -> Result<(), MapError> {
        self.take_restoring_step(&mut restoration, Step::Sync, Bytes::new()).await
    }

    async fn take_restoring_step(
        &self,
        restoration: &mut Restoration,
        step: Step,
        piece: Bytes,
    ) -> Result<(), MapError> {
        let Restoration { term, arriving } = restoration;
        let slots = arriving.slots.clone();
        let transfer = Transfer { step: step.into(), piece, ..Transfer::default() };
        self.while_unassigned(*term, &slots, self.take_step(arriving, transfer)).await
    }

    async fn while_unassigned<T>(
        &self,
        term: u64,
        slots: &SlotSet,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, MapError> {
        let is_unassigned = |view: &View| (slots & &view.map.assigned()).is_empty();
        let alone = async {
            let _writer = self.arriving.lock().await;
            work.await
        };
        match self.while_leading(term, is_unassigned, Box::pin(alone)).await {
            Some(outcome) => Ok(outcome?),
            None => refuse("A restore needs slots without an owner, and one primary throughout"),
        }
    }
}
