//! [`Outbound`]: openraft's calls to one other replica.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use ferrokit_engine::Random;
use futures_util::future::{BoxFuture, try_join};
use futures_util::stream::BoxStream;
use futures_util::{Stream, TryStreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{EmptyNode, RaftNetworkFactory, RaftNetworkV2};
use tokio::sync::watch;
use tokio::time::Instant;

use super::groups::Groups;
use super::identity::{Standing, Witness};
use super::intake::Occasion;
use super::machine::{Contents, Image, Machine};
use super::relief::Cargo;
use super::shortages::Shortages;
use super::thrift::{Heartbeats, with_rests, without_commit_notices};
use super::types::{self, Types, Vote, io_error};
use crate::peers::{Class, Peers, Service};
use crate::wire::raft_request::Request;
use crate::wire::raft_response::Verdict;
use crate::wire::{
    Append, Candidacy, HandOver, ImageHead, ImageStep, Mark, Members, RaftRequest, RaftResponse,
    ReplicaId, decode, encode,
};
use crate::{GroupId, NodeId, lock};

/// A link finds a silent node much sooner. This is for a node whose device hangs.
const CALL_TIME: Duration = Duration::from_secs(30);
/// How long after the last page of an image the entries that follow it are kept.
const CATCH_UP_TIME: Duration = Duration::from_secs(20);
const INSTALLATION_TIME: Duration = Duration::from_secs(3600);

type Answers<'a> = BoxStream<'a, Result<AppendResult<Types>, RPCError<Types>>>;

/// What the calls to the other replicas share with the rest of this one.
#[derive(Default)]
pub(super) struct Followers {
    /// The replicas that their nodes have removed.
    pub(super) gone: watch::Sender<BTreeSet<ReplicaId>>,
    /// Entries up to this index are no longer sent. openraft would keep them for a slow follower for ever.
    pub(super) purged: AtomicU64,
    pub(super) shortages: Shortages,
    /// The nodes that are being offered an image, or have just been.
    pub(super) offers: Mutex<BTreeSet<NodeId>>,
    /// The index of the oldest image that is being sent, and when it last made progress.
    image: Mutex<Option<(u64, Instant)>>,
    heartbeats: Heartbeats,
}

impl Followers {
    /// The entries after this index are needed by a follower that gets an image.
    pub(super) fn image_index(&self) -> Option<u64> {
        lock(&self.image).filter(|(_, time)| time.elapsed() < CATCH_UP_TIME).map(|(index, _)| index)
    }

    fn note_image(&self, index: u64) {
        let is_oldest = self.image_index().is_none_or(|oldest| index <= oldest);
        if is_oldest {
            *lock(&self.image) = Some((index, Instant::now()));
        }
    }
}

#[derive(Clone)]
pub(super) struct Outbound {
    pub(super) groups: Weak<Groups>,
    pub(super) peers: Arc<Peers>,
    pub(super) random: Arc<dyn Random>,
    pub(super) group: GroupId,
    pub(super) machine: Arc<dyn Machine>,
    pub(super) followers: Arc<Followers>,
    pub(super) witness: Arc<Witness>,
    pub(super) from: ReplicaId,
    pub(super) to: ReplicaId,
    pub(super) is_for_heartbeats: bool,
}

impl Outbound {
    /// Meets a node that does not know this run, and asks one that has no such replica to make it.
    /// Then it repeats the call.
    async fn call(&self, vote: Vote, request: Request) -> io::Result<RaftResponse> {
        let mut response = self.call_once(vote, request.clone()).await?;
        if response.is_stranger {
            Box::pin(self.witness.meet(self.to.node)).await;
            response = self.call_once(vote, request.clone()).await?;
        }
        if response.verdict() == Verdict::Absent && !response.is_stranger {
            self.call_once(vote, Request::Introduction(self.machine.outline())).await?;
            response = self.call_once(vote, request).await?;
        }
        if response.verdict() == Verdict::Gone {
            self.followers.gone.send_if_modified(|gone| gone.insert(self.to));
        }
        match response.verdict() {
            Verdict::Absent | Verdict::Gone => Err(io::Error::other("there is no such replica")),
            _ => Ok(response),
        }
    }

    async fn call_once(&self, vote: Vote, request: Request) -> io::Result<RaftResponse> {
        let (class, time) = match &request {
            Request::Image(_) => (Some(Class::Bulk), INSTALLATION_TIME),
            Request::Append(_) if !self.is_for_heartbeats => (None, CALL_TIME),
            _ => (Some(Class::Control), CALL_TIME),
        };
        let cargo = Cargo::of(&request);
        let (sender, receiver) = self.witness.marks(self.to.node);
        // After the marks, so that a call never carries the run of a quarantine that has just begun.
        if self.witness.standing(self.group, self.from) != Standing::Trusted {
            return Err(io::Error::other("the replica is quarantined"));
        }
        let body = encode(&RaftRequest {
            sender: Some(sender),
            receiver,
            group: self.group,
            to: Some(self.to),
            vote: Some(types::stored_vote(vote)),
            request: Some(request),
        });
        let class = class.unwrap_or(Class::for_data(body.len()));
        let answer = self.peers.call_in(self.to.node, class, Service::Raft, body, time).await;
        let outcome = answer.map_err(io::Error::other).and_then(|it| decode(it).map_err(io_error));
        self.note_room(vote, cargo, &outcome);
        if let (Ok(response), Some(mark)) = (&outcome, receiver) {
            self.witness.note_answer(self.to.node, Mark { position: response.position, ..mark });
        }
        outcome
    }

    async fn send_heartbeat(&self, vote: Vote, request: Request) -> io::Result<RaftResponse> {
        let heartbeats = &self.followers.heartbeats;
        if let Some(members) = self.machine.applied().and_then(|applied| applied.members) {
            heartbeats.await_need(&members, self.peers.id(), self.to.node).await;
        }
        heartbeats.observe(self.to.node, self.call(vote, request)).await
    }

    async fn ask_for_vote(
        &self,
        request: VoteRequest<Types>,
        ballot: Ballot,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let last = request.last_log_id.map(types::point);
        let is_pre_vote = ballot == Ballot::PreVote;
        let is_hand_over = request.leadership_transfer_from.is_some();
        let candidacy = Candidacy { last, is_pre_vote, is_hand_over };
        let response = self.call(request.vote, Request::Candidacy(candidacy)).await;
        let response = response.map_err(unreachable)?;
        let is_granted = response.verdict() == Verdict::Accepted;
        Ok(VoteResponse::new(vote_in(&response), response.last.map(types::log_id), is_granted))
    }

    /// It reads each page while the one before travels.
    pub(super) async fn send_image(
        &self,
        vote: Vote,
        image: Image,
        occasion: Occasion,
    ) -> io::Result<RaftResponse> {
        let Image { applied, outline, pages } = image;
        // An older state could be followed by entries that only its own members can apply.
        if applied.members.iter().flat_map(Members::replicas).all(|replica| replica != self.to) {
            return Err(io::Error::other("the state does not know the replica yet"));
        }
        let index = applied.point.unwrap_or_default().index;
        let mut pages = pages.map_err(io_error);
        let transfer = self.random.next_u64();
        let is_offer = occasion == Occasion::Offer;
        let step = |head, page| {
            self.call(vote, Request::Image(ImageStep { transfer, head, page, is_offer }))
        };
        step(Some(ImageHead { applied: Some(applied), outline }), None).await?;
        let mut page = pages.try_next().await?;
        while page.is_some() {
            self.followers.note_image(index);
            page = try_join(step(None, page), pages.try_next()).await?.1;
        }
        step(None, None).await
    }
}

/// The round of an election.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ballot {
    PreVote,
    Vote,
}

