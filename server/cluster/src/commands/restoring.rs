//! `CLUSTER RESTORESLOTS`: how `ferrokit-server cluster-restore` gives a primary its keys.
//!
//! ```text
//! BEGIN version slots bytes    then for each chunk: PIECE bytes ... CHUNK bytes    then: END
//! ```
//!
//! `CHECK version` changes nothing, and tells whether the server would take a restore of this client.
//! `ROOM bytes [bytes-of-tenants]` tells whether so much would fit in place of the present keys.
//! `TENANTS` names the tenants. Before BEGIN, `TENANT name definition` makes an empty one, and
//! `DROP name` removes one, both only on this shard.
//! The restore belongs to the connection, and ends with it or with the first error.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::Outcome;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::system::lock;
use ferrokit_server_core::tenants::definition::Definition;
use ferrokit_server_regions::state::Regions;
use ferrokit_server_regions::state::options::drop_restored_record;
use ferrokit_server_replication::state::hooks::RegionHooks;
use ferrokit_server_replication::state::role::Renewal;
use ferrokit_slots::{Agent, SlotSet};

use super::{DECIDED, Mode, error, view};

const CLEARING_POLL_TIME: Duration = Duration::from_millis(10);
const CLEARING_TIME_MAX: Duration = Duration::from_secs(300);

pub(super) fn declare(group: &mut Group<'_>, mode: &Mode) {
    group
        .command_with("cluster|restoreslots", AtLeast(3), mode, restore)
        .flags(DECIDED)
        .summary("Takes keys from the tool cluster-restore, for slots that have no owner.")
        .arguments("step:string [argument:string...]")
        .complexity("O(N) where N is the size of the keys")
        .since("7.4.0");
}

async fn restore(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let agent = mode.cluster()?.agent()?;
    let regions = &mode.cluster()?.regions;
    if regions.open.load_full().is_some_and(|it| !it.region.status().peers.is_empty()) {
        return Err(error("Other regions would not get the keys: restore into new servers"));
    }
    if cx.args.is(2, "tenants") && cx.args.len() == 3 {
        let tenants = cx.services.tenants.all();
        cx.reply.bulks(tenants.iter().map(|tenant| tenant.name.as_bytes()));
        return Ok(());
    }
    // A step may take long, and a succession would wait for the pass.
    cx.session.routing.end();
    let outcome = Box::pin(take_step(cx, mode, &agent)).await;
    cx.session.begin_routing(cx.services);
    outcome?;
    cx.reply.ok();
    Ok(())
}

async fn take_step(cx: &mut Context<'_>, mode: &Mode, agent: &Agent) -> Outcome {
    let args = cx.args;
    let is = |step, len| args.is(2, step) && args.len() == len;
    let kept = mode.cluster()?.restorations.of(cx.session);
    let begun = lock(&kept).take().ok_or_else(|| error("No restore has begun"));
    let bytes_at =
        |index| -> Result<u64> { args.integer(index)?.try_into().map_err(|_| Refusal::SYNTAX) };
    let restoration = if is("begin", 6) {
        check_version(args.at(3))?;
        let slots = str::from_utf8(args.at(4)).ok().and_then(SlotSet::parse);
        let slots = slots.ok_or_else(|| error("Invalid or out of range slot"))?;
        let bytes = bytes_at(5)?;
        await_cleared(cx.services).await?;
        Box::new(agent.begin_restore(&slots, bytes).await.map_err(error)?)
    } else if is("piece", 4) || is("chunk", 4) {
        let mut restoration = begun?;
        let piece = Bytes::copy_from_slice(args.at(3));
        agent.restore_piece(&mut restoration, piece, is("chunk", 4)).await.map_err(error)?;
        restoration
    } else if is("check", 4) {
        return check_version(args.at(3));
    } else if is("room", 4) {
        return agent.check_replacement(bytes_at(3)?).await.map_err(error);
    } else if is("room", 5) {
        let bytes = bytes_at(3)? + checkable_growth(cx.services, bytes_at(4)?);
        return agent.check_replacement(bytes).await.map_err(error);
    } else if is("tenant", 5) {
        let definition = Definition::decode(args.at(4)).ok_or(Refusal::SYNTAX)?;
        return renew_tenant(cx, mode, Some(definition)).await;
    } else if is("drop", 4) {
        return renew_tenant(cx, mode, None).await;
    } else if is("end", 3) {
        agent.finish_restore(*begun?).await.map_err(error)?;
        mode.cluster()?.replication.note_copy(cx.services).await?;
        return renew_region(cx.services, &mode.cluster()?.regions).await;
    } else {
        return Err(Refusal::SYNTAX);
    };
    *lock(&kept) = Some(restoration);
    Ok(())
}

/// Makes a tenant an empty one with this definition, or drops it. One that stays keeps its counters.
async fn renew_tenant(
    cx: &mut Context<'_>,
    mode: &Mode,
    definition: Option<Definition>,
) -> Outcome {
    if view(mode)?.shard().is_none_or(|shard| !shard.slots().is_empty()) {
        return Err(error("A restore needs slots without an owner"));
    }
    let Context { services, args, .. } = *cx;
    let catalog = &services.tenants;
    let store = services.store();
    let name = args.at(3);
    let ticket = match definition {
        None => catalog.remove(store, name, false).await?,
        Some(definition) if catalog.get(name).is_err() => {
            catalog.create(store, name, definition).await?
        }
        Some(definition) => {
            let _importing = services.awake_tenants.importing.lock().await;
            let empty = catalog.begin_filling(store, name).await?;
            empty.finish(store, |_| Ok(())).await?;
            let replace = |old: &mut Definition| {
                old.clone_from(&definition);
                Ok(())
            };
            catalog.alter(store, name, replace).await?
        }
    };
    cx.db.tally().join(ticket);
    Ok(())
}

/// Until they are cleared, the old keys of tenants take room, and would pass for stranded ones.
async fn await_cleared(services: &Services) -> Outcome {
    let deadline = services.monotonic() + CLEARING_TIME_MAX;
    while services.tenants.removals().values().any(|removal| !removal.is_cleared) {
        if services.monotonic() > deadline {
            return Err(error("The old data of a tenant are not removed yet"));
        }
        services.host.env.timer.sleep(CLEARING_POLL_TIME).await;
    }
    Ok(())
}

/// What the tenants grow by, if they get so many bytes. The check of a shard's room would count that
/// against `maxmemory`, which is the default tenant's. With such a limit only each chunk is checked.
fn checkable_growth(services: &Services, bytes: u64) -> u64 {
    if services.settings.maxmemory.get() > 0 {
        return 0;
    }
    let tenants = services.tenants.all();
    let present = tenants.iter().map(|it| services.persistence.bytes_of(it.partition));
    bytes.saturating_sub(present.sum())
}

/// Chunks have values as they are stored, which another release may not understand.
fn check_version(of_tool: &[u8]) -> Outcome {
    let version = env!("CARGO_PKG_VERSION");
    if of_tool != version.as_bytes() {
        return Err(error(format_args!("This server needs the tool of version {version}")));
    }
    Ok(())
}

/// The keys have passed no region on their way, and may have brought the record of one.
async fn renew_region(services: &Services, regions: &Regions) -> Outcome {
    match regions.is_leading() {
        true => regions.renew(Renewal::Restore).await,
        false => drop_restored_record(services.store()).await,
    }
}
