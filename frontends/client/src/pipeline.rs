//! [`Pipeline`]: the stream in which the concurrent short calls of a connection travel together.
//!
//! It takes calls only once the node has accepted the stream. So a refusal concerns no call.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use ferrokit_proto::v1::pipeline_client::PipelineClient;
use ferrokit_proto::v1::{Answers, Call, Calls, Reason, answer, call};
use ferrokit_proto::{PIPELINE_CALLS_MAX, PIPELINE_MESSAGE_BYTES_MAX};
use futures_util::Stream;
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Status, Streaming};

use crate::{copy, lock};

/// A stream ends after a whole period without calls. An open one costs keepalive pings.
const IDLE_PERIOD: Duration = Duration::from_secs(2);
const OPENING_TIMEOUT: Duration = Duration::from_secs(10);
/// After the node has refused a stream.
const REOPEN_PAUSE: Duration = Duration::from_millis(200);
/// The tag and the length before each call of a message.
const CALL_PREFIX_BYTES: usize = 4;

type Outcome = tonic::Result<answer::Response>;

/// Dropping it ends the stream.
pub(crate) struct Pipeline {
    channel: Channel,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    phase: Phase,
    /// Counts the streams that have ended, so that one does not take the calls of the next.
    generation: u64,
    next_id: u64,
    /// In the order of their ids.
    unsent: VecDeque<Call>,
    /// The callers of all calls, sent or not.
    callers: HashMap<u64, oneshot::Sender<Outcome>>,
    /// Present while the stream waits for a call to send.
    sender: Option<Waker>,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Closed,
    Opening,
    Open,
    Unsupported,
}

impl Pipeline {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { channel, state: Arc::default() }
    }

    /// Queues a call. Without an open stream it returns `None`, and opens one for later calls.
    pub(crate) fn submit(
        &self,
        request: impl FnOnce() -> call::Request,
        authorize: impl FnOnce(Outgoing) -> Request<Outgoing>,
    ) -> Option<Ticket<'_>> {
        let mut state = lock(&self.state);
        match state.phase {
            Phase::Open => {}
            Phase::Opening | Phase::Unsupported => return None,
            Phase::Closed => {
                state.phase = Phase::Opening;
                let generation = state.generation;
                drop(state);
                self.open(generation, authorize);
                return None;
            }
        }
        let id = state.next_id;
        state.next_id += 1;
        let (caller, outcome) = oneshot::channel();
        state.callers.insert(id, caller);
        state.unsent.push_back(Call { id, request: Some(request()) });
        let sender = state.sender.take();
        drop(state);
        if let Some(sender) = sender {
            sender.wake();
        }
        Some(Ticket { state: &self.state, id, outcome, is_answered: false })
    }

    fn open(&self, generation: u64, authorize: impl FnOnce(Outgoing) -> Request<Outgoing>) {
        let outgoing = Outgoing { state: Arc::clone(&self.state), generation, has_yielded: false };
        let driver = Driver { state: Arc::clone(&self.state), generation };
        tokio::spawn(driver.run(PipelineClient::new(self.channel.clone()), authorize(outgoing)));
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        lock(&self.state).end_stream(&ended());
    }
}

impl State {
    /// Fails the calls that have no answer.
    fn end_stream(&mut self, status: &Status) {
        self.generation += 1;
        self.phase = Phase::Closed;
        let unsent_status = match Reason::of(status) {
            Reason::Unspecified => never_sent(),
            _ => status.clone(),
        };
        for call in std::mem::take(&mut self.unsent) {
            self.answer(call.id, Err(unsent_status.clone()));
        }
        for caller in std::mem::take(&mut self.callers).into_values() {
            _ = caller.send(Err(status.clone()));
        }
        if let Some(sender) = self.sender.take() {
            sender.wake();
        }
    }

    fn answer(&mut self, id: u64, outcome: Outcome) {
        if let Some(caller) = self.callers.remove(&id) {
            _ = caller.send(outcome);
        }
    }

    fn next_message(&mut self) -> Calls {
        let mut bytes = 0;
        let fits = |call: &&Call| {
            bytes += CALL_PREFIX_BYTES + call.encoded_len();
            bytes <= PIPELINE_MESSAGE_BYTES_MAX
        };
        let count = self.unsent.iter().take(PIPELINE_CALLS_MAX).take_while(fits).count();
        Calls { calls: self.unsent.drain(..count).collect() }
    }
}