fn vote_in(response: &RaftResponse) -> Vote {
    types::vote(response.vote.unwrap_or_default())
}

fn unreachable(error: io::Error) -> Unreachable<Types> {
    Unreachable::new(&error)
}

impl RaftNetworkFactory<Types> for Outbound {
    type Network = Self;

    async fn new_client(&mut self, to: ReplicaId, _: &EmptyNode) -> Self {
        Self { to, ..self.clone() }
    }

    async fn new_heartbeat_client(&mut self, to: ReplicaId, _: &EmptyNode) -> Self {
        Self { to, is_for_heartbeats: true, ..self.clone() }
    }
}

impl RaftNetworkV2<Types> for Outbound {
    type SnapshotData = Contents;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let purged = self.followers.purged.load(Ordering::Relaxed);
        if request.entries.first().is_some_and(|first| first.log_id.index() <= purged) {
            return Err(unreachable(io::Error::other("the follower needs an image")).into());
        }
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let previous = request.prev_log_id.map(types::point);
        let needed_bytes = request.entries.first().and_then(|_| self.needed_bytes(previous));
        let append = Append {
            previous,
            needed_bytes: needed_bytes.unwrap_or(0),
            entries: request.entries.into_iter().map(types::stored_entry).collect(),
            committed: request.leader_commit.map(types::point),
        };
        let response = match self.is_for_heartbeats {
            true => self.send_heartbeat(request.vote, Request::Append(append)).await,
            false => self.call(request.vote, Request::Append(append)).await,
        };
        let response = response.map_err(unreachable)?;
        match (response.verdict(), request.prev_log_id) {
            (Verdict::Accepted, _) => Ok(Ok(last)),
            (Verdict::HigherVote, _) => Ok(Err(AppendError::HigherVote(vote_in(&response)))),
            (_, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (_, None) => Err(unreachable(io::Error::other("the first entry was declined")).into()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let machine = Arc::clone(&self.machine);
        let applied = move || Some(machine.applied()?.point?.index);
        let requests = with_rests(without_commit_notices(requests), applied);
        stream_append_sequential(self, requests, option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(request, Ballot::Vote).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(request, Ballot::PreVote).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, Contents>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let Contents::Outgoing(image) = snapshot.snapshot else {
            return Err(unreachable(io::Error::other("the snapshot has no image")).into());
        };
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.send_image(vote, image, Occasion::Purge) => {
                Ok(SnapshotResponse::new(vote_in(&response.map_err(unreachable)?)))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let last = request.last_log_id().copied().map(types::point);
        let hand_over = HandOver { successor: Some(*request.to_node_id()), last };
        let called = self.call(*request.from_leader(), Request::HandOver(hand_over)).await;
        called.map_err(unreachable)?;
        Ok(Ok(()))
    }
}
