//! [`Link`]: one connection to a node, from its opening to its failure. It sends a call at most once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, SetOnce, oneshot};
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

use super::dialer::{REMOVED, reason, refusal};
use super::meter::{Meter, transfer_time};
use super::outbox::Outbox;
use super::{CallError, Dialer, ELECTION_TIME, Network, Service};
use crate::lock;
use crate::wire::{Frame, Frames, Hello, detach};

/// A link fails if so many pings stay unanswered.
const PINGS_MAX: u32 = 2;
/// A link without calls pings only this often, since a node may have one to every other.
const IDLE_PING_PERIOD: Duration = Duration::from_secs(20);
/// For so long a failed link refuses calls, so that retries do not flood a node with connections.
pub(super) const REST: Duration = Duration::from_millis(100);

type Answer = Result<Bytes, CallError>;

/// Where a link leads.
pub(super) struct Route {
    pub(super) network: Arc<dyn Network>,
    pub(super) address: String,
    pub(super) connect_time: Duration,
    /// After so long without a message the link sends a ping.
    pub(super) ping_period: Duration,
}

#[derive(Default)]
pub(crate) struct Link {
    meter: Arc<Meter>,
    outbox: Arc<Outbox>,
    /// Locked before the outbox.
    calls: Mutex<Calls>,
    greeting: OnceLock<Hello>,
    is_used_again: Notify,
}

#[derive(Default)]
struct Calls {
    last_id: u64,
    /// The last id when the peer was last heard.
    heard_after: u64,
    /// The meter's count after the last whole message.
    delivered_bytes: usize,
    is_idle: bool,
    /// It closes after its last call.
    is_retired: bool,
    waiting: BTreeMap<u64, oneshot::Sender<Answer>>,
    failure: Option<(CallError, Instant)>,
}

/// Forgets a call whose caller has gone.
struct Waiting<'a>(&'a Link, u64);

impl Link {
    /// Connects in the background.
    pub(crate) fn open(dialer: &Arc<Dialer>, address: String, hello: Hello) -> Arc<Self> {
        let network = Arc::clone(&dialer.network);
        let route =
            Route { network, address, connect_time: 2 * ELECTION_TIME, ping_period: ELECTION_TIME };
        Self::open_on(dialer, route, hello, Arc::default())
    }

    /// `removal` is set if the peer says that this node was removed.
    pub(super) fn open_on(
        dialer: &Arc<Dialer>,
        route: Route,
        hello: Hello,
        removal: Arc<SetOnce<String>>,
    ) -> Arc<Self> {
        let Route { network, address, connect_time, ping_period } = route;
        let link = Arc::new(Self::default());
        let running = Arc::clone(&link);
        let dialer = Arc::clone(dialer);
        tokio::spawn(async move {
            let calls = Box::pin(Arc::clone(&running.outbox).stream());
            let dial = dialer.dial(network, &address, hello, calls, Arc::clone(&running.meter));
            let dialed = timeout(connect_time, dial).await;
            let error = match dialed.unwrap_or_else(|_| Err(Status::unavailable("no answer"))) {
                Ok((greeting, answers)) => {
                    running.greeting.get_or_init(|| greeting);
                    running.outbox.open();
                    let why = running.receive(answers, ping_period).await;
                    CallError::NotTaken(format!("{address}: {why}"))
                }
                Err(status) => {
                    if status.code() == REMOVED {
                        _ = removal.set(status.message().to_owned());
                    }
                    refusal(&address, &status)
                }
            };
            tracing::debug!(%error, "a link has failed");
            running.fail(error);
        });
        link
    }

    pub(crate) async fn call(&self, service: Service, body: Bytes, time: Duration) -> Answer {
        let mut time = time.saturating_add(transfer_time(body.len()));
        let (sender, mut answer) = oneshot::channel();
        let _waiting = {
            let mut calls = lock(&self.calls);
            if let Some((error, _)) = &calls.failure {
                return Err(error.clone());
            }
            if std::mem::take(&mut calls.is_idle) {
                self.is_used_again.notify_one();
            }
            calls.last_id += 1;
            let id = calls.last_id;
            calls.waiting.insert(id, sender);
            self.outbox.push(Frame { id, service: service as u32, body, refusal: String::new() });
            Waiting(self, id)
        };
        let mut allowed_bytes = 0;
        while !time.is_zero() {
            if let Ok(answer) = timeout(time, &mut answer).await {
                return answer.unwrap_or_else(|error| Err(CallError::Lost(error.to_string())));
            }
            // The message that is arriving may be the answer.
            let arriving_bytes = self.arriving_bytes();
            time = transfer_time(arriving_bytes.saturating_sub(allowed_bytes));
            allowed_bytes = arriving_bytes;
        }
        Err(CallError::Lost("no answer came in time".into()))
    }

