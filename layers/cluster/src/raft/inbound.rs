//! The calls of other replicas.

use std::sync::Arc;
use std::time::Duration;

use openraft::Snapshot;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest};
use tokio::time::{Instant, sleep};

use super::groups::Groups;
use super::identity::Standing;
use super::intake::{NO_ROOM, Occasion};
use super::machine::Contents;
use super::replica::{Raft, Replica};
use super::staging::Staged;
use super::types::{self, Types, Vote};
use crate::NodeId;
use crate::peers::transfer_time;
use crate::wire::raft_request::Request;
use crate::wire::raft_response::Verdict;
use crate::wire::{Append, Candidacy, ImageStep, RaftRequest, RaftResponse};

/// The first calls of a new group come while its other replicas are being made. They wait so long.
const BIRTH_TIME: Duration = Duration::from_millis(300);
const BIRTH_PERIOD: Duration = Duration::from_millis(5);
/// A transfer that pauses so long is given up. Its next page may wait behind a few others.
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(4).saturating_add(transfer_time(4 << 20));

/// An error says why the call was not taken.
type Answer<T = RaftResponse> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn verdict(verdict: Verdict) -> RaftResponse {
    RaftResponse { verdict: verdict.into(), ..RaftResponse::default() }
}

impl Groups {
    /// The marks are checked again at the end. A clone may have been accepted meanwhile, and may have
    /// got a report without the call's effect.
    pub(crate) async fn answer(self: &Arc<Self>, from: NodeId, call: RaftRequest) -> Answer {
        let RaftRequest { sender, receiver, .. } = call;
        if self.witness.admits(from, sender, receiver) {
            let response = self.dispatch(call).await?;
            if self.witness.admits(from, sender, receiver) {
                return Ok(RaftResponse { position: self.witness.position(), ..response });
            }
        }
        Ok(RaftResponse { is_stranger: true, ..verdict(Verdict::Absent) })
    }

    /// The rare calls are boxed, as each call pays for copies of the largest future.
    async fn dispatch(self: &Arc<Self>, call: RaftRequest) -> Answer {
        let id = call.to.unwrap_or_default();
        let vote = types::vote(call.vote.unwrap_or_default());
        let request = call.request.ok_or("the node does not know this call")?;
        if self.is_gone(call.group, id) {
            return Ok(verdict(Verdict::Gone));
        }
        if let Request::Introduction(outline) = &request {
            Box::pin(self.introduce(call.group, id, outline)).await?;
        }
        let may_be_born = id.term == 0 || matches!(request, Request::Introduction(_));
        let deadline = Instant::now() + if may_be_born { BIRTH_TIME } else { Duration::ZERO };
        let (replica, raft) = loop {
            let replica = self.get(call.group).filter(|replica| replica.id == id);
            if replica.is_some() && !may_take(self.witness.standing(call.group, id), &request) {
                return Err("the replica is quarantined".into());
            }
            match replica.map(|replica| (replica.raft(), replica)) {
                Some((Some(raft), replica)) => break (replica, raft),
                Some((None, replica)) if replica.intake.is_stalled() => {
                    let Request::Image(step) = request else { return Err(NO_ROOM.into()) };
                    return Box::pin(self.receive(&replica, vote, step)).await;
                }
                _ if Instant::now() < deadline => sleep(BIRTH_PERIOD).await,
                Some(_) => return Err("the replica is not running".into()),
                None => return Ok(verdict(Verdict::Absent)),
            }
        };
        let response = match request {
            Request::Append(mut request) => {
                let is_cut = self.cut_to_fit(&replica, &mut request);
                let response = append(&raft, vote, request).await?;
                if is_cut && response.verdict() == Verdict::Accepted {
                    return Err(NO_ROOM.into());
                }
                response
            }
            Request::Candidacy(request) => {
                Box::pin(self.consider(&replica, &raft, vote, request)).await?
            }
            Request::HandOver(request) => {
                let successor = request.successor.unwrap_or_default();
                let last = request.last.map(types::log_id);
                raft.handle_transfer_leader(TransferLeaderRequest::new(vote, successor, last))
                    .await??;
                verdict(Verdict::Accepted)
            }
            Request::Introduction(_) => verdict(Verdict::Accepted),
            Request::Image(step) => Box::pin(self.receive(&replica, vote, step)).await?,
        };
        // No answer may confirm a vote or entries that are not durable.
        replica.log.flushed().await?;
        Ok(self.tell_room(&replica, response))
    }

