//! TENANT: creates, changes and drops tenants.
//!
//! In a cluster these run on all shards. A removal needs even those without slots, whose files may
//! still have data. Each can be repeated after it has reached only some.

mod import;
mod reports;
mod share;

use std::sync::Arc;

use ferrokit_engine::CommitTicket;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_cluster::state::Clustering;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::all_shards::on_all_shards;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::seams::DOWN;
use ferrokit_server_core::tenants::definition::Definition;
use ferrokit_server_federation::prefixes::Prefixes;
use ferrokit_server_replication::state::Replication;

const READS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE);
const WRITES: Flags =
    Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::WRITE).union(Flags::NO_MULTI);
const OPTIONS: &str = "name:string [size:string=MAXBYTES] [rate:integer=MAXOPS] \
    [count:integer=MAXCLIENTS] [milliseconds:integer=MAXSCRIPTTIME] [policy:string=EVICTION]";

/// The answer of a shard that has done as asked. Another answer is the error of a shard that had
/// nothing to do.
const DONE: &[u8] = b"";
/// The answer of a shard that has created a tenant whose name it had dropped.
const RECREATED: &[u8] = b"ERR the tenant was dropped, and is created again";
/// It ends the answer of a shard on which the tenant to create has data.
const WITH_DATA: &str = ", and has data";
const REVIVED: Refusal = Refusal::text(
    "ERR the tenant is on all shards now, but some had dropped it and others have kept its data: \
     for an empty tenant, send TENANT DROP and create it again",
);
const INCOMPLETE: Refusal = Refusal::text(
    "ERR some shards lack this tenant: repeat its TENANT CREATE, or send TENANT DROP",
);

/// The other servers that a change of the tenants concerns.
#[derive(Clone)]
pub(crate) struct Peers {
    pub(crate) replication: Arc<Replication>,
    pub cluster: Option<Arc<Clustering>>,
    pub(crate) prefixes: Arc<Prefixes>,
}

pub(crate) fn declare(commands: &mut Commands, peers: &Peers) {
    let mut group = commands.group("server", Categories::empty()).since("8.8.0");
    group.container("tenant").summary("Manages the tenants that share the server.");
    group
        .treated(Treatment::ON_EMPTY_SHARDS)
        .command("tenant|alter", AtLeast(5), alter)
        .flags(WRITES | Flags::ALL_SHARDS)
        .summary("Changes the quotas of a tenant.")
        .arguments(OPTIONS)
        .complexity("O(1)");
    group
        .treated(Treatment::ON_EMPTY_SHARDS)
        .command_with("tenant|create", AtLeast(3), peers, create)
        .flags(WRITES | Flags::ALL_SHARDS)
        .summary("Adds a tenant.")
        .arguments(OPTIONS)
        .complexity("O(1)");
    group
        .treated(Treatment::ON_EMPTY_SHARDS | Treatment::NEEDS_EMPTY_SHARDS)
        .command("tenant|drop", Exactly(3), async |cx| remove(cx, false).await)
        .flags(WRITES | Flags::ALL_SHARDS)
        .summary("Removes a tenant with all its data, and disconnects its clients.")
        .arguments("name:string")
        .complexity("O(1)");
    group
        .treated(Treatment::ON_EMPTY_SHARDS | Treatment::NEEDS_EMPTY_SHARDS)
        .command_with("tenant|erase", Exactly(3), peers, erase)
        .flags(WRITES | Flags::ALL_SHARDS)
        .summary("Drops a tenant, and begins to remove its data from the files of the store.")
        .arguments("name:string")
        .complexity("O(1). In the background, O(N) where N is the size of the store.");
    group.help("tenant|help");
    import::declare(&mut group, peers);
    reports::declare(&mut group);
}

async fn create(cx: &mut Context<'_>, peers: &Peers) -> Outcome {
    let mut definition = Definition::default();
    definition.apply_options(cx.args, 3)?;
    let answer = async move |cx: &mut Context<'_>| {
        let services = cx.services;
        let name = cx.args.at(2);
        check_replicas(peers)?;
        let is_there = || {
            services.tenants.get(name).is_ok_and(|it| it.definition().has_options_of(&definition))
        };
        match services.tenants.create(services.store(), name, definition.clone()).await {
            Err(Refusal::Text(why)) if is_there() => {
                let ending = if has_data(services, name).await? { WITH_DATA } else { "" };
                return Ok(format!("{why}{ending}").into_bytes());
            }
            ticket => cx.db.tally().join(ticket?),
        }
        warn_of_open_access(services);
        let was_dropped = services.tenants.removals().values().any(|it| it.name.as_bytes() == name);
        Ok(if was_dropped { RECREATED } else { DONE }.to_vec())
    };
    on_all_shards(cx, &[], answer, |answers, reply| check_created(&answers).map(|()| reply.ok()))
        .await
}

