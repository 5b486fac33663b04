//! CLUSTER and CLUSTERSCAN.
//!
//! | module | subject |
//! |---|---|
//! | `describing` | who the servers are, and which slots they have |
//! | `slots` | the keys of slots, their owners and their moves |
//! | `slot_stats` | the size and the load of slots |
//! | `restoring` | takes the keys of a backup |
//! | `scanning` | lists the keys of all shards |
//! | `servers` | meeting, replicating, failing over and leaving |

mod describing;
mod restoring;
mod scanning;
mod servers;
mod slot_stats;
mod slots;

use std::sync::Arc;

use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::shown;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::builtin::help;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::seams::UNROUTED;
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_slots::wire::Server;
use ferrokit_slots::wire::request::Order;
use ferrokit_slots::{Agent, MapError, View};

use crate::state::Clustering;

pub(crate) use self::servers::follow_source;

/// The flags of a command that asks the Raft group. It waits, so it must hold no keys.
const DECIDED: Flags = Flags::ADMIN
    .union(Flags::STALE)
    .union(Flags::NOSCRIPT)
    .union(Flags::NO_MULTI)
    .union(Flags::LOADING);

pub(crate) fn declare(commands: &mut Commands, mode: &Mode) {
    let mut group = commands.group("cluster", Categories::empty()).since("3.0.0");
    group
        .scoped(Scope::Tenant)
        .container("cluster")
        .summary("Describes the cluster and its hash slots.");
    group.scoped(Scope::Tenant).help("cluster|help").since("5.0.0");
    describing::declare(&mut group, mode);
    slots::declare(&mut group, mode);
    slot_stats::declare(&mut group, mode);
    restoring::declare(&mut group, mode);
    scanning::declare(&mut group, mode);
    servers::declare(&mut group, mode);
}

fn error(why: impl std::fmt::Display) -> Refusal {
    Refusal::Text(format!("ERR {why}").replace(char::is_control, " ").into())
}

/// The commands exist outside cluster mode too, where most of them refuse.
#[derive(Clone)]
pub(crate) struct Mode(pub(crate) Option<Arc<Clustering>>);

impl Mode {
    fn cluster(&self) -> Result<&Clustering> {
        self.0.as_deref().ok_or(UNROUTED)
    }
}

/// The current view, once there is one.
fn view(mode: &Mode) -> Result<Arc<View>> {
    let view = mode.cluster()?.gate.view();
    if view.map.servers.is_empty() {
        return Err(Refusal::LOADING);
    }
    Ok(view)
}

fn named<'v>(view: &'v View, name: &[u8]) -> Result<&'v Server> {
    view.map.named(name).ok_or_else(|| error(format_args!("Unknown node {}", shown(name))))
}

/// Runs `work` without the session's pass, for which a move or a succession would wait.
async fn with_agent<T>(
    cx: &mut Context<'_>,
    mode: &Mode,
    work: impl AsyncFnOnce(&Agent) -> Result<T, MapError>,
) -> Result<T> {
    let agent = mode.cluster()?.agent()?;
    cx.session.routing.end();
    let outcome = work(&agent).await;
    if outcome.is_ok() {
        // The client may ask any other server next.
        agent.spread_map().await;
    }
    cx.session.begin_routing(cx.services);
    outcome.map_err(|failure| match failure {
        MapError::Refused(why) => error(why),
        MapError::Unavailable => {
            Refusal::text("CLUSTERDOWN The majority of the cluster does not answer")
        }
    })
}

/// Runs `work` as [`with_agent`] does, and answers OK.
async fn act(
    cx: &mut Context<'_>,
    mode: &Mode,
    work: impl AsyncFnOnce(&Agent) -> Result<(), MapError>,
) -> Outcome {
    with_agent(cx, mode, work).await.map(|()| cx.reply.ok())
}

/// Asks the Raft group, and answers OK.
async fn decide(cx: &mut Context<'_>, mode: &Mode, order: Order) -> Outcome {
    act(cx, mode, async |agent| agent.order(order).await).await
}
