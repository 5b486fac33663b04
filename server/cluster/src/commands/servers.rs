//! Meeting, replicating, failing over and leaving.

use std::time::Duration;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::{parse_integer, shown};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::builtin::connection::log_in_as;
use ferrokit_server_core::commands::builtin::help;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::configuration::settings::primary::{Primary, parse_host};
use ferrokit_server_replication::state::hooks::RegionHooks;
use ferrokit_server_replication::state::role::{Renewal, Role};
use ferrokit_slots::wire::request::Order;
use ferrokit_slots::wire::{Shard, Source};
use ferrokit_slots::{SlotSet, View, join_address};
use subtle::ConstantTimeEq;

use super::{DECIDED, Mode, act, decide, error, named, view, with_agent};
use crate::parameters::{ClusterSettings, PEER_PORT_OFFSET};
use crate::state::slot_keys;

/// How long a command waits for this server to act on a decision, or to learn of a new server.
const SETTLING_TIME: Duration = Duration::from_secs(5);
const LAG_TIME: Duration = Duration::from_millis(200);

pub(super) fn declare(group: &mut Group<'_>, mode: &Mode) {
    group
        .immediate_with("cluster|bumpepoch", Exactly(2), mode, bump_epoch)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Tells the epoch of this shard. The Raft group keeps it unique.")
        .complexity("O(1)");
    group
        .command_with("cluster|failover", AtLeast(2), mode, failover)
        .flags(DECIDED)
        .summary("Makes this replica the primary of its shard.")
        .arguments("[options(force=FORCE|takeover=TAKEOVER)]")
        .complexity("O(1)");
    group
        .command_with("cluster|forget", Exactly(3), mode, forget)
        .flags(DECIDED)
        .summary("Removes a server from the whole cluster.")
        .arguments("node-id:string")
        .complexity("O(1)");
    group
        .immediate_with("cluster|forwarded", AtLeast(2), mode, forwarded)
        .flags(Flags::NO_AUTH | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::ALLOW_BUSY)
        .secrets(|_, index| index > 1)
        .summary("Says that another server forwards the requests of a user on this connection.")
        .arguments("[login{username:string cluster-secret:string}]")
        .complexity("O(1)")
        .since("7.4.0");
    group
        .command_with("cluster|meet", AtLeast(4), mode, meet)
        .flags(DECIDED)
        .summary("Makes one cluster with another server. One of the two must be alone.")
        .arguments("ip:string port:integer [cluster-bus-port:integer@4.0.0]")
        .complexity("O(1)");
    group
        .command_with("cluster|recover", Exactly(2), mode, recover)
        .flags(DECIDED)
        .summary("Goes on without the servers that do not answer, after the loss of a majority.")
        .complexity("O(N) where N is the total number of Cluster nodes")
        .since("7.4.0");
    group
        .command_with("cluster|replicate", AtLeast(3), mode, replicate)
        .flags(DECIDED)
        .summary("Makes this server a replica of a primary, or this replica an empty primary.")
        .arguments("args(node-id:string|no-one{no=NO one=ONE})")
        .complexity("O(1)");
    group
        .command_with("cluster|reset", AtLeast(2), mode, reset)
        .flags(DECIDED)
        .summary("Makes a node forget its cluster.")
        .arguments("[reset-type(hard=HARD|soft=SOFT)]")
        .complexity("O(1)");
    group
        .immediate_with("cluster|saveconfig", Exactly(2), mode, save_config)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .summary("Has nothing to do, since each change is stored when it is decided.")
        .complexity("O(1)");
    group
        .immediate_with("cluster|set-config-epoch", Exactly(3), mode, set_config_epoch)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .summary("Checks that this server is alone. The Raft group makes the epochs.")
        .arguments("config-epoch:integer")
        .complexity("O(1)");
}

fn bump_epoch(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    cx.reply.status(&format!("STILL {}", view(mode)?.shard().map_or(0, |shard| shard.term)));
    Ok(())
}

fn save_config(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    view(mode)?;
    cx.reply.ok();
    Ok(())
}

fn set_config_epoch(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let epoch = cx.args.integer(2)?;
    if epoch < 0 {
        return Err(error(format_args!("Invalid config epoch specified: {epoch}")));
    }
    if view.map.servers.len() > 1 {
        return Err(error(
            "The user can assign a config epoch only when the node does not know any other node.",
        ));
    }
    cx.reply.ok();
    Ok(())
}

