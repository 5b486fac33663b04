//! [`Pool`]: chooses a node, and decides which calls may be sent again.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Env, Timer, UnixMillis};
use ferrokit_proto::v1::{Limits, Reason};
use ferrokit_proto::{TransactionId, certificate_advice};
use ferrokit_transact::RetryPolicy;
use tokio::time::{sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Endpoint;
use tonic::{ConnectError, Status};

use crate::error::{Error, ErrorKind, Result, causes};
use crate::link::Link;
use crate::lock;
use crate::options::Options;

/// What happens if a call arrives twice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing that matters, as with a read.
    None,
    /// It has an id, and is applied once.
    Once,
    /// It is applied twice, and could undo what another writer did in between.
    EachTime,
}

type Attempt<'a, T> = Pin<Box<dyn Future<Output = tonic::Result<T>> + Send + 'a>>;

pub(crate) struct Pool {
    pub(crate) options: Options,
    pub(crate) env: Env,
    endpoints: Vec<Endpoint>,
    authorization: Option<AsciiMetadataValue>,
    /// The endpoint to try next. It is locked during a search, and before `node`.
    next: tokio::sync::Mutex<usize>,
    node: Mutex<ChosenNode>,
}

#[derive(Default)]
struct ChosenNode {
    /// `None` after a failure.
    link: Option<Arc<Link>>,
    /// The id of the data, and the first endpoint that had it.
    store: Option<(Bytes, usize)>,
    limits: Limits,
    /// The node's time, and the client's monotonic clock at that moment.
    time: (u64, Duration),
}

/// The state of a call between its attempts.
struct Progress {
    effect: Effect,
    deadline: Duration,
    resends: u32,
    /// The id of the store that may have applied the call.
    applied_by: Option<Bytes>,
}

impl Pool {
    pub(crate) async fn connect(url: &str, options: Options) -> Result<Self> {
        let authorization = options.token.as_ref().map(|token| format!("Bearer {token}").parse());
        let mut authorization: Option<AsciiMetadataValue> =
            authorization.transpose().map_err(|_| Error::invalid("a token must be printable"))?;
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        let pool = Self {
            endpoints: options.endpoints(url)?,
            options,
            env: Env { timer: Arc::new(TokioTimer), ..Env::system() },
            authorization,
            next: 0.into(),
            node: Mutex::default(),
        };
        pool.link(pool.options.timeout).await?;
        Ok(pool)
    }

    pub(crate) fn limits(&self) -> Limits {
        lock(&self.node).limits
    }

    /// An id with the node's time, so that the client's wall clock does not matter.
    pub(crate) fn transaction_id(&self) -> TransactionId {
        let (time_ms, then) = lock(&self.node).time;
        let passed_ms = self.env.clock.monotonic().saturating_sub(then).as_millis() as u64;
        TransactionId::new(UnixMillis(time_ms.saturating_add(passed_ms)), &*self.env.random)
    }

    /// Makes attempts until one has an answer that another would not change, or the time is up.
    pub(crate) async fn call<'a, T>(
        &self,
        effect: Effect,
        attempt: &(dyn Fn(Arc<Link>) -> Attempt<'a, T> + Sync),
    ) -> Result<T> {
        let deadline = self.env.clock.monotonic().saturating_add(self.options.timeout);
        let mut progress = Progress { effect, deadline, resends: 0, applied_by: None };
        let left = || deadline.saturating_sub(self.env.clock.monotonic());
        loop {
            let error = match self.link(left()).await {
                Err(error) => error,
                // A store that was restored from a backup may have the writes, but not their id.
                Ok(link) if progress.applied_by.as_ref().is_some_and(|id| *id != link.store_id) => {
                    return Err(another_store().into_unknown());
                }
                Ok(link) => {
                    let time = left().min(self.options.request_timeout);
                    match within(time, attempt(Arc::clone(&link))).await {
                        Ok(answer) => return Ok(answer),
                        Err(status) => self.note_failure(&link, status, &mut progress),
                    }
                }
            };
            sleep(self.pause_or_fail(error, &mut progress)?).await;
        }
    }

    fn note_failure(&self, link: &Arc<Link>, status: Status, progress: &mut Progress) -> Error {
        let reason = Reason::of(&status);
        if matches!(
            reason,
            Reason::Unspecified | Reason::Draining | Reason::WrongEpoch | Reason::IdExpired
        ) {
            lock(&self.node).link.take_if(|current| Arc::ptr_eq(current, link));
        }
        match reason {
            // These hold for all copies of a commit, also for those still on their way.
            Reason::Conflict | Reason::TooOld => progress.applied_by = None,
            Reason::Unspecified if progress.effect != Effect::None && was_connected(&status) => {
                progress.applied_by = Some(link.store_id.clone());
            }
            _ => {}
        }
        status.into()
    }

