//! TRIMSLOTS, by which a node of a Redis Cluster tells its replicas that slots have moved away.

use ferrokit_engine::{Entry, KeyspaceId, SweepCursor};
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Command, SLOTS, SlotSet, slot_of};
use ferrokit_redis::{Db, Refusal, Result};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::session::Modes;

const SWEPT_AT_ONCE: usize = 512;

pub(crate) fn declare(commands: &mut Commands) {
    commands
        .group("server", Categories::KEYSPACE)
        .command("trimslots", AtLeast(5), trim_slots)
        .flags(Flags::WRITE)
        .categories(Categories::DANGEROUS)
        .summary("Removes the keys of slots. Only a Redis that this server follows may send it.")
        .arguments("ranges=RANGES{numranges:integer slots{startslot:integer endslot:integer}...}")
        .complexity("O(N) where N is the number of keys in all databases")
        .since("8.4.0");
}

async fn trim_slots(cx: &mut Context<'_>) -> Outcome {
    if !cx.session.modes.contains(Modes::APPLIES) {
        return Err(Refusal::text("ERR only a Redis that this server follows may send TRIMSLOTS"));
    }
    let slots = slots_in(cx.args)?;
    // A cluster of Valkey may have several databases. A server that follows it has no tenants.
    for database in 0..cx.db.store().databases() {
        Box::pin(remove_keys(cx.db.at(KeyspaceId(database)), &slots)).await?;
    }
    cx.reply.ok();
    Ok(())
}

fn slots_in(args: Command<'_>) -> Result<SlotSet> {
    let bound = |index| {
        let slot = u32::try_from(args.integer(index)?).ok().filter(|it| (*it as usize) < SLOTS);
        slot.ok_or(Refusal::text("ERR Invalid or out of range slot"))
    };
    let bounds = (3..args.len()).map(bound).collect::<Result<Vec<u32>>>()?;
    let announced = usize::try_from(args.integer(2)?.saturating_mul(2));
    if !args.is(1, "ranges") || announced != Ok(bounds.len()) {
        return Err(Refusal::SYNTAX);
    }
    Ok(SlotSet::from_bounds(&bounds))
}

/// Keys are stored without their slots, so this takes a sweep. Feeds stay, as in a flush.
pub async fn remove_keys(mut db: Db<'_>, slots: &SlotSet) -> Outcome {
    let mut cursor = Some(SweepCursor::start());
    while let Some(from) = cursor {
        let mut keys = Vec::new();
        let mut note = |key: &[u8], _: Entry<'_>| {
            keys.extend(slots.contains(slot_of(key)).then(|| key.to_vec()));
        };
        cursor = db.sweep_keys(&from, SWEPT_AT_ONCE, &mut note).await?.next;
        keys.retain(|key| !db.store().is_feed(db.keyspace(), key));
        for key in &keys {
            db.delete(&[key]).await?;
        }
    }
    Ok(())
}
