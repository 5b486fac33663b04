//! One random schedule. Clients write and slots move: first without faults, then while servers, links
//! and disks fail, and the operator makes mistakes. At last all is mended, and the cluster must settle.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_storage::sim::CrashMode;

use super::checks::ensure;
use super::clients::used_slots;
use super::ledger::Assurance;
use super::mistakes::Mistake;
use super::operator::{move_slots, send, send_order};
use super::process::Settings;
use super::store::Store;
use super::world::{Outcome, World, name};
use crate::wire::request::Order;
use crate::wire::{Plan, SlotMap};
use crate::{View, lock};

const ROUNDS: usize = 6;
/// How often the operator looks for slots to move.
const MOVE_PERIOD: Duration = Duration::from_millis(100);
const CALM_TIME: Duration = Duration::from_millis(700);
/// The rates of two clocks differ by at most 4 %.
const CLOCK_RATES: [f64; 3] = [0.981, 1.0, 1.02];

#[derive(Debug, Clone, Copy)]
pub(super) enum Strike {
    Kill,
    PowerCut,
    PowerCutEverywhere,
    /// The server starts again with an empty store, and its own part of the Raft group.
    LoseKeys,
    Partition,
    PartitionOneWay,
    /// Nothing is lost, and all arrives when it ends.
    DelayMessages,
    IsolatePrimary,
    /// The leader of the Raft group is cut off, and so is a primary.
    IsolateLeader,
    /// One replica falls behind. Then all other servers of its shard are cut off.
    LeaveLaggard,
    Pause,
    PauseLeader,
    StallWorkers,
    Failover,
    StepDown,
    ForcedFailover,
    Rebalance,
    CancelMoves,
    Make(Mistake),
}

/// What a schedule chooses from.
pub(super) struct Menu {
    /// The number of servers, and the replicas of a shard.
    pub(super) layouts: &'static [(usize, u32)],
    pub(super) timeout_secs: &'static [u64],
    pub(super) strikes: &'static [Strike],
}

pub(super) const EVERYTHING: Menu = Menu {
    layouts: &[(6, 1), (6, 2), (7, 1), (7, 2), (8, 1), (8, 3)],
    timeout_secs: &[2, 2, 3],
    strikes: &[
        Strike::Kill,
        Strike::PowerCut,
        Strike::PowerCutEverywhere,
        Strike::LoseKeys,
        Strike::Partition,
        Strike::PartitionOneWay,
        Strike::DelayMessages,
        Strike::IsolatePrimary,
        Strike::IsolateLeader,
        Strike::LeaveLaggard,
        Strike::Pause,
        Strike::PauseLeader,
        Strike::StallWorkers,
        Strike::Failover,
        Strike::StepDown,
        Strike::ForcedFailover,
        Strike::Rebalance,
        Strike::CancelMoves,
        Strike::Make(Mistake::OlderPrimary),
        Strike::Make(Mistake::OlderPrimaryAlone),
        Strike::Make(Mistake::OlderCandidate),
        Strike::Make(Mistake::OlderAfterOutage),
        Strike::Make(Mistake::Clone),
        Strike::Make(Mistake::CloneOfSilentPrimary),
        Strike::Make(Mistake::NewAddresses),
        Strike::Make(Mistake::SwappedAddresses),
        Strike::Make(Mistake::SmallDisk),
        Strike::Make(Mistake::RoleChanges),
        Strike::Make(Mistake::RebalanceWithoutReplica),
    ],
};

/// What has happened since the cluster was formed.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Tally {
    moved_blocks: usize,
    failovers: usize,
    awaited_writes: usize,
}

struct Schedule {
    world: World,
    replicas: u32,
    timeout: Duration,
    /// No fault has been made since the cluster was last seen whole.
    is_unharmed: bool,
    last_map: Arc<SlotMap>,
    tally: Tally,
}

