//! WAIT and WAITAOF. Both wait for all writes so far, which include those of their client.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_engine::Durability;
use ferrokit_module::Outcome;
use ferrokit_protocol::{Reply, parse_integer};
use ferrokit_redis::Refusal;
use ferrokit_server_core::commands::blocked::{Blocked, DeferredReply};
use ferrokit_server_core::commands::builtin::waiting;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::Acknowledgers;
use ferrokit_server_core::commands::services::Services;
use ferrokit_server_core::configuration::config::AppendFsync;

use crate::state::Replication;
use crate::state::command_streams::Ends;
use crate::state::replicas::{Quorum, Replicas};
use crate::state::stream::changes_of;

/// WAIT numreplicas timeout.
pub(super) async fn wait(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    if cx.with_router(|router, cx| router.forward_wait(cx, Acknowledgers::Replicas))? {
        return Ok(());
    }
    if replication.role.is_replica() {
        return Err(Refusal::text(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 \
             if a replica is configured to be writable (which is not the default) writes to \
             replicas are just local and are not propagated.",
        ));
    }
    let quorum = quorum(cx, replication, cx.args.integer(1)?);
    let timeout = waiting::millis(cx, 2)?;
    let Services { persistence, settings, .. } = cx.services.server();
    // A primary that lost these writes in a power failure would come back and take them from its
    // replicas too.
    let has_stream =
        replication.stream.status().kept_from.is_some() || replication.command_streams.has_open();
    let is_worth_a_sync = quorum.replicas > 0 && has_stream;
    if is_worth_a_sync && persistence.is_durable() && settings.appendfsync.get() != AppendFsync::No
    {
        persistence.engine().sync(Durability::Synced).await?;
    }
    let replicas = Arc::clone(&replication.replicas);
    answer_or_block(cx, timeout, Wait { replicas, quorum, is_logged: None });
    Ok(())
}

/// WAITAOF numlocal numreplicas timeout. Syncs the own log at once.
pub(super) async fn wait_aof(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    let range = |index: usize| parse_integer(cx.args.at(index)).filter(|number| *number >= 0);
    let local = range(1)
        .filter(|local| *local <= 1)
        .ok_or(Refusal::text("ERR value is out of range, must be between 0 and 1"))?;
    let replicas = range(2).ok_or(Refusal::text("ERR value is out of range, must be positive"))?;
    let timeout = waiting::millis(cx, 3)?;
    if replication.role.is_replica() {
        return Err(Refusal::text(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
             replicas are just local and are not propagated.",
        ));
    }
    if cx.session.routing.has_forwarded_writes() {
        return Err(Refusal::text("ERR WAITAOF does not cover forwarded writes: use WAIT"));
    }
    let is_durable = cx.services.server().persistence.is_durable();
    if local == 1 && !is_durable {
        return Err(Refusal::text(
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ));
    }
    let quorum = Quorum { is_synced: true, ..quorum(cx, replication, replicas) };
    if is_durable {
        cx.services.server().persistence.engine().sync(Durability::Synced).await?;
    }
    let replicas = Arc::clone(&replication.replicas);
    answer_or_block(cx, timeout, Wait { replicas, quorum, is_logged: Some(is_durable) });
    Ok(())
}

fn quorum(cx: &Context<'_>, replication: &Arc<Replication>, replicas: i64) -> Quorum {
    let offset = changes_of(cx.services.server().store()).map_or(0, |changes| changes.position().0);
    // Redis and Valkey do not get the writes of a tenant.
    let command_ends = match cx.services.tenant() {
        Some(_) => Ends::UNREACHABLE,
        None => replication.command_streams.ends(),
    };
    Quorum { replicas: replicas.try_into().unwrap_or(0), offset, command_ends, is_synced: false }
}

/// Inside EXEC no command waits.
fn answer_or_block(cx: &mut Context<'_>, timeout: Option<Duration>, wait: Wait) {
    if !cx.session.routing.begin_wait() {
        return wait.unreachable().write(cx.reply);
    }
    cx.session.routing.forget_unawaited();
    let is_reached = wait.replicas.count_having(wait.quorum) >= wait.quorum.replicas;
    if is_reached || !waiting::may_wait(cx) {
        return wait.write(cx.reply);
    }
    cx.session.blocked = Some(Box::new(Blocked::until(wait, timeout)));
}

struct Wait {
    replicas: Arc<Replicas>,
    quorum: Quorum,
    /// For WAITAOF: whether this server's log has the writes.
    is_logged: Option<bool>,
}

#[async_trait(?Send)]
impl DeferredReply for Wait {
    async fn acknowledged(&self) {
        self.replicas.reached(self.quorum).await;
    }

    fn unreachable(&self) -> Arc<dyn DeferredReply> {
        Arc::new(Self {
            replicas: Arc::clone(&self.replicas),
            quorum: Quorum { offset: u64::MAX, ..self.quorum },
            is_logged: self.is_logged.and(Some(false)),
        })
    }

    fn write(&self, reply: &mut Reply) {
        if let Some(is_logged) = self.is_logged {
            reply.array(2);
            reply.integer(is_logged.into());
        }
        reply.count(self.replicas.count_having(self.quorum));
    }
}
