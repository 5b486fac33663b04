//! Questions to a [`SlotMap`].

use std::time::Duration;

use crate::wire::{Attempt, Move, Profile, Progress, Server, Shard, SlotMap};
use crate::{NodeId, SlotSet, join_address};

/// The members of the Raft group, if there are so many servers.
pub(crate) const VOTERS: u32 = 5;
/// A shorter timeout would leave no time to renew a lease.
const TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// A new leader of the Raft group comes after so much silence at the earliest.
const ELECTION_TIME: Duration = Duration::from_secs(1);

impl SlotMap {
    /// The shard of a server.
    pub fn shard_of(&self, node: NodeId) -> Option<&Shard> {
        self.shards.get(&self.servers.get(&node)?.shard)
    }

    /// The shard whose primary a server is.
    pub fn shard_led_by(&self, node: NodeId) -> Option<&Shard> {
        self.shard_of(node).filter(|shard| shard.primary == node)
    }

    /// The primary of a shard.
    pub fn primary_of(&self, shard: u64) -> Option<&Server> {
        self.servers.get(&self.shards.get(&shard)?.primary)
    }

    /// The other servers of a shard.
    pub fn replicas_of(&self, shard: &Shard) -> impl Iterator<Item = &Server> {
        self.servers.values().filter(|it| it.shard == shard.id && it.node != shard.primary)
    }

    /// How many servers a shard has.
    pub fn size_of(&self, shard: &Shard) -> u32 {
        1 + self.replicas_of(shard).count() as u32
    }

    /// The server with this name.
    pub fn named(&self, name: &[u8]) -> Option<&Server> {
        self.servers.values().find(|server| server.name.as_bytes() == name)
    }

    /// The slots that have an owner.
    pub fn assigned(&self) -> SlotSet {
        self.shards.values().fold(SlotSet::default(), |all, shard| &all | &shard.slots())
    }

    /// The slots whose primary has failed.
    pub fn failed_slots(&self) -> SlotSet {
        let failed = self.shards.values().filter(|shard| self.is_failed(shard.primary));
        failed.fold(SlotSet::default(), |all, shard| &all | &shard.slots())
    }

    /// Whether a server has failed, or is unknown.
    pub fn is_failed(&self, node: NodeId) -> bool {
        self.servers.get(&node).is_none_or(|server| server.is_failed)
    }

    /// Whether all replicas of a shard that have not failed are candidates.
    pub fn is_caught_up(&self, shard: &Shard) -> bool {
        self.replicas_of(shard).all(|it| it.is_failed || shard.candidates.contains(&it.node))
    }

    /// Whether the Raft group has as many members that have not failed as there can be.
    pub fn has_all_voters(&self) -> bool {
        let running = self.servers.values().filter(|server| !server.is_failed).count();
        let voting = self.voters.iter().filter(|node| !self.is_failed(**node)).count();
        voting >= running.min(VOTERS as usize)
    }

    /// Whether a replica may have the best copy of its shard, because neither the primary nor another
    /// candidate is up.
    pub fn may_have_last_copy(&self, node: NodeId) -> bool {
        let is_replica = |shard: &&Shard| shard.primary != node && !shard.slot_bounds.is_empty();
        self.shard_of(node).filter(is_replica).is_some_and(|shard| {
            let has_other = shard.candidates.iter().any(|it| *it != node && !self.is_failed(*it));
            !self.is_led(shard) && !has_other
        })
    }

    /// Whether the primary of a shard is up, and may serve.
    pub fn is_led(&self, shard: &Shard) -> bool {
        !shard.is_primary_stale && !self.is_failed(shard.primary)
    }

    /// Why a server neither leads nor follows, and what the operator can do.
    pub fn obstacle_of(&self, node: NodeId) -> Option<&'static str> {
        let shard = self.shard_of(node)?;
        if shard.diverged.contains(&node) {
            Some(
                "This replica keeps writes that its primary lacks. CLUSTER FAILOVER FORCE makes it the primary, and CLUSTER REPLICATE drops them",
            )
        } else if shard.is_primary_stale {
            Some(
                "The primary has restarted, and a replica may have a better copy. Start the replicas, or send CLUSTER FAILOVER FORCE to the server that is to lead",
            )
        } else if self.may_have_last_copy(node) && !shard.candidates.contains(&node) {
            Some(
                "The primary is down, and this replica may lack writes. Start the primary, or send this server CLUSTER FAILOVER FORCE",
            )
        } else {
            None
        }
    }

    /// The move, if this is its current attempt.
    pub(crate) fn move_of(&self, attempt: Attempt) -> Option<&Move> {
        self.moves.iter().find(|it| it.current_attempt() == attempt)
    }

    /// The moves that may run now. A shard sends one at a time, and takes one at a time.
    pub(crate) fn running_moves(&self) -> Vec<&Move> {
        let is_up = |shard| self.primary_of(shard).is_some_and(|primary| !primary.is_failed);
        let mut running: Vec<&Move> = Vec::new();
        for next in self.moves.iter().filter(|it| is_up(it.from) && is_up(it.to)) {
            if running.iter().all(|it| it.from != next.from && it.to != next.to) {
                running.push(next);
            }
        }
        running
    }
}

impl Progress {
    /// Whether the server has a whole copy of this shard, however old.
    pub(crate) fn is_copy_of(&self, shard: &Shard) -> bool {
        self.has_data && self.position.is_none_or(|position| position.shard == shard.id)
    }
}

impl Shard {
    /// Whether a replica keeps its data instead of following.
    pub(crate) fn holds_back(&self, node: NodeId) -> bool {
        self.unchecked.contains(&node) || self.diverged.contains(&node)
    }

    /// The slots that it owns.
    pub fn slots(&self) -> SlotSet {
        SlotSet::from_bounds(&self.slot_bounds)
    }
}

impl Move {
    /// The slots that move.
    pub fn slots(&self) -> SlotSet {
        SlotSet::from_bounds(&self.slot_bounds)
    }

    pub(crate) fn current_attempt(&self) -> Attempt {
        Attempt { move_id: self.id, number: self.attempt }
    }
}

impl Server {
    /// What its parameters say.
    pub fn profile(&self) -> &Profile {
        static UNKNOWN: std::sync::LazyLock<Profile> = std::sync::LazyLock::new(Profile::default);
        self.profile.as_ref().unwrap_or(&UNKNOWN)
    }
}

impl Profile {
    /// Where the other servers reach it.
    pub fn peer_address(&self) -> String {
        join_address(&self.host, self.peer_port)
    }

    /// After so much silence the server has failed.
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_millis).max(TIMEOUT_MIN)
    }

    /// The longest lease. A new leader waits that long for a server that it has not heard, so a
    /// failover that needs an election first takes hardly longer than the timeout.
    pub(crate) fn lease(&self) -> Duration {
        self.timeout() - ELECTION_TIME.min(self.timeout() / 2)
    }
}