    async fn consider(
        &self,
        replica: &Replica,
        raft: &Raft,
        vote: Vote,
        candidacy: Candidacy,
    ) -> Answer {
        let mut request = VoteRequest::new(vote, candidacy.last.map(types::log_id));
        if candidacy.is_hand_over {
            // A successor stands in the term after that of the leader which chose it, and a term has one leader.
            let own = raft.with_raft_state(|state| *state.vote_ref()).await?;
            let is_predecessor = own.leader_id().term + 1 == vote.leader_id().term;
            request.leadership_transfer_from = is_predecessor.then_some(own);
        }
        let response = match candidacy.is_pre_vote {
            // openraft's lease runs out in an idle group, so the pulse protects the leader.
            true if self
                .leader_of(replica)
                .is_some_and(|node| node != vote.leader_id().voted_for.node) =>
            {
                return Err("the group has a leader".into());
            }
            true => raft.pre_vote(request).await?,
            false => raft.vote(request).await?,
        };
        Ok(RaftResponse {
            vote: Some(types::stored_vote(response.vote)),
            last: response.last_log_id.map(types::point),
            ..verdict(if response.vote_granted { Verdict::Accepted } else { Verdict::Declined })
        })
    }

    async fn receive(&self, replica: &Arc<Replica>, vote: Vote, step: ImageStep) -> Answer {
        let mut incoming =
            replica.incoming.try_lock().map_err(|_| "another image is being taken")?;
        if let Some(head) = step.head {
            if step.is_offer && incoming.is_some() {
                return Err("another image is being taken".into());
            }
            *incoming = None;
            let occasion = if step.is_offer { Occasion::Offer } else { Occasion::Purge };
            let busy = |_| "the node takes enough images already";
            let place = Arc::clone(&self.image_places).try_acquire_owned().map_err(busy)?;
            let (bytes_max, claim) =
                self.admit_image(replica, &head, occasion).await.ok_or(NO_ROOM)?;
            let reservation =
                Box::new((place, claim, Arc::clone(&replica.machine).reserve(&head.outline)?));
            let staged = replica.stage.begin(step.transfer, head, bytes_max, reservation).await?;
            *incoming = Some((staged, Instant::now()));
            tokio::spawn(expire_transfer(Arc::clone(replica), step.transfer));
            return Ok(verdict(Verdict::Accepted));
        }
        let current = incoming.take_if(|(staged, _)| staged.transfer == step.transfer);
        let (mut staged, _) = current.ok_or("the transfer was given up")?;
        let Some(page) = step.page else { return install(replica, vote, staged).await };
        let bytes = staged.bytes + page.len() as u64;
        if bytes > staged.bytes_max {
            replica.intake.note_oversize(bytes);
            return Err(NO_ROOM.into());
        }
        staged.add(&page).await?;
        *incoming = Some((staged, Instant::now()));
        Ok(verdict(Verdict::Accepted))
    }
}

fn may_take(standing: Standing, request: &Request) -> bool {
    match (standing, request) {
        (Standing::Trusted, _) | (_, Request::Introduction(_)) => true,
        (Standing::Isolated, _) | (_, Request::HandOver(_)) => false,
        (Standing::CatchingUp(floor), Request::Candidacy(candidacy)) => candidacy.last >= floor,
        (Standing::CatchingUp(_), Request::Append(_) | Request::Image(_)) => true,
    }
}

async fn append(raft: &Raft, vote: Vote, append: Append) -> Answer {
    let request = AppendEntriesRequest::<Types> {
        vote,
        prev_log_id: append.previous.map(types::log_id),
        entries: append.entries.iter().map(types::entry).collect(),
        leader_commit: append.committed.map(types::log_id),
    };
    let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    Ok(match raft.append_entries(request).await? {
        Ok(matched) if matched == last => verdict(Verdict::Accepted),
        Ok(_) => return Err("a part was appended".into()),
        Err(AppendError::Conflict { .. }) => verdict(Verdict::Declined),
        Err(AppendError::HigherVote(vote)) => {
            RaftResponse { vote: Some(types::stored_vote(vote)), ..verdict(Verdict::HigherVote) }
        }
    })
}

async fn install(replica: &Replica, vote: Vote, staged: Staged) -> Answer {
    staged.sync().await?;
    if replica.intake.is_stalled() {
        replica.rescue_with(staged, types::stored_vote(vote));
        return Err("the image is installed when the replica starts again".into());
    }
    let raft = replica.raft().ok_or("the replica is not running")?;
    let meta = types::snapshot_meta(&staged.head.applied.clone().unwrap_or_default());
    let snapshot = Snapshot { meta, snapshot: Contents::Incoming(staged) };
    let response = raft.install_full_snapshot(vote, snapshot).await?;
    Ok(RaftResponse { vote: Some(types::stored_vote(response.vote)), ..verdict(Verdict::Accepted) })
}

async fn expire_transfer(replica: Arc<Replica>, transfer: u64) {
    loop {
        sleep(TRANSFER_PAUSE_MAX / 4).await;
        let mut incoming = replica.incoming.lock().await;
        incoming.take_if(|(_, last_step)| last_step.elapsed() >= TRANSFER_PAUSE_MAX);
        if incoming.as_ref().is_none_or(|(staged, _)| staged.transfer != transfer) {
            return;
        }
    }
}