/// The secret stands in for the user's password, which the other server has checked.
fn forwarded(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    match cx.args.len() {
        2 => {}
        4 => {
            let secrets = cx.services.settings.cluster().secret.get();
            let is_peer = secrets.0.iter().any(|it| it.as_bytes().ct_eq(cx.args.at(3)).into());
            let user = cx.services.access.users.get(cx.args.at(2));
            let user = user.filter(|it| is_peer && it.permissions().is_enabled());
            log_in_as(cx, cx.args.at(2), user)?;
        }
        _ => return Err(Refusal::SYNTAX),
    }
    cx.session.routing.is_forwarded = true;
    cx.reply.ok();
    Ok(())
}

/// Whether this primary has keys that no other shard has.
async fn has_own_keys(cx: &Context<'_>, mode: &Mode, view: &View) -> Result<bool> {
    let is_primary = view.map.shard_led_by(view.node).is_some();
    let elsewhere = &view.foreign - &mode.cluster()?.agent()?.kept().slots();
    Ok(is_primary && slot_keys::has_keys(cx.services.store(), &SlotSet::all() - &elsewhere).await?)
}

async fn meet(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    let args = cx.args;
    if args.len() > 5 {
        return Err(help::wrong_subcommand(cx, "CLUSTER"));
    }
    let port_at = |index: usize, kind: &str| {
        let port = parse_integer(args.at(index));
        port.ok_or_else(|| {
            error(format_args!("Invalid {kind} port specified: {}", shown(args.at(index))))
        })
    };
    let port = port_at(3, "base")?;
    let peer_port = if args.len() == 5 {
        port_at(4, "bus")?
    } else {
        port.saturating_add(PEER_PORT_OFFSET.into())
    };
    let address =
        parse_host(args.at(2)).zip(u16::try_from(port).and(u16::try_from(peer_port)).ok());
    let invalid =
        || error(format_args!("Invalid node address specified: {}:{port}", shown(args.at(2))));
    let (host, peer_port) = address.ok_or_else(invalid)?;
    act(cx, mode, async |agent| agent.meet(&join_address(&host, peer_port.into())).await).await
}

async fn replicate(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    match cx.args.len() {
        3 => attach(cx, mode).await,
        4 if cx.args.is(2, "no") && cx.args.is(3, "one") => detach(cx, mode).await,
        _ => Err(help::wrong_subcommand(cx, "CLUSTER")),
    }
}

async fn attach(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let name = cx.args.at(2);
    with_agent(cx, mode, async |agent| {
        Ok(agent.await_view(LAG_TIME, |it| it.map.named(name).is_some()).await)
    })
    .await?;
    let view = view(mode)?;
    let primary = named(&view, name)?.node;
    if primary != view.node && has_own_keys(cx, mode, &view).await? {
        return Err(error("To set a master the node must be empty and without assigned slots."));
    }
    decide(cx, mode, Order::Replicate(primary)).await
}

async fn detach(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    check_not_loading(cx)?;
    act(cx, mode, async |agent| Box::pin(agent.detach()).await).await
}

/// A replica cannot become a primary in the middle of a full sync.
fn check_not_loading(cx: &Context<'_>) -> Outcome {
    if cx.services.role.is_loading() {
        return Err(error("This replica has only a part of a full sync"));
    }
    Ok(())
}

async fn failover(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    let is_forced = cx.args.is(2, "force") || cx.args.is(2, "takeover");
    if cx.args.len() != 2 + usize::from(is_forced) {
        return Err(Refusal::SYNTAX);
    }
    if is_forced {
        check_not_loading(cx)?;
    }
    let has_slots = view(mode)?.shard().is_some_and(|shard| !shard.slot_bounds.is_empty());
    if cx.args.is(2, "force") && has_slots && !mode.cluster()?.agent()?.has_copy().await {
        return Err(error(
            "This server has no copy of its shard. CLUSTER FAILOVER TAKEOVER drops the shard's keys",
        ));
    }
    act(cx, mode, async |agent| agent.ask_to_succeed(is_forced).await).await
}

async fn forget(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let name = cx.args.at(2);
    if view.map.named(name).is_some_and(|server| server.node == view.node) {
        return Err(error("I tried hard but I can't forget myself..."));
    }
    act(cx, mode, async |agent| agent.forget(&shown(name)).await).await
}

async fn recover(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let lost = with_agent(cx, mode, async |agent| agent.recover().await).await?;
    cx.reply.bulks(lost.iter());
    Ok(())
}

