//! Gathers what the store knows of its data, and asks whether a source may replace them.

use ferrokit_engine::ErrorKind;
use ferrokit_server_core::configuration::settings::primary::Primary;

use super::ReplicationServices;
use super::fault::Result;
use super::link::Link;
use crate::state::records::{self, PRIMARY_KEY, Progress, RedisPosition};
use crate::state::role::Order;
use crate::state::succession::{self, Approval, Incumbent, Objection, Source};

/// Also shows the position of the data in INFO.
pub(super) async fn load(
    services: &ReplicationServices,
    order: &Order,
    primary: &Primary,
) -> Result<Incumbent> {
    let store = services.store();
    let replication = &services.state;
    // A position that a full sync has passed is that of no data until the sync ends.
    let is_partial = replication.role.is_loading();
    let progress = if is_partial { Some(Progress::Unknown) } else { records::load(store).await? };
    let (stream, offset) = match progress {
        Some(Progress::Ferrokit { position, root_offset, .. }) => {
            (Some(position.stream), root_offset)
        }
        Some(Progress::Redis { stream, offset, .. }) => (Some(stream), offset),
        Some(Progress::Unknown) | None => (None, 0),
    };
    replication.role.change_link(order, |link| {
        link.stream = stream;
        link.offset = offset;
    });
    let origin = match store.replication_record(PRIMARY_KEY).await {
        // The same address is judged more strictly than a new one.
        Err(error) if error.kind() == ErrorKind::Corruption => {
            Some(primary.to_string().into_bytes())
        }
        origin => origin?,
    };
    Ok(Incumbent {
        credentials: replication.credentials(store).await?,
        progress,
        redis: match progress {
            Some(Progress::Redis { stream, offset, .. }) => Some(RedisPosition { stream, offset }),
            _ => replication.contact().redis,
        },
        is_from_same_address: origin == Some(primary.to_string().into_bytes()),
        has_replicas: replication.replicas.count() > 0,
        has_tenants: services.tenants.count() > 0,
        own_epoch: replication.own_epoch().await,
    })
}

/// Judges the other side of a link, and records the verdict.
pub(super) fn judge(
    link: &Link<'_>,
    own: &Incumbent,
    source: Source<'_>,
) -> Result<Approval, Objection> {
    let run = source.run();
    let verdict = succession::judge(own, source, link.order.mandate_for(run));
    link.services.state.role.note_verdict(link.order, run, verdict.as_ref().err().copied());
    verdict
}
