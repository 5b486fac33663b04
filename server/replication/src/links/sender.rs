//! Serves one replica.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::deltas::{decode_batch, encode_batch};
use ferrokit_engine::{ChangePosition, Changes, DeltaBatch, DeltaFeed};
use ferrokit_server_core::clients::client::{Client, ClientFlags, Ending};
use ferrokit_server_core::commands::session::Arrival;
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::network::transport::Transport;
use ferrokit_server_core::system::pool::Task;
use tokio::io::{AsyncReadExt, ReadHalf};

use super::fault::{Fault, Result};
use super::outlet::Outlet;
use super::watch::watch;
use super::{ReplicationServices, checkpoint_sender, rdb_sender, starting, sweep, to_redis};
use crate::parameters::ReplicationSettings;
use crate::state::framing::Deframer;
use crate::state::message::{FROM_REPLICA_BYTES_MAX, FromPrimary, FromReplica, Identity, Request};
use crate::state::records::{self, Dataset, Id, OwnStream, Position, Progress};
use crate::state::replicas::{Introduction, Replica};
use crate::state::role::Phase;
use crate::state::stream::changes_of;

const PROMOTION_POLL_TIME: Duration = Duration::from_millis(2);

/// Serves a connection that has sent PSYNC or SYNC.
pub(crate) fn take_over(
    services: &Arc<ReplicationServices>,
    arrival: Arrival,
    introduction: Introduction,
) {
    let Arrival { transport, client, connection } = arrival;
    client.add_flags(ClientFlags::REPLICA | ClientFlags::NO_EVICT);
    if !introduction.takes_tenants && services.tenants.count() > 0 {
        tracing::warn!(client = %client.peer, "Redis and RDB files get only the default tenant; see INFO state");
    }
    let pool = &services.pool;
    let services = Arc::clone(services);
    let work = async move |_| {
        let replica = client.peer.clone();
        let serving = async {
            let transport = transport.attach()?;
            if introduction.wants_file {
                rdb_sender::send(&services, transport, &client, introduction).await
            } else if introduction.is_ferrokit {
                serve(&services, transport, client, &introduction).await.map(drop)
            } else {
                to_redis::serve(&services, transport, client, &introduction).await.map(drop)
            }
        };
        match Box::pin(serving).await {
            Ok(()) => tracing::info!(client = %replica, "an RDB file was sent"),
            Err(fault) => tracing::info!(%replica, %fault, "a replica is disconnected"),
        }
        drop(connection);
    };
    if let Err(error) = pool.spawn(super::SENDERS, work).map(Task::detach) {
        tracing::warn!(%error, "a replica cannot be served");
    }
}

async fn serve(
    shared: &Arc<ReplicationServices>,
    transport: Box<dyn Transport>,
    client: Arc<Client>,
    introduction: &Introduction,
) -> Result<Infallible> {
    let services = &**shared;
    let replication = &services.state;
    // A promotion that is under way decides where its replicas can continue.
    while !replication.role.is_replica()
        && services.store().is_replica()
        && !replication.role.order().is_starting
    {
        if client.ending() != Ending::Open || replication.role.order().failover.is_some() {
            return Err(Fault::passing("the server changes its role"));
        }
        tokio::time::sleep(PROMOTION_POLL_TIME).await;
    }
    if !services.persistence.saves().has_all_logged() {
        replication.note_unlogged_data(services.store()).await?;
    }
    let (stream, dataset) = replication.stream.open(services.store()).await?;
    if replication.role.is_loading() || replication.role.link().phase == Phase::Sync {
        return Err(Fault::passing("the data of this server are replaced"));
    }
    replication.tick(services.store()).await?;
    let membership = replication.replicas.add(client, introduction, None);
    let replica = &*membership.replica;
    let (input, output) = tokio::io::split(transport);
    let mut inlet =
        Inlet { input, deframer: Deframer::new(FROM_REPLICA_BYTES_MAX)?, unread: Vec::new() };
    let mut outlet = Outlet::new(services, replica, stream.id, output)?;
    let exchange = async {
        let request = greet(&mut inlet, &mut outlet, stream, dataset).await?;
        // The original is known by the address of a socket, and may announce another one.
        let follower = Primary { host: replica.client.peer.host(), ..replica.address() };
        let resumes = request.position.is_some();
        let has_started_over = replication.note_follower(services, &follower, resumes).await?;
        let is_news = request.gives_up_deliveries && !has_started_over;
        replica.gives_up_deliveries.store(is_news, Ordering::SeqCst);
        let sending = async {
            match introduction.wants_checkpoint {
                true => checkpoint_sender::send(shared, &mut outlet).await,
                false => send(&mut outlet, stream, request).await,
            }
        };
        tokio::select! {
            ended = hear(services, replica, stream.id, &mut inlet) => ended,
            ended = sending => ended,
        }
    };
    tokio::select! {
        ended = exchange => ended,
        fault = watch(services, replica, stream.id) => Err(fault),
    }
}

struct Inlet {
    input: ReadHalf<Box<dyn Transport>>,
    deframer: Deframer,
    unread: Vec<u8>,
}

impl Inlet {
    async fn next(&mut self) -> Result<FromReplica> {
        loop {
            let mut input = self.unread.as_slice();
            let message = self.deframer.next(&mut input)?;
            self.unread.drain(..self.unread.len() - input.len());
            if let Some(message) = message {
                return Ok(FromReplica::decode(&message)?);
            }
            self.unread.reserve(FROM_REPLICA_BYTES_MAX);
            if self.input.read_buf(&mut self.unread).await? == 0 {
                return Err(Fault::passing("it has closed the connection"));
            }
        }
    }
}

