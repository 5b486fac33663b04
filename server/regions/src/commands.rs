//! REGION: links this region with others, and waits for them.
//!
//! In a cluster, a change runs on all shards. It can be repeated after it has reached only some.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::Reply;
use ferrokit_redis::{Refusal, Result};
use ferrokit_regions::PeerStatus;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::all_shards::on_all_shards;
use ferrokit_server_core::commands::blocked::{Blocked, DeferredReply};
use ferrokit_server_core::commands::builtin::waiting;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::{Commands, Group};
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::last_write::LastWrite;
use ferrokit_server_core::commands::seams::Acknowledgers;
use ferrokit_server_core::configuration::settings::primary::Primary;

use crate::links::{self, RegionServices};
use crate::state::{NO_PRIMARY, OpenRegion, Regions, addresses, options};

/// REPLICAOF NO ONE answers before the region is open. The next command waits so long for that.
const OPENING_TIME: Duration = Duration::from_secs(2);
const OPENING_POLL_TIME: Duration = Duration::from_millis(5);
const STAYS_HERE: Refusal = Refusal::text(
    "ERR the last writes of this client are not shared, so no other region gets them",
);
const NO_REGION: Refusal =
    Refusal::text("ERR this server belongs to no region: start it with --region NAME");

pub(crate) fn declare(commands: &mut Commands, regions: &Arc<Regions>) {
    let mut group = commands.group("server", Categories::empty()).since("0.2.0");
    group.container("region").summary("Manages the regions that all take writes.");
    declare_changes(&mut group, regions);
    group.help("region|help");
    group
        .command_with("region|link", Exactly(2), regions, link)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_MULTI | Flags::STALE)
        .summary("Makes this connection the link of another region. Only servers send it.")
        .complexity("O(1)");
    group
        .command_with("region|list", Exactly(2), regions, list)
        .flags(Flags::NOSCRIPT | Flags::STALE)
        .categories(Categories::ADMIN | Categories::DANGEROUS)
        .tips(&["nondeterministic_output"])
        .summary("Describes the links of this server to each other region.")
        .complexity("O(N) for N regions");
    group
        .command_with("region|wait", AtLeast(4), regions, wait)
        .categories(Categories::CONNECTION)
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .summary("Waits until other regions have the writes of this connection, or a time is over.")
        .arguments("numregions:integer timeout:integer")
        .complexity("O(N) for N regions");
}

fn declare_changes(group: &mut Group<'_>, regions: &Arc<Regions>) {
    let flags = Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_MULTI | Flags::WRITE | Flags::ALL_SHARDS;
    group
        .treated(Treatment::CONNECTS)
        .command_with("region|add", AtLeast(4), regions, async |cx, regions| {
            change(cx, regions, parse_addition(cx)?).await
        })
        .flags(flags)
        .summary("Links this region with the one at an address, or gives that a new address.")
        .arguments("host:string port:integer [name:string=KEEP]")
        .complexity("O(1). In the background, O(N) for N shared keys.");
    group
        .command_with("region|pause", Exactly(3), regions, async |cx, regions| {
            change(cx, regions, Change::Pause).await
        })
        .flags(flags)
        .summary("Stops the exchange of writes with a region.")
        .arguments("name:string")
        .complexity("O(1)");
    group
        .command_with("region|remove", Exactly(3), regions, async |cx, regions| {
            change(cx, regions, Change::Remove).await
        })
        .flags(flags)
        .summary("Unlinks a region from all others. It keeps its keys.")
        .arguments("name:string")
        .complexity("O(1)");
    group
        .command_with("region|resume", Exactly(3), regions, async |cx, regions| {
            change(cx, regions, Change::Resume).await
        })
        .flags(flags)
        .summary("Continues the exchange of writes with a paused region.")
        .arguments("name:string")
        .complexity("O(1)");
}

