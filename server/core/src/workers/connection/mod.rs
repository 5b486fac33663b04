//! One client's connection: it reads requests, runs them and sends the replies.
//!
//! The task of a connection alternates between a *batch* and an *exchange*. A batch runs all whole
//! requests of the input, then waits once for their durability. An exchange sends the unsent
//! replies in one write and reads what has arrived. While it waits for a client that has sent
//! nothing, a connection holds no buffers; of a partial request it keeps only the bytes. A
//! connection that runs for longer than its [turn](crate::workers::fair_share) shares the worker
//! with others.
//!
//! Usually input and reply are short. Then the worker [reads](crate::network::incoming) and
//! [sends](crate::network::outgoing) them together with those of other connections.
//!
//! # Bounds
//! Above [`output_soft_bytes`](crate::configuration::config::Limits) of unsent replies the connection stops reading. Above
//! `output_hard_bytes`, or when the client took nothing for `output_stall`, it ends. Up to the soft
//! bound it keeps reading while a write waits: a client may send a long pipeline before it reads
//! any reply. The soft bound is lower while its tenant is short of memory.

mod errands;
mod exchange;
mod long_requests;
mod module_waits;
mod state;
mod streams;
mod tenancy;
mod waits;

pub(super) use state::ConnectionState;

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use ferrokit_redis::refusal::engine_error_text;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::spawn_local;

use self::exchange::{Exchange, Exchanged, Purpose};
use self::long_requests::SHORT_BYTES_MAX;
use self::state::PartialRequest;
use super::Worker;
use super::batch::{Batch, BatchEnd};
use super::desk::Desk;
use super::fair_share::Turn;
use super::workspace::Workspace;
use crate::clients::client::{ClientFlags, Ending};
use crate::commands::session::{Arrival, Takeover};
use crate::network::incoming::{self, Receipt};
use crate::network::outgoing;
use crate::network::socket::Socket;
use crate::network::transport::{Detached, Transport};
use crate::system::lazy_free;
use crate::tenants::usage::Work;

/// Bytes that are read and discarded after an error, so that the client gets to read the error.
const LINGER_BYTES: usize = 1 << 20;
/// How long that may take.
const LINGER_SECS: u64 = 1;
/// Unsent replies allowed before the client is authenticated.
const UNSENT_BEFORE_AUTH: usize = 16 << 10;

struct Connection {
    /// Dropped before the socket, so that a client that sees the end is no longer listed.
    state: Box<ConnectionState>,
    socket: Rc<Socket>,
    worker: Rc<Worker>,
    desk: Rc<Desk>,
    /// Present while there is input or output.
    workspace: Option<Box<Workspace>>,
    /// Bytes that the next exchange adds to the input.
    receipt: Option<Receipt>,
    /// The last read was short. So it has emptied the socket, and the next is likely short, too.
    reads_little: bool,
    turn: Turn,
}

/// A connection on its way to another worker.
pub(crate) struct Migrant {
    transport: Box<dyn Detached>,
    state: Box<ConnectionState>,
}

impl Migrant {
    /// Continues the connection on `worker`, which is this thread.
    pub(crate) fn resume(self, worker: &Rc<Worker>) {
        match self.transport.attach() {
            Ok(transport) => spawn(transport, worker, self.state),
            Err(error) => tracing::warn!(%error, "disconnected: its socket cannot be polled"),
        }
    }
}

/// Why a worker stops serving a connection.
enum Exit {
    /// The connection ends at once.
    Cut,
    /// The connection ends after its last replies.
    Finish,
    /// The connection has sent all its replies, and continues on the worker with this index.
    Move(usize),
}

/// Serves a client until it disconnects, sends invalid bytes, is cut off, or moves to another
/// worker.
pub(crate) fn spawn(
    transport: Box<dyn Transport>,
    worker: &Rc<Worker>,
    mut state: Box<ConnectionState>,
) {
    state.session.worker = worker.index;
    state.session.takes_streams = true;
    let desk = worker.desks.of(&state.services);
    let mut connection = Connection {
        socket: Rc::new(Socket::new(transport, Arc::clone(&state.session.client))),
        worker: Rc::clone(worker),
        state,
        workspace: None,
        receipt: None,
        reads_little: false,
        turn: Turn::of(&desk.share),
        desk,
    };
    spawn_local(async move {
        let work = Arc::clone(&connection.state.session.client.work);
        let exit = work.run(pin!(connection.run())).await;
        match exit {
            Exit::Cut => {}
            Exit::Finish => match connection.state.session.take_takeover() {
                Some(takeover) => return Box::pin(connection.hand_over(takeover)).await,
                None => connection.finish().await,
            },
            Exit::Move(destination) => return connection.move_to(destination),
        }
        // A queued reply would keep the socket open while the worker sleeps.
        connection.worker.outgoing.settle(&connection.socket, connection.worker.stats());
        connection.note_end();
        if let Some(workspace) = connection.workspace.take() {
            let bytes = workspace.input.unread().len() + workspace.reply.capacity();
            lazy_free::free(workspace, bytes);
        }
    });
}