    /// What the peer said of itself. It is there once a call has been answered.
    pub(crate) fn greeting(&self) -> Option<&Hello> {
        self.greeting.get()
    }

    pub(crate) fn close(&self) {
        self.fail(CallError::NotTaken("the link is closed".into()));
    }

    /// Closes the link once its calls are answered.
    pub(super) fn retire(&self) {
        let mut calls = lock(&self.calls);
        calls.is_retired = true;
        self.close_if_done(calls);
    }

    /// It changes whenever the peer is heard.
    pub(super) fn bytes_heard(&self) -> usize {
        self.meter.bytes()
    }

    /// Whether it is time for a new link.
    pub(super) fn is_spent(&self) -> bool {
        lock(&self.calls).failure.as_ref().is_some_and(|(_, time)| time.elapsed() >= REST)
    }

    fn arriving_bytes(&self) -> usize {
        let delivered_bytes = lock(&self.calls).delivered_bytes;
        self.meter.bytes().wrapping_sub(delivered_bytes)
    }

    fn close_if_done(&self, calls: MutexGuard<'_, Calls>) {
        if calls.is_retired && calls.waiting.is_empty() {
            drop(calls);
            self.close();
        }
    }

    /// Returns why the link has failed.
    async fn receive(&self, mut answers: Streaming<Frames>, ping_period: Duration) -> String {
        let mut pings = 0;
        let mut patience = ping_period;
        loop {
            let is_idle = patience != ping_period;
            let heard = self.bytes_heard();
            let patience_now = std::mem::replace(&mut patience, ping_period);
            let answer = tokio::select! {
                biased;
                answer = timeout(patience_now, answers.message()) => answer,
                () = self.is_used_again.notified(), if is_idle => continue,
            };
            match answer {
                Ok(Ok(Some(Frames { frames }))) => {
                    pings = 0;
                    self.deliver(frames);
                }
                Ok(Ok(None)) => return "the peer has closed the link".into(),
                Ok(Err(status)) => return reason(&status),
                // A large message is arriving. The ping tells the peer that someone still listens.
                Err(_) if self.bytes_heard() != heard => {
                    pings = 0;
                    self.outbox.push(Frame::default());
                }
                Err(_) if pings == PINGS_MAX => return "the peer is silent".into(),
                Err(_) if pings == 0 && !is_idle && self.become_idle() => {
                    patience = IDLE_PING_PERIOD
                }
                Err(_) => {
                    pings += 1;
                    self.outbox.push(Frame::default());
                }
            }
        }
    }

    /// Returns false if a call has not been answered.
    fn become_idle(&self) -> bool {
        let mut calls = lock(&self.calls);
        calls.is_idle = calls.waiting.is_empty() && calls.heard_after == calls.last_id;
        calls.is_idle
    }

    fn deliver(&self, frames: Vec<Frame>) {
        let mut calls = lock(&self.calls);
        calls.heard_after = calls.last_id;
        calls.delivered_bytes = self.meter.bytes();
        for Frame { id, body, refusal, .. } in frames {
            let Some(caller) = calls.waiting.remove(&id) else { continue };
            _ = caller.send(if refusal.is_empty() {
                Ok(detach(&body))
            } else {
                Err(CallError::NotTaken(refusal))
            });
        }
    }

    fn fail(&self, error: CallError) {
        let mut calls = lock(&self.calls);
        for unsent in self.outbox.close() {
            if let Some(caller) = calls.waiting.remove(&unsent.id) {
                _ = caller.send(Err(error.clone()));
            }
        }
        for caller in std::mem::take(&mut calls.waiting).into_values() {
            _ = caller.send(Err(CallError::Lost(error.to_string())));
        }
        calls.failure.get_or_insert((error, Instant::now()));
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Self(link, id) = *self;
        let mut calls = lock(&link.calls);
        // Otherwise the retries of its caller would pile up before a slow link.
        if calls.waiting.remove(&id).is_some() {
            link.outbox.withdraw(id);
        }
        link.close_if_done(calls);
    }
}
