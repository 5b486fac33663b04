//! The old primary's side of a move: it copies, catches up, holds the slots, and asks for the switch.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::Cluster;
use tokio::time::{Instant, sleep, timeout};

use super::Agent;
use super::brake::Brake;
use super::calls::{Fault, call};
use super::moving::Room;
use super::state::HOLD_TIME;
use crate::wire::call::Subject;
use crate::wire::move_progress::Phase;
use crate::wire::request::Order;
use crate::wire::transfer::Step;
use crate::wire::{Attempt, Failure, Move, MoveProgress, Transfer};
use crate::{Backlog, Departure, NodeId, Precision, View, lock};

const PIECE_BYTES: usize = 4 << 20;
/// The slots are held once a round has no more bytes than this, or after so many rounds.
const SHORT_ROUND_BYTES: usize = 256 << 10;
const ROUNDS_MAX: usize = 8;
/// A step may wait for a purge. A dead link ends it much sooner.
const STEP_TIME: Duration = Duration::from_secs(3600);
/// Commands wait meanwhile, and should not fail.
const LAST_ROUNDS_TIME: Duration = HOLD_TIME.saturating_sub(Duration::from_secs(2));
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a failed attempt doubles between these bounds.
const BACK_OFF_MIN: Duration = Duration::from_millis(500);
const BACK_OFF_MAX: Duration = Duration::from_secs(30);

/// The way to the new primary.
struct Sender<'s> {
    cluster: Arc<Cluster>,
    target: NodeId,
    attempt: Attempt,
    progress: &'s Mutex<MoveProgress>,
    brake: Brake,
}

impl Sender<'_> {
    async fn step(&self, step: Step, piece: Bytes) -> Result<(), Fault> {
        let bytes = piece.len() as u64;
        self.send(Transfer { step: step.into(), piece, ..Transfer::default() }).await?;
        lock(self.progress).sent_bytes += bytes;
        Ok(())
    }

    async fn send(&self, transfer: Transfer) -> Result<(), Fault> {
        let transfer = Transfer { attempt: Some(self.attempt), ..transfer };
        call(&self.cluster, self.target, Subject::Transfer(transfer), STEP_TIME).await.map(drop)
    }

    async fn send_chunk(&self, mut chunk: Bytes) -> Result<(), Fault> {
        while chunk.len() > PIECE_BYTES {
            self.step(Step::Piece, chunk.split_to(PIECE_BYTES)).await?;
        }
        if chunk.is_empty() { Ok(()) } else { self.step(Step::LastPiece, chunk).await }
    }

    /// Returns the bytes of the round, and what is left. It reads a chunk while the last one travels.
    async fn send_round(&self, departure: &mut dyn Departure) -> Result<(usize, Backlog), Fault> {
        let began = Instant::now();
        let mut bytes = 0;
        let mut read = departure.next().await?;
        loop {
            let (chunk, backlog) = read;
            bytes += chunk.len();
            self.brake.note_chunk(departure.take_outrun());
            if backlog != Backlog::Round {
                self.send_chunk(chunk).await?;
                self.brake.note_round(bytes, began.elapsed());
                return Ok((bytes, backlog));
            }
            let (sent, next) = tokio::join!(biased; self.send_chunk(chunk), departure.next());
            sent?;
            read = next?;
        }
    }

    async fn catch_up(&self, departure: &mut dyn Departure) -> Result<(), Fault> {
        for _ in 0..ROUNDS_MAX {
            if self.send_round(departure).await?.0 <= SHORT_ROUND_BYTES {
                break;
            }
        }
        Ok(())
    }
}

impl Agent {
    pub(super) async fn send_slots(&self) {
        let mut views = self.gate.subscribe();
        loop {
            let view = views.borrow_and_update().clone();
            let leads_in = lock(&self.state).leads_in;
            let shard = view.shard().filter(|shard| leads_in == Some(shard.term));
            let running = view.map.running_moves();
            match shard.and_then(|shard| running.iter().find(|it| it.from == shard.id)) {
                Some(next) => self.attempt(&view, next).await,
                None => _ = views.changed().await,
            }
        }
    }

