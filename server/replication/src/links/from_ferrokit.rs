//! Follows a ferrokit server: applies its batches, and acknowledges them once they are durable.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ferrokit_engine::{ChangePosition, CommitTicket, Durability, ErrorKind, Op};
use ferrokit_redis::{Refusal, Store};
use ferrokit_server_core::clients::pubsub::Kind;

use super::channel::{Channel, HEARTBEAT_TIME};
use super::fault::{Fault, Result};
use super::full_sync::FullSync;
use super::link::{Link, TICK};
use super::seeding::LogHold;
use super::spool::Spool;
use super::{ReplicationServices, former_primary, incumbent, promotion, starting, tenants};
use crate::state::contact;
use crate::state::credentials::Credentials;
use crate::state::deliveries;
use crate::state::message::{Ack, FromPrimary, FromReplica, Identity, Request, Upstream};
use crate::state::records::{self, Position, Progress, Record};
use crate::state::role::Order;
use crate::state::succession::{Approval, Incumbent, Source};

/// What is applied from the spool between two reads of the socket. It is more than a read can bring.
const SPOOL_STEP_BYTES: usize = 8 << 20;
/// A replica that is never idle still acknowledges this often.
const ACK_TIME_MAX: Duration = Duration::from_millis(20);

struct Follower<'f, 'l> {
    services: &'f ReplicationServices,
    /// During a full sync, it may be another one than the clients read.
    store: &'f Store,
    channel: &'f mut Channel<'l>,
    position: Position,
    root_offset: u64,
    ticket: CommitTicket,
    acked: Ack,
    wants_sync: bool,
}

pub(super) fn follow(
    link: Link<'_>,
    own: &Incumbent,
    round_trip: Duration,
    hold: Option<LogHold>,
) -> Result<Infallible> {
    let Link { services, order, primary, .. } = link;
    let host = &services.host;
    let store = services.store();
    let channel = &mut Channel::new(link)?;
    let message = channel.wait_for_message()?;
    let FromPrimary::Identity(identity) = FromPrimary::decode(&message)? else {
        return Err(Fault::out_of_turn());
    };
    let approval = examine(channel, own, &identity)?;
    let wants_compression = channel.wants_compression(round_trip);
    let request = host.wait(request(services, order, own, &identity))?;
    channel.send(FromReplica::Request(Request { wants_compression, ..request }))?;
    let answer = channel.wait_for_message()?;
    drop(hold);
    let source = identity.credentials.unwrap_or_default();
    let position = match FromPrimary::decode(&answer)? {
        FromPrimary::Continue(position) => {
            host.wait(promotion::note_primary(services, primary))?;
            if own.progress.is_none() {
                let lineage = &own.credentials.lineage;
                host.wait(former_primary::rewind_lineage(store, lineage, &source.lineage))?;
            }
            tracing::info!(%primary, "replication resumes from the log");
            Follower::at(channel, store, position).continue_at(position)?;
            position
        }
        FromPrimary::FullSync(mut position) => {
            let sync = FullSync { services, order, primary, own, dataset: identity.dataset.id };
            sync.run(approval, |target| {
                let mut follower = Follower::at(channel, target, position);
                follower.receive_all()?;
                position = follower.position;
                Ok(host.wait(records::load(target))?.unwrap_or(Progress::Unknown))
            })?;
            position
        }
        _ => return Err(Fault::out_of_turn()),
    };
    let mut follower = Follower::at(channel, store, position);
    if order.is_starting { follower.catch_up(&source) } else { follower.run() }
}