async fn reset(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let is_hard = cx.args.is(2, "hard");
    if cx.args.len() != 2 + usize::from(is_hard || cx.args.is(2, "soft")) {
        return Err(Refusal::SYNTAX);
    }
    if has_own_keys(cx, mode, &view).await? {
        return Err(error("CLUSTER RESET can't be called with master nodes containing keys"));
    }
    let is_contested = |shard: &Shard| {
        let has_replicas = view.map.replicas_of(shard).next().is_some();
        has_replicas
            && !shard.slot_bounds.is_empty()
            && (!view.is_serving || !shard.diverged.is_empty())
    };
    if view.map.shard_led_by(view.node).is_some_and(is_contested) {
        return Err(error(
            "That would end a shard whose replicas may have keys: let one take over, or forget them first",
        ));
    }
    // Without a majority, no failover could save the copy.
    let is_down = mode.cluster()?.gate.is_down(cx.services.monotonic());
    if !is_down
        && view.map.may_have_last_copy(view.node)
        && slot_keys::has_keys(cx.services.store(), SlotSet::all()).await?
    {
        return Err(error(
            "This replica may have the last copy of its shard: start its primary, or send it CLUSTER FAILOVER FORCE",
        ));
    }
    with_agent(cx, mode, async |agent| {
        agent.reset(is_hard).await?;
        Ok(agent.await_view(SETTLING_TIME, |view| view.is_serving).await)
    })
    .await?;
    // The keys of a replica, or those that were still to be purged.
    match mode.cluster()?.regions.is_leading() {
        true => mode.cluster()?.regions.renew(Renewal::Reset).await?,
        false => cx.db.flush_all().await?,
    }
    cx.reply.ok();
    Ok(())
}

/// REPLICAOF in a cluster: this primary copies a shard of Redis, or stops that.
pub(crate) async fn follow_source(
    cx: &mut Context<'_>,
    mode: &Mode,
    source: Option<Primary>,
) -> Outcome {
    let view = view(mode)?;
    let not_allowed =
        |why: &str| Err(error(format_args!("REPLICAOF not allowed in cluster mode{why}")));
    let shard = view.map.shard_led_by(view.node).filter(|_| !cx.origin.is_in_transaction());
    let Some(shard) = shard.filter(|shard| source.is_some() || shard.source.is_some()) else {
        return not_allowed(".");
    };
    if source.is_some() && mode.cluster()?.regions.is_leading() {
        return not_allowed(": a region cannot copy another cluster");
    }
    let wanted = source.clone();
    let source = source.map(|it| Source { host: it.host, port: it.port.into() });
    match &source {
        Some(Source { host, port }) => {
            let mut profiles = view.map.servers.values().map(|it| it.profile());
            let is_member = profiles.any(|it| it.host == *host && it.port == *port);
            if is_member
                || shard.slot_bounds.is_empty()
                || shard.source.is_none() && has_own_keys(cx, mode, &view).await?
            {
                return not_allowed(
                    ", unless an empty primary with slots copies a shard of another cluster",
                );
            }
        }
        None if slot_keys::has_keys(cx.services.store(), view.foreign.clone()).await? => {
            return not_allowed(
                ": the copy has keys of other shards. Give this one the slots of its source",
            );
        }
        None => {}
    }
    let role = &mode.cluster()?.replication.role;
    let follows = source.is_some();
    let has_followed = shard.source.is_some();
    let is_repeated = shard.source == source;
    let is_settled = |view: &View| {
        view.is_serving && role.is_replica() == follows && role.order().primary == wanted
    };
    with_agent(cx, mode, async |agent| {
        agent.order(Order::Follow(source.unwrap_or_default())).await?;
        Ok(agent.await_view(SETTLING_TIME, is_settled).await)
    })
    .await?;
    if has_followed && let Some(wanted) = &wanted {
        confirm_source(role, wanted, is_repeated);
    }
    cx.reply.ok();
    Ok(())
}

/// Lets the source replace the keys that the shard has copied so far.
fn confirm_source(role: &Role, source: &Primary, is_repeated: bool) {
    let current = role.order();
    if current.primary.as_ref() != Some(source) || is_repeated && role.link().error.is_none() {
        return;
    }
    let mut next = current.clone();
    next.is_confirmed = true;
    next.confirmed_run = None;
    next.is_repeated = is_repeated;
    role.replace(&current, next);
}
