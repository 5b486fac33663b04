//! TENANT LIST, INFO and ERASURES. Their figures are those of this server.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::Outcome;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::tenants::definition::Quota;
use ferrokit_server_core::tenants::erasures::Finished;
use ferrokit_server_core::tenants::usage::COUNTERS;

use super::READS;

pub(super) fn declare(group: &mut Group<'_>) {
    group
        .command("tenant|erasures", Exactly(2), erasures)
        .flags(READS)
        .summary("Shows how far each erasure is, and which copies may still have its data.")
        .complexity("O(N) where N is the number of erasures.");
    group
        .immediate("tenant|info", Exactly(3), info)
        .flags(READS)
        .summary("Shows the quotas and the usage of a tenant.")
        .arguments("name:string")
        .complexity("O(1)");
    group
        .immediate("tenant|list", Exactly(2), list)
        .flags(READS)
        .summary("Names all tenants.")
        .complexity("O(N) where N is the number of tenants.");
}

fn list(cx: &mut Context<'_>) -> Outcome {
    let tenants = cx.services.tenants.all();
    cx.reply.bulks(tenants.iter().map(|tenant| tenant.name.as_bytes()));
    Ok(())
}

fn info(cx: &mut Context<'_>) -> Outcome {
    let services = cx.services;
    let tenant = services.tenants.get(cx.args.at(2))?;
    let definition = tenant.definition();
    let awake = services.awake_tenants.of(&tenant);
    let state = if awake.is_some() { "awake" } else { "asleep" };
    let mut numbers = Vec::from(Quota::ALL.map(|quota| (quota.name(), definition.limit(quota))));
    numbers.push(("bytes", services.persistence.bytes_of(tenant.partition)));
    let awake = awake.as_ref();
    numbers.push(("clients", awake.map_or(0, |it| it.clients.table.count() as u64)));
    numbers.push(("request_memory", awake.map_or(0, |it| it.memory.reserved() as u64)));
    numbers.push(("request_memory_refusals", awake.map_or(0, |it| it.memory.refusals())));
    numbers.extend(COUNTERS.into_iter().map(|(name, _)| name).zip(tenant.usage.totals()));
    cx.reply.map(3 + numbers.len());
    cx.reply.field("name").bulk(tenant.name.as_bytes());
    cx.reply.field("state").bulk(state.as_bytes());
    cx.reply.field("eviction").bulk(definition.eviction_policy().as_bytes());
    numbers.into_iter().for_each(|(name, number)| cx.reply.field(name).unsigned(number));
    Ok(())
}

async fn erasures(cx: &mut Context<'_>) -> Outcome {
    let finished = Finished::load(cx.services.store()).await?;
    let mut removals = cx.services.tenants.removals();
    removals.retain(|_, removal| removal.erases);
    let copies =
        if removals.is_empty() { Vec::new() } else { cx.services.persistence.copies().await? };
    cx.reply.array(removals.len());
    for (partition, removal) in removals {
        let erased_at = finished.at(partition, &removal);
        cx.reply.map(5);
        cx.reply.field("name").bulk(removal.name.as_bytes());
        cx.reply.field("state").bulk(erased_at.map_or("erasing", |_| "erased").as_bytes());
        cx.reply.field("dropped_ms").unsigned(removal.dropped_at.0);
        cx.reply.field("erased_ms").unsigned(erased_at.map_or(0, |it| it.0));
        let holders = copies.iter().filter(|copy| erased_at.is_none_or(|at| copy.since <= at));
        cx.reply.field("copies").array(holders.clone().count());
        for copy in holders {
            cx.reply.map(2);
            cx.reply.field("kind").bulk(copy.kind.as_bytes());
            cx.reply.field("location").bulk(copy.location.as_bytes());
        }
    }
    Ok(())
}