impl Connection {
    async fn run(&mut self) -> Exit {
        poll_fn(|cx| {
            self.state.session.client.set_waker(cx.waker());
            Poll::Ready(())
        })
        .await;
        let mut needed = 1;
        loop {
            if self.workspace.is_none() {
                let ready = match self.state.long_request {
                    None => self.wait_for_input().await,
                    // Boxed, since it would make every connection larger.
                    Some(_) => Box::pin(self.wait_for_long_input()).await,
                };
                if ready.is_err() {
                    return Exit::Cut;
                }
                if self.may_read_in_group() {
                    let receipt = self.worker.incoming.receive(&self.socket).await;
                    self.turn.charge(receipt.cost);
                    self.receipt = Some(receipt);
                }
                if self.turn.wake(&self.worker.fair_share) {
                    self.worker.fair_share.wait(&mut self.turn).await;
                }
                needed = self.take_workspace();
            }
            match self.exchange(Purpose::Read, needed).await {
                Exchanged::Input(bytes) => self.note_input(bytes),
                Exchanged::Idle => {
                    self.return_workspace(needed);
                    self.turn.rest(&self.worker.fair_share);
                    continue;
                }
                Exchanged::Ended | Exchanged::Sent => return Exit::Finish,
                Exchanged::Cut => return Exit::Cut,
            }
            needed = match self.run_input().await {
                Ok(needed) => needed,
                Err(exit) => return exit,
            };
            let worker = &self.worker;
            let now = self.state.session.meter.seen();
            let tenant = &self.desk.services.heaviness;
            if let Some(there) =
                worker.placement.destination(&mut self.state.seat, tenant, worker.index, now)
            {
                if self.send_before_move().await {
                    self.return_workspace(needed);
                    return Exit::Move(there);
                }
            } else if self.gains_from_group() && self.queue_reply(now) {
                self.return_workspace(needed);
                self.turn.charge(self.worker.outgoing.cost());
                self.turn.renew();
            }
            self.worker.outgoing.flush_if_due(now, self.worker.stats());
        }
    }

    /// Whether sharing system calls with other connections, or with the worker's sleep, is worth a
    /// copy of the bytes.
    fn gains_from_group(&self) -> bool {
        self.socket.is_plain
            && self.reads_little
            && (self.worker.has_reactor || self.worker.fair_share.active() > 1)
    }

    /// Whether the connection was woken for what is probably a short request that may run at once.
    fn may_read_in_group(&self) -> bool {
        !self.worker.has_reactor
            && self.gains_from_group()
            && !self.state.session.client.has_pushes()
            && !self.turn.is_in_debt()
    }

    /// Runs all whole requests of the input. Returns how many unread bytes the next one needs.
    async fn run_input(&mut self) -> Result<usize, Exit> {
        loop {
            if self.hoards_before_auth() {
                return Err(Exit::Cut);
            }
            if self.state.long_request.is_some() && !self.pass_over_refused()? {
                return Ok(1);
            }
            if self.must_await_tenant() {
                // Boxed, since it would make every connection larger.
                Box::pin(self.await_tenant()).await?;
            }
            let ran = self.run_batch().await;
            if self.has_overflowed() {
                return Err(Exit::Cut);
            }
            let exchanged = match ran {
                BatchEnd::All { needed } => {
                    self.workspace.iter_mut().for_each(|it| it.read_ahead.release());
                    let is_short = needed <= SHORT_BYTES_MAX && self.state.long_request.is_none();
                    if is_short || Box::pin(self.reserve_input(needed)).await? {
                        return Ok(needed);
                    }
                    continue;
                }
                BatchEnd::Over => return Err(Exit::Finish),
                BatchEnd::Paused if self.may_hold_replies() => Exchanged::Sent,
                BatchEnd::Paused => self.exchange(Purpose::Relieve, 0).await,
                BatchEnd::Held => Box::pin(self.wait_for_pause()).await,
                BatchEnd::Undecided => Box::pin(self.wait_for_owner()).await,
                BatchEnd::Blocked => Box::pin(self.wait_for_answer()).await,
            };
            match exchanged {
                Exchanged::Cut => return Err(Exit::Cut),
                Exchanged::Ended => return Err(Exit::Finish),
                _ if ran == BatchEnd::Paused => self.pass_turn().await,
                _ => {}
            }
        }
    }

