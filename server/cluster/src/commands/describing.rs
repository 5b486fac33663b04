//! Who the servers are, and which slots they have.

use std::fmt::Write;

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Reply;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_slots::wire::{Server, Shard};
use ferrokit_slots::{SLOTS, View};

use super::{Mode, error, named, view};
use crate::parameters::EndpointType;
use crate::state::Clustering;
use crate::state::endpoints::Endpoints;

const VARYING: &[&str] = &["nondeterministic_output"];
const FOR_EACH_NODE: &str = "O(N) where N is the total number of Cluster nodes";

/// The fields of CLUSTER INFO that Redis has too. Others depend on the keys and messages of all tenants.
const SHOWN_TO_TENANTS: &[&str] = &[
    "cluster_state",
    "cluster_slots_assigned",
    "cluster_slots_ok",
    "cluster_slots_pfail",
    "cluster_slots_fail",
    "cluster_known_nodes",
    "cluster_size",
    "cluster_current_epoch",
    "cluster_my_epoch",
];

pub(super) fn declare(group: &mut Group<'_>, mode: &Mode) {
    group
        .immediate_with("cluster|count-failure-reports", Exactly(3), mode, count_failure_reports)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Answers 1 if the Raft group takes a server for failed, and otherwise 0.")
        .arguments("node-id:string")
        .complexity("O(1)");
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|info", Exactly(2), mode, info)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Shows how the cluster is doing.")
        .complexity("O(1)");
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|myid", Exactly(2), mode, my_id)
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Tells the ID of this node.")
        .complexity("O(1)");
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|myshardid", Exactly(2), mode, my_shard_id)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Tells the ID of this node's shard.")
        .complexity("O(1)")
        .since("7.2.0");
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|nodes", Exactly(2), mode, nodes)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Lists the nodes and the slots each serves.")
        .complexity(FOR_EACH_NODE);
    group
        .immediate_with("cluster|replicas", Exactly(3), mode, replicas)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Lists the replicas of a primary.")
        .arguments("node-id:string")
        .complexity(FOR_EACH_NODE)
        .since("5.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|shards", Exactly(2), mode, shards)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Lists the shards with their slots and nodes.")
        .complexity("O(N) where N is the total number of cluster nodes")
        .since("7.0.0");
    group
        .immediate_with("cluster|slaves", Exactly(3), mode, replicas)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("The former name of CLUSTER REPLICAS.")
        .arguments("node-id:string")
        .complexity(FOR_EACH_NODE)
        .replaced("5.0.0", "`CLUSTER REPLICAS`");
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|slots", Exactly(2), mode, slots)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(VARYING)
        .summary("Lists ranges of slots with the nodes that serve them.")
        .complexity(FOR_EACH_NODE)
        .changed("4.0.0", "Nodes are shown with their IDs.")
        .changed("7.0.0", "Nodes are shown with further addresses.")
        .replaced("7.0.0", "`CLUSTER SHARDS`");
}

fn count_failure_reports(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    cx.reply.integer(named(&*view(mode)?, cx.args.at(2))?.is_failed.into());
    Ok(())
}

fn my_id(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    cx.reply.bulk(mode.cluster()?.agent()?.name().as_bytes());
    Ok(())
}

fn my_shard_id(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let shard = view.shard().map_or(0, |shard| shard.id);
    cx.reply.bulk(format!("{}{shard:016x}", view.cluster).as_bytes());
    Ok(())
}

fn info(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let mut text = String::new();
    for (name, value) in mode.cluster()?.status(cx.services) {
        if cx.services.tenancy.is_none() || SHOWN_TO_TENANTS.contains(&name) {
            _ = write!(text, "{name}:{value}\r\n");
        }
    }
    cx.reply.verbatim(&text);
    Ok(())
}

fn nodes(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let lines: String = view.map.servers.values().map(|it| line(cx, &view, it) + "\n").collect();
    cx.reply.verbatim(&lines);
    Ok(())
}

fn replicas(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let shard = view.map.shard_led_by(named(&view, cx.args.at(2))?.node);
    let shard = shard.ok_or_else(|| error("The specified node is not a master"))?;
    let lines: Vec<String> = view.map.replicas_of(shard).map(|it| line(cx, &view, it)).collect();
    cx.reply.bulks(lines.iter());
    Ok(())
}

/// A line of CLUSTER NODES. Servers send each other no pings, so their times are 0 and now.
fn line(cx: &Context<'_>, view: &View, server: &Server) -> String {
    let endpoints = Endpoints::new(&cx.services.settings, view, &cx.session.client);
    let profile = server.profile();
    let led = view.map.shard_led_by(server.node);
    let flags = [
        (server.node == view.node, "myself"),
        (true, if led.is_some() { "master" } else { "slave" }),
        (server.is_failed, "fail"),
        (profile.never_succeeds, "nofailover"),
    ];
    let flags: Vec<&str> =
        flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag).collect();
    let primary = view.map.primary_of(server.shard).filter(|_| led.is_none());

    let address = format!("{}:{}", endpoints.ip(server), endpoints.port(server));
    let mut line = format!("{} {address}@{}", server.name, profile.peer_port);
    if !profile.hostname.is_empty() {
        _ = write!(line, ",{}", profile.hostname);
    }
    let heard = if server.is_failed { 0 } else { cx.services.host.env.clock.now().0 };
    let term = view.map.shard_of(server.node).map_or(0, |shard| shard.term);
    let link = if server.is_failed { "disconnected" } else { "connected" };
    let primary_name = primary.map_or("-", |it| &it.name);
    _ = write!(line, " {} {primary_name} 0 {heard} {term} {link}", flags.join(","));
    if let Some(shard) = led.filter(|shard| !shard.slot_bounds.is_empty()) {
        _ = write!(line, " {}", shard.slots());
    }
    line
}