/// Only a cluster needs to know.
async fn has_data(services: &Services, name: &[u8]) -> Result<bool> {
    if services.router.is_none() {
        return Ok(false);
    }
    let partition = services.tenants.get(name)?.partition;
    Ok(!services.store().partitions()?.used_keyspaces(Some(partition)).await?.is_empty())
}

/// After a drop that has missed a shard, the new tenant must not get the old one's data unnoticed.
fn check_created(answers: &[Vec<u8>]) -> Outcome {
    if !answers.iter().any(|answer| answer == RECREATED) {
        return check_any_done(answers);
    }
    let has_data = answers.iter().any(|answer| answer.ends_with(WITH_DATA.as_bytes()));
    if has_data { Err(REVIVED) } else { Ok(()) }
}

fn warn_of_open_access(services: &Services) {
    let default_user = services.access.users.default_user().permissions();
    if services.tenants.count() == 1 && default_user.is_open() && default_user.tenant().is_none() {
        tracing::warn!(
            "the default user needs no password, so any tenant can administer the server"
        );
    }
}

fn check_any_done(answers: &[Vec<u8>]) -> Outcome {
    match answers.iter().min() {
        Some(answer) if answer == DONE => Ok(()),
        Some(why) => Err(Refusal::Text(String::from_utf8_lossy(why).into_owned().into())),
        None => Err(DOWN),
    }
}

/// The first tenant would end the link of a replica of an earlier release.
fn check_replicas(peers: &Peers) -> Outcome {
    for replica in peers.replication.replicas.all().iter().filter(|it| !it.takes_tenants) {
        let address = replica.address();
        if replica.is_ferrokit() {
            let text = format!(
                "ERR the replica {address} cannot hold tenants: upgrade it to a current ferrokit-server"
            );
            return Err(Refusal::Text(text.into()));
        }
        tracing::warn!(replica = %address, "Redis and Valkey get only the default tenant");
    }
    Ok(())
}

async fn alter(cx: &mut Context<'_>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        let Context { services, args, .. } = *cx;
        let change = |definition: &mut Definition| definition.apply_options(args, 3);
        let altered = services.tenants.alter(services.store(), args.at(2), change).await;
        let tenant = services.tenants.get(args.at(2)).ok();
        if let Some(awake) = tenant.and_then(|it| services.awake_tenants.of(&it)) {
            awake.refresh_tenant();
        }
        answer_of(cx, altered)
    };
    on_all_shards(cx, &[], answer, |answers, reply| {
        check_any_done(&answers)?;
        if answers.iter().any(|answer| answer != DONE) {
            return Err(INCOMPLETE);
        }
        reply.ok();
        Ok(())
    })
    .await
}

/// A shard that lacks the tenant does not fail the command, unless it is importing that one.
fn answer_of(cx: &mut Context<'_>, changed: Result<CommitTicket>) -> Result<Vec<u8>> {
    let is_absent = cx.services.tenants.get(cx.args.at(2)).is_err();
    match changed {
        Err(Refusal::Text(why)) if is_absent && !why.starts_with("TRYAGAIN") => {
            Ok(why.as_bytes().to_vec())
        }
        ticket => {
            cx.db.tally().join(ticket?);
            Ok(DONE.to_vec())
        }
    }
}

async fn erase(cx: &mut Context<'_>, peers: &Peers) -> Outcome {
    let tenant = cx.services.tenants.get(cx.args.at(2)).ok();
    if let Some(upstream) = tenant.and_then(|it| peers.prefixes.any_upstream_of(&it.name)) {
        let text = format!(
            "ERR the tenant has keys on the upstream '{upstream}': erase them there, and remove its \
             routes first"
        );
        return Err(Refusal::Text(text.into()));
    }
    remove(cx, true).await
}

async fn remove(cx: &mut Context<'_>, erases: bool) -> Outcome {
    let answer = async move |cx: &mut Context<'_>| {
        let removed = cx.services.tenants.remove(cx.services.store(), cx.args.at(2), erases).await;
        answer_of(cx, removed)
    };
    on_all_shards(cx, &[], answer, |answers, reply| check_any_done(&answers).map(|()| reply.ok()))
        .await
}
