//! REPLCONF, PSYNC and SYNC: how a connection asks for this server's data.

use ferrokit_module::Outcome;
use ferrokit_protocol::shown;
use ferrokit_redis::Refusal;
use ferrokit_slots::SlotSet;

use crate::commands::context::Context;
use crate::commands::routing::refuse_in_cluster;
use crate::configuration::settings::primary::parse_host;
use crate::configuration::settings::regions::parse_address;
use crate::replication::NEEDS_UPGRADE;
use crate::replication::message::{CAPABILITY, GREETING, TENANTS_CAPABILITY};
use crate::replication::records::{Id, RedisPosition};
use crate::replication::replicas::{Introduction, Seat};
use crate::replication::role::Phase;
use crate::replication::stream::{changes_of, checkpoint_kind};

const ONLY_PSYNC: Refusal =
    Refusal::text("ERR a replica must send PSYNC; SYNC serves only 'redis-cli --rdb'");

fn introduction<'c>(cx: &'c mut Context<'_>) -> &'c mut Introduction {
    &mut cx.session.replicating.get_or_insert_default().introduction
}

/// `REPLCONF [option value ...]`.
pub(super) fn replconf(cx: &mut Context<'_>) -> Outcome {
    let args = cx.args;
    if args.len().is_multiple_of(2) {
        return Err(Refusal::SYNTAX);
    }
    if args.len() == 3 && args.is(1, "region-address") {
        return exchange_region_addresses(cx);
    }
    let is_in_cluster = cx.services.cluster.is_some();
    let own_kind = checkpoint_kind(&cx.services.settings);
    let said = introduction(cx);
    for index in (1..args.len()).step_by(2) {
        let value = args.at(index + 1);
        match args.at(index).to_ascii_lowercase().as_slice() {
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
                let option = shown(args.at(index));
                return Err(Refusal::Text(
                    format!("ERR Unrecognized REPLCONF option: {option}").into(),
                ));
            }
        }
    }
    cx.reply.ok();
    Ok(())
}

/// Each side tells where other regions reach it, so that these find the primary after a failover.
fn exchange_region_addresses(cx: &mut Context<'_>) -> Outcome {
    introduction(cx).region_address = Some(parse_address(cx.args.at(2)).ok_or(Refusal::SYNTAX)?);
    let regions = &cx.services.regions;
    regions.note_own_end(&cx.session.client.local);
    cx.reply.status(&regions.own_address(&cx.services.settings));
    Ok(())
}

/// `PSYNC id offset [FAILOVER | CATCHUP]`. A ferrokit replica names its position later, in a message.
pub(super) fn psync(cx: &mut Context<'_>) -> Outcome {
    let said = introduction(cx);
    if said.wants_file {
        return Err(Refusal::text("ERR after REPLCONF rdb-only, send SYNC"));
    }
    if !said.is_ferrokit {
        return psync_of_redis(cx);
    }
    let seat = said.seat.clone();
    if !said.takes_tenants && cx.services.tenants.is_used() {
        return Err(Refusal::Text(format!("NOMASTERLINK {NEEDS_UPGRADE}").into()));
    }
    if seat.is_some_and(|seat| !cx.services.replication.replicas.expects(&seat)) {
        return Err(Refusal::text("NOMASTERLINK This server is not the primary of that shard"));
    }
    cx.services.store().check_replicable()?;
    changes_of(cx.services.store())?;
    let role = &cx.services.replication.role;
    if cx.args.is(3, "failover") {
        refuse_in_cluster(cx.services, "PSYNC FAILOVER")?;
        if !role.is_replica() {
            return Err(Refusal::text("ERR PSYNC FAILOVER can't be sent to a master."));
        }
        let followed = role.link().stream.filter(|_| role.link().phase != Phase::Sync);
        if Id::parse(cx.args.at(1)).is_none_or(|id| followed != Some(id)) {
            return Err(Refusal::text("ERR PSYNC FAILOVER replid must match my replid."));
        }
        tracing::info!("the primary has asked this server to take over");
        role.follow(None, false);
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
    take_over(cx);
    Ok(())
}

/// The sender answers it.
fn psync_of_redis(cx: &mut Context<'_>) -> Outcome {
    let next = cx.args.integer(2)?;
    let services = cx.services;
    let order = services.replication.role.order();
    let obstacle = if cx.args.len() > 3 {
        Some("FAILOVER cannot hand over to this server; send it REPLICAOF NO ONE")
    } else if services.cluster.is_some() {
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
    introduction(cx).redis.asked = asked.map(|(stream, offset)| RedisPosition { stream, offset });
    take_over(cx);
    Ok(())
}

/// SYNC, after `REPLCONF rdb-only 1`.
pub(super) fn sync(cx: &mut Context<'_>) -> Outcome {
    // `redis-cli --cluster backup` sends no REPLCONF, and a replica always does.
    if cx.services.cluster.is_some() && cx.session.replicating.is_none() {
        introduction(cx).wants_file = true;
    }
    if !introduction(cx).wants_file {
        return Err(ONLY_PSYNC);
    }
    let said = introduction(cx);
    let knows_tenants = said.takes_tenants || said.omits_tenants;
    if said.wanted_slots.is_some() && !knows_tenants && cx.services.tenants.count() > 0 {
        return Err(Refusal::text(
            "ERR a backup would lack the tenants; use a newer tool, or --without-tenants",
        ));
    }
    take_over(cx);
    Ok(())
}

fn take_over(cx: &mut Context<'_>) {
    cx.session.replicating.get_or_insert_default().is_taken_over = true;
    cx.session.is_closing = true;
}
