//! Operators' mistakes. Each begins in a whole cluster, and leaves one copy with all awaited writes.
//! So none of those may be lost, and the cluster must become whole again.

use std::time::Duration;

use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::checks::ensure;
use super::operator::{move_slots, send, send_order};
use super::store::Store;
use super::world::{Outcome, World, name};
use crate::lock;
use crate::wire::Plan;
use crate::wire::request::Order;

/// Enough for some awaited writes in each shard.
const WRITING_TIME: Duration = Duration::from_millis(600);
const HEALING_TIME: Duration = Duration::from_secs(12);
const ROLE_CHANGES: usize = 6;

#[derive(Debug, Clone, Copy)]
pub(super) enum Mistake {
    /// A primary restarts on an older or an empty copy.
    OlderPrimary,
    /// The same while its replicas are down.
    OlderPrimaryAlone,
    /// A candidate restarts on such a copy while the rest of its shard is down.
    OlderCandidate,
    /// All servers restart at once, one of them on such a copy.
    OlderAfterOutage,
    /// The copy of a directory starts on another machine.
    Clone,
    /// The same while the original, a primary, stands still.
    CloneOfSilentPrimary,
    /// All servers restart on new addresses, with new seeds.
    NewAddresses,
    /// Each server restarts on the address of another.
    SwappedAddresses,
    /// A disk is full, and then the primary of its shard dies.
    SmallDisk,
    /// Failovers, CLUSTER REPLICATE and restarts, in any order.
    RoleChanges,
    /// A rebalancing that names no number of shards, while a replica is down.
    RebalanceWithoutReplica,
}

/// A copy of a directory.
pub(super) struct Snapshot {
    pub(super) store: Store,
    /// The state of the agent and of the Raft group.
    pub(super) machine: Option<SimMachine>,
}

impl World {
    /// It does nothing if no shard has a replica.
    pub(super) fn make(&mut self, mistake: Mistake) -> Outcome {
        let replicated = self.shards().into_iter().filter(|members| members.len() > 1);
        let Some(host) = self.dice.pick(&replicated.flatten().collect::<Vec<_>>()) else {
            return Ok(());
        };
        tracing::info!(time = ?self.sim.elapsed(), ?mistake, host, "a mistake");
        let members = self.shard_with(host);
        match mistake {
            Mistake::OlderPrimary => self.restore_while_down(members[0], &[])?,
            Mistake::OlderPrimaryAlone => self.restore_primary_alone(&members)?,
            Mistake::OlderCandidate => self.restore_while_down(members[1], &members)?,
            Mistake::OlderAfterOutage => self.restore_after_outage(host)?,
            Mistake::Clone => self.start_clone(host, Duration::ZERO)?,
            Mistake::CloneOfSilentPrimary => self.start_clone(members[0], 2 * self.timeout())?,
            Mistake::NewAddresses => self.change_addresses()?,
            Mistake::SwappedAddresses => self.swap_addresses(),
            Mistake::SmallDisk => self.fill_disk(host, members[0])?,
            Mistake::RoleChanges => self.change_roles()?,
            Mistake::RebalanceWithoutReplica => self.rebalance_without(members[1])?,
        }
        self.mend();
        self.settle().map_err(|why| format!("after {mistake:?}, {why}"))
    }

    /// Copies a whole directory. The server restarts, because a simulated disk is copied by a crash.
    pub(super) fn snapshot(&mut self, host: usize) -> Outcome<Snapshot> {
        self.kill(host, CrashMode::ProcessKill);
        let machine = self.hosts[host].machine.crash(CrashMode::ProcessKill);
        self.hosts[host].machine = self.hosts[host].machine.crash(CrashMode::ProcessKill);
        let store = self.hosts[host].store.clone();
        self.start(host);
        self.settle()?;
        Ok(Snapshot { store, machine: Some(machine) })
    }

    pub(super) fn restore(&mut self, host: usize, snapshot: Snapshot) {
        self.kill(host, CrashMode::ProcessKill);
        self.hosts[host].store = snapshot.store;
        if let Some(machine) = snapshot.machine {
            self.hosts[host].machine = machine;
        }
        self.start(host);
    }

    fn timeout(&self) -> Duration {
        self.hosts[0].settings.timeout
    }

    /// The hosts of a shard, the primary first.
    fn shard_with(&self, host: usize) -> Vec<usize> {
        self.shards().into_iter().find(|members| members.contains(&host)).unwrap_or(vec![host])
    }

    fn kill_all(&mut self) {
        (0..self.hosts.len()).for_each(|host| self.kill(host, CrashMode::ProcessKill));
    }

    /// A copy of the store or of the whole directory, or an empty store. The cluster then moves on.
    fn older_copy(&mut self, host: usize) -> Outcome<Snapshot> {
        let store = self.process(host).model.state.borrow().store.clone();
        let snapshot = match self.dice.below(5) {
            0 => Snapshot { store: Store::default(), machine: None },
            1 | 2 => Snapshot { store, machine: None },
            _ => self.snapshot(host)?,
        };
        move_slots(self);
        self.pass(WRITING_TIME)?;
        self.settle()?;
        Ok(snapshot)
    }

