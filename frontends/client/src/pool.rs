//! [`Pool`]: chooses a node, and decides which calls may be sent again.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Env, Timer, UnixMillis};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::{Limits, Reason};
use ferrokit_transact::RetryPolicy;
use tokio::time::{sleep, timeout};
use tonic::{Code, ConnectError, Status};

use crate::addresses::{Addresses, Candidate};
use crate::error::{Error, ErrorKind, Result, causes};
use crate::hints::{Hints, Place};
use crate::link::Link;
use crate::lock;
use crate::method::Method;
use crate::opener::Opener;
use crate::options::Options;
use crate::search::first_success;

/// A learned address may be out of the client's reach, so a search waits only briefly for it.
const LEARNED_ADDRESS_PATIENCE: Duration = Duration::from_secs(2);
/// A node names the members from memory, and the client can work without them.
const MEMBERS_PATIENCE: Duration = Duration::from_secs(2);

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
    opener: Arc<Opener>,
    /// Its lock is taken before that of `node`.
    hints: Hints,
    addresses: Mutex<Addresses>,
    /// Held during a search, and taken before all other locks.
    searching: tokio::sync::Mutex<()>,
    node: Mutex<ChosenNode>,
}

#[derive(Default)]
struct ChosenNode {
    /// `None` after a failure.
    link: Option<Arc<Link>>,
    /// The id of the data, and the first address that had it.
    store: Option<(Bytes, String)>,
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
    pub(crate) async fn connect(url: &str, options: Options) -> Result<Arc<Self>> {
        let opener = Arc::new(Opener::new(options.clone())?);
        let pool = Self {
            addresses: Mutex::new(Addresses::new(options.addresses(url)?)),
            options,
            env: Env { timer: Arc::new(TokioTimer), ..Env::system() },
            hints: Hints::new(Arc::clone(&opener)),
            opener,
            searching: tokio::sync::Mutex::default(),
            node: Mutex::default(),
        };
        let pool = Arc::new(pool);
        let link = within(pool.options.timeout, pool.first_search()).await?;
        if pool.options.follows_hints {
            pool.learn_members(&link).await;
            tokio::spawn(follow_members(Arc::downgrade(&pool), pool.options.members_period));
        }
        Ok(pool)
    }

    pub(crate) fn members(&self) -> Vec<String> {
        self.hints.with_members(|members| members.addresses.clone())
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

    /// Calls a method that can use hints and pipelines.
    pub(crate) async fn send<M: Method>(&self, effect: Effect, message: &M) -> Result<M::Response> {
        let attempt = |link: Arc<Link>| -> Attempt<'_, _> {
            Box::pin(async move { link.send(message).await })
        };
        self.call_at(message.place(), effect, &attempt).await
    }

    /// Makes attempts until one has an answer that another would not change, or the time is up.
    pub(crate) async fn call<'a, T>(
        &self,
        effect: Effect,
        attempt: &(dyn Fn(Arc<Link>) -> Attempt<'a, T> + Sync),
    ) -> Result<T> {
        self.call_at(None, effect, attempt).await
    }

    /// The first attempt goes to the best node for `place`, if its link is open.
    async fn call_at<'a, T>(
        &self,
        place: Option<Place<'_>>,
        effect: Effect,
        attempt: &(dyn Fn(Arc<Link>) -> Attempt<'a, T> + Sync),
    ) -> Result<T> {
        let start = self.env.clock.monotonic();
        let deadline = start.saturating_add(self.options.timeout);
        let mut progress = Progress { effect, deadline, resends: 0, applied_by: None };
        let left = || deadline.saturating_sub(self.env.clock.monotonic());
        let mut hinted = place.and_then(|place| self.hints.link(place, start, || self.open_link()));
        loop {
            let link = match hinted.take().or_else(|| self.open_link()) {
                Some(link) => Ok(link),
                None => Box::pin(within(left(), self.search())).await,
            };
            let error = match link {
                Err(error) => error,
                // A store that was restored from a backup may have the writes, but not their id.
                Ok(link) if progress.applied_by.as_ref().is_some_and(|id| *id != link.store_id) => {
                    return Err(another_store().into_unknown());
                }
                Ok(link) => {
                    let now = self.env.clock.monotonic();
                    self.hints.refresh(&link, now);
                    let time = deadline.saturating_sub(now).min(self.options.request_timeout);
                    match within(time, attempt(Arc::clone(&link))).await {
                        Ok(answer) => return Ok(answer),
                        Err(status) => self.note_failure(&link, status, &mut progress),
                    }
                }
            };
            sleep(self.pause_or_fail(error, &mut progress)?).await;
        }
    }

