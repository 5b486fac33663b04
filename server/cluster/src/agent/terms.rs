//! The position of the store in the history of its shard, by which the cluster compares copies.
//!
//! A primary writes a [`TermRecord`] before it serves. A position is the term of the last such record,
//! and an offset in the log of the primary that wrote it. Both survive restarts and copies.

use ferrokit_engine::Result;
use ferrokit_server_replication::state::stream::changes_of;
use ferrokit_server_replication::state::{records, repairs};
use ferrokit_slots::View;
use ferrokit_slots::wire::{Position, Progress, TermRecord, decode, encode};

use super::ClusterServices;

/// The offset of a copy that has gone on to the next primary, and lacks only that one's record.
const END_OF_TERM: u64 = u64::MAX;

pub(super) async fn begin(services: &ClusterServices, shard: u64, term: u64) -> Result<()> {
    let store = services.store();
    let record = TermRecord {
        cluster: services.state.gate.view().cluster.clone(),
        shard,
        term,
        stream: services.state.replication.stream.status().own.id.to_string(),
        history: changes_of(store)?.history().map_or(0, |history| history.id),
    };
    store.committed(store.set_term_record(&encode(&record)).await?).await?;
    let engine = store.own_engine();
    engine.sync(engine.capabilities().strongest_durability).await
}

/// `is_intact` tells whether the store has begun this run with all awaited writes.
pub(super) async fn progress(services: &ClusterServices, is_intact: bool) -> Result<Progress> {
    let store = services.store();
    let replication = &services.state.replication;
    let record = store.term_record().await?;
    let record: Option<TermRecord> = record.map(|bytes| decode(bytes.into())).transpose()?;
    let view = services.state.gate.view();
    if replication.role.is_loading() || record.as_ref().is_some_and(|it| it.cluster != view.cluster)
    {
        return Ok(Progress::default());
    }
    let at = |it: &TermRecord, offset| Position { shard: it.shard, term: it.term, offset };
    // Any replica of the term is further than what a repair has left.
    let is_repaired = repairs::is_repaired(store).await?;
    let own_offset = |it| if is_repaired { 0 } else { offset_of_primary(services, it) };
    Ok(match records::load(store).await? {
        Some(records::Progress::Ferrokit { position, .. }) => {
            let offset = |it| if is_in_term(it, position) { position.offset } else { END_OF_TERM };
            Progress {
                has_data: true,
                term: replication.role.link().term,
                offset: position.offset,
                position: record.as_ref().map(|it| at(it, offset(it))),
                ..Progress::default()
            }
        }
        Some(_) if is_repaired => Progress::default(),
        Some(_) => progress_of_redis_copy(&view),
        None => Progress {
            has_data: record.is_some() || store.shard_record().await?.is_some(),
            position: record.as_ref().map(|it| at(it, own_offset(it))),
            // A stream outlasts a restart only if the log has every write.
            may_have_gaps: !is_intact && replication.stream.status().kept_from.is_none(),
            ..Progress::default()
        },
    })
}

/// A primary that follows Redis writes no record. It gives way to a candidate, because its directory
/// may be an older copy, but not to a replica that has fallen behind.
fn progress_of_redis_copy(view: &View) -> Progress {
    let Some(shard) = view.map.shard_led_by(view.node).filter(|it| it.source.is_some()) else {
        return Progress::default();
    };
    Progress {
        has_data: true,
        position: Some(Position { shard: shard.id, term: shard.term, offset: END_OF_TERM }),
        may_have_gaps: true,
        ..Progress::default()
    }
}

/// Whether a position lies in the log of the primary that wrote the record.
fn is_in_term(record: &TermRecord, position: records::Position) -> bool {
    position.stream.to_string() == record.stream
        || position.history != 0 && position.history == record.history
}

/// How much of a term a store has that was last a primary. Its log may have grown since a fork.
fn offset_of_primary(services: &ClusterServices, record: &TermRecord) -> u64 {
    let promotion = services.state.replication.stream.status().own.promotion;
    let is_of_former_primary = |left_at: records::Position| {
        left_at.history == record.history && left_at.stream.to_string() == record.stream
    };
    if promotion.is_some_and(|it| is_of_former_primary(it.left_at)) {
        return END_OF_TERM;
    }
    let Ok(changes) = changes_of(services.store()) else { return 0 };
    let Some(history) = changes.history().filter(|history| history.id != record.history) else {
        return changes.position().0;
    };
    // A repaired log descends from none, so any replica of the term is further.
    history.forks.iter().find(|(id, _)| *id == record.history).map_or(0, |(_, end)| end.0)
}