    fn restore_while_down(&mut self, host: usize, down: &[usize]) -> Outcome {
        let snapshot = self.older_copy(host)?;
        down.iter().for_each(|other| self.kill(*other, CrashMode::ProcessKill));
        self.restore(host, snapshot);
        self.pass(if down.is_empty() { WRITING_TIME } else { 2 * self.timeout() })
    }

    fn restore_after_outage(&mut self, host: usize) -> Outcome {
        let snapshot = self.older_copy(host)?;
        self.kill_all();
        self.restore(host, snapshot);
        self.recover_from_fork()
    }

    fn restore_primary_alone(&mut self, members: &[usize]) -> Outcome {
        let snapshot = self.older_copy(members[0])?;
        lock(&self.ledger).are_clients_resting = true;
        members.iter().for_each(|host| self.kill(*host, CrashMode::ProcessKill));
        self.restore(members[0], snapshot);
        self.pass(2 * self.timeout())?;
        self.recover_from_fork()
    }

    /// An older copy may serve while all better ones are down, so the clients rest. The better ones
    /// must keep their data until the operator has promoted one.
    fn recover_from_fork(&mut self) -> Outcome {
        lock(&self.ledger).are_clients_resting = true;
        self.mend();
        let diverged = self.until(|world| {
            let diverged = world.diverged().first().copied();
            diverged.map_or_else(|| world.check_whole().map(|()| None), |host| Ok(Some(host)))
        })?;
        if let Some(host) = diverged {
            send(self, host, async |agent| agent.ask_to_succeed(true).await);
            self.until(|world| {
                ensure(world.view(host).is_serving, "the better copy does not lead")
            })?;
            self.until(|world| {
                world.release_diverged();
                world.check_whole()
            })?;
        }
        lock(&self.ledger).are_clients_resting = false;
        Ok(())
    }

    /// The original stands still for at most `silence_max`.
    fn start_clone(&mut self, original: usize, silence_max: Duration) -> Outcome {
        let snapshot = self.snapshot(original)?;
        self.pass(WRITING_TIME)?;
        let clone = self.add_host(self.hosts[original].settings.clone());
        self.hosts[original].is_paused = true;
        self.restore(clone, snapshot);
        self.pass(silence_max / self.dice.pick(&[1, 3]).unwrap())?;
        self.mend();
        self.settle()?;
        ensure(
            self.view(clone).shard() == self.view(original).shard(),
            "the clone is in another shard",
        )
    }

    fn change_addresses(&mut self) -> Outcome {
        self.kill_all();
        let port = self.hosts[0].settings.peer_port + 1;
        let seed = format!("{}:{port}", name(self.dice.below(self.hosts.len())));
        for host in &mut self.hosts {
            host.settings.peer_port = port;
            host.settings.seeds = vec![seed.clone()];
        }
        self.mend();
        let deadline = self.sim.elapsed() + HEALING_TIME;
        let has_lease =
            |world: &Self| world.processes().any(|(_, it)| it.model.gate.has_lease(it.model.now()));
        self.until(|world| ensure(has_lease(world) || world.sim.elapsed() > deadline, "no lease"))?;
        ensure(has_lease(self), "the servers do not find each other")
    }

    fn swap_addresses(&mut self) {
        self.kill_all();
        let [first, others @ ..] = &mut self.hosts[..] else { return };
        for other in others {
            std::mem::swap(&mut first.machine, &mut other.machine);
            std::mem::swap(&mut first.store, &mut other.store);
        }
    }

    fn fill_disk(&mut self, host: usize, primary: usize) -> Outcome {
        let model = self.process(host).model.clone();
        model.state.send_modify(|state| state.is_full = true);
        self.hosts[host].machine.set_capacity_bytes(self.hosts[host].machine.used_bytes());
        move_slots(self);
        self.pass(self.timeout() * self.dice.pick(&[1, 4]).unwrap() / 2)?;
        self.kill(primary, CrashMode::ProcessKill);
        self.pass(self.timeout() * 3 / 2)?;
        model.state.send_modify(|state| state.is_full = false);
        self.hosts[host].machine.set_capacity_bytes(1 << 40);
        Ok(())
    }

    fn change_roles(&mut self) -> Outcome {
        for _ in 0..ROLE_CHANGES {
            let [host, other] = [(); 2].map(|()| self.dice.below(self.hosts.len()));
            let primary = self.view(self.shard_with(other)[0]).node;
            match self.dice.below(4) {
                0 => send(self, host, async |agent| agent.ask_to_succeed(false).await),
                1 => send(self, host, async |agent| agent.step_down().await),
                2 => send_order(self, host, Order::Replicate(primary)),
                _ => self.restart(host),
            }
            self.pass(self.dice.millis_below(100))?;
        }
        Ok(())
    }

    fn rebalance_without(&mut self, replica: usize) -> Outcome {
        let before = self.shards().len();
        let members = self.shard_with(replica);
        let node = self.view(replica).node;
        self.kill(replica, CrashMode::ProcessKill);
        self.until(|world| ensure(world.map().is_failed(node), "the replica is not missed"))?;
        let plan = Plan { replicas: members.len() as u32 - 1, ..Plan::default() };
        // It may be refused.
        _ = self.order(members[0], Order::Rebalance(plan))?;
        self.mend();
        self.settle()?;
        ensure(self.shards().len() >= before, "a shard is dissolved")
    }
}