/// Decides whether to follow the server that has answered. It is told of an objection.
fn examine(
    channel: &mut Channel<'_>,
    own: &Incumbent,
    identity: &Identity<'_>,
) -> Result<Approval> {
    let Link { services, order, .. } = channel.link;
    let role = &services.state.role;
    let credentials = identity.credentials.as_deref();
    if !order.is_starting {
        role.note_fulfilled(order);
    } else if credentials.is_some_and(|it| it.is_primary) {
        tracing::warn!("the replica has been promoted: this server stays its replica");
        role.replace(order, Order { primary: order.primary.clone(), ..Order::default() });
        return Err(Fault::passing("the server has another role"));
    }
    let allotments = services.host.wait(services.store().allotments())?;
    if !allotments.is_empty() && allotments != identity.allotments {
        let why = "the primary keeps the data of modules in other keyspaces; start both with \
                   the same modules, and the replica with an empty store";
        return Err(Fault::lasting(why));
    }
    let source = credentials.map_or(Source::EarlierRelease(identity.dataset), Source::Ferrokit);
    let verdict = incumbent::judge(&channel.link, own, source);
    if verdict.is_err() && credentials.is_some() {
        channel.send(FromReplica::Objection(own.credentials.clone().into()))?;
    }
    Ok(verdict?)
}

/// Names the positions from which the log may spare a full sync.
async fn request(
    services: &ReplicationServices,
    order: &Order,
    own: &Incumbent,
    identity: &Identity<'_>,
) -> Result<Request> {
    // A log that has come back from a snapshot of its volume gives its positions to other writes.
    let ours = &own.credentials.lineage;
    let theirs = identity.credentials.as_ref().map_or(ours, |it| &it.lineage);
    let is_included = theirs.includes(ours);
    let is_failover = theirs.has_taken_over_from(ours) || ours.has_taken_over_from(theirs);
    let (position, upstream) = match own.progress {
        Some(Progress::Ferrokit { position, upstream, .. }) if is_included => {
            (Some(position), upstream)
        }
        None if is_included || is_failover => {
            (former_primary::position(services, order, identity.stream).await?, None)
        }
        _ => (None, None),
    };
    // Only the data of a primary have no progress.
    let gives_up_writes = own.progress.is_none() && position.is_none();
    let mut gives_up_deliveries = false;
    if let Some(theirs) = identity.credentials.as_deref().filter(|_| gives_up_writes) {
        let own = &own.credentials.lineage;
        gives_up_deliveries = deliveries::may_lack(services.store(), own, &theirs.lineage).await?;
    }
    Ok(Request { position, upstream, wants_compression: false, gives_up_deliveries })
}

impl<'f, 'l> Follower<'f, 'l> {
    fn at(channel: &'f mut Channel<'l>, store: &'f Store, position: Position) -> Self {
        let services = &**channel.link.services;
        Self {
            services,
            store,
            channel,
            position,
            root_offset: services.state.role.link().offset,
            ticket: CommitTicket::NONE,
            acked: Ack::default(),
            wants_sync: false,
        }
    }

    fn run(&mut self) -> Result<Infallible> {
        let host = &self.services.host;
        let replication = &self.services.state;
        loop {
            // This wait also covers all writes before it.
            host.wait(replication.note_contact(self.store, None))?;
            replication.role.note_connected(self.channel.link.order);
            self.acknowledge()?;
            let renewal = self.services.monotonic() + contact::RENEWAL_TIME;
            while self.channel.link.sent_at < renewal {
                self.step()?;
            }
        }
    }

    /// Follows a replica until the store has its data. That ends the order.
    fn catch_up(&mut self, replica: &Credentials) -> Result<Infallible> {
        let is_end = |at: Position| {
            Some(at) == replica.position
                || at.is_in_log_of(replica.own) && at.offset >= replica.own.offset
        };
        while !is_end(self.position) {
            let message = self.channel.wait_for_message()?;
            self.handle(&message)?;
        }
        let position = replica.position.unwrap_or(self.position);
        let Link { services, order, .. } = self.channel.link;
        let root_offset = replica.root.offset;
        services.host.wait(starting::finish_catching_up(services, order, position, root_offset))?;
        Err(Fault::passing("the server has caught up"))
    }