fn parse_addition(cx: &Context<'_>) -> Result<Change> {
    let args = cx.args;
    let address = Primary::parse(args.at(2), args.at(3)).ok().filter(|it| it.port != 0);
    let address = address.ok_or(Refusal::text("ERR invalid host or port"))?;
    let kept = match args.len() {
        4 => None,
        6 if args.is(4, "keep") => Some(String::from_utf8_lossy(args.at(5)).into_owned()),
        _ => return Err(Refusal::SYNTAX),
    };
    Ok(Change::Add { address: addresses::text_of(&address), kept })
}

enum Change {
    Add { address: String, kept: Option<String> },
    Remove,
    Pause,
    Resume,
}

async fn change(cx: &mut Context<'_>, regions: &Arc<Regions>, change: Change) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        let open = open_region(cx, regions).await?;
        let name = String::from_utf8_lossy(cx.args.at(2));
        // The other region may be slow to answer, and a succession would wait for the pass.
        cx.session.routing.end();
        let work = async {
            match &change {
                Change::Add { address, kept } => {
                    open.region.add_carefully(address, kept.as_deref()).await
                }
                Change::Remove => open.region.remove(&name).await,
                Change::Pause => open.region.pause(&name, true),
                Change::Resume => open.region.pause(&name, false),
            }
        };
        let outcome = tokio::select! {
            outcome = work => outcome,
            () = regions.replication.role.stopped() => Err(NO_PRIMARY),
        };
        cx.session.begin_routing(cx.services);
        outcome.map(|()| Vec::new())
    };
    let gather = |_, reply: &mut Reply| {
        reply.ok();
        Ok(())
    };
    Box::pin(on_all_shards(cx, &[], answer, gather)).await
}

async fn link(cx: &mut Context<'_>, regions: &Arc<Regions>) -> Outcome {
    find_region(cx.services, regions, true).await?;
    regions.replication.check_attached()?;
    let services = RegionServices::new(cx.services, regions);
    cx.session.hand_over(Box::new(move |arrival| {
        Box::pin(async move { links::accept(&services, arrival).await })
    }));
    cx.reply.ok();
    Ok(())
}

async fn list(cx: &mut Context<'_>, regions: &Arc<Regions>) -> Outcome {
    let peers = open_region(cx, regions).await?.region.status().peers;
    cx.reply.array(peers.len());
    peers.iter().for_each(|peer| describe(peer, cx.reply));
    Ok(())
}

fn describe(peer: &PeerStatus, reply: &mut Reply) {
    reply.map(7);
    reply.field("name").bulk(peer.name.as_bytes());
    reply.field("address").bulk(peer.address.as_bytes());
    reply.field("state").bulk(peer.state.name().as_bytes());
    reply.field("lag-ms").integer(peer.lag_ms.cast_signed());
    reply.field("pending-commits").integer(peer.pending_commits.cast_signed());
    reply.field("clock-skew-ms").integer(peer.clock_skew_ms);
    reply.field("error").bulk(peer.error.as_bytes());
}

/// Waits for all writes so far, which include those of the client.
async fn wait(cx: &mut Context<'_>, regions: &Arc<Regions>) -> Outcome {
    let wanted = usize::try_from(cx.args.integer(2)?)
        .map_err(|_| Refusal::text("ERR numregions is negative"))?;
    let timeout = waiting::millis(cx, 3)?;
    // A replica has none, but may forward the wait.
    let open = open_region(cx, regions).await;
    let key = match cx.args.len() {
        4 => open.as_ref().map_or(Ok(None), |open| awaited_key(cx, open, wanted))?,
        5 if cx.session.routing.is_forwarded => Some((cx.session.keyspace, cx.args.at(4).to_vec())),
        _ => return Err(Refusal::wrong_arity(cx.entry.name)),
    };
    // The connection to another shard carries many clients, so that one cannot know the key.
    let further = Vec::from_iter(key.iter().map(|(_, key)| key.clone()));
    if cx.with_router(|router, cx| router.forward_wait(cx, Acknowledgers::Peers(&further)))? {
        return Ok(());
    }
    let open = open?;
    if regions.gate.as_ref().is_some_and(|gate| !gate.view().leads_slots()) {
        return Err(Refusal::text("ERR this shard has no slots, and so no links to other regions"));
    }
    if !cx.session.routing.begin_wait() {
        cx.reply.integer(0);
        return Ok(());
    }
    let position = open.region.position();
    let wait = Wait { regions: Arc::clone(regions), wanted, position, key, run: Some(open.run) };
    let count = wait.confirmed();
    if count >= wanted || !waiting::may_wait(cx) {
        cx.reply.count(count);
        return Ok(());
    }
    cx.session.blocked = Some(Box::new(Blocked::until(wait, timeout)));
    Ok(())
}

