//! The errors that redirect a request, or tell its client to wait.

use ferrokit_module::Refusal;
use ferrokit_protocol::Slot;
use ferrokit_slots::wire::Server;

use super::endpoints::Endpoints;

pub(crate) const UNASSIGNED: Refusal = Refusal::text("CLUSTERDOWN Hash slot not served");

pub(crate) const DOWN_FOR_WRITES: Refusal =
    Refusal::text("CLUSTERDOWN The cluster is down and only accepts read commands");

pub(crate) const TRY_AGAIN: Refusal = Refusal::text("TRYAGAIN The slot is changing its owner");

pub(crate) fn moved(slot: Slot, server: &Server, endpoints: Endpoints<'_>) -> Refusal {
    let host = endpoints.host(server).unwrap_or_default();
    Refusal::Text(format!("MOVED {slot} {host}:{}", endpoints.port(server)).into())
}
