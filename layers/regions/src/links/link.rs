//! A connection between two primaries, which carries a session in each direction.
//!
//! Neither side waits for an answer. Only the connection's buffers slow a sender down.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ferrokit_primitives::lock;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::framing::{Connection, Input, Output};
use super::message::{Ack, Beat, Chunk, CopyRequest, Greeting, Message, Rank, unexpected};
use super::primary::reason;
use super::receiver::Receiver;
use super::sender::Sender;
use super::skew::Skew;
use super::{Homes, Primary};
use crate::Result;

const BEAT_INTERVAL: Duration = Duration::from_millis(250);
/// A link that has been silent for this long gives way to a new one.
const SUSPECT_AFTER: Duration = Duration::from_millis(1500);
/// The messages that may wait for their join.
const QUEUED_MAX: usize = 16;
/// No engine has a longer commit.
const MESSAGE_BYTES_MAX: usize = u32::MAX as usize;

pub(super) struct Link {
    pub(super) own: Greeting,
    pub(super) peer: Arc<Greeting>,
    pub(super) rank: Rank,
    output: tokio::sync::Mutex<Output>,
    has_ended: watch::Sender<bool>,
    /// The first commit of the log that it has yet to send, if it sends any.
    pub(super) unsent: AtomicU64,
    inbox: Mutex<Inbox>,
}

/// What has arrived for other tasks than the receiver.
#[derive(Default)]
pub(super) struct Inbox {
    last_arrival: Duration,
    is_accepted: bool,
    skew: Skew,
    /// The peer's. They are complete once the link is accepted.
    pub(super) homes: Homes,
    /// How many merges the peer has asked for.
    pub(super) demands: u64,
    /// The copy that the peer has asked for.
    pub(super) wanted_copy: Option<CopyRequest>,
    /// Takes the chunks of the copy that this side has asked for. `None` follows the last one.
    pub(super) chunks: Option<mpsc::Sender<Option<Chunk>>>,
}

/// Detaches a link from its session, also if its task is dropped.
struct Attached<'a>(&'a Primary, &'a Link);

impl Link {
    pub(super) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.has_ended.borrow()
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.inbox().is_accepted
    }

    pub(super) fn answers(&self, now: Duration) -> bool {
        !self.has_ended() && now < self.inbox().last_arrival + SUSPECT_AFTER
    }

    /// Returns whether deltas and marks flow.
    pub(super) fn is_live(&self) -> bool {
        self.own.is_live() && self.peer.is_live()
    }

    pub(super) fn inbox(&self) -> MutexGuard<'_, Inbox> {
        lock(&self.inbox)
    }

    /// Runs a future that may be cancelled, until the link ends.
    pub(super) async fn unless_ended<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        let mut has_ended = self.has_ended.subscribe();
        tokio::select! {
            biased;
            _ = has_ended.wait_for(|has_ended| *has_ended) => None,
            outcome = wait => Some(outcome),
        }
    }

    /// Sends a message, unless the link ends first.
    pub(super) async fn send(&self, message: Message, compresses: bool) -> Result<()> {
        let sending = async { self.output.lock().await.send(&message, compresses).await };
        self.unless_ended(sending).await.unwrap_or(Ok(()))
    }

    /// Runs a part of the link. Its end is the link's, but cancels no other part's write.
    async fn part(&self, part: impl Future<Output = Result<()>>) -> Result<()> {
        let outcome = part.await;
        let is_first = !self.has_ended.send_replace(true);
        if is_first { outcome } else { Ok(()) }
    }
}

impl Drop for Attached<'_> {
    fn drop(&mut self) {
        let Self(primary, link) = self;
        link.end();
        let mut state = primary.state();
        let record = Arc::clone(&state.record);
        state.sessions.detach(link);
        state.sessions.keep_regions(&|name| record.has_peer(name));
        primary.changed.notify_waiters();
    }
}

impl Primary {
    /// Runs a link after its handshake, until it ends.
    pub(super) async fn run_link(
        &self,
        connection: Connection,
        own: Greeting,
        peer: Greeting,
        rank: Rank,
    ) -> Result<()> {
        let link = Arc::new(Link {
            own,
            peer: Arc::new(peer),
            rank,
            output: tokio::sync::Mutex::new(connection.output),
            has_ended: watch::Sender::new(false),
            unsent: AtomicU64::new(u64::MAX),
            inbox: Mutex::new(Inbox { last_arrival: self.now(), ..Inbox::default() }),
        });
        let mut input = connection.input;
        let outcome = self.exchange(&link, &mut input).await;
        let farewell =
            outcome.as_ref().map_or_else(|it| Message::Refusal(reason(it)), |()| Message::Bye);
        // Closing with unread input would reset the connection, and lose the farewell.
        let parting = async {
            link.output.lock().await.close_with(&farewell).await;
            input.drain().await;
        };
        timeout(BEAT_INTERVAL, parting).await.ok();
        outcome
    }