/// The key of the client's last write, if only some of the other regions can confirm it.
fn awaited_key(
    cx: &mut Context<'_>,
    open: &OpenRegion,
    wanted: usize,
) -> Result<Option<(KeyspaceId, Vec<u8>)>> {
    let Some(write) = cx.await_last_write().filter(|_| wanted > 0) else { return Ok(None) };
    travelling_key(open, write, wanted).inspect_err(|_| cx.forget_last_write())
}

/// Refuses a wait for a write that so many regions will never get.
fn travelling_key(
    open: &OpenRegion,
    write: LastWrite,
    wanted: usize,
) -> Result<Option<(KeyspaceId, Vec<u8>)>> {
    let key = write.shared_key.ok_or(STAYS_HERE)?;
    let (sharing, all) = open.region.count_sharing(write.database, &key);
    if sharing < wanted.min(all) {
        let text = format!(
            "ERR only {sharing} of the other regions share the key that this client has written last"
        );
        return Err(Refusal::Text(text.into()));
    }
    Ok((sharing < all).then_some((write.database, key)))
}

async fn open_region(cx: &Context<'_>, regions: &Regions) -> Result<Arc<OpenRegion>> {
    find_region(cx.services, regions, waiting::may_wait(cx)).await?.ok_or(NO_PRIMARY)
}

/// `None` on a replica. It refuses a server of no region, and one that cannot open its region.
async fn find_region(
    services: &Services,
    regions: &Regions,
    may_wait: bool,
) -> Result<Option<Arc<OpenRegion>>> {
    let deadline = services.monotonic() + OPENING_TIME;
    loop {
        if let Some(open) = regions.open.load_full() {
            return Ok(Some(open));
        }
        regions.check_failure()?;
        options::name_of(&services.settings, services.store()).await.ok_or(NO_REGION)?;
        if !may_wait || services.role.is_replica() || services.monotonic() >= deadline {
            return Ok(None);
        }
        tokio::time::sleep(OPENING_POLL_TIME).await;
    }
}

/// What REGION WAIT waits for.
struct Wait {
    regions: Arc<Regions>,
    wanted: usize,
    position: u64,
    /// Only the regions count that share it.
    key: Option<(KeyspaceId, Vec<u8>)>,
    /// `None` if the writes may be lost.
    run: Option<u64>,
}

impl Wait {
    fn region(&self) -> Option<Arc<OpenRegion>> {
        self.regions.open.load_full().filter(|open| Some(open.run) == self.run)
    }

    fn confirmed(&self) -> usize {
        match (self.region(), &self.key) {
            (None, _) => 0,
            (Some(open), None) => open.region.confirmed(self.position),
            (Some(open), Some((database, key))) => {
                open.region.confirmed_for(self.position, *database, key)
            }
        }
    }
}

#[async_trait(?Send)]
impl DeferredReply for Wait {
    /// Also completes when this server is no primary any more.
    async fn acknowledged(&self) {
        let Some(open) = self.region() else { return };
        match &self.key {
            None => open.region.wait(self.position, self.wanted).await,
            Some((database, key)) => {
                open.region.wait_for(self.position, *database, key, self.wanted).await
            }
        };
    }

    fn unreachable(&self) -> Arc<dyn DeferredReply> {
        Arc::new(Self { regions: Arc::clone(&self.regions), key: None, run: None, ..*self })
    }

    fn write(&self, reply: &mut Reply) {
        reply.count(self.confirmed());
    }
}
