//! What the configuration says about the prefixes of keys: their routes and their policies.
//!
//! | module | subject |
//! |---|---|
//! | `rules` | the rules of each tenant, from the parameters |
//! | `placement` | which server a request belongs to |
//! | `searching` | scans and queries, which find their keys by themselves |
//! | [`federating`] | makes an errand of a request for an upstream |
//! | `home` | refuses what other servers forward to a home that lacks its data |
//! | `relaying` | waits for the replies of the upstream |
//! | `limits`, `limited` | the longest lifetime and the largest value |

pub(crate) mod federating;
mod home;
mod limited;
mod limits;
mod placement;
pub(crate) mod relaying;
mod rules;
mod searching;

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use ferrokit_module::Outcome;
use ferrokit_protocol::{Command, Reply, Slot};
use ferrokit_server_core::commands::context::{Context, Origin, Request};
use ferrokit_server_core::commands::entry::{CommandEntry, Handler, key_indexes};
use ferrokit_server_core::commands::invocation::call;
use ferrokit_server_core::commands::seams;
use ferrokit_server_core::commands::services::Services;
use ferrokit_server_core::commands::session::{Modes, Session};
use ferrokit_server_core::system::lock;

use crate::upstream::errand::Errand;
use crate::upstream::{Forwarder, Progress, Upstream};

pub use self::home::Home;
pub use self::limited::Limited;
pub use self::rules::{Homes, Prefixes, Rules};

/// A session's copy of its tenant's rules.
pub(crate) struct SessionRules {
    prefixes: Arc<Prefixes>,
    rules: Arc<Rules>,
    /// Only the session's task locks it, and never while a handler runs.
    state: Arc<Mutex<State>>,
}

/// What outlasts a change of the rules.
#[derive(Default)]
struct State {
    /// Present once a request was sent to an upstream.
    forwarder: Option<Forwarder>,
    errand: Option<(Errand, Progress)>,
}

impl SessionRules {
    pub(crate) fn new(prefixes: Arc<Prefixes>) -> Self {
        Self { prefixes, rules: Arc::default(), state: Arc::default() }
    }

    fn watched_upstream(&self) -> Option<Arc<Upstream>> {
        lock(&self.state).forwarder.as_ref()?.watched_upstream().cloned()
    }
}

#[async_trait(?Send)]
impl seams::Rules for SessionRules {
    fn renew(&self, services: &Services, session: &mut Session) -> Arc<dyn seams::Rules> {
        let rules = self.prefixes.rules(services);
        if rules.routes != self.rules.routes || rules.homes != self.rules.homes {
            federating::spoil_watches(session, self);
        }
        Arc::new(Self {
            prefixes: Arc::clone(&self.prefixes),
            rules,
            state: Arc::clone(&self.state),
        })
    }

    fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    fn acts_on(&self, entry: &CommandEntry, args: Command<'_>) -> bool {
        keys(entry, args).any(|key| self.rules.upstream_of(key).is_some())
            || home::uses_own_key(&self.rules, entry, args)
            || limits::may_apply(&self.rules, entry, args)
    }

    async fn run(self: Arc<Self>, cx: &mut Context<'_>, handler: &Handler) -> Outcome {
        // A replica copies its primary, and a run has no request that a rule acts on.
        let is_exempt =
            cx.session.modes.contains(Modes::APPLIES) || matches!(cx.origin, Origin::Run(_));
        if !is_exempt {
            if federating::try_forward(cx, &self)? {
                return Ok(());
            }
            home::check(cx, &self)?;
            if limits::may_apply(&self.rules, cx.entry, cx.args) {
                return Box::pin(limits::run(cx, &self.rules, handler)).await;
            }
        }
        call(cx, handler).await
    }

    fn redacts(&self) -> bool {
        self.rules.strictest.redacts
    }

    fn redacts_key(&self, key: &[u8]) -> bool {
        self.rules.policy_of(key).redacts
    }

    fn joins_errand(&self, session: &Session, request: Request<'_>) -> bool {
        federating::joins_errand(session, self, request)
    }

    async fn carry_out(&self, sender: &seams::Sender, answer: &mut Reply) -> seams::Progress {
        relaying::relay_portion(self, sender, answer).await
    }

    fn slots_watched_elsewhere(&self) -> Vec<Slot> {
        lock(&self.state).forwarder.iter().flat_map(Forwarder::slots_watched_upstream).collect()
    }

    fn unwatch_elsewhere(&self) {
        lock(&self.state).forwarder.iter_mut().for_each(Forwarder::unwatch);
    }
}

/// The keys that a request names.
fn keys<'a>(entry: &CommandEntry, args: Command<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    key_indexes(entry, args).into_iter().map(move |index| args.at(index))
}

/// How the keys begin that SORT reads for BY and GET.
fn pattern_starts<'a>(entry: &CommandEntry, args: Command<'a>) -> Vec<&'a [u8]> {
    if !matches!(entry.name, "sort" | "sort_ro") {
        return Vec::new();
    }
    let is_pattern = |index: &usize| args.is(index - 1, "by") || args.is(index - 1, "get");
    let patterns = (3..args.len()).filter(is_pattern).map(|index| args.at(index));
    patterns.filter_map(|pattern| pattern.get(..memchr::memchr(b'*', pattern)?)).collect()
}
