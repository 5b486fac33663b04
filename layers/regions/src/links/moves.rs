//! Moves of slots between the shards of one region.

use std::sync::Arc;

use ferrokit_primitives::sort;
use futures_util::future::BoxFuture;

use super::Primary;
use crate::Result;
use crate::state::{Record, failure};

/// Shards that get the same marks are at most two rounds apart, and a record ages on its way.
const ROUNDS_APART_MAX: u64 = 4;

impl Primary {
    /// Prepares for keys and shadows from the shard with this record.
    pub(crate) fn admit_move(self: Arc<Self>, source: Record) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            if source.name != self.local.name() || source.scope != *self.local.scope() {
                return Err(failure("the shards differ in their region or in their shared keys"));
            }
            if source.stale.is_some() {
                return Err(failure("the source is copying from another region"));
            }
            let is_first = self.refresh_slots().1.is_empty();
            if is_first {
                // Its stamps may be from another mesh. The owners of its keys have their shadows.
                self.drop_log().await?;
            }
            self.update(&|record| {
                if is_first {
                    let routes = std::mem::take(&mut record.routes);
                    *record = Record { acknowledged: Default::default(), ..source.clone() };
                    record.routes.extend(routes);
                    return Ok(());
                }
                prepare(record, &source)
            })
            .await
        })
    }
}

fn prepare(target: &mut Record, source: &Record) -> Result<()> {
    if target.stale.is_some() {
        return Err(failure("the target is copying from another region"));
    }
    if !target.continues(source) {
        return Err(failure("only one of the shards knows of a REGION ADD or REGION REMOVE"));
    }
    target.mesh.join(&source.mesh);
    if target.is_alone() {
        target.round = target.round.max(source.round);
    } else if target.round.0.abs_diff(source.round.0) > ROUNDS_APART_MAX {
        return Err(failure("one of the shards is still catching up with the other regions"));
    }
    target.hearing.inherit(&source.hearing);
    target.has_expired_early |= source.has_expired_early;
    target.merging.extend_from_slice(&source.merging);
    sort::ascending(&mut target.merging);
    target.merging.dedup();
    Ok(())
}
