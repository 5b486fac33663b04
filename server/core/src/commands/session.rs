//! [`Session`]: the state that a connection keeps between commands.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bitflags::bitflags;
use ferrokit_engine::KeyspaceId;

use super::blocked::Blocked;
use super::entry::{CommandEntry, Treatment};
use super::last_write::LastWrite;
use super::seams::{Routing, SessionRules};
use super::services::Services;
use super::tenancy::Membership;
use super::transacting::{Queue, Transacting};
use crate::access::audit::{Actor, Event};
use crate::access::denials::{Denial, Reason};
use crate::access::user::{Login, User};
use crate::clients::client::{Client, ClientFlags};
use crate::clients::pubsub::Subscriptions;
use crate::clients::tracking;
use crate::network::transport::Detached;
use crate::scripts::{LibraryChange, Outbox};
use crate::statistics::Meter;
use crate::system::lazy_free;

/// Whether a client wants replies (CLIENT REPLY).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replies {
    On,
    Off,
    /// The current command is not answered.
    SkipThis,
    /// The next command is not answered.
    SkipNext,
}

bitflags! {
    /// States of a session in which something happens before or after each of its commands.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Modes: u8 {
        /// Replies are off, or one is skipped.
        const REPLIES = 1;
        /// The client has subscriptions.
        const SUBSCRIBED = 1 << 1;
        /// Keys that the client reads may have to be tracked.
        const TRACKING = 1 << 2;
        /// CLIENT CACHING was given.
        const CACHING = 1 << 3;
        /// The commands have run on a primary. Neither users nor the server's state restrict them.
        const APPLIES = 1 << 4;
        /// Requests count for the statistics of their slots, or for HOTKEYS.
        const SLOT_METERING = 1 << 5;
    }
}

/// What few sessions need.
#[derive(Default)]
pub(super) struct Extras {
    takeover: Option<Takeover>,
    /// The first error of the applier's commands.
    failure: Option<String>,
    pub(super) last_write: Option<LastWrite>,
    /// They end the [state of features](super::per_client) with the session.
    pub(super) guards: Vec<Box<dyn Send>>,
}

/// Serves a connection that has stopped sending commands. It begins on the connection's worker.
pub type Takeover = Box<dyn FnOnce(Arrival) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// A connection that was taken over.
pub struct Arrival {
    pub transport: Box<dyn Detached>,
    pub client: Arc<Client>,
    /// Keeps the client in the table.
    pub connection: Box<dyn Send>,
}

/// The state of a client's session.
pub struct Session {
    pub client: Arc<Client>,
    /// The index of the worker, whose counters the session uses.
    pub worker: usize,
    pub keyspace: KeyspaceId,
    replies: Replies,
    pub login: Login,
    /// Present if the user belongs to a tenant.
    pub membership: Option<Box<Membership>>,
    /// The client may run commands: it has logged in, or the default user needs no password.
    pub is_authenticated: bool,
    /// The audit log has a request of this client that came before a login.
    is_missing_login_audited: bool,
    failed_logins: u32,
    pub modes: Modes,
    pub(super) subscriptions: Option<Box<Subscriptions>>,
    /// Set by CLIENT TRACKING ON.
    pub tracking: Option<Box<tracking::Options>>,
    /// The current command wrote pushes, which are sent whatever CLIENT REPLY says.
    pub(crate) has_pushed: bool,
    /// Present while the client watches keys or queues commands.
    pub transacting: Option<Box<Transacting>>,
    /// Set if the current command is answered later.
    pub blocked: Option<Box<Blocked>>,
    /// Set with `blocked`, if the command may succeed after this time although no key is written.
    pub retries_after: Option<std::time::Duration>,
    /// Present from the first PUBLISH of a script or of EXEC until its transaction ends.
    pub(super) outbox: Option<Box<Outbox>>,
    /// Present from the first change of the libraries in EXEC until its commit.
    pub(super) library_change: Option<Box<LibraryChange>>,
    /// The last eviction for this client left the data over its limit.
    pub(super) found_no_room: bool,
    pub(super) extras: Option<Box<Extras>>,

    pub routing: Routing,
    pub rules: SessionRules,
    /// Measures how long its commands take.
    pub meter: Meter,
    /// The connection ends after the replies written so far.
    pub is_closing: bool,
    /// Its replies go to a connection, which can send a long string piece by piece.
    pub(crate) takes_streams: bool,
}