    /// Turns away from a node, if the reason of a failure lies with it.
    fn reconsider(&self, link: &Arc<Link>, status: &Status) {
        let reason = Reason::of(status);
        let now = self.env.clock.monotonic();
        if reason == Reason::Draining || status.code() == Code::DeadlineExceeded {
            lock(&self.addresses).set_aside(&link.address, now);
        }
        if matches!(
            reason,
            Reason::Unspecified | Reason::Draining | Reason::WrongEpoch | Reason::IdExpired
        ) {
            // Only a search learns the time anew, whichever node has refused the id.
            let needs_time = reason == Reason::IdExpired;
            lock(&self.node).link.take_if(|current| needs_time || Arc::ptr_eq(current, link));
            self.hints.note_failure(link, now);
        }
    }

    fn note_failure(&self, link: &Arc<Link>, status: Status, progress: &mut Progress) -> Error {
        self.reconsider(link, &status);
        match Reason::of(&status) {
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

    fn open_link(&self) -> Option<Arc<Link>> {
        lock(&self.node).link.clone()
    }

    /// After a failure the known members stay, until the next period.
    async fn learn_members(&self, link: &Link) {
        let patience = self.options.request_timeout.min(MEMBERS_PATIENCE);
        if let Ok(answer) = within(patience, link.members()).await {
            self.hints.with_members(|members| members.update(&answer));
        }
    }

    async fn review_members(&self) {
        let link = match self.open_link() {
            None if !self.members().is_empty() => self.search().await.ok(),
            link => link,
        };
        let Some(link) = link.filter(|it| it.may_have_hints.load(Ordering::Relaxed)) else {
            return;
        };
        self.learn_members(&link).await;
        // A removed node still names members, but hears of no further changes.
        if let Err(status) = within(self.options.request_timeout, link.status()).await {
            self.reconsider(&link, &status);
        }
    }

    /// The URL may have only nodes that serve no data, but name those that do.
    async fn first_search(&self) -> Result<Arc<Link>> {
        match self.search().await {
            Err(_) if !self.members().is_empty() => self.search().await,
            outcome => outcome,
        }
    }

    /// Tries each candidate once.
    async fn search(&self) -> Result<Arc<Link>> {
        let _searching = self.searching.lock().await;
        if let Some(link) = self.open_link() {
            return Ok(link);
        }
        // The clients of a failed node must not all turn to the same other one.
        let mut learned = self.members();
        learned.sort_by_cached_key(|_| self.env.random.next_u64());
        let candidates = lock(&self.addresses).candidates(learned, self.env.clock.monotonic());
        // A silent address must leave time for the others.
        let given = candidates.iter().filter(|candidate| !candidate.is_learned).count();
        let share = self.options.timeout / candidates.len().min(given + 1) as u32;
        first_success(&candidates, |candidate| self.choose(candidate, share)).await
    }

    async fn choose(&self, candidate: &Candidate, share: Duration) -> Result<Arc<Link>> {
        let mut patience = self.options.request_timeout.min(share);
        if candidate.is_learned {
            patience = patience.min(LEARNED_ADDRESS_PATIENCE);
        }
        lock(&self.addresses).note_attempt(&candidate.address, self.env.clock.monotonic());
        let opened = self.opener.open(&candidate.address, patience).await;
        if self.options.follows_hints && opened.as_ref().is_err_and(is_referral) {
            let named =
                self.opener.members_at(&candidate.address, patience.min(MEMBERS_PATIENCE)).await;
            self.hints.with_members(|members| members.add(&named.unwrap_or_default()));
        }
        let (link, status) = opened?;
        let store = lock(&self.node).store.clone();
        match store {
            Some((id, _)) if id == status.store_id => {}
            Some((_, first)) if first != candidate.address || candidate.is_learned => {
                return Err(another_store());
            }
            // An operator may replace the store at an address, for example from a backup.
            _ => {
                self.hints.forget();
                lock(&self.node).store = Some((status.store_id, candidate.address.clone()));
            }
        }
        let mut node = lock(&self.node);
        node.limits = status.limits.unwrap_or_default();
        node.time = (status.time_ms, self.env.clock.monotonic());
        Ok(Arc::clone(node.link.insert(Arc::new(link))))
    }
}

/// Ends after the last handle of the client.
async fn follow_members(pool: Weak<Pool>, period: Duration) {
    loop {
        sleep(period).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.review_members().await;
    }
}

/// Whether a node has said to ask another.
fn is_referral(error: &Error) -> bool {
    let status = causes(error).find_map(|cause| cause.downcast_ref::<Status>());
    status.is_some_and(|status| Reason::of(status) == Reason::Draining)
}

fn another_store() -> Error {
    Error::new(ErrorKind::Unavailable, "the node has another store")
}

pub(crate) fn was_connected(failure: &Status) -> bool {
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