    /// Whether the replies so far can wait for those of the remaining requests. Sending each part
    /// would cost a system call, and wake the client for nothing.
    fn may_hold_replies(&self) -> bool {
        let client = &self.state.session.client;
        let unsent = self.workspace.as_ref().map_or(0, |it| it.reply.unsent().len());
        unsent <= outgoing::REPLY_BYTES_MAX
            && client.ending() == Ending::Open
            && !client.has_pushes()
    }

    /// Hands a short reply to the worker. Returns false if the connection has to send it itself.
    fn queue_reply(&mut self, now: Duration) -> bool {
        let Some(workspace) = &mut self.workspace else { return false };
        let client = &self.state.session.client;
        let len = workspace.reply.unsent().len();
        let may_queue = (1..=outgoing::REPLY_BYTES_MAX).contains(&len)
            && client.ending() == Ending::Open
            && client.stalled_since.load(Ordering::Relaxed) == 0
            && !client.has_pushes();
        if may_queue {
            let worker = &self.worker;
            worker.outgoing.push(&self.socket, workspace.reply.unsent(), now, worker.stats());
            workspace.reply.mark_sent(len);
            client.sizes.unsent.store(0, Ordering::Relaxed);
        }
        may_queue
    }

    /// Sends what the socket accepts. Returns whether the connection is free to move.
    async fn send_before_move(&mut self) -> bool {
        self.exchange(Purpose::Relieve, 0).await == Exchanged::Sent
            && self.workspace.as_ref().is_some_and(|it| it.reply.unsent().is_empty())
            && self.state.session.client.ending() == Ending::Open
    }

    /// Hands the connection to another worker.
    fn move_to(self, destination: usize) {
        let socket = Rc::into_inner(self.socket).expect("a settled socket is not in the queue");
        match socket.transport.into_inner().detach() {
            Ok(transport) => {
                self.worker.placement.send(destination, Migrant { transport, state: self.state });
            }
            Err(error) => tracing::warn!(%error, "disconnected: its socket cannot be moved"),
        }
    }

    /// Sends the last replies, and gives the connection to the feature that has asked for it.
    async fn hand_over(mut self, takeover: Takeover) {
        self.state.session.end_pushes(&self.worker.services);
        if self.exchange(Purpose::Drain, 0).await == Exchanged::Cut {
            return;
        }
        let client = Arc::clone(&self.state.session.client);
        let socket = Rc::into_inner(self.socket).expect("a settled socket is not in the queue");
        match socket.transport.into_inner().detach() {
            Ok(transport) => takeover(Arrival { transport, client, connection: self.state }).await,
            Err(error) => tracing::warn!(%error, "disconnected: its socket cannot be moved"),
        }
    }

    /// Waits without any buffer until there is something to read or to send.
    async fn wait_for_input(&mut self) -> io::Result<()> {
        let socket = &self.socket;
        let client = &self.state.session.client;
        poll_fn(|cx| match client.ending() {
            Ending::Open if client.has_pushes() || socket.has_returned_bytes() => {
                Poll::Ready(Ok(()))
            }
            Ending::Open => socket.transport.borrow_mut().poll_request(cx),
            Ending::Finish if !socket.is_settled() => Poll::Ready(Ok(())),
            _ => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        })
        .await
    }

    /// Returns the workspace to the pool and keeps a partial request.
    fn return_workspace(&mut self, needed: usize) {
        let Some(mut workspace) = self.workspace.take() else { return };
        self.state.protocol = workspace.reply.protocol();
        let sizes = &self.state.session.client.sizes;
        sizes.input.store(workspace.input.unread().len(), Ordering::Relaxed);
        sizes.input_room.store(0, Ordering::Relaxed);
        sizes.reply_capacity.store(0, Ordering::Relaxed);
        self.worker.count_memory(&self.state.session.client);
        if !workspace.input.unread().is_empty() {
            let input = workspace.input.take_unread();
            let mut arguments = std::mem::take(&mut workspace.arguments);
            arguments.shrink_to(0);
            self.state.partial = Some(PartialRequest { input, arguments, needed });
        }
        self.worker.workspaces.give_back(workspace);
    }

