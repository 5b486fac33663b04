//! What a move checks on its target, and how far it is.

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::Agent;
use super::calls::{Fault, UNKNOWN_CALL, ask, call};
use crate::wire::call::Subject;
use crate::wire::move_progress::Phase;
use crate::wire::{Attempt, Move, MoveProgress, Shard};
use crate::{join_address, lock};

const ROOM_TIME: Duration = Duration::from_secs(2);
const PROGRESS_TIME: Duration = Duration::from_millis(500);
/// An attempt fails if the target's replicas have not caught up by then.
const REPLICAS_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What a server keeps about its moves.
#[derive(Default)]
pub(super) struct Moving {
    /// Held while the owned slots are recorded, so that an older view never comes last. It is locked
    /// after `Agent::arriving`.
    pub(super) recording: tokio::sync::Mutex<()>,
    pub(super) last_arrival: Mutex<Attempt>,
    /// That of the last move from here.
    pub(super) progress: Mutex<MoveProgress>,
}

/// What has to take some bytes.
#[derive(Clone, Copy)]
pub(super) enum Room {
    /// The device, and the data limit of the default tenant.
    Store,
    Device,
}

impl Agent {
    /// How far a move is. `None` if its source does not answer.
    pub async fn progress_of(&self, moving: &Move) -> Option<MoveProgress> {
        let view = self.gate.view();
        if !view.map.running_moves().contains(&moving) {
            return Some(MoveProgress::default());
        }
        let source = view.map.primary_of(moving.from)?.node;
        let progress = if source == view.node {
            *lock(&self.moving.progress)
        } else {
            let cluster = self.current_cluster().ok()?;
            ask(&cluster, source, Subject::MoveProgress(true), PROGRESS_TIME).await.ok()?
        };
        Some(if progress.move_id == moving.id { progress } else { MoveProgress::default() })
    }

    pub(super) fn show_phase(&self, phase: Phase) {
        lock(&self.moving.progress).set_phase(phase);
    }

    /// Why this server cannot take so many bytes. Empty if it can.
    pub(super) fn lack_of_room(&self, room: Room, bytes: u64) -> Bytes {
        let lack = match room {
            Room::Store => self.data.lack_of_room(bytes),
            Room::Device => self.data.lack_on_device(bytes),
        };
        lack.unwrap_or_default().into()
    }

    /// Fails if a server of the shard says that it has no room for so many bytes.
    pub(super) async fn check_room(&self, shard: u64, room: Room, bytes: u64) -> Result<(), Fault> {
        let cluster = self.current_cluster()?;
        let map = self.map();
        for server in map.servers.values() {
            if bytes == 0 || server.shard != shard || server.is_failed {
                continue;
            }
            let lack = if server.node == cluster.id() {
                self.lack_of_room(room, bytes)
            } else {
                let question = match room {
                    Room::Store => Subject::Room(bytes),
                    Room::Device => Subject::DeviceRoom(bytes),
                };
                let answer = call(&cluster, server.node, question, ROOM_TIME).await;
                answer.unwrap_or_default()
            };
            if !lack.is_empty() {
                let address = join_address(&server.profile().host, server.profile().port);
                let lack = String::from_utf8_lossy(&lack);
                return Err(Fault::new(format!("{address} has no room for {bytes} bytes: {lack}")));
            }
        }
        Ok(())
    }

    /// Waits until the target has its writes on as many servers as the source, or on all that run.
    pub(super) async fn await_copies(&self, moving: &Move) -> Result<(), Fault> {
        self.show_phase(Phase::AwaitingReplicas);
        let deadline = Instant::now() + REPLICAS_TIME;
        loop {
            let map = self.map();
            let shards = map.shards.get(&moving.from).zip(map.shards.get(&moving.to));
            let (source, target) = shards.ok_or_else(|| Fault::new("a shard has ended"))?;
            let running = |it: &Shard| 1 + map.replicas_of(it).filter(|it| !it.is_failed).count();
            let wanted = running(source).min(running(target)) as u32;
            if wanted == 1 {
                return Ok(());
            }
            let copies = match self.ask_custody(target, wanted).await {
                // An older release cannot tell. The purge waits for its upgrade.
                Err(fault) if fault.why == UNKNOWN_CALL => return Ok(()),
                answer => answer?.copies,
            };
            if copies >= wanted {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let why =
                    format!("the target has {copies} of {wanted} copies: a replica is behind");
                return Err(Fault::new(why));
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
