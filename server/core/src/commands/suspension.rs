//! [`Suspension`]: a module's command that waits, and whose handler then runs again.

use ferrokit_module::{Wait, WaitState};
use ferrokit_protocol::OwnedCommand;
use ferrokit_redis::{Awaited, ClientId, Tally, Waiter};

use super::admission;
use super::blocked::Blocked;
use super::context::{Context, Origin, Request};
use super::services::Services;
use super::session::Session;

/// A request, and what its handler waits for.
pub(crate) struct Suspension {
    pub request: SuspendedRequest,
    pub wait: Wait,
}

pub struct SuspendedRequest {
    /// The number of its command.
    number: u16,
    args: OwnedCommand,
}

/// What a handler gets when it runs again.
pub struct Resumption {
    pub state: WaitState,
    pub(crate) may_wait: bool,
}

/// Why a request cannot run yet.
pub(crate) enum Delay {
    Pause,
    /// Its slot has no owner that serves.
    Undecided,
}

/// Has the connection wait, after the current request has ended without a reply.
pub(super) fn suspend(cx: &mut Context<'_>, wait: Wait) {
    let timeout = match wait {
        Wait::Keys { timeout, .. } => timeout,
        Wait::Work(_) => None,
    };
    let request = SuspendedRequest { number: cx.entry.number, args: cx.args.to_owned() };
    let suspension = Some(Suspension { request, wait });
    cx.session.blocked = Some(Box::new(Blocked { timeout, suspension, ..Blocked::by(None) }));
}

impl SuspendedRequest {
    pub fn get<'r>(&'r self, services: &'r Services) -> Request<'r> {
        let entry = services.registry.by_number(self.number);
        Request { entry, args: self.args.as_command(), origin: Origin::Retry }
    }

    /// Joins the queues of the request's keys. A new waiter gets a turn at once, so it misses no
    /// write that has come since the handler ran.
    pub(crate) fn join_queues(&self, services: &Services, session: &Session) -> Waiter {
        let Request { entry, args, .. } = self.get(services);
        let keys: Vec<&[u8]> = entry.keys_of(args).collect();
        let mut tally = Tally::default();
        let db = services.store().db(session.keyspace, ClientId(session.client.id), &mut tally);
        db.wait_for(&keys, Awaited::AnyWrite)
    }

    /// The session must be routing.
    pub(crate) fn delay(&self, services: &Services, session: &Session) -> Option<Delay> {
        let request = self.get(services);
        if admission::is_paused(services, session, Ok(request.entry), request.args) {
            return Some(Delay::Pause);
        }
        session.routing.is_held(services, session, request).then_some(Delay::Undecided)
    }
}