    /// Takes a workspace from the pool. Returns how many unread bytes the next request needs.
    fn take_workspace(&mut self) -> usize {
        let mut workspace = self.worker.workspaces.take();
        workspace.reply.prepare(self.state.protocol, usize::MAX);
        if let Some(rest) = self.worker.outgoing.settle(&self.socket, self.worker.stats()) {
            workspace.reply.raw(&rest);
        }
        workspace.reply.set_limit(self.state.session.client.output_limit());
        let mut needed = 1;
        if let Some(partial) = self.state.partial.take() {
            workspace.input.put_back(partial.input);
            workspace.arguments = partial.arguments;
            needed = partial.needed;
        }
        self.workspace = Some(workspace);
        needed
    }

    fn note_input(&mut self, bytes: usize) {
        self.reads_little = bytes < incoming::READ_BYTES_MAX;
        if let Some(workspace) = &self.workspace {
            let sizes = &self.state.session.client.sizes;
            sizes.input.store(workspace.input.unread().len(), Ordering::Relaxed);
            sizes.input_room.store(workspace.input.room(), Ordering::Relaxed);
            sizes.reply_capacity.store(workspace.reply.capacity(), Ordering::Relaxed);
        }
        let services = &self.worker.services;
        self.worker.stats().reads.add(1);
        self.worker.note_input(bytes);
        self.state
            .session
            .client
            .last_active_at
            .store(services.instance.uptime(), Ordering::Relaxed);
    }

    fn has_overflowed(&self) -> bool {
        let has = self.workspace.as_ref().is_some_and(|it| it.reply.has_overflowed());
        if has {
            self.state.session.client.end_over_limit();
        }
        has
    }

    /// Whether a client that is not authenticated leaves too many replies unread. Such a client may
    /// not use much of the server's memory.
    fn hoards_before_auth(&self) -> bool {
        let unsent = self.workspace.as_ref().map_or(0, |it| it.reply.unsent().len());
        let hoards = !self.state.session.is_authenticated && unsent > UNSENT_BEFORE_AUTH;
        if hoards {
            self.worker.stats().output_disconnections.add(1);
        }
        hoards
    }

    /// Logs and counts a client that is cut off at its output limit.
    fn note_end(&self) {
        let client = &self.state.session.client;
        if client.is_over_limit() {
            self.worker.stats().output_disconnections.add(1);
            tracing::warn!(client = %client.peer, "disconnected: output beyond its limit");
        }
    }

    /// Runs the whole requests of the input, then waits until what they read and wrote is durable.
    async fn run_batch(&mut self) -> BatchEnd {
        let Some(workspace) = &mut self.workspace else { return BatchEnd::Over };
        let worker = &self.worker;
        workspace.reply.set_limit(self.state.session.client.output_limit());
        let mark = workspace.reply.mark();
        let cost = self.turn.cost();
        let desk = &*self.desk;
        self.state.session.begin_routing(&desk.services);
        let mut batch = Batch::new(worker, desk, &mut self.state, workspace, &mut self.turn);
        let ran = batch.run().await;
        let replies = batch.replies;
        let commands = batch.commands;
        let offset = batch.offset;
        let tally = batch.tally;
        let has_pushes = batch.has_pushes;
        let has_followed = batch.has_followed;
        drop(batch);
        let delay = (tally.changes > 0).then(|| desk.services.store().take_write_delay()).flatten();
        self.state.session.routing.end();
        workspace.input.consume(offset);
        let time = self.turn.cost().saturating_sub(cost);
        worker.stats().commands.add(commands);
        worker.work.count_batch(commands, time, self.state.seat);
        let session = &mut self.state.session;
        // Each connection begins in the default tenant, which does not compete for that reason.
        let is_login = session.is_leaving_tenant() && desk.services.tenancy.is_none();
        if !is_login {
            let now = session.meter.seen();
            worker.fair_share.tenants.charge(&desk.share, time, now);
            worker.note_time_taken(desk, self.turn.take_unbilled(), now);
        }
        let streamed_bytes = session.streamed_bytes();
        if let Some(membership) = &mut session.membership {
            let reply_bytes = (workspace.reply.mark().saturating_sub(mark) + streamed_bytes) as u64;
            let work = Work { commands, request_bytes: offset as u64, reply_bytes, time };
            membership.charge(worker.index, &work, &tally, session.meter.seen());
        }
        worker.stats().add(&tally);
        session.client.sizes.unsent.store(workspace.reply.unsent().len(), Ordering::Relaxed);
        session.show_memory();
        worker.count_memory(&session.client);
        if tally.changes > 0 && !has_followed && worker.fair_share.active() > 1 {
            // The writes of the other ready connections then reach the log in the same frame.
            incoming::follow_ready_tasks().await;
            let now = worker.services.monotonic();
            self.state.session.meter.start(now);
            self.turn.skip_to(now);
        }
        if let Some(delay) = delay {
            // Boxed, since it would make every connection larger.
            Box::pin(tokio::time::sleep(delay)).await;
        }
        if let Err(error) = worker.services.persistence.committed(tally.ticket).await {
            // No reply may be shown: each request gets the failure instead.
            workspace.reply.rewind(mark);
            self.state.session.blocked.take_if(|blocked| blocked.string.is_some());
            worker.services.persistence.note_engine_error(&error);
            let text = engine_error_text(&error);
            desk.stats().count_errors(&text, replies as u64);
            for _ in 0..replies {
                workspace.reply.error(&text);
            }
            if has_pushes {
                // Pushes are lost with the replies. A client that relies on them must reconnect.
                return BatchEnd::Over;
            }
        }
        if !self.state.session.routing.confirmed(&worker.services).await {
            // The writes may or may not last, and only the end of the connection says that.
            workspace.reply.rewind(mark);
            return BatchEnd::Over;
        }
        ran
    }

