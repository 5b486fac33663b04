//! [`Rules`]: what stands between the admission of a request and its handler.
//!
//! A session compares one version at the start of a batch. Without rules, a request only tests one
//! option.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use async_trait::async_trait;
use ferrokit_module::Outcome;
use ferrokit_protocol::{Command, Reply, Slot};

use super::{Progress, Sender};
use crate::commands::context::{Context, Request};
use crate::commands::entry::{CommandEntry, Handler};
use crate::commands::{Services, Session};

/// Makes the empty rules with which a session begins.
pub type NewRules = Arc<dyn Fn() -> Arc<dyn Rules> + Send + Sync>;

/// The rules of one session.
#[async_trait(?Send)]
pub trait Rules: Send + Sync {
    /// The current rules of the session's tenant. They take over what these have kept of the session.
    fn renew(&self, services: &Services, session: &mut Session) -> Arc<dyn Rules>;

    fn is_empty(&self) -> bool;

    /// Whether a request must stay out of runs and combined writes.
    fn acts_on(&self, entry: &CommandEntry, args: Command<'_>) -> bool;

    /// Runs the handler, refuses the request, or makes an errand of it.
    async fn run(self: Arc<Self>, cx: &mut Context<'_>, handler: &Handler) -> Outcome;

    /// Whether the tenant has values that no log may show.
    fn redacts(&self) -> bool;

    fn redacts_key(&self, key: &[u8]) -> bool;

    /// Whether [`run`](Self::run) would add a request to the errand that the session has. Then it
    /// writes no reply, which would overtake those of the errand.
    fn joins_errand(&self, session: &Session, request: Request<'_>) -> bool;

    /// Writes the next replies of its errand.
    async fn carry_out(&self, sender: &Sender, answer: &mut Reply) -> Progress;

    /// The slots of the keys that the client watches on another server.
    fn slots_watched_elsewhere(&self) -> Vec<Slot>;

    fn unwatch_elsewhere(&self);
}

/// It is 0 for as long as there has been no rule.
#[derive(Default)]
pub struct RulesVersion(AtomicU64);

impl RulesVersion {
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    /// Makes each session renew its rules before its next batch.
    pub fn advance(&self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    /// Completes after a change. That wakes the tasks of blocked clients, and no others.
    pub async fn changed_since(&self, version: u64) {
        poll_fn(|_| if self.get() == version { Poll::Pending } else { Poll::Ready(()) }).await;
    }
}

/// A session's copy of its tenant's rules.
#[derive(Default)]
pub struct SessionRules {
    pub version: u64,
    /// Absent while they are empty.
    pub current: Option<Arc<dyn Rules>>,
    /// The same, but also while they are empty.
    pub(crate) latest: Option<Arc<dyn Rules>>,
}

impl SessionRules {
    pub fn unwatch_elsewhere(&self) {
        self.current.iter().for_each(|rules| rules.unwatch_elsewhere());
    }
}

impl Session {
    #[inline]
    pub(crate) fn refresh_rules(&mut self, services: &Services) {
        if self.rules.version != services.rules_version.get() {
            self.renew_rules(services);
        }
    }

    #[cold]
    fn renew_rules(&mut self, services: &Services) {
        // In this order, so that a change between the two steps is noticed later.
        let version = services.rules_version.get();
        let earlier =
            self.rules.latest.take().or_else(|| services.new_rules.as_ref().map(|new| new()));
        let latest = earlier.map(|rules| rules.renew(services, self));
        let current = latest.clone().filter(|rules| !rules.is_empty());
        self.rules = SessionRules { version, current, latest };
    }

    #[inline]
    pub(crate) fn has_rule_for(&self, entry: &CommandEntry, args: Command<'_>) -> bool {
        self.rules.current.as_ref().is_some_and(|rules| rules.acts_on(entry, args))
    }
}
