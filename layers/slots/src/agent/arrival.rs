//! The new primary's side of a move.

use bytes::BytesMut;
use ferrokit_primitives::compiled_once;

use super::Agent;
use super::calls::Fault;
use crate::wire::transfer::Step;
use crate::wire::{Attempt, Provenance, Transfer};
use crate::{Arrival, SlotSet, View, lock};

/// A chunk ends with the value that fills it, and no value is longer.
const CHUNK_BYTES_MAX: usize = u32::MAX as usize;

pub(super) struct Arriving {
    pub(super) attempt: Attempt,
    pub(super) slots: SlotSet,
    /// Those of the sender's copy.
    provenances: Vec<Provenance>,
    arrival: Box<dyn Arrival>,
    /// The first pieces of a long chunk.
    pieces: BytesMut,
}

impl Agent {
    /// The term in which this server leads, and may write.
    pub(super) fn term(&self) -> Option<u64> {
        let state = lock(&self.state);
        state.led_shard().map(|shard| shard.term).filter(|term| state.leads_in == Some(*term))
    }

    /// Runs `work` while this server leads in `term`, and the views fit.
    pub(super) fn while_leading<T>(
        &self,
        term: u64,
        fits: impl Fn(&View) -> bool,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        self.while_so(move |view| self.term() == Some(term) && fits(view), work)
    }

    pub(super) async fn receive(&self, transfer: Transfer) -> Result<(), Fault> {
        let attempt = transfer.attempt.unwrap_or_default();
        let outdated = || Fault::new("the new primary does not expect this attempt");
        let term = self.term().ok_or_else(outdated)?;
        let is_current = |view: &View| {
            view.map
                .move_of(attempt)
                .is_some_and(|it| view.shard().is_some_and(|own| own.id == it.to))
        };
        let work = async {
            let mut slot = self.arriving.lock().await;
            if transfer.step() == Step::Begin {
                *slot = None;
                let slots = self.map().move_of(attempt).ok_or_else(outdated)?.slots();
                let mut provenances = transfer.provenances;
                if provenances.is_empty() {
                    // An older release sends none.
                    provenances
                        .push(Provenance { slot_bounds: slots.bounds(), ..Provenance::default() });
                }
                *lock(&self.moving.last_arrival) = attempt;
                *slot = Some(self.begin_arrival(attempt, slots, provenances).await?);
                return Ok(());
            }
            // A step that fails, or is dropped, ends the arrival.
            let mut arriving = slot.take_if(|it| it.attempt == attempt).ok_or_else(outdated)?;
            self.take_step(&mut arriving, transfer).await?;
            *slot = Some(arriving);
            Ok(())
        };
        self.while_leading(term, is_current, work).await.unwrap_or_else(|| Err(outdated()))
    }

    /// Replaces what is here of these slots, unless that would lose keys. The caller holds `arriving`.
    pub(super) async fn begin_arrival(
        &self,
        attempt: Attempt,
        slots: SlotSet,
        provenances: Vec<Provenance>,
    ) -> Result<Arriving, Fault> {
        let (holdings, _) = self.record_owned().await?;
        let stranded = &slots & &holdings.irreplaceable(&provenances);
        let stranded = self.unless_without_keys(stranded).await?;
        if !stranded.is_empty() {
            let why = format!("the target has stranded keys in the slots {stranded}");
            return Err(Fault::new(why));
        }
        let arrival = self.data.arrive(&slots).await?;
        Ok(Arriving { attempt, slots, provenances, arrival, pieces: BytesMut::new() })
    }

    pub(super) fn take_step(
        &self,
        arriving: &mut Arriving,
        transfer: Transfer,
    ) -> impl Future<Output = Result<(), Fault>> {
        compiled_once(async move {
            let Arriving { attempt, slots, provenances, arrival, pieces } = arriving;
            match transfer.step() {
                Step::Begin => {}
                Step::Piece if pieces.len() > CHUNK_BYTES_MAX => {
                    return Err(Fault::new("a chunk is too long"));
                }
                Step::Piece => pieces.extend_from_slice(&transfer.piece),
                Step::LastPiece if pieces.is_empty() => arrival.store(transfer.piece).await?,
                Step::LastPiece => {
                    pieces.extend_from_slice(&transfer.piece);
                    arrival.store(std::mem::take(pieces).freeze()).await?;
                }
                Step::Sync | Step::Seal => {
                    if transfer.step() == Step::Seal {
                        // From here on no FLUSHALL comes between, and redirected clients wait.
                        self.change(|state| state.switching.push(*attempt));
                        self.gate.drained().await;
                        self.data.note_arrived(slots, provenances).await?;
                    }
                    tokio::join!(arrival.sync(), self.data.replicated(None)).0?;
                }
            }
            Ok(())
        })
    }
}
