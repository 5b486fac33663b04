//! REPLCONF, PSYNC and SYNC: how a connection asks for this server's data.

use std::sync::Arc;

use ferrokit_module::Outcome;
use ferrokit_protocol::{Keyword, SlotSet, shown};
use ferrokit_redis::Refusal;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::configuration::settings::primary::{parse_address, parse_host};
use ferrokit_server_core::system::lock;

use crate::links::{self, ReplicationServices};
use crate::state::message::{CAPABILITY, GREETING, TENANTS_CAPABILITY};
use crate::state::records::{Id, RedisPosition};
use crate::state::replicas::{Introduction, Seat};
use crate::state::role::{Order, Phase};
use crate::state::stream::{changes_of, checkpoint_kind};
use crate::state::{NEEDS_UPGRADE, Replication};

const ONLY_PSYNC: Refusal =
    Refusal::text("ERR a replica must send PSYNC; SYNC serves only 'redis-cli --rdb'");

/// `REPLCONF [option value ...]`.
pub(super) fn replconf(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    let args = cx.args;
    if args.len().is_multiple_of(2) {
        return Err(Refusal::SYNTAX);
    }
    if args.len() == 3 && args.is(1, "region-address") {
        return exchange_region_addresses(cx, replication);
    }
    let is_in_cluster = cx.services.router.is_some();
    let own_kind = checkpoint_kind(&cx.services.settings);
    let said = replication.introductions.of(cx.session);
    let mut said = lock(&said);
    for index in (1..args.len()).step_by(2) {
        let value = args.at(index + 1);
        match Keyword::of(args.at(index)).as_slice() {
            b"listening-port" => {
                let port = args.integer(index + 1)?.try_into();
                said.port = port.map_err(|_| Refusal::text("ERR value is out of range"))?;
            }
            b"ip-address" => {
                let invalid = Refusal::text("ERR REPLCONF ip-address is no name or address");
                said.host = Some(parse_host(value).ok_or(invalid)?);
            }
            b"capa" => {
                said.is_ferrokit |= args.is(index + 1, CAPABILITY);
                said.takes_tenants |= args.is(index + 1, TENANTS_CAPABILITY);
                said.redis.note_capability(value);
            }
            b"rdb-only" => said.wants_file = args.integer(index + 1)? == 1,
            b"rdb-without-tenants" => said.omits_tenants = args.integer(index + 1)? == 1,
            b"rdb-slots" if is_in_cluster => {
                let slots = str::from_utf8(value).ok().and_then(SlotSet::parse);
                said.wanted_slots = Some(slots.ok_or(Refusal::SYNTAX)?);
            }
            b"rdb-filter-only" if value.is_empty() || args.is(index + 1, "functions") => {
                said.wants_only_functions = true;
            }
            b"checkpoint" if own_kind.as_ref().is_some_and(|kind| kind.as_bytes() == value) => {
                said.wants_checkpoint = true;
            }
            b"checkpoint" => return Err(Refusal::text("ERR this server has another engine")),
            b"seat" => said.seat = Some(Seat::parse(value).ok_or(Refusal::SYNTAX)?),
            b"version" => said.redis.note_version(value),
            // Only the link of a replica sends these, and gets no answer.
            b"ack" | b"getack" => return Ok(()),
            _ => {
                let text = format!("ERR Unrecognized REPLCONF option: {}", shown(args.at(index)));
                return Err(Refusal::Text(text.into()));
            }
        }
    }
    cx.reply.ok();
    Ok(())
}

/// Each side tells where other regions reach it, so that these find the primary after a failover.
fn exchange_region_addresses(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    let address = parse_address(cx.args.at(2)).ok_or(Refusal::SYNTAX)?;
    let region =
        replication.hooks.region().ok_or(Refusal::text("ERR this server has no regions"))?;
    lock(&replication.introductions.of(cx.session)).region_address = Some(address);
    cx.reply.status(&region.address(&cx.services.settings, &cx.session.client.local));
    Ok(())
}