    fn continue_at(&mut self, position: Position) -> Result<()> {
        let Link { services, order, .. } = self.channel.link;
        self.position = position;
        // Offsets of another stream say nothing about this one.
        self.acked = Ack::default();
        services.state.stream.continue_tail(position);
        let root_offset = self.root_offset;
        self.store_progress(Progress::Ferrokit { position, root_offset, upstream: None })?;
        services.state.role.change_link(order, |link| link.stream = Some(position.stream));
        Ok(())
    }

    fn store_progress(&mut self, progress: Progress) -> Result<()> {
        let write = records::put(self.store, &progress, Durability::Os);
        self.ticket = self.ticket.join(self.services.host.wait(write)?);
        Ok(())
    }

    /// Fills an empty store. The changes since its position are applied after all entries, so it does
    /// not matter which of them an entry already shows.
    fn receive_all(&mut self) -> Result<()> {
        let host = &self.services.host;
        let store = self.store;
        let mut spool = Spool::default();
        let end = loop {
            let message = self.channel.wait_for_message()?;
            match FromPrimary::decode(&message)? {
                FromPrimary::Entries(puts) => self.count(host.wait(store.load_entries(puts))?),
                FromPrimary::Swept(end) => break end,
                other => self.spool(&mut spool, other, &message)?,
            }
        };
        self.continue_at(self.position)?;
        let mut flush = Some(store.flush_bulk_load());
        loop {
            poll_flush(&mut flush)?;
            // The primary must be able to go on sending, or it would have to keep its log.
            self.channel.link.receive(Duration::ZERO)?;
            while let Some(message) = self.channel.take_message()? {
                self.spool(&mut spool, FromPrimary::decode(&message)?, &message)?;
            }
            self.channel.keep_alive()?;
            let mut applied_bytes = 0;
            while applied_bytes < SPOOL_STEP_BYTES
                && let Some(message) = host.wait(spool.pop(store))?
            {
                self.handle(&message)?;
                applied_bytes += message.len();
            }
            if applied_bytes < SPOOL_STEP_BYTES && self.position.offset >= end && flush.is_none() {
                return Ok(());
            }
            if applied_bytes == 0 {
                self.channel.link.receive(TICK)?;
            }
        }
    }

    fn spool(&mut self, spool: &mut Spool, message: FromPrimary<'_>, bytes: &[u8]) -> Result<()> {
        match message {
            FromPrimary::Changes { .. } => {
                Ok(self.services.host.wait(spool.push(self.store, bytes))?)
            }
            FromPrimary::Publication { .. } | FromPrimary::Heartbeat { .. } => self.handle(bytes),
            _ => Err(Fault::out_of_turn()),
        }
    }

    /// Handles what has arrived, and acknowledges it. So one sync serves many batches.
    fn step(&mut self) -> Result<()> {
        while let Some(message) = self.channel.take_message()? {
            self.handle(&message)?;
        }
        let since_ack = self.channel.since_last_sent();
        if since_ack < ACK_TIME_MAX && self.channel.link.receive(Duration::ZERO)? {
            return Ok(());
        }
        if self.position.offset != self.acked.offset
            || self.wants_sync
            || since_ack >= HEARTBEAT_TIME
        {
            self.acknowledge()?;
        }
        self.channel.link.receive(HEARTBEAT_TIME.saturating_sub(self.channel.since_last_sent()))?;
        Ok(())
    }

    fn handle(&mut self, message: &[u8]) -> Result<()> {
        match FromPrimary::decode(message)? {
            FromPrimary::Changes { root_offset, upstream, batches } => {
                self.apply(batches, root_offset, upstream)?;
            }
            FromPrimary::Continue(position) => self.continue_at(position)?,
            FromPrimary::Publication { tenant, is_sharded, channel, text } => {
                let kind = if is_sharded { Kind::ShardChannel } else { Kind::Channel };
                self.services.state.replicas.publish(tenant, kind, channel, text);
                self.services.deliver(tenant, kind, channel, text);
            }
            FromPrimary::Heartbeat { wants_sync } => self.wants_sync |= wants_sync,
            _ => return Err(Fault::out_of_turn()),
        }
        Ok(())
    }

