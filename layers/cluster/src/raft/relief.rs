//! What a leader does for a follower that has no room for its entries: it offers images, of which
//! the follower takes one that frees space, and it says when the majority needs the follower.

use std::io;
use std::time::Duration;

use tokio::time::sleep;

use super::intake::{NO_ROOM, Occasion};
use super::machine::Contents;
use super::outbound::Outbound;
use super::shortages::Refusal;
use super::types::Vote;
use crate::lock;
use crate::wire::raft_request::Request;
use crate::wire::{LogPoint, RaftResponse};

const OFFER_PAUSE: Duration = Duration::from_secs(1);

/// What a call carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cargo {
    Nothing,
    Entries,
    NeededEntries,
    /// One that openraft sends.
    Image,
    Offer,
}

impl Cargo {
    pub(super) fn of(request: &Request) -> Self {
        match request {
            Request::Append(append) if append.entries.is_empty() => Self::Nothing,
            Request::Append(append) if append.needed_bytes > 0 => Self::NeededEntries,
            Request::Append(_) => Self::Entries,
            Request::Image(step) if step.is_offer => Self::Offer,
            Request::Image(_) => Self::Image,
            _ => Self::Nothing,
        }
    }
}

impl Outbound {
    /// Notes what the outcome of a call says about the follower's room.
    pub(super) fn note_room(&self, vote: Vote, cargo: Cargo, outcome: &io::Result<RaftResponse>) {
        let shortages = &self.followers.shortages;
        let node = self.to.node;
        match outcome {
            _ if cargo == Cargo::Offer => return,
            Ok(response) if !response.is_stalled => {
                shortages.note_room(node, response.room_bytes);
                if cargo != Cargo::Nothing {
                    shortages.note_progress(node);
                }
                return;
            }
            Err(error) if !error.to_string().contains(NO_ROOM) => return,
            Err(_) if cargo != Cargo::Entries => shortages.note_refusal(node, Refusal::Firm),
            _ => shortages.note_refusal(node, Refusal::Provisional),
        }
        if cargo != Cargo::Image && vote.is_committed() && lock(&self.followers.offers).insert(node)
        {
            let outbound = self.clone();
            tokio::spawn(async move {
                outbound.offer_image(vote).await;
                sleep(OFFER_PAUSE).await;
                lock(&outbound.followers.offers).remove(&node);
            });
        }
    }

    /// The bytes of the entries after `previous`, if the follower refuses them and the group cannot
    /// go on without it.
    pub(super) fn needed_bytes(&self, previous: Option<LogPoint>) -> Option<u64> {
        let shortages = &self.followers.shortages;
        if !shortages.refuses(self.to.node) {
            return None;
        }
        let groups = self.groups.upgrade()?;
        let replica = groups.get(self.group)?;
        let members = replica.report().members?;
        let follows = |node| groups.pulse.answers(node) && !shortages.refuses(node);
        let is_needed = members.voting().any(|it| it == self.to) && !members.has_majority(follows);
        is_needed.then(|| replica.log.bytes_after(previous.unwrap_or_default().index))
    }

    /// openraft knows nothing of it. It sends the refused entries again, which then take no room.
    async fn offer_image(&self, vote: Vote) -> Option<()> {
        let raft = self.groups.upgrade()?.get(self.group)?.raft()?;
        let Contents::Outgoing(image) = raft.get_snapshot().await.ok()??.snapshot else {
            return None;
        };
        // This replica may have followed a later leader meanwhile.
        if image.applied.point?.term > vote.leader_id().term {
            return None;
        }
        self.send_image(vote, image, Occasion::Offer).await.ok().map(drop)
    }
}