async fn greet(
    inlet: &mut Inlet,
    outlet: &mut Outlet<'_>,
    stream: OwnStream,
    dataset: Dataset,
) -> Result<Request> {
    let services = outlet.services;
    let allotments = &services.store().allotments().await?;
    let credentials = Some(services.state.credentials(services.store()).await?.into());
    let identity = Identity { dataset, stream, allotments, credentials };
    outlet.send(FromPrimary::Identity(identity)).await?;
    loop {
        match inlet.next().await? {
            FromReplica::Request(request) => {
                if request.wants_compression {
                    outlet.compress()?;
                }
                return Ok(request);
            }
            FromReplica::Objection(theirs) => {
                return Err(starting::heed_objection(services, outlet.replica, &theirs).await?);
            }
            FromReplica::Heartbeat => {}
            FromReplica::Ack { .. } => return Err(Fault::out_of_turn()),
        }
    }
}

async fn hear(
    services: &ReplicationServices,
    replica: &Replica,
    own: Id,
    inlet: &mut Inlet,
) -> Result<Infallible> {
    loop {
        let ack = match inlet.next().await? {
            FromReplica::Ack { stream, ack } => (stream == own).then_some(ack),
            FromReplica::Heartbeat => None,
            FromReplica::Request(_) | FromReplica::Objection(_) => return Err(Fault::out_of_turn()),
        };
        replica.client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        services.state.replicas.note_heard(replica, ack);
    }
}

async fn send(outlet: &mut Outlet<'_>, stream: OwnStream, request: Request) -> Result<Infallible> {
    let services = outlet.services;
    let counts = &services.state.counts;
    let changes = changes_of(services.store())?;
    let replica = &outlet.replica.client.peer;
    let history = changes.history().map_or(0, |history| history.id);
    let own = |offset: ChangePosition| Position { stream: stream.id, history, offset: offset.0 };
    if services.state.role.link().objection.is_none() {
        starting::expect_replica(services).await?;
    } else if send_lost_tail(outlet, request).await? {
        // The primary hangs up, and leads.
        return std::future::pending().await;
    }
    let mut resumed = None;
    for asked in [request.position, request.upstream].into_iter().flatten() {
        if resumed.is_none() {
            resumed = resume(outlet, changes, stream, asked).await?;
        }
    }
    let feed = if let Some(feed) = resumed {
        tracing::info!(%replica, "a replica resumes from the log");
        counts.resumptions.fetch_add(1, Ordering::Relaxed);
        outlet.send(FromPrimary::Continue(own(feed.position()))).await?;
        feed
    } else {
        tracing::info!(%replica, "a replica gets a full sync");
        counts.refused_resumptions.fetch_add(request.position.is_some().into(), Ordering::Relaxed);
        counts.full_syncs.fetch_add(1, Ordering::Relaxed);
        sweep::send_all(outlet, changes, own).await?
    };
    outlet.send_changes_for_ever(feed).await
}

/// Opens the feed that continues the replica's data, if the log still has it. A replica of the former
/// primary first gets the batches that it lacks of that one.
async fn resume(
    outlet: &mut Outlet<'_>,
    changes: &dyn Changes,
    stream: OwnStream,
    asked: Position,
) -> Result<Option<Box<dyn DeltaFeed>>> {
    let offset = ChangePosition(asked.offset);
    let limit = outlet.services.settings.replication().repl_log_limit.get();
    let feed_from = async |offset: u64| {
        let feed = changes.subscribe_deltas(Some(ChangePosition(offset))).await;
        feed.ok().filter(|_| changes.position().0.saturating_sub(offset) <= limit)
    };
    let is_in_log = changes.history().is_none_or(|history| history.contains(asked.history, offset));
    if asked.stream == stream.id && is_in_log {
        return Ok(feed_from(asked.offset).await);
    }
    let Some(promotion) = stream.promotion else { return Ok(None) };
    let tail = outlet.services.state.stream.tail_between(asked, promotion.left_at);
    let feed = feed_from(promotion.own_offset).await;
    let (Some(tail), Some(feed)) = (tail, feed) else { return Ok(None) };
    send_tail(outlet, &tail, asked, Some(promotion.own_offset)).await?;
    Ok(Some(feed))
}

/// Gives this replica's primary the end of its own stream back, if that is still in memory.
async fn send_lost_tail(outlet: &mut Outlet<'_>, request: Request) -> Result<bool> {
    let services = outlet.services;
    let progress = records::load(services.store()).await?;
    let (Some(asked), Some(Progress::Ferrokit { position, .. })) = (request.position, progress)
    else {
        return Ok(false);
    };
    let Some(tail) = services.state.stream.tail_between(asked, position) else {
        return Ok(false);
    };
    send_tail(outlet, &tail, asked, None).await.map(|()| true)
}

/// Sends those batches of a tail that follow `asked`.
async fn send_tail(
    outlet: &mut Outlet<'_>,
    mut tail: &[u8],
    asked: Position,
    root_offset: Option<u64>,
) -> Result<()> {
    let mut batches = Vec::new();
    while !tail.is_empty() {
        let mut deltas = Vec::new();
        let next = decode_batch(&mut tail, &mut deltas)?;
        if next.0 > asked.offset {
            encode_batch(&mut batches, &DeltaBatch { next, sequence: None, deltas: &deltas });
        }
    }
    outlet.send(FromPrimary::Continue(asked)).await?;
    outlet.send(FromPrimary::Changes { root_offset, upstream: None, batches: &batches }).await
}
