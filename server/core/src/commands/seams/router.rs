//! [`Router`]: which server has the slot of a request.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_module::{Gather, Outcome, Reach, Refusal};
use ferrokit_protocol::{Reply, Slot, SlotSet, slot_of};

use super::{Progress, Sender};
use crate::commands::context::{Context, Request};
use crate::commands::{Services, Session};
use crate::configuration::settings::Settings;
use crate::configuration::settings::shutdown_flags::ShutdownFlags;

pub const CROSS_SLOT: Refusal =
    Refusal::text("CROSSSLOT Keys in request don't hash to the same slot");
pub const DOWN: Refusal = Refusal::text("CLUSTERDOWN The cluster is down");
/// The answer to a command that needs a router.
pub const UNROUTED: Refusal = Refusal::text("ERR This instance has cluster support disabled");

/// Nothing tells when replies are confirmed, so a connection looks this often.
const CONFIRMATION_PERIOD: Duration = Duration::from_millis(20);

/// Divides the hash slots among several servers.
#[async_trait(?Send)]
pub trait Router: Send + Sync {
    fn new_session(self: Arc<Self>) -> Box<dyn SessionRouter>;

    /// Whether it is yet to learn the owners of the slots.
    fn is_loading(&self) -> bool;

    /// The slots of this server's shard.
    fn own_slots(&self) -> SlotSet;

    /// Whether any slot belongs to another shard.
    fn has_foreign_slots(&self) -> bool;

    /// Whether this server may write a slot at this monotonic time.
    fn leads(&self, slot: Slot, now: Duration) -> bool;

    /// Whether a move or a succession waits for the commands that are running.
    fn awaits_commands(&self) -> bool;

    /// Whether it passes the requests of clients on to other servers, and does not redirect them.
    fn forwards_requests(&self, settings: &Settings) -> bool;

    /// Whether it wants to know the cost of each request.
    fn counts_costs(&self, settings: &Settings) -> bool;

    fn count_cost(&self, settings: &Settings, slot: Slot, cost: SlotCost);

    /// Waits while the other servers lag behind with published messages.
    async fn pace_publisher(&self);

    /// Gives the slots to another server before a shutdown. Returns whether this one may end.
    async fn hand_over(&self, flags: ShutdownFlags) -> bool;
}

/// The cost of one request.
#[derive(Clone, Copy)]
pub struct SlotCost {
    pub nanos: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// Whose acknowledgements a client waits for. A router keeps a record of writes for each.
#[derive(Clone, Copy)]
pub enum Acknowledgers<'a> {
    Replicas,
    /// Other stores that take writes to the same keys. The other servers get these further arguments.
    Peers(&'a [Vec<u8>]),
}

/// A router's state for one session. The provided methods are those of a server with all slots.
///
/// A method that gets a [`Context`] is called through [`Context::with_router`].
#[async_trait(?Send)]
#[allow(unused_variables, reason = "the names explain the parameters")]
pub trait SessionRouter: Send {
    /// Fixes the owners of the slots for the next requests. A move waits for [`end`](Self::end).
    fn begin(&mut self, worker: usize) {}

    fn end(&mut self) {}

    /// Refuses a request that this server does not serve now.
    fn check(&self, services: &Services, session: &Session, request: Request<'_>) -> Outcome {
        Ok(())
    }

    /// Whether a request has to wait until its slot has an owner that serves.
    fn is_held(&self, services: &Services, session: &Session, request: Request<'_>) -> bool {
        false
    }

    fn is_served(&self, services: &Services, session: &Session, request: Request<'_>) -> bool {
        true
    }

    fn serves_key(&self, session: &Session, key: &[u8]) -> bool {
        true
    }

    /// Whether a key belongs to this server's shard.
    fn owns(&self, key: &[u8]) -> bool {
        true
    }

    /// The slots whose keys are only here because they are moving, or have moved.
    fn foreign_slots(&self) -> Option<&SlotSet> {
        None
    }

    /// Whether the replies so far may be sent. If not, another server may have taken over. `None` if
    /// that is not known yet.
    fn confirm(&mut self, services: &Services) -> Option<bool> {
        Some(true)
    }

    /// The last command has done nothing, and goes on waiting.
    fn forget_served(&self) {}

    /// It changes with the owners of the slots.
    fn serial(&self) -> u64 {
        0
    }

    /// It changes when a failover may have lost writes.
    fn tenure(&self) -> u64 {
        0
    }

    /// Completes when a waiting request should be routed again. `None` stands for never.
    fn rerouting(&self, was_served: bool) -> Option<Pin<Box<dyn Future<Output = ()>>>> {
        None
    }

    /// Whether the primaries have stayed since the client's first write after its last WAIT.
    /// Otherwise that write may be lost, whatever the replicas have now.
    fn begin_wait(&mut self) -> bool {
        true
    }

    /// A WAIT covers the writes that have run here so far.
    fn forget_unawaited(&mut self) {}

    /// Whether it forwards the requests that it would otherwise redirect.
    fn forwards(&self, services: &Services, session: &Session) -> bool {
        false
    }