pub(super) fn run(seed: u64, menu: &Menu) -> Outcome<Tally> {
    let mut schedule = Schedule::new(seed, menu)?;
    schedule.run_without_faults()?;
    let calm = schedule.tally;
    lock(&schedule.world.ledger).binding = Assurance::Replicated;
    for _ in 0..ROUNDS {
        schedule.run_round(menu.strikes)?;
    }
    schedule.world.mend();
    schedule.pass_until(World::check_whole)?;
    schedule.replace_a_primary()?;
    schedule.pass_until(World::check_whole)?;
    let owners_of_used = |world: &World| {
        let owners = View::owners_in(&world.map());
        used_slots().map(|slot| owners[usize::from(slot)]).collect::<Vec<_>>()
    };
    let owners = owners_of_used(&schedule.world);
    // A rebalancing while servers were down may have left one shard.
    let is_one_shard = schedule.world.map().shards.len() == 1;
    schedule
        .pass_until(|it| ensure(is_one_shard || owners_of_used(it) != owners, "no slot moves"))?;
    schedule.world.settle()?;
    let awaited_writes = lock(&schedule.world.ledger).replicated;
    let tally = Tally { awaited_writes, ..schedule.tally };
    let has_moved = is_one_shard || tally.moved_blocks > calm.moved_blocks;
    let was_busy = has_moved && tally.failovers > calm.failovers;
    ensure(was_busy && tally.awaited_writes > 0, format!("too little has happened: {tally:?}"))?;
    Ok(tally)
}

impl Schedule {
    fn new(seed: u64, menu: &Menu) -> Outcome<Self> {
        let dice = super::dice::Dice::new(!seed);
        let (count, replicas) = dice.pick(menu.layouts).unwrap();
        let timeout = Duration::from_secs(dice.pick(menu.timeout_secs).unwrap());
        let mut world = World::new(seed, count, &Settings { timeout, ..Settings::default() });
        world.hosts.iter_mut().for_each(|it| it.clock_rate = dice.pick(&CLOCK_RATES).unwrap());
        world.form_cluster(replicas)?;
        let last_map = world.map();
        Ok(Self { world, replicas, timeout, is_unharmed: true, last_map, tally: Tally::default() })
    }

    /// No write that was answered may be lost here.
    fn run_without_faults(&mut self) -> Outcome {
        self.pass(CALM_TIME)?;
        self.strike(self.world.dice.pick(&[Strike::Failover, Strike::StepDown]).unwrap())?;
        self.pass(CALM_TIME)?;
        self.world.settle()?;
        self.count();
        ensure(self.tally.failovers > 0, "a planned failover has not happened")
    }

    fn run_round(&mut self, strikes: &[Strike]) -> Outcome {
        self.pass(self.world.dice.millis_below(800))?;
        // A mistake has a round of its own, so that it does not mend the faults before they act.
        if let Some(mistake @ Strike::Make(_)) = self.world.dice.pick(strikes) {
            return self.strike(mistake);
        }
        let mut faults = strikes.to_vec();
        faults.retain(|strike| !matches!(strike, Strike::Make(_)));
        for _ in 0..=self.world.dice.below(3) {
            self.strike(self.world.dice.pick(&faults).unwrap())?;
            self.pass(self.world.dice.millis_below(150))?;
        }
        let tenths = self.world.dice.pick(&[1, 5, 10, 14]).unwrap();
        self.pass(self.timeout * tenths / 10)?;
        if !self.world.dice.one_in(4) {
            tracing::info!(time = ?self.world.sim.elapsed(), "all is mended");
            self.world.mend();
            if self.world.dice.one_in(2) {
                self.pass_until(World::check_whole)?;
                self.is_unharmed = true;
            }
        }
        Ok(())
    }

    /// The cluster must still be able to do that by itself.
    fn replace_a_primary(&mut self) -> Outcome {
        let Some(members) = self.world.shards().into_iter().find(|it| it.len() > 1) else {
            return Ok(());
        };
        let node = self.world.view(members[0]).node;
        self.world.kill(members[0], CrashMode::DropUnsynced);
        self.pass_until(|it| {
            ensure(it.map().shard_led_by(node).is_none(), "no replica takes over")
        })?;
        self.world.mend();
        Ok(())
    }

    fn pass(&mut self, time: Duration) -> Outcome {
        let end = self.world.sim.elapsed() + time;
        while self.world.sim.elapsed() < end {
            move_slots(&self.world);
            self.world.pass(MOVE_PERIOD.min(end - self.world.sim.elapsed()))?;
            self.count();
        }
        Ok(())
    }

    fn pass_until(&mut self, look: impl Fn(&World) -> Outcome) -> Outcome {
        self.world.until(|world| {
            move_slots(world);
            world.release_diverged();
            look(world)
        })?;
        self.count();
        Ok(())
    }

    fn count(&mut self) {
        let map = self.world.map();
        if map.epoch <= self.last_map.epoch {
            return;
        }
        let owners = [&self.last_map, &map].map(|map| View::owners_in(map));
        let moved = used_slots().map(usize::from).filter(|it| owners[0][*it] != owners[1][*it]);
        self.tally.moved_blocks += moved.count();
        for before in self.last_map.shards.values() {
            let is_replaced = map.shards.get(&before.id).is_some_and(|it| it.term != before.term);
            self.tally.failovers += usize::from(is_replaced);
        }
        self.last_map = map;
    }