    fn apply(
        &mut self,
        batches: &[u8],
        root_offset: Option<u64>,
        upstream: Option<Upstream>,
    ) -> Result<()> {
        let services = self.services;
        let store = self.store;
        let before = self.position;
        let record = |next: Option<ChangePosition>| {
            let position = next.map(|next| Position { offset: next.0, ..before });
            let progress = position.map(|position| Progress::Ferrokit {
                position,
                root_offset: root_offset.unwrap_or(position.offset),
                upstream: upstream.filter(|it| it.offset == position.offset).map(|it| it.position),
            });
            progress.unwrap_or(Progress::Unknown).encode()
        };
        let is_served = std::ptr::eq(store, services.store()) && !services.state.role.is_loading();
        let applied = match is_served {
            true => services.host.wait(tenants::apply_batches(services, batches, &record)),
            false => services.host.wait(store.apply_batches(batches, &record)),
        };
        // A failure may have come after a change of the libraries.
        if applied.as_ref().map_or(true, |it| it.has_changed_libraries) {
            services.host.wait(services.reload_libraries())?;
        }
        let applied = match applied {
            Err(Refusal::Engine(error)) if error.kind() == ErrorKind::NotFound => {
                services.state.counts.divergences.fetch_add(1, Ordering::Relaxed);
                tracing::error!(%error, "the data differ from the primary's: a full sync follows");
                self.store_progress(Progress::Unknown)?;
                return Err(Fault::passing("the data differ from the primary's"));
            }
            // The same change would meet the same damage after each reconnection.
            Err(Refusal::Engine(error))
                if error.kind() == ErrorKind::Corruption && error.file().is_some() =>
            {
                tracing::error!(%error, "a change needs a damaged key: a full sync follows");
                self.store_progress(Progress::Unknown)?;
                return Err(Fault::passing("the data here are damaged"));
            }
            applied => applied?,
        };
        services.clients.tracking.flush();
        self.count(applied.changes);
        self.ticket = self.ticket.join(applied.ticket);
        self.position.offset = applied.position.map_or(before.offset, |next| next.0);
        let root_offset = root_offset.unwrap_or(self.position.offset);
        self.root_offset = root_offset;
        services.state.stream.extend_tail(batches, self.position.offset);
        services.state.role.change_link(self.channel.link.order, |link| link.offset = root_offset);
        Ok(())
    }

    /// Save points count the changes.
    fn count(&self, changes: u64) {
        self.services.statistics.of_applier().changes.add(changes);
    }

    fn acknowledge(&mut self) -> Result<()> {
        let host = &self.services.host;
        let persistence = &self.services.persistence;
        let offset = self.position.offset;
        let mut synced_offset = self.acked.synced_offset;
        host.wait(persistence.committed(self.ticket))?;
        if persistence.store().durability() == Durability::Synced {
            synced_offset = offset;
        } else if self.wants_sync && persistence.is_durable() {
            host.wait(persistence.engine().sync(Durability::Synced))?;
            synced_offset = offset;
        }
        self.wants_sync = false;
        self.acked = Ack { offset, synced_offset, root_offset: self.root_offset };
        self.channel.send(FromReplica::Ack { stream: self.position.stream, ack: self.acked })
    }
}

/// Takes a flush that has ended. A wait for it would leave the link silent for too long.
fn poll_flush(flush: &mut Option<Op<'_, ()>>) -> Result<()> {
    let mut context = Context::from_waker(Waker::noop());
    if let Some(Poll::Ready(ended)) = flush.as_mut().map(|it| Pin::new(it).poll(&mut context)) {
        *flush = None;
        ended?;
    }
    Ok(())
}