fn slots(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let endpoints = Endpoints::new(&cx.services.settings, &view, &cx.session.client);
    let mut ranges: Vec<(&[u32; 2], &Shard)> = Vec::with_capacity(SLOTS.min(view.map.shards.len()));
    for shard in view.map.shards.values() {
        ranges.extend(shard.slot_bounds.as_chunks().0.iter().map(|range| (range, shard)));
    }
    ranges.sort_unstable_by_key(|(range, _)| *range);
    cx.reply.array(ranges.len());
    for (range, shard) in ranges {
        let replicas = view.map.replicas_of(shard).filter(|it| health(shard, it) == "online");
        let servers: Vec<&Server> =
            view.map.primary_of(shard.id).into_iter().chain(replicas).collect();
        cx.reply.array(2 + servers.len());
        range.iter().for_each(|slot| cx.reply.integer((*slot).into()));
        servers.iter().for_each(|server| write_endpoint(cx.reply, endpoints, server));
    }
    Ok(())
}

fn write_endpoint(reply: &mut Reply, endpoints: Endpoints<'_>, server: &Server) {
    reply.array(4);
    reply.bulk_or_null(endpoints.host(server).as_deref().map(str::as_bytes));
    reply.integer(endpoints.port(server).into());
    reply.bulk(server.name.as_bytes());
    let mut further = vec![
        ("ip", endpoints.ip(server), EndpointType::Ip),
        ("hostname", server.profile().hostname.clone(), EndpointType::Hostname),
    ];
    further.retain(|(_, address, kind)| !address.is_empty() && *kind != endpoints.preferred);
    reply.map(further.len());
    for (name, address, _) in further {
        reply.field(name).bulk(address.as_bytes());
    }
}

fn health(shard: &Shard, server: &Server) -> &'static str {
    if server.is_failed {
        "fail"
    } else if server.node == shard.primary || shard.candidates.contains(&server.node) {
        "online"
    } else {
        "loading"
    }
}

fn shards(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    cx.reply.array(view.map.shards.len());
    for shard in view.map.shards.values() {
        let servers = view.map.primary_of(shard.id).into_iter().chain(view.map.replicas_of(shard));
        let servers: Vec<&Server> = servers.collect();
        cx.reply.map(2);
        cx.reply.field("slots").array(shard.slot_bounds.len());
        shard.slot_bounds.iter().for_each(|slot| cx.reply.integer((*slot).into()));
        cx.reply.field("nodes").array(servers.len());
        servers.iter().for_each(|server| write_member(cx, mode, &view, shard, server));
    }
    Ok(())
}

enum Field {
    Text(String),
    Number(u64),
}

fn write_member(cx: &mut Context<'_>, mode: &Mode, view: &View, shard: &Shard, server: &Server) {
    let endpoints = Endpoints::new(&cx.services.settings, view, &cx.session.client);
    let profile = server.profile();
    let text = |text: &str| (!text.is_empty()).then(|| Field::Text(text.to_owned()));
    let port = |port: u32| (port != 0).then_some(Field::Number(port.into()));
    let role = if server.node == shard.primary { "master" } else { "replica" };
    let fields = [
        ("id", text(&server.name)),
        ("port", port(profile.port)),
        ("tls-port", port(profile.tls_port)),
        ("ip", text(&endpoints.ip(server))),
        ("endpoint", Some(Field::Text(endpoints.host(server).unwrap_or_default()))),
        ("hostname", text(&profile.hostname)),
        ("nodename", text(&profile.nickname)),
        ("availability-zone", text(&profile.zone)),
        ("role", text(role)),
        ("replication-offset", Some(Field::Number(known_offset(cx, mode, view, server)))),
        ("health", text(health(shard, server))),
    ];
    cx.reply.map(fields.iter().filter(|(_, field)| field.is_some()).count());
    for (name, field) in fields {
        let Some(field) = field else { continue };
        cx.reply.bulk(name.as_bytes());
        match field {
            Field::Text(text) => cx.reply.bulk(text.as_bytes()),
            Field::Number(number) => cx.reply.integer(number.cast_signed()),
        }
    }
}

/// A server knows its own offset and those of its replicas. Any other is 0.
fn known_offset(cx: &Context<'_>, mode: &Mode, view: &View, server: &Server) -> u64 {
    // It would tell a tenant how much the others write.
    if cx.services.tenancy.is_some() {
        return 0;
    }
    let Ok(Clustering { replication, .. }) = mode.cluster() else { return 0 };
    if server.node != view.node {
        let replicas = replication.replicas.all();
        let replica =
            replicas.iter().find(|it| replication.replicas.node_of(it) == Some(server.node));
        return replica.and_then(|replica| replica.ack()).map_or(0, |ack| ack.offset);
    }
    match replication.role.is_replica() {
        true => replication.role.link().offset,
        false => replication.stream.offset(cx.services.store()),
    }
}
