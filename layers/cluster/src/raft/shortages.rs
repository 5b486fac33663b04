//! [`Shortages`]: what a leader knows of the followers that are short of room. Their answers tell
//! it sooner than gossip would.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::wire::Members;
use crate::{Condition, Liveness, NodeId, lock};

/// A leader that decides has had answers within this time.
const ROOM_TIME: Duration = Duration::from_secs(1);
/// A refused call is repeated within this time.
const REFUSAL_TIME: Duration = Duration::from_secs(3);

/// What a majority of a group has room for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Room {
    /// The size of the largest growing entry.
    pub bytes: u64,
    /// False if the majority needs a replica that has no room to catch up.
    pub takes_clears: bool,
}

/// How far a refusal goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The follower may still take the entries if it is needed.
    Provisional,
    Firm,
}

/// Empty while all followers have plenty of room.
#[derive(Default)]
pub(super) struct Shortages(Mutex<Known>);

#[derive(Default)]
struct Known {
    rooms: BTreeMap<NodeId, (u64, Instant)>,
    refusals: BTreeMap<NodeId, (Refusal, Instant)>,
}

impl Shortages {
    pub(super) fn note_room(&self, node: NodeId, bytes: Option<u64>) {
        let rooms = &mut lock(&self.0).rooms;
        match bytes {
            Some(bytes) => rooms.insert(node, (bytes, Instant::now())),
            None => rooms.remove(&node),
        };
    }

    pub(super) fn note_refusal(&self, node: NodeId, refusal: Refusal) {
        lock(&self.0).refusals.insert(node, (refusal, Instant::now()));
    }

    pub(super) fn note_progress(&self, node: NodeId) {
        lock(&self.0).refusals.remove(&node);
    }

    /// Whether the follower is behind for lack of room.
    pub(super) fn refuses(&self, node: NodeId) -> bool {
        lock(&self.0).refusals.get(&node).is_some_and(|(_, time)| time.elapsed() < REFUSAL_TIME)
    }

    /// Whether no follower has lately been short of room.
    pub(super) fn is_empty(&self) -> bool {
        let mut known = lock(&self.0);
        known.rooms.retain(|_, (_, time)| time.elapsed() < ROOM_TIME);
        known.refusals.retain(|_, (_, time)| time.elapsed() < REFUSAL_TIME);
        known.rooms.is_empty() && known.refusals.is_empty()
    }

    /// Older nodes tell only by gossip that they are full.
    pub(super) fn room_on(&self, node: NodeId, liveness: &Liveness) -> u64 {
        if self.refuses(node) || liveness.get(&node) == Some(&Condition::Full) {
            return 0;
        }
        let told = lock(&self.0).rooms.get(&node).copied();
        told.filter(|(_, time)| time.elapsed() < ROOM_TIME).map_or(u64::MAX, |(bytes, _)| bytes)
    }

    /// The room of the best majority among the nodes that answer.
    pub(super) fn room(
        &self,
        members: &Members,
        liveness: &Liveness,
        answers: impl Fn(NodeId) -> bool,
    ) -> Room {
        let room_on = |node| self.room_on(node, liveness);
        let fits = |bytes: &u64| members.has_majority(|it| answers(it) && room_on(it) >= *bytes);
        let bytes = members.voting().map(|voter| room_on(voter.node)).filter(fits).max();
        // Without any majority, the lack of room is not the cause.
        let Some(bytes) = bytes else { return Room::PLENTY };
        let is_firm = |node| matches!(lock(&self.0).refusals.get(&node), Some((Refusal::Firm, _)));
        Room { bytes, takes_clears: members.has_majority(|node| answers(node) && !is_firm(node)) }
    }
}

impl Room {
    pub(super) const PLENTY: Self = Self { bytes: u64::MAX, takes_clears: true };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Applied;

    #[tokio::test(start_paused = true)]
    async fn a_group_has_the_room_of_its_best_majority() {
        let members = Applied::founding(&[1, 2, 3]).members.unwrap();
        let shortages = Shortages::default();
        let without = |silent| shortages.room(&members, &Liveness::new(), |node| node != silent);
        shortages.note_room(2, Some(500));
        assert_eq!([without(0).bytes, without(3).bytes], [u64::MAX, 500]);
        shortages.note_refusal(3, Refusal::Provisional);
        assert_eq!(without(0).bytes, 500);
        assert_eq!(without(2), Room { bytes: 0, takes_clears: true });
        shortages.note_refusal(3, Refusal::Firm);
        assert!(without(0).takes_clears && !without(2).takes_clears);
        tokio::time::sleep(REFUSAL_TIME).await;
        assert!(shortages.is_empty());
    }
}