fn ended() -> Status {
    Status::unavailable("the pipeline has ended")
}

/// Like a call that found no connection, this one is known to have had no effect.
fn never_sent() -> Status {
    let mut status = ended();
    status.set_source(Arc::new(ConnectError("the pipeline ended before the call was sent".into())));
    status
}

/// The wait for an answer. Dropping it withdraws the call, unless that has been sent.
pub(crate) struct Ticket<'a> {
    state: &'a Mutex<State>,
    id: u64,
    outcome: oneshot::Receiver<Outcome>,
    is_answered: bool,
}

impl Future for Ticket<'_> {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        let outcome = ready!(Pin::new(&mut self.outcome).poll(cx));
        self.is_answered = true;
        Poll::Ready(outcome.unwrap_or_else(|_| Err(ended())))
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let mut state = lock(self.state);
        state.callers.remove(&self.id);
        if let Ok(index) = state.unsent.binary_search_by_key(&self.id, |call| call.id) {
            state.unsent.remove(index);
        }
    }
}

/// The messages to the node. Each has the calls that have gathered since the last.
pub(crate) struct Outgoing {
    state: Arc<Mutex<State>>,
    generation: u64,
    has_yielded: bool,
}

impl Stream for Outgoing {
    type Item = Calls;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Calls>> {
        let this = self.get_mut();
        let mut state = lock(&this.state);
        if state.generation != this.generation {
            return Poll::Ready(None);
        }
        if state.unsent.is_empty() {
            state.sender = Some(cx.waker().clone());
            return Poll::Pending;
        }
        // tokio may run a woken task next, ahead of the callers that are about to add their calls.
        if !this.has_yielded {
            this.has_yielded = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        this.has_yielded = false;
        Poll::Ready(Some(state.next_message()))
    }
}

/// The task that opens one stream and hands out its answers.
struct Driver {
    state: Arc<Mutex<State>>,
    generation: u64,
}

impl Driver {
    async fn run(self, mut stub: PipelineClient<Channel>, request: Request<Outgoing>) {
        match timeout(OPENING_TIMEOUT, stub.run(request)).await {
            Ok(Ok(response)) => {
                self.if_current(|state| state.phase = Phase::Open);
                let status = self.receive(response.into_inner()).await;
                self.if_current(|state| state.end_stream(&status));
            }
            Ok(Err(status)) if status.code() == Code::Unimplemented => self.if_current(|state| {
                state.end_stream(&status);
                state.phase = Phase::Unsupported;
            }),
            Ok(Err(_)) | Err(_) => sleep(REOPEN_PAUSE).await,
        }
    }

    /// Returns what ended the stream.
    async fn receive(&self, mut answers: Streaming<Answers>) -> Status {
        let mut periods = interval_at(Instant::now() + IDLE_PERIOD, IDLE_PERIOD);
        periods.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_id_before = lock(&self.state).next_id;
        loop {
            tokio::select! {
                biased;
                message = answers.message() => match message {
                    Ok(Some(message)) => self.hand_out(message),
                    Ok(None) => return ended(),
                    Err(status) => return status,
                },
                _ = periods.tick() => {
                    let mut state = lock(&self.state);
                    // The node has had its time to answer the end of the calls.
                    if state.generation != self.generation {
                        return ended();
                    }
                    if state.next_id == next_id_before && state.callers.is_empty() {
                        state.end_stream(&ended());
                    }
                    next_id_before = state.next_id;
                }
            }
        }
    }

    fn hand_out(&self, message: Answers) {
        let mut state = lock(&self.state);
        for answer in message.answers {
            let outcome = match answer.response {
                Some(answer::Response::Failure(failure)) => Err(failure.into()),
                // A value that the program keeps must not keep the whole message in memory.
                Some(answer::Response::Get(mut response)) => {
                    response.value = response.value.map(copy);
                    Ok(answer::Response::Get(response))
                }
                Some(response) => Ok(response),
                None => Err(Status::internal("an answer is empty")),
            };
            state.answer(answer.id, outcome);
        }
    }

    fn if_current(&self, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.state);
        if state.generation == self.generation {
            change(&mut state);
        }
    }
}

/// Also runs if the runtime shuts down.
impl Drop for Driver {
    fn drop(&mut self) {
        self.if_current(|state| state.end_stream(&ended()));
    }
}
