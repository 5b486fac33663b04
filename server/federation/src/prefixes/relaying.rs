//! Waits for the replies of an upstream.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_protocol::Reply;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::blocked::{Blocked, Waiting};
use ferrokit_server_core::commands::seams::{self, Progress};
use ferrokit_server_core::system::lock;
use ferrokit_server_core::tenants::usage::Work;

use super::{Prefixes, SessionRules, State};
use crate::upstream::errand::Errand;
use crate::upstream::{Forwarder, Sender};

const REROUTED: &str = "UNBLOCKED the key has another server now; send the command again";

/// Writes the next replies of the session's errand.
pub(super) async fn relay_portion(
    own: &SessionRules,
    origin: &seams::Sender,
    answer: &mut Reply,
) -> Progress {
    let seams::Sender { services, client, .. } = origin;
    // It is taken, so that its links end if this work is dropped.
    let State { forwarder, errand } = std::mem::take(&mut *lock(&own.state));
    let Some((errand, mut progress)) = errand else { return Progress::Lost };
    let mut forwarder = forwarder.unwrap_or_else(|| Forwarder::of_client(&client.identity().name));
    let sender = Sender {
        settings: &services.server().settings,
        worker: origin.worker,
        protocol: answer.protocol(),
        database: origin.database.0,
        reply_bytes_max: services.limits.output_hard_bytes,
    };
    let relay = forwarder.relay(&sender, &errand, &mut progress, answer);
    let failure = if errand.may_block {
        let waiting = Waiting::begin(client, &Blocked::by(None));
        // The link ends with the wait here, which ends the wait there too.
        let relayed = tokio::select! {
            biased;
            failure = relay => Ok(failure),
            () = waiting.over(None) => Err(waiting.end()),
            () = rerouting(services, &own.prefixes, &errand) => Err(Some(REROUTED)),
        };
        relayed.unwrap_or_else(|error| {
            match error {
                Some(error) => answer.error(error),
                None => answer.null_array(),
            }
            error.map(|error| (error.to_owned(), 1))
        })
    } else {
        relay.await
    };
    let has_more = progress.has_more();
    *lock(&own.state) =
        State { forwarder: Some(forwarder), errand: has_more.then_some((errand, progress)) };
    client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
    if let Some((error, count)) = failure {
        origin.stats().count_errors(&error, count);
    }
    if let Some(tenant) = services.tenant().filter(|_| origin.is_answered) {
        let reply_bytes = answer.unsent().len() as u64;
        origin.stats().output_bytes.add(reply_bytes);
        let work = Work { commands: 0, request_bytes: 0, reply_bytes, time: Duration::ZERO };
        tenant.usage.add(&work, false);
    }
    if has_more { Progress::Partial } else { Progress::Done }
}

/// Completes when a key of a waiting errand has another server.
async fn rerouting(services: &Services, prefixes: &Prefixes, errand: &Errand) {
    loop {
        let version = services.rules_version.get();
        let rules = prefixes.rules(services);
        if errand.awaited_keys.iter().any(|key| rules.upstream_of(key) != Some(&errand.upstream)) {
            return;
        }
        services.rules_version.changed_since(version).await;
    }
}