    /// Completes when this attempt has left the map.
    async fn attempt(&self, view: &View, moving: &Move) {
        let attempt = moving.current_attempt();
        let target = view.map.shards.get(&moving.to).map_or(0, |shard| shard.primary);
        let Ok(cluster) = self.current_cluster() else { return sleep(RETRY_PAUSE).await };
        let sender = Sender {
            cluster,
            target,
            attempt,
            progress: &self.moving.progress,
            brake: Brake::new(),
        };
        let is_current = |view: &View| view.map.move_of(attempt).is_some();
        let mut has_failed = false;
        let work = async {
            // The keys stay frozen until the map tells who owns them.
            let transferred = Box::pin(self.transfer(&sender, moving)).await;
            let (order, _departure) = match transferred {
                Ok(departure) => (Order::Switch(attempt), Some(departure)),
                Err(Fault { why, .. }) => {
                    tracing::warn!(slots = moving.slots().len(), why, "a move begins again");
                    has_failed = true;
                    (Order::Retry(Failure { attempt: Some(attempt), why }), None)
                }
            };
            while self.ask_leader(order.clone()).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        };
        self.while_so(is_current, Box::pin(work)).await;
        // It holds the slots until it learns the outcome.
        _ = self.send_map_to(sender.target).await;
        if has_failed {
            self.back_off(attempt).await;
        }
    }

    /// The pause ends early if the move is cancelled, or the target restarts.
    async fn back_off(&self, failed: Attempt) {
        self.show_phase(Phase::BackingOff);
        let next = Attempt { number: failed.number + 1, ..failed };
        let pause = BACK_OFF_MAX.min(BACK_OFF_MIN * (1 << failed.number.min(16)));
        self.while_so(|view| view.map.move_of(next).is_some(), sleep(pause)).await;
    }

    /// Lets the target prepare, and checks that it can take the keys.
    async fn prepare(&self, sender: &Sender<'_>, moving: &Move) -> Result<(), Fault> {
        let phase = Phase::Checking.into();
        let progress = MoveProgress { move_id: moving.id, phase, ..MoveProgress::default() };
        *lock(sender.progress) = progress;
        let slots = moving.slots();
        let provenances = self.record_owned().await?.0.within(&slots).provenances;
        self.send_map_to(sender.target).await?;
        sender
            .send(Transfer { step: Step::Begin.into(), provenances, ..Transfer::default() })
            .await?;
        // A sample may have missed the large keys that have made the last attempt fail.
        let precision = if moving.attempt == 0 { Precision::Sampled } else { Precision::Exact };
        let own = self.data.measure(&slots, precision).await?;
        let of_tenants = self.data.measure_tenants(&slots, precision).await?;
        let keys = own.keys + of_tenants.keys;
        let bytes = own.bytes + of_tenants.bytes;
        *lock(sender.progress) = MoveProgress { keys, bytes, ..progress };
        self.check_room(moving.to, Room::Store, own.bytes).await?;
        if of_tenants.bytes > 0 {
            self.check_room(moving.to, Room::Device, bytes).await?;
        }
        self.await_copies(moving).await
    }

    async fn transfer(
        &self,
        sender: &Sender<'_>,
        moving: &Move,
    ) -> Result<Box<dyn Departure>, Fault> {
        self.prepare(sender, moving).await?;
        self.show_phase(Phase::Copying);
        let mut boxed = self.data.depart(&moving.slots()).await?;
        let departure = &mut *boxed;
        let set_held = |is_held: bool| self.gate.set_braked(is_held.then(|| moving.slots()));
        let copied_bytes = sender.brake.during(&set_held, sender.send_round(departure)).await?.0;
        self.show_phase(Phase::CatchingUp);
        if copied_bytes > SHORT_ROUND_BYTES {
            sender.brake.during(&set_held, sender.catch_up(departure)).await?;
        }
        // So that the wait for devices and replicas is short while the slots are held.
        sender.step(Step::Sync, Bytes::new()).await?;
        self.await_copies(moving).await?;
        self.show_phase(Phase::CatchingUp);
        sender.brake.during(&set_held, sender.catch_up(departure)).await?;

        self.show_phase(Phase::Switching);
        self.change(|state| state.switching.push(sender.attempt));
        #[cfg(test)]
        if crate::simulation::planted::is(crate::simulation::planted::Fault::SwitchWithoutHold) {
            self.change(|state| state.switching.clear());
        }
        let last_rounds = async {
            let drained = self.gate.drained();
            #[cfg(test)]
            let drained = crate::simulation::planted::at_drain(drained);
            drained.await;
            departure.freeze();
            while sender.send_round(departure).await?.1 != Backlog::Nothing {}
            sender.step(Step::Seal, Bytes::new()).await
        };
        let too_slow = |_| Fault::new("the last changes took too long to copy");
        timeout(LAST_ROUNDS_TIME, last_rounds).await.map_err(too_slow)??;
        Ok(boxed)
    }
}
