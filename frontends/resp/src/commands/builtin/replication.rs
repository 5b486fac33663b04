//! Replication commands, answered as by a master without replicas.

use std::time::Duration;

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::Refusal;

use super::waiting;
use crate::commands::blocked::{Blocked, DeferredReply};
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty());
    group
        .immediate("replicaof", Exactly(3), replica_of)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::STALE | Flags::NO_ASYNC_LOADING)
        .summary("Makes this server follow another, or stand on its own.")
        .arguments("args(host-port{host:string port:integer}|no-one{no=NO one=ONE})")
        .complexity("O(1)")
        .since("5.0.0");
    group
        .immediate("role", Exactly(1), role)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::FAST)
        .categories(Categories::ADMIN | Categories::DANGEROUS)
        .summary("Tells whether this server leads or follows, and its replicas.")
        .complexity("O(1)")
        .since("2.8.12");
    group
        .immediate("slaveof", Exactly(3), replica_of)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::STALE | Flags::NO_ASYNC_LOADING)
        .summary("The former name of REPLICAOF.")
        .arguments("args(host-port{host:string port:integer}|no-one{no=NO one=ONE})")
        .complexity("O(1)")
        .since("1.0.0")
        .replaced("5.0.0", "`REPLICAOF`");
    group
        .immediate("wait", Exactly(3), wait)
        .group("generic")
        .categories(Categories::CONNECTION)
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .summary("Waits until replicas have the writes of this connection, or a time is over.")
        .arguments("numreplicas:integer timeout:integer")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .command("waitaof", Exactly(4), wait_aof)
        .flags(Flags::NOSCRIPT)
        .group("generic")
        .categories(Categories::CONNECTION)
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .summary(
            "Waits until the writes of this connection are on disk here and at replicas, or \
                 a time is over.",
        )
        .arguments("numlocal:integer numreplicas:integer timeout:integer")
        .complexity("O(1)")
        .since("7.2.0");
}

/// ROLE: a master at offset 0 without replicas.
fn role(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(3);
    cx.reply.bulk(b"master");
    cx.reply.integer(0);
    cx.reply.array(0);
    Ok(())
}

/// REPLICAOF host port. Only NO ONE is accepted, which changes nothing.
fn replica_of(cx: &mut Context<'_>) -> Outcome {
    let host = cx.args.at(1);
    let port = cx.args.at(2);
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        cx.reply.ok();
        return Ok(());
    }
    if !parse_integer(port).is_some_and(|port| (0..=65_535).contains(&port)) {
        return Err(Refusal::text("ERR Invalid master port"));
    }
    Err(Refusal::text("ERR this server cannot be a replica: only REPLICAOF NO ONE is supported"))
}

/// Delays the answer of the current command until its timeout. Returns false inside EXEC, where no
/// command waits.
fn block(cx: &mut Context<'_>, timeout: Option<Duration>, reply: DeferredReply) -> bool {
    let may_wait = waiting::may_wait(cx);
    if may_wait {
        cx.session.blocked =
            Some(Box::new(Blocked { timeout, reply, is_answered: true, retry: None }));
    }
    may_wait
}

/// WAIT numreplicas timeout. There are no replicas, so a client that waits for one waits until the
/// timeout.
fn wait(cx: &mut Context<'_>) -> Outcome {
    let replicas = cx.args.integer(1)?;
    let timeout = waiting::millis(cx, 2)?;
    if replicas <= 0 || !block(cx, timeout, DeferredReply::Replicas(0)) {
        cx.reply.integer(0);
    }
    Ok(())
}

/// WAITAOF numlocal numreplicas timeout. Syncs all writes so far. A client that waits for replicas
/// waits until the timeout.
async fn wait_aof(cx: &mut Context<'_>) -> Outcome {
    let range = |index: usize| parse_integer(cx.args.at(index)).filter(|number| *number >= 0);
    let local = range(1)
        .filter(|local| *local <= 1)
        .ok_or(Refusal::text("ERR value is out of range, must be between 0 and 1"))?;
    let replicas = range(2).ok_or(Refusal::text("ERR value is out of range, must be positive"))?;
    let timeout = waiting::millis(cx, 3)?;
    let is_durable = cx.services.persistence.is_durable();
    if local == 1 && !is_durable {
        return Err(Refusal::text(
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ));
    }
    if is_durable {
        cx.services.persistence.engine().sync(ferrokit_engine::Durability::Synced).await?;
    }
    let local = i64::from(is_durable);
    if replicas > 0 && block(cx, timeout, DeferredReply::Logs { local, replicas: 0 }) {
        return Ok(());
    }
    cx.reply.array(2);
    cx.reply.integer(local);
    cx.reply.integer(0);
    Ok(())
}
