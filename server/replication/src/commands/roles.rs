//! ROLE, REPLICAOF, FAILOVER and ATTACH.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::Outcome;
use ferrokit_redis::Refusal;
use ferrokit_server_core::commands::all_shards::on_all_shards;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::configuration::settings::list::ListValue;
use ferrokit_server_core::configuration::settings::primary::{Primary, ReplicaOf};

use crate::state::Replication;
use crate::state::role::{Failover, Order, Phase};

pub(super) fn role(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    // An offset would tell a tenant how much the others write.
    let is_tenant = cx.services.tenancy.is_some();
    let visible = |offset: u64| if is_tenant { 0 } else { offset.cast_signed() };
    let reply = &mut *cx.reply;
    if let Some(primary) = replication.role.order().primary {
        let link = replication.role.link();
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(primary.host.as_bytes());
        reply.integer(primary.port.into());
        reply.bulk(match link.phase {
            Phase::Connect => b"connect",
            Phase::Connecting => b"connecting",
            Phase::Sync => b"sync",
            Phase::Connected => b"connected",
        });
        reply.integer(if link.phase == Phase::Connected { visible(link.offset) } else { -1 });
        return Ok(());
    }
    let replicas = replication.replicas.all();
    let holders = replicas.iter().filter(|it| !is_tenant || it.takes_tenants);
    let online: Vec<_> = holders.filter_map(|it| Some((it, it.ack()?))).collect();
    reply.array(3);
    reply.bulk(b"master");
    let own_offset = replication.stream.offset(cx.services.store());
    let shown = replication.shown_command_stream();
    reply.integer(visible(shown.map_or(own_offset, |it| it.position.offset)));
    reply.array(online.len());
    for (replica, ack) in online {
        reply.array(3);
        reply.bulk(replica.host.as_bytes());
        reply.bulk(replica.port.to_string().as_bytes());
        reply.bulk(visible(ack.root_offset).to_string().as_bytes());
    }
    Ok(())
}

pub(super) async fn attach(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    let is_forced = cx.args.len() == 2 && cx.args.is(1, "force");
    if cx.args.len() > 1 && !is_forced {
        return Err(Refusal::SYNTAX);
    }
    let answer = async |cx: &mut Context<'_>| {
        if !is_forced {
            replication.check_copy(cx.services).await?;
        }
        replication.attach(cx.services).await?;
        Ok(Vec::new())
    };
    on_all_shards(cx, &[], answer, |_, reply| {
        reply.ok();
        Ok(())
    })
    .await
}

fn error(why: &str) -> Refusal {
    Refusal::Text(format!("ERR {why}").into())
}

/// REPLICAOF host port, or NO ONE.
pub(super) async fn replica_of(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    let role = &replication.role;
    if role.order().failover.is_some() {
        return Err(Refusal::text("ERR REPLICAOF not allowed while failing over."));
    }
    let ReplicaOf(primary) =
        ReplicaOf::parse(&[cx.args.at(1), cx.args.at(2)]).map_err(|why| error(&why))?;
    if let Some(shard) = replication.hooks.shard() {
        return shard.follow_source(cx, primary).await;
    }
    let follows = primary.is_some();
    if follows {
        cx.services.store().check_replicable()?;
    } else {
        replication.hooks.check_fitness(cx.services).await?;
    }
    // Sentinel names its connection `sentinel-ID-cmd`.
    let name = cx.session.client.identity().name;
    let is_from_sentinel = name.starts_with("sentinel-") && name.ends_with("-cmd");
    match role.follow(primary, is_from_sentinel) {
        false if follows => cx.reply.status("OK Already connected to specified master"),
        _ => cx.reply.ok(),
    }
    Ok(())
}

/// `FAILOVER [TO host port [FORCE]] [TIMEOUT milliseconds]`, or `FAILOVER ABORT`.
pub(super) fn failover(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    if cx.services.router.is_some() {
        return Err(error(
            "FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.",
        ));
    }
    let order = replication.role.order();
    if cx.args.len() == 2 && cx.args.is(1, "abort") {
        order.failover.as_ref().ok_or(Refusal::text("ERR No failover in progress."))?;
        replication.role.replace(&order, Order::default());
        cx.reply.ok();
        return Ok(());
    }
    let failover = parse_failover(cx)?;
    let replicas = replication.replicas.all();
    let is_target = |Primary { host, port }: &Primary| {
        replicas.iter().find(|it| it.host.eq_ignore_ascii_case(host) && it.port == *port)
    };
    let obstacle = match failover.target.as_ref().map(is_target) {
        _ if order.failover.is_some() => Some("FAILOVER already in progress."),
        _ if order.primary.is_some() => Some("FAILOVER is not valid when server is a replica."),
        _ if replicas.is_empty() => Some("FAILOVER requires connected replicas."),
        _ if failover.is_forced && (failover.deadline.is_none() || failover.target.is_none()) => {
            Some("FAILOVER with force option requires both a timeout and target HOST and IP.")
        }
        Some(None) => Some("FAILOVER target HOST and PORT is not a replica."),
        Some(Some(target)) if target.ack().is_none() => {
            Some("FAILOVER target replica is not online.")
        }
        _ => None,
    };
    obstacle.map_or(Ok(()), |why| Err(error(why)))?;
    let named = failover.target.as_ref().and_then(is_target);
    let keeps_tenants =
        named.map_or_else(|| replicas.iter().any(|it| it.takes_tenants), |it| it.takes_tenants);
    if !keeps_tenants && cx.services.tenants.count() > 0 {
        return Err(error("FAILOVER target has no tenants, and this server has some."));
    }
    let keeps_region =
        named.map_or_else(|| replicas.iter().any(|it| it.is_ferrokit()), |it| it.is_ferrokit());
    if !keeps_region && replication.hooks.leads_region() {
        return Err(error("FAILOVER target runs Redis or Valkey, which cannot lead a region."));
    }
    let target = named.map(|replica| replica.address());
    if !replication.role.begin_failover(Failover { target, ..failover }) {
        return Err(error("FAILOVER already in progress."));
    }
    cx.reply.ok();
    Ok(())
}

fn parse_failover(cx: &Context<'_>) -> Result<Failover, Refusal> {
    let args = cx.args;
    let mut failover = Failover { target: None, deadline: None, is_forced: false, progress: None };
    let mut index = 1;
    while index < args.len() {
        let following = args.len() - index - 1;
        if args.is(index, "timeout") && following >= 1 && failover.deadline.is_none() {
            let millis = u64::try_from(args.integer(index + 1)?).ok().filter(|millis| *millis > 0);
            let millis = millis.ok_or_else(|| error("FAILOVER timeout must be greater than 0"))?;
            failover.deadline = Some(cx.services.monotonic() + Duration::from_millis(millis));
            index += 2;
        } else if args.is(index, "to") && following >= 2 && failover.target.is_none() {
            args.integer(index + 2)?;
            let target = Primary::parse(args.at(index + 1), args.at(index + 2));
            let unknown = |_| error("FAILOVER target HOST and PORT is not a replica.");
            failover.target = Some(target.map_err(unknown)?);
            index += 3;
        } else if args.is(index, "force") && !failover.is_forced {
            failover.is_forced = true;
            index += 1;
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    Ok(failover)
}