    fn strike(&mut self, strike: Strike) -> Outcome {
        let world = &mut self.world;
        let count = world.hosts.len();
        let shards = world.shards();
        let members = shards.get(world.dice.below(shards.len().max(1))).cloned().unwrap_or(vec![0]);
        let primary = members[0];
        let replica = world.dice.pick(&members[1..]).unwrap_or(primary);
        let host = world.dice.pick(&[primary, world.dice.below(count)]).unwrap();
        let other = (host + 1 + world.dice.below(count - 1)) % count;
        let leader = world.processes().find(|(_, it)| it.agent.leads_raft_group());
        let leader = leader.map_or(host, |(leader, _)| leader);
        let was_unharmed = std::mem::take(&mut self.is_unharmed);
        let time = world.sim.elapsed();
        tracing::info!(?time, ?strike, host, other, leader, replica, ?members, "a fault");
        match strike {
            Strike::Kill => world.kill(host, CrashMode::ProcessKill),
            Strike::PowerCut => {
                world.isolate(host);
                world.kill(host, CrashMode::Random(world.dice.seed()));
            }
            Strike::PowerCutEverywhere => {
                (0..count).for_each(|host| world.kill(host, CrashMode::DropUnsynced));
            }
            Strike::LoseKeys => {
                // No cluster survives the loss of the last copy.
                let has_copies = members.len() > 1 && shards.iter().all(|it| it.len() > 1);
                let loser = world.dice.pick(&[primary, primary, replica]).unwrap();
                let may_lose = was_unharmed && has_copies && world.check_whole().is_ok();
                world.kill(loser, CrashMode::DropUnsynced);
                if may_lose {
                    world.hosts[loser].store = Store::default();
                }
                world.start(loser);
            }
            Strike::Partition => world.sim.partition(name(host), name(other)),
            Strike::PartitionOneWay => {
                let is_deaf = world.dice.one_in(2);
                for other in world.others(host).filter(|_| !world.dice.one_in(3)) {
                    let [from, to] = if is_deaf { [other, host] } else { [host, other] };
                    world.sim.partition_oneway(name(from), name(to));
                }
            }
            Strike::DelayMessages => {
                world.others(host).for_each(|other| world.sim.hold(name(host), name(other)));
            }
            Strike::IsolatePrimary => world.isolate(primary),
            Strike::IsolateLeader => {
                world.isolate(leader);
                world.isolate(primary);
            }
            Strike::LeaveLaggard => {
                world.set_lagging(replica, true);
                world.pass(Duration::from_millis(300))?;
                members.iter().filter(|it| **it != replica).for_each(|it| world.isolate(*it));
                world.sim.partition(name(primary), name(replica));
            }
            Strike::Pause => world.hosts[host].is_paused = true,
            Strike::PauseLeader => world.hosts[leader].is_paused = true,
            Strike::StallWorkers => world.hosts[host].do_workers_stall = true,
            Strike::Failover => send(world, replica, async |it| it.ask_to_succeed(false).await),
            Strike::StepDown => send(world, primary, async |it| it.step_down().await),
            Strike::ForcedFailover => {
                lock(&world.ledger).forced.insert(name(replica));
                send(world, replica, async |it| it.ask_to_succeed(true).await);
            }
            Strike::Rebalance => {
                let nodes: Vec<_> = world.map().servers.keys().copied().collect();
                let leaving = world.dice.pick(&nodes).filter(|_| world.dice.one_in(2));
                let replicas = world.dice.pick(&[1, self.replicas]).unwrap();
                let plan = Plan {
                    replicas,
                    leaving: Vec::from_iter(leaving),
                    shards: world.dice.below(4) as u32,
                };
                send_order(world, host, Order::Rebalance(plan));
            }
            Strike::Make(mistake) => {
                world.mend();
                // Orders that are still on their way would change the shards.
                self.pass_until(World::check_whole)?;
                self.world
                    .until(|it| ensure(!it.has_open_commands(), "a command has no answer"))?;
                self.world.settle()?;
                lock(&self.world.ledger).forced.clear();
                self.world.make(mistake)?;
            }
            Strike::CancelMoves => send_order(world, host, Order::CancelMoves(0)),
        }
        Ok(())
    }
}