    async fn exchange(&self, link: &Arc<Link>, input: &mut Input) -> Result<()> {
        let Some(_attached) = self.attach(link).await? else { return Ok(()) };
        let mut told_homes = Homes::new();
        // The peer must know this clock before it joins a deadline.
        self.send_beat(link, &mut told_homes).await?;
        let (queue, queued) = mpsc::channel(QUEUED_MAX);
        let (applied, acks) = watch::channel(Ack::default());
        let control = async {
            tokio::select! {
                biased;
                outcome = self.read(link, input, &queue) => outcome,
                outcome = self.beat(link, &mut told_homes) => outcome,
                outcome = self.acknowledge(link, acks) => outcome,
            }
        };
        let (controlled, received, sent) = tokio::join!(
            link.part(async { link.unless_ended(control).await.unwrap_or(Ok(())) }),
            link.part(Box::pin(Receiver::new(self, link, &applied).run(queued))),
            link.part(Box::pin(Sender::new(self, link).run())),
        );
        controlled.and(received).and(sent)
    }

    /// Returns `None` if the link is not needed, or its greeting is no longer true.
    async fn attach<'a>(&'a self, link: &'a Arc<Link>) -> Result<Option<Attached<'a>>> {
        loop {
            let changed = self.changed.notified();
            {
                let mut state = self.state();
                let name = &link.peer.name;
                let is_wanted = state.record.has_peer(name) && !state.paused.contains(name);
                let is_outdated =
                    link.is_live() && link.peer.round.is_outdated_by(state.record.round);
                let is_current = state.term == link.own.term && !is_outdated;
                if !is_wanted || !is_current || state.sessions.has_better(link, self.now()) {
                    return Ok(None);
                }
                if state.sessions.make_room(link, self.now())? {
                    state.sessions.attach(link);
                    self.changed.notify_waiters();
                    return Ok(Some(Attached(self, link)));
                }
            }
            changed.await;
        }
    }

    async fn read(
        &self,
        link: &Link,
        input: &mut Input,
        queue: &mpsc::Sender<Message>,
    ) -> Result<()> {
        loop {
            let message = input.receive(MESSAGE_BYTES_MAX).await?;
            link.inbox().last_arrival = self.now();
            match message {
                Message::Bye => return Ok(()),
                Message::Beat(beat) => self.take_beat(link, &beat),
                Message::Homes(homes) => link.inbox().homes = homes,
                Message::Ack(ack) => self.take_ack(link, ack)?,
                Message::Copy(request) if link.own.is_live() => {
                    link.inbox().wanted_copy = Some(request);
                    self.changed.notify_waiters();
                }
                ordered => drop(queue.send(ordered).await),
            }
        }
    }

    fn take_beat(&self, link: &Link, beat: &Beat) {
        let monotonic_ms = self.now().as_millis() as u64;
        let offset_ms = link.inbox().skew.measure(beat, monotonic_ms);
        let was_accepted = std::mem::replace(&mut link.inbox().is_accepted, true);
        let mut state = self.state();
        let Some(session) = state.sessions.on(link) else { return };
        session.clock_offset_ms = Some(offset_ms);
        self.local.set_slowest_clock(state.sessions.slowest_clock());
        if link.is_live() {
            state.want(beat.wanted);
        }
        if !was_accepted {
            tracing::info!("regions: linked with {} at {}", link.peer.name, link.peer.servers.own);
            self.changed.notify_waiters();
        }
    }

    fn take_ack(&self, link: &Link, ack: Ack) -> Result<()> {
        if ack.progress.position > self.log.next() {
            return Err(unexpected());
        }
        let demands_merge =
            std::mem::replace(&mut link.inbox().demands, ack.demands) != ack.demands;
        if let Some(session) = self.state().sessions.on(link) {
            session.acknowledge(link, ack.progress);
            if demands_merge {
                session.forbid_resumption();
                self.changed.notify_waiters();
            }
        }
        self.acknowledged.notify_waiters();
        Ok(())
    }

    async fn beat(&self, link: &Link, told_homes: &mut Homes) -> Result<()> {
        loop {
            sleep(BEAT_INTERVAL).await;
            self.send_beat(link, told_homes).await?;
        }
    }

    async fn send_beat(&self, link: &Link, told_homes: &mut Homes) -> Result<()> {
        let homes = self.site.homes();
        if homes != *told_homes {
            link.send(Message::Homes(homes.clone()), false).await?;
            *told_homes = homes;
        }
        let wanted = self.state().wanted;
        let monotonic_ms = self.now().as_millis() as u64;
        let echo_ms = link.inbox().skew.echo_ms(monotonic_ms);
        let beat = Beat { wanted, wall_ms: self.store.now().0, monotonic_ms, echo_ms };
        link.send(Message::Beat(beat), false).await
    }

    /// The next joins go on while this waits for the device.
    async fn acknowledge(&self, link: &Link, mut acks: watch::Receiver<Ack>) -> Result<()> {
        while acks.changed().await.is_ok() {
            let ack = *acks.borrow_and_update();
            self.site.committed().await?;
            link.send(Message::Ack(ack), false).await?;
        }
        Ok(())
    }
}
