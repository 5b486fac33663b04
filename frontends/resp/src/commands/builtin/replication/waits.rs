//! WAIT and WAITAOF. Both wait for all writes so far, which include those of their client.

use std::time::Duration;

use ferrokit_engine::Durability;
use ferrokit_module::Outcome;
use ferrokit_protocol::parse_integer;
use ferrokit_redis::Refusal;

use crate::commands::blocked::{Blocked, DeferredReply};
use crate::commands::builtin::waiting;
use crate::commands::context::Context;
use crate::commands::forwarding;
use crate::commands::services::Services;
use crate::configuration::config::AppendFsync;
use crate::replication::command_streams::Ends;
use crate::replication::replicas::Quorum;
use crate::replication::stream::changes_of;

/// WAIT numreplicas timeout.
pub(super) async fn wait(cx: &mut Context<'_>) -> Outcome {
    if forwarding::forward_wait(cx)? {
        return Ok(());
    }
    if cx.services.replication.role.is_replica() {
        return Err(Refusal::text(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 \
             if a replica is configured to be writable (which is not the default) writes to \
             replicas are just local and are not propagated.",
        ));
    }
    let quorum = quorum(cx, cx.args.integer(1)?);
    let timeout = waiting::millis(cx, 2)?;
    let Services { persistence, replication, settings, .. } = cx.services.server();
    // A primary that lost these writes in a power failure would come back and take them from its
    // replicas too.
    let has_stream =
        replication.stream.status().kept_from.is_some() || replication.command_streams.has_open();
    let is_worth_a_sync = quorum.replicas > 0 && has_stream;
    if is_worth_a_sync && persistence.is_durable() && settings.appendfsync.get() != AppendFsync::No
    {
        persistence.engine().sync(Durability::Synced).await?;
    }
    answer_or_block(cx, timeout, DeferredReply::Replicas(quorum));
    Ok(())
}

/// WAITAOF numlocal numreplicas timeout. Syncs the own log at once.
pub(super) async fn wait_aof(cx: &mut Context<'_>) -> Outcome {
    let range = |index: usize| parse_integer(cx.args.at(index)).filter(|number| *number >= 0);
    let local = range(1)
        .filter(|local| *local <= 1)
        .ok_or(Refusal::text("ERR value is out of range, must be between 0 and 1"))?;
    let replicas = range(2).ok_or(Refusal::text("ERR value is out of range, must be positive"))?;
    let timeout = waiting::millis(cx, 3)?;
    if cx.services.replication.role.is_replica() {
        return Err(Refusal::text(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
             replicas are just local and are not propagated.",
        ));
    }
    if cx.session.routing.forwarder.as_ref().is_some_and(|it| it.has_written()) {
        return Err(Refusal::text("ERR WAITAOF does not cover forwarded writes: use WAIT"));
    }
    let is_durable = cx.services.server().persistence.is_durable();
    if local == 1 && !is_durable {
        return Err(Refusal::text(
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ));
    }
    let replicas = Quorum { is_synced: true, ..quorum(cx, replicas) };
    if is_durable {
        cx.services.server().persistence.engine().sync(Durability::Synced).await?;
    }
    answer_or_block(cx, timeout, DeferredReply::Logs { local: is_durable.into(), replicas });
    Ok(())
}

fn quorum(cx: &Context<'_>, replicas: i64) -> Quorum {
    let offset = changes_of(cx.services.server().store()).map_or(0, |changes| changes.position().0);
    // Redis and Valkey do not get the writes of a tenant.
    let command_ends = match cx.services.tenant() {
        Some(_) => Ends::UNREACHABLE,
        None => cx.services.replication.command_streams.ends(),
    };
    Quorum { replicas: replicas.try_into().unwrap_or(0), offset, command_ends, is_synced: false }
}

/// Inside EXEC no command waits.
fn answer_or_block(cx: &mut Context<'_>, timeout: Option<Duration>, reply: DeferredReply) {
    let replicas = &cx.services.replication.replicas;
    if !cx.session.routing.begin_wait() {
        return reply.unreachable().write(cx.services, cx.reply);
    }
    cx.session.routing.forget_unawaited();
    let is_reached = reply.quorum().is_none_or(|it| replicas.count_having(it) >= it.replicas);
    if is_reached || !waiting::may_wait(cx) {
        return reply.write(cx.services, cx.reply);
    }
    cx.session.blocked = Some(Box::new(Blocked {
        timeout,
        reply,
        is_answered: true,
        retry: None,
        errand: None,
        suspension: None,
    }));
}