    /// Whether a replica forwards this write without keys to its primary.
    fn is_for_primary(&self, services: &Services, session: &Session, request: Request<'_>) -> bool {
        false
    }

    /// Makes an errand of the current request.
    fn forward(&mut self, cx: &mut Context<'_>, redirection: Refusal) -> Outcome {
        Err(redirection)
    }

    /// Lets a wait ask the servers that have taken this client's writes. Returns false if there are
    /// none.
    fn forward_wait(
        &mut self,
        cx: &mut Context<'_>,
        of: Acknowledgers<'_>,
    ) -> Result<bool, Refusal> {
        Ok(false)
    }

    fn has_forwarded_writes(&self) -> bool {
        false
    }

    /// How much of the current request this server answers.
    fn reach(&self, cx: &Context<'_>) -> Result<Reach, Refusal> {
        Ok(Reach::Whole)
    }

    /// Whether a replica leaves a command for all shards to the primaries, even if there is only one.
    fn replica_scatters(
        &self,
        services: &Services,
        session: &Session,
        request: Request<'_>,
    ) -> bool {
        false
    }

    /// For [`Reach::Scattered`]: makes an errand for every shard, with `further` arguments.
    fn scatter(&mut self, cx: &mut Context<'_>, gather: Gather, further: &[Vec<u8>]) {}

    /// For [`Reach::Part`]: begins the reply of this shard. Its answer must follow.
    fn begin_answer(&self, reply: &mut Reply) {}

    /// Carries its last errand out.
    async fn carry_out(&mut self, sender: &Sender, answer: &mut Reply) -> Progress {
        Progress::Lost
    }

    /// The slot of the keys that the client watches on another server.
    fn slot_watched_elsewhere(&self) -> Option<Slot> {
        None
    }

    fn unwatch_elsewhere(&mut self) {}

    /// Ends the client's links to other servers.
    fn close_links(&mut self) {}
}

struct Standalone;

impl SessionRouter for Standalone {}

/// The router of a session, with the facts that it shares with the core.
pub struct Routing {
    router: Box<dyn SessionRouter>,
    /// It spares the requests of a standalone server their calls to the router.
    pub(crate) is_on: bool,
    /// The slot of the current request, to which a script's commands must keep.
    pub slot: Cell<Option<Slot>>,
    /// The current batch has published a message.
    pub(crate) has_published: bool,
    /// The client is another server that forwards.
    pub is_forwarded: bool,
}

impl Routing {
    pub fn new(services: &Services) -> Self {
        let router = services.router.clone().map(Router::new_session);
        Self {
            is_on: router.is_some(),
            router: router.unwrap_or(Box::new(Standalone)),
            slot: Cell::new(None),
            has_published: false,
            is_forwarded: false,
        }
    }

    /// Lends the router out, until [`put_back`](Self::put_back).
    pub fn take(&mut self) -> Box<dyn SessionRouter> {
        std::mem::replace(&mut self.router, Box::new(Standalone))
    }

    pub(crate) fn put_back(&mut self, router: Box<dyn SessionRouter>) {
        self.router = router;
    }

    /// Waits for the verdict of [`SessionRouter::confirm`].
    #[inline]
    pub async fn confirmed(&mut self, services: &Services) -> bool {
        let Some(router) = &services.router else { return true };
        if std::mem::take(&mut self.has_published) {
            router.pace_publisher().await;
        }
        loop {
            match self.router.confirm(services) {
                Some(is_confirmed) => return is_confirmed,
                // Boxed, since it would make every connection larger.
                None => Box::pin(tokio::time::sleep(CONFIRMATION_PERIOD)).await,
            }
        }
    }

    /// Waits for [`SessionRouter::rerouting`].
    pub(crate) fn rerouted(&self, was_served: bool) -> impl Future<Output = ()> + use<> {
        let rerouting = self.router.rerouting(was_served);
        async move {
            match rerouting {
                Some(rerouting) => rerouting.await,
                None => std::future::pending().await,
            }
        }
    }

    /// Returns a function that tells whether a key lies in a foreign slot.
    pub fn hidden_keys(&self) -> impl Fn(&[u8]) -> bool + use<> {
        let foreign = self.router.foreign_slots().cloned();
        move |key| foreign.as_ref().is_some_and(|foreign| foreign.contains(slot_of(key)))
    }
}

impl Deref for Routing {
    type Target = dyn SessionRouter;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &*self.router
    }
}

impl DerefMut for Routing {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut *self.router
    }
}

impl Context<'_> {
    /// Lends out the session's router together with the call. Meanwhile the session has none.
    pub fn with_router<T>(
        &mut self,
        work: impl FnOnce(&mut dyn SessionRouter, &mut Self) -> T,
    ) -> T {
        let mut router = self.session.routing.take();
        let outcome = work(&mut *router, self);
        self.session.routing.put_back(router);
        outcome
    }
}

impl Services {
    /// Refuses what only a standalone server does.
    pub fn refuse_if_routed(&self, what: &str) -> Outcome {
        if self.router.is_none() {
            return Ok(());
        }
        Err(Refusal::Text(format!("ERR {what} is not allowed in cluster mode").into()))
    }
}
