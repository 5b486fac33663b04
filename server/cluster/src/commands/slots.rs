//! The keys of slots, their owners and their moves.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::work::{self, Holding};
use ferrokit_module::{Categories, Flags, Outcome, pace};
use ferrokit_protocol::shown;
use ferrokit_redis::{ClientId, Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::slot_at;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_replication::commands::trim_slots::remove_keys;
use ferrokit_slots::wire::request::Order;
use ferrokit_slots::wire::{Move, Plan, Shard, Slots};
use ferrokit_slots::{MapError, Slot, SlotSet, View, slot_of};
use futures_util::future::join_all;

use super::{DECIDED, Mode, act, decide, error, named, view, with_agent};
use crate::state::slot_keys::{Key, Listing, has_keys, has_own_keys};

/// SETSLOT gives a move up that has begun so many times.
const ATTEMPTS_MAX: u64 = 5;
/// How long it waits for a map that the sender has already seen elsewhere.
const LAG_TIME: Duration = Duration::from_secs(1);
/// The release of a slot is an order too, and may take as long.
const RELEASE_TIME: Duration = Duration::from_secs(10);
const RANGES: &str = "range{start-slot:integer end-slot:integer}...";
const FOR_EACH_SLOT: &str = "O(N) where N is the total number of hash slot arguments";

pub(super) fn declare(group: &mut Group<'_>, mode: &Mode) {
    declare_keys(group, mode);
    declare_owners(group, mode);
    declare_moves(group, mode);
}

fn declare_keys(group: &mut Group<'_>, mode: &Mode) {
    const SWEEP: &str =
        "O(N) for the N keys of the server at first, and then for those of the slot";
    group
        .scoped(Scope::Tenant)
        .command_with("cluster|countkeysinslot", Exactly(3), mode, count_keys)
        .flags(Flags::STALE)
        .summary("Counts the keys that this server has in a slot.")
        .arguments("slot:integer")
        .complexity(SWEEP);
    group
        .scoped(Scope::Tenant)
        .command_with("cluster|getkeysinslot", Exactly(4), mode, get_keys)
        .flags(Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Lists keys that this server has in a slot.")
        .arguments("slot:integer count:integer")
        .complexity(SWEEP);
    group
        .scoped(Scope::Tenant)
        .immediate_with("cluster|keyslot", Exactly(3), mode, key_slot)
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Computes the hash slot a key belongs to.")
        .arguments("key:string")
        .complexity("O(N) where N is the number of bytes in the key");
}

fn declare_owners(group: &mut Group<'_>, mode: &Mode) {
    group
        .command_with("cluster|addslots", AtLeast(3), mode, async |cx, mode| {
            add(cx, mode, &listed_slots(cx, mode)?).await
        })
        .flags(DECIDED)
        .summary("Gives this primary slots that have no owner.")
        .arguments("slot:integer...")
        .complexity(FOR_EACH_SLOT);
    group
        .command_with("cluster|addslotsrange", AtLeast(4), mode, async |cx, mode| {
            add(cx, mode, &all_ranges(cx, mode)?).await
        })
        .flags(DECIDED)
        .summary("Gives this primary ranges of slots that have no owner.")
        .arguments(RANGES)
        .complexity(FOR_EACH_SLOT)
        .since("7.0.0");
    group
        .command_with("cluster|delslots", AtLeast(3), mode, async |cx, mode| {
            delete(cx, mode, &listed_slots(cx, mode)?).await
        })
        .flags(DECIDED)
        .summary("Takes slots from their owners, in the whole cluster. The keys stay.")
        .arguments("slot:integer...")
        .complexity(FOR_EACH_SLOT);
    group
        .command_with("cluster|delslotsrange", AtLeast(4), mode, async |cx, mode| {
            delete(cx, mode, &all_ranges(cx, mode)?).await
        })
        .flags(DECIDED)
        .summary("Takes ranges of slots from their owners, in the whole cluster. The keys stay.")
        .arguments(RANGES)
        .complexity(FOR_EACH_SLOT)
        .since("7.0.0");
    group
        .command_with("cluster|purgeslots", AtLeast(4), mode, purge)
        .flags(DECIDED)
        .summary("Deletes this shard's keys in ranges of slots that other shards own.")
        .arguments(RANGES)
        .complexity("O(N) for the N keys of the server")
        .since("7.4.0");
    group
        .command_with("cluster|flushslots", Exactly(2), mode, flush)
        .flags(DECIDED)
        .summary("Takes all slots from this primary, which must have no keys.")
        .complexity("O(1)");
}

fn declare_moves(group: &mut Group<'_>, mode: &Mode) {
    group
        .command_with("cluster|cancelslotmigrations", Exactly(2), mode, async |cx, mode| {
            decide(cx, mode, Order::CancelMoves(0)).await
        })
        .flags(DECIDED)
        .summary("Drops all moves that are not done, and ends a rebalancing.")
        .complexity("O(1)")
        .since("9.0.0");
    group
        .command_with("cluster|flushslot", AtLeast(3), mode, flush_slot)
        .flags(Flags::WRITE | Flags::ADMIN)
        .categories(Categories::KEYSPACE)
        .summary("Removes the keys that this shard has in a slot.")
        .arguments("slot:integer [flush-type(async=ASYNC|sync=SYNC)]")
        .complexity("O(N) where N is the number of keys in the shard")
        .since("9.0.0");
    group
        .command_with("cluster|getslotmigrations", Exactly(2), mode, list_moves)
        .flags(Flags::ADMIN | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Lists the moves that are not done, and how far they are.")
        .complexity("O(N) where N is the number of moves")
        .since("9.0.0");
    group.command_with("cluster|migrateslots", AtLeast(7), mode, migrate)
        .flags(DECIDED)
        .summary("Begins to move slots to other primaries.")
        .arguments("move{slotsrange=SLOTSRANGE range{start-slot:integer end-slot:integer}... node-id:string=NODE}...")
        .complexity(FOR_EACH_SLOT)
        .since("9.0.0");
    group
        .command_with("cluster|rebalance", AtLeast(2), mode, rebalance)
        .flags(DECIDED)
        .summary("Begins to spread slots and replicas evenly over the servers and their zones.")
        .arguments(
            "[replicas:integer=REPLICAS] [shards:integer=SHARDS] [node-id:string=WITHOUT...]",
        )
        .complexity("O(N) where N is the number of slots")
        .since("7.4.0");
    group
        .command_with("cluster|setslot", AtLeast(4), mode, set_slot)
        .flags(DECIDED)
        .summary("Moves one slot with its keys, as the tools of Redis ask for it.")
        .arguments(
            "slot:integer subcommand(importing:string=IMPORTING\"node-id\"|\
             migrating:string=MIGRATING\"node-id\"|node:string=NODE\"node-id\"|stable=STABLE)",
        )
        .complexity("O(N) where N is the size of the keys in the slot");
}

fn insert_once(slots: &mut SlotSet, slot: Slot) -> Outcome {
    if slots.insert(slot) {
        Ok(())
    } else {
        Err(error(format_args!("Slot {slot} specified multiple times")))
    }
}

fn listed_slots(cx: &Context<'_>, mode: &Mode) -> Result<SlotSet> {
    mode.cluster()?;
    let mut slots = SlotSet::default();
    (2..cx.args.len()).try_for_each(|index| insert_once(&mut slots, slot_at(cx, index)?))?;
    Ok(slots)
}

fn all_ranges(cx: &Context<'_>, mode: &Mode) -> Result<SlotSet> {
    mode.cluster()?;
    ranges_at(cx, 2..cx.args.len())
}

fn ranges_at(cx: &Context<'_>, indexes: std::ops::Range<usize>) -> Result<SlotSet> {
    if indexes.is_empty() || !indexes.len().is_multiple_of(2) {
        return Err(Refusal::wrong_arity(cx.entry.name));
    }
    let mut slots = SlotSet::default();
    for index in indexes.step_by(2) {
        let first = slot_at(cx, index)?;
        let last = slot_at(cx, index + 1)?;
        if first > last {
            return Err(error(format_args!(
                "start slot number {first} is greater than end slot number {last}"
            )));
        }
        (first..=last).try_for_each(|slot| insert_once(&mut slots, slot))?;
    }
    Ok(slots)
}

fn key_slot(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    cx.reply.integer(slot_of(cx.args.at(2)).into());
    Ok(())
}

/// Visits the keys of a slot until `visit` returns false. The keys of other shards count as gone.
async fn visit_keys(
    cx: &mut Context<'_>,
    mode: &Mode,
    slot: Slot,
    mut visit: impl FnMut(Key) -> bool,
) -> Outcome {
    if view(mode)?.foreign.contains(slot) {
        return Ok(());
    }
    let store = cx.services.store();
    let slots = SlotSet::from_iter([slot]);
    let mut listing = match cx.services.tenant() {
        // The notes have the keys of the default tenant.
        Some(_) => Listing::by_sweep(slots),
        None => mode.cluster()?.keys.list(store, slots).await?,
    };
    // Not earlier: a stop would discard the notes, and each attempt would begin with their sweep.
    work::begin_step()?;
    while let Some(keys) = listing.next(store).await? {
        for key in keys {
            if cx.db.key_info(&key).await?.is_some() && !visit(key) {
                return Ok(());
            }
        }
        store.pause().await;
    }
    Ok(())
}

async fn count_keys(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    cx.args.integer(2)?;
    let slot = slot_at(cx, 2).map_err(|_| error("Invalid slot"))?;
    let mut count = 0;
    visit_keys(cx, mode, slot, |_| {
        count += 1;
        true
    })
    .await?;
    cx.reply.count(count);
    Ok(())
}

async fn get_keys(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    mode.cluster()?;
    cx.args.integer(2)?;
    let wanted = usize::try_from(cx.args.integer(3)?).ok().zip(slot_at(cx, 2).ok());
    let (count, slot) = wanted.ok_or_else(|| error("Invalid slot or number of keys"))?;
    let mut bytes_left = cx.services.limits.output_hard_bytes;
    let mut keys = Vec::new();
    let mut memory = Holding::default();
    let mut held = Ok(());
    if count > 0 {
        visit_keys(cx, mode, slot, |key| {
            bytes_left = bytes_left.saturating_sub(size_of::<Key>() + key.len());
            held = memory.add(Holding::bytes_of_copy(key.len()));
            keys.push(key);
            keys.len() < count && bytes_left > 0 && held.is_ok()
        })
        .await?;
    }
    held?;
    if bytes_left == 0 {
        cx.reply.overflow();
    }
    pace::sort_by(&mut keys, Key::cmp).await?;
    keys.dedup();
    cx.reply.array(keys.len());
    for key in keys {
        cx.reply.bulk(&key);
        cx.services.store().pause().await;
    }
    Ok(())
}

/// With either option, the keys are gone at the reply, and their pages are freed later.
async fn flush_slot(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let slot = slot_at(cx, 2)?;
    let has_option = cx.args.is(3, "sync") || cx.args.is(3, "async");
    if cx.args.len() != 3 + usize::from(has_option) {
        return Err(Refusal::SYNTAX);
    }
    // The keys of a slot that is moving here are not yet those of this shard.
    if !view.foreign.contains(slot) {
        let slots = SlotSet::from_iter([slot]);
        Box::pin(flush_tenants(cx, &slots)).await?;
        Box::pin(remove_keys(cx.db.at(KeyspaceId::DEFAULT), &slots)).await?;
    }
    cx.reply.ok();
    Ok(())
}

async fn flush_tenants(cx: &mut Context<'_>, slots: &SlotSet) -> Outcome {
    let server = cx.services;
    for tenant in server.tenants_using(&[KeyspaceId::DEFAULT]).await? {
        if !has_own_keys(&server.store().on_partition(tenant.partition)?, slots).await? {
            continue;
        }
        if cx.origin.is_in_transaction() {
            return Err(error(
                "Tenants have keys in the slot, which no transaction or script can remove",
            ));
        }
        let Some((services, _hold)) = server.wake_unless_dropped(&tenant).await? else { continue };
        let db = services.store().db(KeyspaceId::DEFAULT, ClientId::default(), cx.db.tally());
        let removed = remove_keys(db, slots).await;
        services.clients.tracking.flush();
        removed?;
    }
    Ok(())
}

async fn add(cx: &mut Context<'_>, mode: &Mode, slots: &SlotSet) -> Outcome {
    let owned = view(mode)?.shard().map(Shard::slots).unwrap_or_default();
    if let Some(slot) = (slots & &owned).first() {
        return Err(error(format_args!("Slot {slot} is already busy")));
    }
    decide(cx, mode, Order::AddSlots(Slots { slot_bounds: slots.bounds() })).await
}

async fn delete(cx: &mut Context<'_>, mode: &Mode, slots: &SlotSet) -> Outcome {
    if let Some(slot) = (slots - &view(mode)?.map.assigned()).first() {
        return Err(error(format_args!("Slot {slot} is already unassigned")));
    }
    let order = Order::DeleteSlots(Slots { slot_bounds: slots.bounds() });
    act(cx, mode, async |agent| {
        agent.order(order).await?;
        // So that an ADDSLOTS after the answer finds the slots free.
        agent.await_view(RELEASE_TIME, |view| view.map.releases.is_empty()).await;
        Ok(())
    })
    .await
}

async fn purge(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let slots = all_ranges(cx, mode)?;
    act(cx, mode, async |agent| Box::pin(agent.discard(&slots)).await).await
}

async fn flush(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    if has_keys(cx.services.store(), SlotSet::all()).await? {
        return Err(error("DB must be empty to perform CLUSTER FLUSHSLOTS."));
    }
    delete(cx, mode, &view.map.shard_led_by(view.node).map(Shard::slots).unwrap_or_default()).await
}

/// The shard whose primary an argument names.
fn shard_at(cx: &Context<'_>, view: &View, index: usize) -> Result<u64> {
    let name = cx.args.at(index);
    let server = view.map.named(name);
    let server =
        server.ok_or_else(|| error(format_args!("I don't know about node {}", shown(name))))?;
    let shard = view.map.shard_led_by(server.node);
    shard.map(|shard| shard.id).ok_or_else(|| error("Target node is not a master"))
}

fn move_order(slots: &SlotSet, to: u64) -> Order {
    Order::MoveSlots(Move { to, slot_bounds: slots.bounds(), ..Move::default() })
}

/// `CLUSTER MIGRATESLOTS SLOTSRANGE first last ... NODE id ...`.
async fn migrate(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let args = cx.args;
    let mut orders = Vec::new();
    let mut start = 2;
    while start < args.len() {
        let node = (start..args.len() - 1).find(|index| args.is(*index, "node"));
        let node = node.filter(|_| args.is(start, "slotsrange")).ok_or(Refusal::SYNTAX)?;
        orders.push(move_order(&ranges_at(cx, start + 1..node)?, shard_at(cx, &view, node + 1)?));
        start = node + 2;
    }
    for order in orders {
        with_agent(cx, mode, async |agent| agent.order(order).await).await?;
    }
    cx.reply.ok();
    Ok(())
}

async fn list_moves(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let name = |shard| view.map.primary_of(shard).map(|it| it.name.clone()).unwrap_or_default();
    let agent = mode.cluster()?.agent()?;
    let questions: Vec<_> = view.map.moves.iter().map(|it| agent.progress_of(it)).collect();
    let answers = join_all(questions).await;
    cx.reply.array(view.map.moves.len());
    for (it, progress) in view.map.moves.iter().zip(answers) {
        let state = progress.map_or("unknown", |progress| progress.phase().as_str_name());
        let progress = progress.unwrap_or_default();
        let fields = [
            ("name", it.id.to_string()),
            ("slot_ranges", it.slots().to_string()),
            ("source_node", name(it.from)),
            ("target_node", name(it.to)),
            ("attempt", (it.attempt + 1).to_string()),
            ("message", it.failure.clone()),
            ("state", state.to_ascii_lowercase().replace('_', "-")),
            ("keys", progress.keys.to_string()),
            ("estimated_bytes", progress.bytes.to_string()),
            ("sent_bytes", progress.sent_bytes.to_string()),
        ];
        cx.reply.map(fields.len());
        for (name, value) in fields {
            cx.reply.field(name).bulk(value.as_bytes());
        }
    }
    Ok(())
}

/// `CLUSTER REBALANCE [REPLICAS count] [SHARDS count] [WITHOUT id ...]`. The default is the number of replicas
/// that all shards with slots have.
async fn rebalance(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let used = view.map.shards.values().filter(|shard| !shard.slot_bounds.is_empty());
    let counts: BTreeSet<u32> =
        used.map(|shard| view.map.replicas_of(shard).count() as u32).collect();
    let mut replicas = None;
    let mut shards = 0;
    let mut next = 2;
    while next + 1 < cx.args.len() && !cx.args.is(next, "without") {
        let count = |least: u32| {
            let count = u32::try_from(cx.args.integer(next + 1)?).ok().filter(|it| *it >= least);
            count.ok_or_else(|| error("value is out of range, must be positive"))
        };
        if cx.args.is(next, "replicas") {
            replicas = Some(count(0)?);
        } else if cx.args.is(next, "shards") {
            shards = count(1)?;
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 2;
    }
    if replicas.is_none() && counts.len() > 1 {
        return Err(error("The shards have different numbers of replicas: give REPLICAS count"));
    }
    // A leader of an earlier release would ignore the number.
    if shards != 0 && view.map.servers.values().any(|it| it.run_id == 0 && !it.is_failed) {
        return Err(error("Not all servers know SHARDS: finish the upgrade first"));
    }
    let replicas = replicas.or(counts.first().copied()).unwrap_or(0);
    let mut plan = Plan { replicas, shards, leaving: Vec::new() };
    if cx.args.is(next, "without") && next + 1 < cx.args.len() {
        let leaving = cx.args.from(next + 1).map(|name| Ok(named(&view, name)?.node));
        plan.leaving = leaving.collect::<Result<_>>()?;
    } else if next < cx.args.len() {
        return Err(Refusal::SYNTAX);
    }
    decide(cx, mode, Order::Rebalance(plan)).await
}

/// `CLUSTER SETSLOT slot IMPORTING id | MIGRATING id | NODE id | STABLE`. The move takes place at
/// MIGRATING, or at NODE if that names another owner. So no slot stays open in between.
async fn set_slot(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let own = view.map.shard_led_by(view.node);
    let own = own.ok_or_else(|| error("Please use SETSLOT only with masters."))?.id;
    let slot = slot_at(cx, 2)?;
    let slots = SlotSet::from_iter([slot]);
    let owner = |view: &View| view.owner(slot).map(|shard| shard.id);
    let is = |action, len| cx.args.is(3, action) && cx.args.len() == len;
    if is("stable", 4) {
        if let Some(it) = view.map.moves.iter().find(|it| it.slots() == slots) {
            return decide(cx, mode, Order::CancelMoves(it.id)).await;
        }
    } else if is("importing", 5) {
        if owner(&view) == Some(own) {
            return Err(error(format_args!("I'm already the owner of hash slot {slot}")));
        }
        shard_at(cx, &view, 4)?;
    } else if is("migrating", 5) && owner(&view) != Some(own) {
        return Err(error(format_args!("I'm not the owner of hash slot {slot}")));
    } else if is("migrating", 5) || is("node", 5) {
        let to = shard_at(cx, &view, 4)?;
        if owner(&view).is_none() && to == own {
            return add(cx, mode, &slots).await;
        }
        if owner(&view) != Some(to) {
            move_and_wait(cx, mode, slot, to).await?;
        }
    } else {
        return Err(error(
            "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP",
        ));
    }
    cx.reply.ok();
    Ok(())
}

async fn move_and_wait(cx: &mut Context<'_>, mode: &Mode, slot: Slot, to: u64) -> Outcome {
    let move_in = |view: &View| view.map.moves.iter().find(|it| it.slots().contains(slot)).cloned();
    let is_over = |view: &View| {
        let is_down = |shard| view.map.primary_of(shard).is_none_or(|primary| primary.is_failed);
        move_in(view).is_none_or(|it| it.attempt >= ATTEMPTS_MAX || is_down(it.to))
    };
    let services = cx.services;
    let gate = &mode.cluster()?.gate;
    with_agent(cx, mode, async |agent| {
        agent.order(move_order(&SlotSet::from_iter([slot]), to)).await?;
        while agent.await_view(LAG_TIME, is_over).await.is_none() {
            if gate.is_down(services.monotonic()) {
                return Err(MapError::Unavailable);
            }
        }
        let unfinished = move_in(&gate.view()).unwrap_or_default();
        if unfinished.id != 0 {
            agent.order(Order::CancelMoves(unfinished.id)).await?;
        }
        match gate.view().owner(slot) {
            Some(shard) if shard.id == to => Ok(()),
            _ => {
                Err(MapError::Refused(format!("Slot {slot} was not moved. {}", unfinished.failure)))
            }
        }
    })
    .await
}
