//! Lets a store that has been a primary's resume, if it has no write of its own.

use ferrokit_engine::{ChangePosition, Changes, Delta, DeltaBatch, Durability};
use ferrokit_redis::Store;
use ferrokit_redis::replica::{is_lineage, is_replicated};

use super::ReplicationServices;
use super::fault::Result;
use crate::state::lineage::Lineage;
use crate::state::records::{self, OwnStream, Position, Promotion, Renounced};
use crate::state::role::Order;
use crate::state::stream::changes_of;

/// The position of the data, if nothing was written since they were those of the server with this
/// stream.
pub(super) async fn position(
    services: &ReplicationServices,
    order: &Order,
    theirs: OwnStream,
) -> Result<Option<Position>> {
    let stream = &services.state.stream;
    let store = services.store();
    let status = stream.status();
    let (Some(_), Ok(changes)) = (status.kept_from, changes_of(store)) else {
        return Ok(None);
    };
    let is_own = |at: &Position| {
        let offset = ChangePosition(at.offset);
        at.stream == status.own.id
            && changes.history().is_none_or(|it| it.contains(at.history, offset))
    };
    let in_own_log = |left_at: Position| Promotion { left_at, own_offset: left_at.offset };
    let their_promotion = theirs.promotion.map(|it| it.left_at).filter(is_own).map(in_own_log);
    let crash = stream.forks(store).first().copied().filter(|_| order.is_starting).map(in_own_log);
    let partings = [their_promotion, status.own.promotion, crash].into_iter().flatten();
    let Some(last) = partings.max_by_key(|parting| parting.own_offset) else { return Ok(None) };
    stream.open(store).await?;
    Ok(is_unchanged_since(changes, last.own_offset).await.then_some(last.left_at))
}

async fn is_unchanged_since(changes: &dyn Changes, offset: u64) -> bool {
    let end = changes.position();
    let Ok(mut feed) = changes.subscribe_deltas(Some(ChangePosition(offset))).await else {
        return false;
    };
    let is_data = |delta: &Delta<'_>| is_replicated(delta) && !is_lineage(delta);
    let mut is_changed = false;
    while !is_changed && feed.position() < end {
        let mut look = |batch: &DeltaBatch<'_>| is_changed |= batch.deltas.iter().any(is_data);
        if feed.next_with(64 << 10, &mut look).await.is_err() {
            return false;
        }
    }
    !is_changed
}

/// Takes back the epochs and ticks in which nothing was written.
pub(super) async fn rewind_lineage(store: &Store, own: &Lineage, theirs: &Lineage) -> Result<()> {
    if !theirs.includes(own) {
        records::save(store, &Renounced(own.clone()), Durability::Os).await?;
        own.shared_with(theirs).store(store).await?;
    }
    Ok(())
}
