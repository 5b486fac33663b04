//! [`ConnectionState`]: the part of a connection that is bound to no worker.

use std::sync::Arc;

use crate::auth;
use crate::client::Client;
use crate::commands;
use crate::placement::Seat;
use crate::resp::{Arguments, Protocol};
use crate::session::Session;
use crate::shared::Shared;
use crate::worker::Worker;

/// A partial request, kept while the connection waits for the rest.
pub(crate) struct PartialRequest {
    pub(crate) input: Vec<u8>,
    pub(crate) arguments: Arguments,
    pub(crate) needed: usize,
}

/// All that an idle connection keeps beside its socket. Dropping it removes the client from the
/// server, however and wherever the connection ends.
pub(crate) struct ConnectionState {
    shared: Arc<Shared>,
    /// The worker that accepted the connection. The client stays in its shard of the table.
    acceptor: usize,
    pub(crate) session: Session,
    pub(crate) protocol: Protocol,
    pub(crate) partial: Option<PartialRequest>,
    pub(crate) seat: Seat,
}

impl ConnectionState {
    /// The state of a connection that `worker` has just accepted.
    pub(crate) fn new(worker: &Worker, client: Arc<Client>) -> Box<Self> {
        let mut session = Session::new(client, worker.index);
        session.is_authenticated = !auth::is_required(&worker.shared.settings);
        Box::new(Self {
            shared: Arc::clone(&worker.shared),
            acceptor: worker.index,
            session,
            protocol: Protocol::default(),
            partial: None,
            seat: Seat::default(),
        })
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        let (shared, session) = (&self.shared, &mut self.session);
        commands::end_transaction(shared, session);
        commands::disable_tracking(shared, session);
        session.give_up_subscriptions();
        shared.remove_monitor(&session.client);
        shared.clients.disconnect(self.acceptor, &session.client);
    }
}