    fn pause_or_fail(&self, error: Error, progress: &mut Progress) -> Result<Duration> {
        let policy = RetryPolicy::default();
        let pause = policy
            .pause(progress.resends, self.env.random.next_u64())
            .unwrap_or(policy.longest_pause);
        progress.resends = progress.resends.saturating_add(1);
        let may_be_applied = progress.applied_by.is_some();
        let is_safe = !(may_be_applied && progress.effect == Effect::EachTime);
        // An attempt without time for its answer would only make the outcome unknown.
        let margin = self.options.request_timeout.min(self.options.timeout) / 10;
        let has_time = self.env.clock.monotonic() + pause + margin < progress.deadline;
        if error.kind() == ErrorKind::Unavailable && is_safe && has_time {
            return Ok(pause);
        }
        Err(if may_be_applied { error.into_unknown() } else { error })
    }

    async fn link(&self, time: Duration) -> Result<Arc<Link>> {
        if let Some(link) = &lock(&self.node).link {
            return Ok(Arc::clone(link));
        }
        Box::pin(within(time, self.search())).await
    }

    /// Tries each endpoint once.
    async fn search(&self) -> Result<Arc<Link>> {
        let mut next = self.next.lock().await;
        if let Some(link) = &lock(&self.node).link {
            return Ok(Arc::clone(link));
        }
        let mut failures = Vec::new();
        for _ in &self.endpoints {
            let index = *next;
            *next = (index + 1) % self.endpoints.len();
            let address = self.endpoints[index].uri().authority().map_or("", |it| it.as_str());
            match self.choose(index).await {
                Ok(link) => return Ok(link),
                Err(error) => failures.push(error.within(address)),
            }
        }
        // An endpoint that is unavailable may come back, whatever the others say.
        let kind = failures.iter().map(Error::kind).min_by_key(|it| *it != ErrorKind::Unavailable);
        let messages: Vec<_> = failures.iter().map(Error::to_string).collect();
        Err(Error::new(kind.unwrap_or(ErrorKind::Unavailable), messages.join("; ")))
    }

    async fn choose(&self, index: usize) -> Result<Arc<Link>> {
        let Options { connections, request_timeout, .. } = self.options;
        let opening = Link::open(&self.endpoints[index], self.authorization.clone(), connections);
        let opening = async { opening.await.map_err(|status| self.explain(status)) };
        // A silent endpoint must leave time for the others.
        let share = self.options.timeout / self.endpoints.len() as u32;
        let (link, status) = within(request_timeout.min(share), opening).await?;
        let mut node = lock(&self.node);
        match &node.store {
            Some((id, _)) if *id == status.store_id => {}
            Some((_, first)) if *first != index => return Err(another_store()),
            // An operator may replace the store at an address, for example from a backup.
            _ => node.store = Some((status.store_id, index)),
        }
        node.limits = status.limits.unwrap_or_default();
        node.time = (status.time_ms, self.env.clock.monotonic());
        Ok(Arc::clone(node.link.insert(Arc::new(link))))
    }

    /// Names the usual causes if a new connection has failed. The network does not tell them.
    fn explain(&self, status: Status) -> Error {
        let is_closed = Reason::of(&status) == Reason::Unspecified && was_connected(&status);
        let error = Error::from(status);
        if let Some(advice) = certificate_advice(&error.to_string()) {
            return error.with_advice(advice);
        }
        if !is_closed || error.kind() != ErrorKind::Unavailable {
            return error;
        }
        let wish = match self.options.tls {
            Some(_) => "a trusted client certificate that has basicConstraints=CA:FALSE",
            None => "TLS",
        };
        error.with_advice(format!("the node may need {wish}, or be at its max-connections"))
    }
}

fn another_store() -> Error {
    Error::new(ErrorKind::Unavailable, "the node has another store")
}

fn was_connected(failure: &Status) -> bool {
    !causes(failure).any(|it| it.is::<ConnectError>())
}

pub(crate) async fn within<T, E: From<Status>>(
    time: Duration,
    answer: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    timeout(time, answer).await.map_err(|_| Status::deadline_exceeded("no answer came in time"))?
}

/// The system's timer takes a thread for each pause.
struct TokioTimer;

impl Timer for TokioTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(sleep(duration))
    }
}

/// Calls a unary method with a message that gets the epoch of each attempt.
macro_rules! unary {
    ($pool:expr, $effect:expr, $method:ident, $message:expr) => {{
        let message = &$message;
        $pool
            .call($effect, &|link| {
                let mut request = link.request(Clone::clone(message));
                request.get_mut().shard_epoch = link.epoch;
                Box::pin(async move { Ok(link.stub().$method(request).await?.into_inner()) })
            })
            .await
    }};
}

pub(crate) use unary;