impl Session {
    pub fn new(services: &Services, client: Arc<Client>, worker: usize) -> Self {
        let user = services.access.users.default_user();
        Self {
            client,
            worker,
            keyspace: KeyspaceId::DEFAULT,
            replies: Replies::On,
            login: Login::new(Arc::clone(user)),
            is_authenticated: user.permissions().is_open(),
            membership: None,
            is_missing_login_audited: false,
            failed_logins: 0,
            modes: Modes::empty(),
            subscriptions: None,
            tracking: None,
            has_pushed: false,
            transacting: None,
            blocked: None,
            takes_streams: false,
            retries_after: None,
            outbox: None,
            library_change: None,
            found_no_room: false,
            extras: None,

            routing: Routing::new(services),
            rules: SessionRules::default(),
            meter: Meter::default(),
            is_closing: false,
        }
    }

    /// The session in which the commands of a primary run.
    pub fn of_applier(services: &Services, client: Arc<Client>, keyspace: KeyspaceId) -> Self {
        let session = Self::new(services, client, services.statistics.applier_index());
        Self { keyspace, is_authenticated: true, modes: Modes::APPLIES, ..session }
    }

    /// Has a router fix the owners of the slots for the next commands.
    #[inline]
    pub fn begin_routing(&mut self, services: &Services) {
        let Some(router) = &services.router else { return };
        self.routing.begin(self.worker);
        let is_metered = router.counts_costs(&services.settings);
        self.modes
            .set(Modes::SLOT_METERING, is_metered || services.statistics.hot_keys.is_active());
        if self.subscriptions.as_mut().is_some_and(|it| it.forget_closed() && it.is_empty()) {
            self.give_up_subscriptions();
        }
    }

    /// Keeps an error for [`take_failure`](Self::take_failure), which the reply of EXEC would hide.
    pub(super) fn note_failure(&mut self, error: &str) {
        if self.modes.contains(Modes::APPLIES) {
            let error = self.loggable_error(error);
            self.extras.get_or_insert_default().failure.get_or_insert_with(|| error.to_owned());
        }
    }

    pub fn take_failure(&mut self) -> Option<String> {
        self.extras.as_mut()?.failure.take()
    }

    /// Makes the connection leave its worker after the current reply.
    pub fn hand_over(&mut self, takeover: Takeover) {
        self.extras.get_or_insert_default().takeover = Some(takeover);
        self.is_closing = true;
    }

    pub(crate) fn take_takeover(&mut self) -> Option<Takeover> {
        self.extras.as_mut()?.takeover.take()
    }

    /// Whether the client has sent MULTI, and no EXEC yet.
    pub fn is_queueing(&self) -> bool {
        self.queue().is_some()
    }

    pub(super) fn log_in(&mut self, user: Arc<User>) {
        self.client.set_user(&user);
        self.login = Login::new(user);
        self.is_authenticated = true;
        self.follow_user();
    }

    pub fn user_name(&self) -> &[u8] {
        &self.login.user().name
    }

    /// Goes back to the user of a new connection.
    pub(super) fn log_out(&mut self, services: &Services) {
        let user = services.access.users.default_user();
        self.log_in(Arc::clone(user));
        self.is_authenticated = user.permissions().is_open();
        self.follow_user();
    }

    /// Writes an event of this client to the audit log.
    pub(super) fn audit(&self, services: &Services, event: impl FnOnce() -> Event) {
        let user = self.is_authenticated.then(|| &*self.login.user().name);
        let tenant = self.tenant_name().map(|name| &**name);
        let actor = Actor { address: &self.client.peer, id: Some(self.client.id), user, tenant };
        services.access.audit.write(&actor, event);
    }

    /// Audits only the first request before a login, so that a stranger cannot fill the log with
    /// one long pipeline.
    pub(super) fn audit_missing_login(&mut self, services: &Services, command: &str) {
        if !std::mem::replace(&mut self.is_missing_login_audited, true) {
            self.audit(services, || Event::refusal("no-login", command));
        }
    }

    pub(super) fn count_failed_login(&mut self) {
        self.failed_logins = self.failed_logins.saturating_add(1);
    }

    /// Audits a denial. Of a client's failed logins, only the 1st, 2nd, 4th, 8th and so on get a
    /// line, for the same reason.
    pub(super) fn audit_denial(&self, services: &Services, denial: &Denial) {
        if denial.reason != Reason::Password {
            self.audit(services, || Event::denial(denial));
        } else if self.failed_logins.is_power_of_two() {
            self.audit(services, || Event::denial(denial).with_attempts(self.failed_logins));
        }
    }

    /// The commands that are queued since MULTI.
    #[inline]
    pub fn queue(&self) -> Option<&Queue> {
        self.transacting.as_ref()?.queue.as_ref()
    }

    pub fn queue_mut(&mut self) -> Option<&mut Queue> {
        self.transacting.as_mut()?.queue.as_mut()
    }

