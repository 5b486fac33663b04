//! Serves a connection that has sent REGION LINK.
//!
//! A transport is bound to its thread, and a region's stream is not. So a pipe lies between them.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use ferrokit_server_core::clients::client::{Client, ClientFlags, Ending};
use ferrokit_server_core::commands::session::Arrival;
use tokio::io::{AsyncWriteExt, BufReader, DuplexStream, copy_buf, duplex, split};

use super::{RegionServices, site};
use crate::state::{OpenRegion, options};

const PIPE_BYTES: usize = 64 << 10;
const ACTIVITY_PERIOD: Duration = Duration::from_millis(500);
/// The other side has so long to read the last message, before its connection may be reset.
const LINGER_TIME: Duration = Duration::from_secs(1);

/// Gives the connection to the thread of the region. A replica only names its primary.
pub(crate) async fn accept(services: &RegionServices, arrival: Arrival) {
    arrival.client.add_flags(ClientFlags::NO_EVICT);
    services.state.note_own_end(&arrival.client.local);
    if let Some(open) = services.state.open.load_full() {
        if let Err(error) = open.arrivals.try_send(arrival) {
            tracing::warn!(%error, "the link of another region is not served");
        }
        return;
    }
    let name = options::name_of(&services.settings, services.store()).await.unwrap_or_default();
    let (near, far) = duplex(PIPE_BYTES);
    let answering = ferrokit_regions::redirect(Box::new(far), &name, site::servers(services));
    tokio::join!(answering, carry(services, arrival, near));
}

/// Runs on the thread of the region.
pub(super) async fn serve(services: Arc<RegionServices>, open: Arc<OpenRegion>, arrival: Arrival) {
    let (near, far) = duplex(PIPE_BYTES);
    open.region.accept(Box::new(far));
    carry(&services, arrival, near).await;
}

/// Copies in both directions, until either side ends. The region reports that.
async fn carry(services: &RegionServices, arrival: Arrival, pipe: DuplexStream) {
    let Arrival { transport, client, connection } = arrival;
    let transport = match transport.attach() {
        Ok(transport) => transport,
        Err(error) => return tracing::warn!(%error, "disconnected: its socket cannot be polled"),
    };
    let (from_peer, mut to_peer) = split(transport);
    let (from_region, mut to_region) = split(pipe);
    let inward = async {
        let mut from_peer = BufReader::with_capacity(PIPE_BYTES, from_peer);
        if copy_buf(&mut from_peer, &mut to_region).await.is_err() {
            tokio::time::sleep(LINGER_TIME).await;
        }
    };
    let outward = async {
        let mut from_region = BufReader::with_capacity(PIPE_BYTES, from_region);
        if copy_buf(&mut from_region, &mut to_peer).await.is_ok()
            && to_peer.shutdown().await.is_ok()
        {
            tokio::time::sleep(LINGER_TIME).await;
        }
    };
    tokio::select! {
        () = inward => {}
        () = outward => {}
        () = killed(&client) => {}
        () = stay_active(services, &client) => {}
    }
    drop(connection);
}

/// Completes at CLIENT KILL, and when the client's user is deleted.
async fn killed(client: &Client) {
    let look = |cx: &mut std::task::Context<'_>| {
        client.set_waker(cx.waker());
        if client.ending() == Ending::Open { Poll::Pending } else { Poll::Ready(()) }
    };
    poll_fn(look).await;
}

/// Exempts the client from `timeout`. The region ends a silent link by itself.
async fn stay_active(services: &RegionServices, client: &Client) {
    loop {
        client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        tokio::time::sleep(ACTIVITY_PERIOD).await;
    }
}