    async fn exchange(&mut self, purpose: Purpose, needed: usize) -> Exchanged {
        let soft_bytes = self.worker.services.limits.output_soft_bytes;
        let Some(workspace) = &mut self.workspace else { return Exchanged::Cut };
        if purpose == Purpose::Read {
            workspace.input.make_room(needed);
        }
        let mut exchange = Exchange {
            transport: &self.socket.transport,
            worker: &self.worker,
            client: &self.state.session.client,
            workspace,
            receipt: self.receipt.take(),
            soft_bytes,
            purpose,
        };
        let turn = &mut self.turn;
        let mut has_waited = false;
        poll_fn(|cx| {
            if std::mem::take(&mut has_waited) {
                turn.wake(&exchange.worker.fair_share);
            }
            let polled = exchange.poll(cx);
            if polled.is_pending() {
                has_waited = true;
                turn.rest(&exchange.worker.fair_share);
                exchange.worker.count_memory(exchange.client);
            }
            polled
        })
        .await
    }

    /// Lets other connections run, if this one's turn is over.
    async fn pass_turn(&mut self) {
        self.worker.outgoing.flush_if_due(self.state.session.meter.seen(), self.worker.stats());
        if self.turn.is_over() {
            self.worker.fair_share.wait(&mut self.turn).await;
        }
    }

    /// Makes the connection count as closed for other clients. A client that has read its last
    /// reply must not appear as a subscriber or a monitor any more.
    fn leave(&mut self) {
        let services = &self.desk.services;
        let session = &mut self.state.session;
        session.client.add_flags(ClientFlags::CLOSING);
        session.blocked = None;
        session.end_pushes(services);
    }

    /// Sends the last replies and closes the connection. What the client still sends is read and
    /// discarded for a moment: closing with unread bytes would reset the connection, and the client
    /// would lose the reply that explains the end.
    async fn finish(&mut self) {
        self.leave();
        if self.exchange(Purpose::Drain, 0).await == Exchanged::Cut {
            return;
        }
        let transport = &self.socket.transport;
        let linger = async {
            if poll_fn(|cx| Pin::new(&mut *transport.borrow_mut()).poll_shutdown(cx)).await.is_err()
            {
                return;
            }
            let mut discarded = 0;
            let mut buffer = [0; 1024];
            while discarded < LINGER_BYTES {
                let mut buffer = ReadBuf::new(&mut buffer);
                let read =
                    poll_fn(|cx| Pin::new(&mut *transport.borrow_mut()).poll_read(cx, &mut buffer));
                if read.await.is_err() || buffer.filled().is_empty() {
                    return;
                }
                discarded += buffer.filled().len();
            }
        };
        let timeout = Duration::from_secs(LINGER_SECS);
        // Boxed, since it would make every connection larger.
        let _ = tokio::time::timeout(timeout, Box::pin(linger)).await;
    }
}