    /// Whether a request of this command is queued for EXEC.
    #[inline]
    pub(super) fn queues(&self, entry: &CommandEntry) -> bool {
        self.queue().is_some() && !entry.treatment.contains(Treatment::NOT_QUEUED)
    }

    /// Whether the next request can run in the same batch.
    #[inline]
    pub(crate) fn may_go_on(&self) -> bool {
        !self.is_closing && self.blocked.is_none() && !self.is_leaving_tenant()
    }

    /// The bytes that the connection is yet to add to the last reply.
    #[inline]
    pub(crate) fn streamed_bytes(&self) -> usize {
        let string = self.blocked.as_ref().and_then(|blocked| blocked.string.as_ref());
        string.map_or(0, |string| string.remaining() + "\r\n".len())
    }

    /// Ends the watches on other servers.
    pub fn unwatch_elsewhere(&mut self) {
        self.routing.unwatch_elsewhere();
        self.rules.unwatch_elsewhere();
    }

    /// Drops the watches and the queue.
    pub fn end_transaction(&mut self, services: &Arc<Services>) {
        self.unwatch_elsewhere();
        self.end_transaction_here(services);
    }

    /// The same, but watches on another server stay.
    pub fn end_transaction_here(&mut self, services: &Arc<Services>) {
        if let Some(mut transacting) = self.transacting.take() {
            let bytes = transacting.queued_bytes() + transacting.watched_bytes();
            let services = Arc::clone(services);
            lazy_free::end(bytes, move || {
                let Transacting { watched, .. } = &mut *transacting;
                services.store().unwatch(watched);
            });
        }
        self.client.show_queued(None);
    }

    /// Ends subscriptions, tracking and MONITOR, so that nothing is pushed to the client any more.
    pub(crate) fn end_pushes(&mut self, services: &Services) {
        self.give_up_subscriptions();
        self.end_tracking(services);
        services.clients.monitors.remove(&self.client);
    }

    /// Turns tracking off, if it is on.
    pub(super) fn end_tracking(&mut self, services: &Services) {
        if self.tracking.take().is_none() {
            return;
        }
        let modes = ClientFlags::BROKEN_REDIRECT | ClientFlags::BROADCAST | ClientFlags::NO_LOOP;
        self.client.remove_flags(ClientFlags::TRACKING | modes);
        self.client.redirect_to.store(0, Ordering::Relaxed);
        self.modes.remove(Modes::TRACKING | Modes::CACHING);
        services.clients.tracking.remove(&self.client);
        services.refresh_interest();
    }

    /// Publishes the memory that the session holds, for CLIENT LIST and the memory limit.
    #[inline]
    pub(crate) fn show_memory(&self) {
        if self.transacting.is_some() || self.subscriptions.is_some() {
            self.show_much();
        } else {
            self.client.sizes.queued.store(0, Ordering::Relaxed);
            self.client.sizes.interests.store(0, Ordering::Relaxed);
        }
    }

    #[cold]
    fn show_much(&self) {
        let transacting = self.transacting.as_deref();
        let queued = transacting.map_or(0, Transacting::queued_bytes);
        let watched = transacting.map_or(0, Transacting::watched_bytes);
        let subscribed = self.subscriptions.as_ref().map_or(0, |it| it.bytes());
        self.client.sizes.queued.store(queued, Ordering::Relaxed);
        self.client.sizes.interests.store(watched + subscribed, Ordering::Relaxed);
    }

    pub(crate) fn replies(&self) -> Replies {
        self.replies
    }

    pub(crate) fn set_replies(&mut self, replies: Replies) {
        self.replies = replies;
        self.modes.set(Modes::REPLIES, replies != Replies::On);
    }

    /// Drops all subscriptions without confirming them.
    pub(crate) fn give_up_subscriptions(&mut self) {
        self.subscriptions = None;
        self.modes.remove(Modes::SUBSCRIBED);
    }

    /// Called after each command. CLIENT CACHING applies to one command, or to the transaction that
    /// the command is queued for.
    pub(super) fn forget_caching(&mut self, entry: &CommandEntry) {
        if entry.treatment.contains(Treatment::KEEPS_CACHING) || self.client.is(ClientFlags::MULTI)
        {
            return;
        }
        self.modes.remove(Modes::CACHING);
        if let Some(options) = &mut self.tracking {
            options.is_caching_given = false;
        }
    }

    /// Whether the current command is answered. Advances CLIENT REPLY SKIP.
    pub fn wants_reply(&mut self) -> bool {
        let has_pushed = std::mem::take(&mut self.has_pushed);
        match self.replies {
            Replies::On => return true,
            Replies::Off => {}
            Replies::SkipThis => self.set_replies(Replies::On),
            Replies::SkipNext => self.set_replies(Replies::SkipThis),
        }
        has_pushed
    }
}
