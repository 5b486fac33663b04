//! Watches one replica: lets it go, or slows the writers for it.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use ferrokit_server_core::clients::client::Ending;
use ferrokit_server_core::clients::pause::Paused;

use super::ReplicationServices;
use super::fault::Fault;
use crate::parameters::ReplicationSettings;
use crate::state::records::Id;
use crate::state::replicas::Replica;
use crate::state::stream::changes_of;

const WATCH_TIME: Duration = Duration::from_millis(50);
const REST_TIME_MAX: Duration = Duration::from_secs(1);
/// Writers do not wait for a replica that has taken nothing for so long.
const STANDSTILL_TIME: Duration = Duration::from_secs(2);

/// Completes when the replica must be let go.
pub(super) async fn watch(services: &ReplicationServices, replica: &Replica, stream: Id) -> Fault {
    let mut last_sent = replica.sent_offset.load(Ordering::Relaxed);
    let mut moved_at = services.monotonic();
    loop {
        rest(services, replica, last_sent).await;
        tokio::time::sleep(WATCH_TIME).await;
        if let Some(why) = reason_to_end(services, replica, stream) {
            return Fault::passing(why);
        }
        let now = services.monotonic();
        let sent = replica.sent_offset.load(Ordering::Relaxed);
        if std::mem::replace(&mut last_sent, sent) != sent {
            moved_at = now;
        }
        if now < moved_at + STANDSTILL_TIME && is_outrun_by_sweep(services, sent) {
            services.clients.pause.begin(Paused::Writes, now, now + 2 * WATCH_TIME);
        }
    }
}

/// Waits while nothing is written. The sender runs in the same task, so a write wakes this too.
async fn rest(services: &ReplicationServices, replica: &Replica, sent: u64) {
    let activity = poll_fn(|context| {
        replica.client.set_waker(context.waker());
        let is_quiet = services.state.stream.offset(services.store()) == sent
            && replica.client.ending() == Ending::Open
            && !services.state.role.is_stopping();
        if is_quiet { Poll::Pending } else { Poll::Ready(()) }
    });
    _ = tokio::time::timeout(REST_TIME_MAX, activity).await;
}

/// During a sweep the log has whole values, and may grow far faster than the edits would make it. A
/// replica that was let go for that would begin the next sweep.
fn is_outrun_by_sweep(services: &ReplicationServices, sent: u64) -> bool {
    let unsent = services.state.stream.offset(services.store()).saturating_sub(sent);
    let is_sweeping = |replica: &Arc<Replica>| replica.is_sweeping.load(Ordering::Relaxed);
    unsent > services.settings.replication().repl_log_limit.get() / 2
        && services.state.replicas.all().iter().any(is_sweeping)
}

fn reason_to_end(
    services: &ReplicationServices,
    replica: &Replica,
    stream: Id,
) -> Option<&'static str> {
    let replication = &services.state;
    let settings = &services.settings;
    let clients = &services.clients;
    let changes = changes_of(services.store()).ok()?;
    let end = changes.position().0;
    let unsent = end.saturating_sub(replica.sent_offset.load(Ordering::Relaxed));
    if replication.role.is_stopping() {
        // It gets the last writes, so that it can resume or take over without a loss.
        let are_writers_gone = clients.table.count() <= replication.replicas.count();
        if replica.ack().is_none_or(|ack| are_writers_gone && ack.offset >= end) {
            return Some("the server stops");
        }
    }
    let is_behind_most = || {
        let sent = |it: &Replica| it.sent_offset.load(Ordering::Relaxed);
        replication.replicas.all().iter().all(|other| sent(other) >= sent(replica))
    };
    let is_kept = |from: u64| from <= replica.sent_offset.load(Ordering::Relaxed);
    let status = replication.stream.status();
    let silence = replication.replicas.silence_of(replica);
    Some(match replica.client.ending() {
        Ending::Cut => "the connection was killed",
        Ending::Finish if !replication.role.is_stopping() => "the connection was killed",
        _ if status.own.id != stream => "the data of this server are replaced",
        _ if silence.as_secs() >= settings.replication().repl_timeout.get_unsigned() => {
            "it has been silent for repl-timeout"
        }
        _ if unsent > settings.replication().repl_log_limit.get() => {
            "it is more than repl-log-limit behind"
        }
        _ if changes.is_crowded() && !status.kept_from.is_some_and(is_kept) && is_behind_most() => {
            "the engine has no room for the changes that it lacks"
        }
        _ => return None,
    })
}