/// `PSYNC id offset [FAILOVER | CATCHUP]`. A ferrokit replica names its position later, in a message.
pub(super) async fn psync(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    let said = introduction(cx, replication);
    if said.wants_file {
        return Err(Refusal::text("ERR after REPLCONF rdb-only, send SYNC"));
    }
    if !said.is_ferrokit {
        return psync_of_redis(cx, replication, said);
    }
    if !said.takes_tenants && cx.services.tenants.is_used() {
        return Err(Refusal::Text(format!("NOMASTERLINK {NEEDS_UPGRADE}").into()));
    }
    if said.seat.as_ref().is_some_and(|seat| !replication.replicas.expects(seat)) {
        return Err(Refusal::text("NOMASTERLINK This server is not the primary of that shard"));
    }
    cx.services.store().check_replicable()?;
    changes_of(cx.services.store())?;
    let role = &replication.role;
    if cx.args.is(3, "failover") {
        cx.services.refuse_if_routed("PSYNC FAILOVER")?;
        replication.hooks.check_fitness(cx.services).await?;
        if !role.is_replica() {
            return Err(Refusal::text("ERR PSYNC FAILOVER can't be sent to a master."));
        }
        let followed = role.link().stream.filter(|_| role.link().phase != Phase::Sync);
        if Id::parse(cx.args.at(1)).is_none_or(|id| followed != Some(id)) {
            return Err(Refusal::text("ERR PSYNC FAILOVER replid must match my replid."));
        }
        tracing::info!("the primary has asked this server to take over");
        role.assign(Order::default());
    }
    if role.order().failover.is_some() {
        return Err(Refusal::text("NOMASTERLINK Can't SYNC while failing over"));
    }
    let link = role.link();
    // A primary that has started behind this replica asks for its data, which must stand still.
    let is_source = match cx.args.is(3, "catchup") {
        true => link.objection.is_some(),
        false => link.phase == Phase::Connected,
    };
    if role.is_replica() && !is_source {
        return Err(Refusal::text("NOMASTERLINK Can't SYNC while not connected with my master"));
    }
    cx.reply.status(GREETING);
    take_over(cx, replication, said);
    Ok(())
}

/// The sender answers it.
fn psync_of_redis(
    cx: &mut Context<'_>,
    replication: &Arc<Replication>,
    mut said: Introduction,
) -> Outcome {
    let next = cx.args.integer(2)?;
    let services = cx.services;
    let order = replication.role.order();
    let obstacle = if cx.args.len() > 3 {
        Some("FAILOVER cannot hand over to this server; send it REPLICAOF NO ONE")
    } else if services.router.is_some() {
        Some("Redis and Valkey cannot follow a server in cluster mode")
    } else if order.failover.is_some() {
        Some("Can't SYNC while failing over")
    } else if order.is_starting {
        Some("this server waits for its replicas after a start")
    } else if order.primary.is_some() {
        Some("Redis and Valkey can follow only a primary, and this server is a replica")
    } else {
        None
    };
    if let Some(why) = obstacle {
        // After any other code, the replica would forget its position, and try SYNC.
        return Err(Refusal::Text(format!("NOMASTERLINK {why}").into()));
    }
    let offset = u64::try_from(next).ok().and_then(|next| next.checked_sub(1));
    let asked = Id::parse(cx.args.at(1)).zip(offset);
    said.redis.asked = asked.map(|(stream, offset)| RedisPosition { stream, offset });
    take_over(cx, replication, said);
    Ok(())
}

/// SYNC, after `REPLCONF rdb-only 1`.
pub(super) fn sync(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Outcome {
    // `redis-cli --cluster backup` sends no REPLCONF, and a replica always does.
    if cx.services.router.is_some() && !replication.introductions.has(cx.session) {
        lock(&replication.introductions.of(cx.session)).wants_file = true;
    }
    let said = introduction(cx, replication);
    if !said.wants_file {
        return Err(ONLY_PSYNC);
    }
    let knows_tenants = said.takes_tenants || said.omits_tenants;
    if said.wanted_slots.is_some() && !knows_tenants && cx.services.tenants.count() > 0 {
        return Err(Refusal::text(
            "ERR a backup would lack the tenants; use a newer tool, or --without-tenants",
        ));
    }
    take_over(cx, replication, said);
    Ok(())
}

fn take_over(cx: &mut Context<'_>, replication: &Arc<Replication>, said: Introduction) {
    let services = ReplicationServices::new(cx.services, replication);
    cx.session.hand_over(Box::new(move |arrival| {
        Box::pin(async move { links::take_over(&services, arrival, said) })
    }));
}

fn introduction(cx: &mut Context<'_>, replication: &Arc<Replication>) -> Introduction {
    lock(&replication.introductions.of(cx.session)).clone()
}
