//! [`ConnectionState`]: the part of a connection that is bound to no worker.

use std::sync::Arc;

use ferrokit_protocol::{Arguments, Protocol};

use super::long_requests::LongRequest;
use crate::clients::client::Client;
use crate::commands::{Services, Session};
use crate::workers::Worker;
use crate::workers::placement::Seat;

/// The most requests of a run, unless their values turn out to be large.
const RUN_LEN_MAX: usize = 64;

/// A partial request, kept while the connection waits for the rest.
pub(crate) struct PartialRequest {
    pub input: Vec<u8>,
    pub arguments: Arguments,
    pub(crate) needed: usize,
}

/// All that an idle connection keeps beside its socket. Dropping it removes the client from the
/// server, however and wherever the connection ends.
pub(crate) struct ConnectionState {
    /// Those of the client's tenant.
    pub services: Arc<Services>,
    /// The worker that accepted the connection. The client stays in its shard of the table.
    acceptor: usize,
    pub session: Session,
    pub protocol: Protocol,
    pub(crate) partial: Option<PartialRequest>,
    pub(super) long_request: Option<Box<LongRequest>>,
    pub seat: Seat,
    /// The most requests of a run.
    pub(crate) run_len_max: usize,
    /// So many requests run again, outside any combined write.
    pub(crate) uncombined: usize,
}

impl ConnectionState {
    /// The state of a connection that `worker` has just accepted.
    pub(crate) fn new(worker: &Worker, client: Arc<Client>) -> Box<Self> {
        client.work.join(&worker.services.memory);
        let mut session = Session::new(&worker.services, client, worker.index);
        session.follow_user();
        Box::new(Self {
            services: Arc::clone(&worker.services),
            acceptor: worker.index,
            session,
            protocol: Protocol::default(),
            partial: None,
            long_request: None,
            seat: Seat::default(),
            run_len_max: RUN_LEN_MAX,
            uncombined: 0,
        })
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        let services = &self.services;
        let session = &mut self.session;
        session.end_transaction(services);
        session.end_pushes(services);
        services.server().clients.table.disconnect(self.acceptor, &session.client);
    }
}
