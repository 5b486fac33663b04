//! Keeps the shared log within its size, by giving up its older half. On a full device it keeps
//! the log short, so that the reserve is enough for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{Durability, Error, ErrorKind, Result};
use ferrokit_storage::LogPosition;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::groups::Groups;
use super::replica::Replica;
use crate::wire::LogRecord;

const PERIOD: Duration = Duration::from_millis(100);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);
/// So much of a log is kept beyond its size for a follower that is getting an image.
const CATCH_UP_BYTES_MAX: u64 = 128 << 20;
/// A replica that takes longer to purge has its entries written again.
const PURGE_TIME: Duration = Duration::from_secs(1);
/// On a full device, the entries stay only so long for followers that are behind.
const HASTE_TIME: Duration = Duration::from_secs(2);

pub(super) async fn run(groups: Arc<Groups>, mut start: LogPosition, bytes_max: u64) {
    // Records start only where the log has ended once.
    let mut middle: Option<(LogPosition, Instant)> = None;
    loop {
        if !groups.space.is_log_too_long(groups.log.files.end().0 - start.0) {
            groups.log.has_grown.notified().await;
        }
        sleep(PERIOD).await;
        groups.space.size_reserve();
        let end = groups.log.files.end();
        let is_urgent = groups.space.is_log_too_long(end.0 - start.0);
        let Some((cut, marked)) = middle else {
            let is_half_full = is_urgent || end.0 - start.0 >= bytes_max / 2;
            middle = is_half_full.then(|| (end, Instant::now()));
            continue;
        };
        let newer_bytes = end.0 - cut.0;
        let has_waited =
            marked.elapsed() >= HASTE_TIME || newer_bytes >= groups.space.reserve_bytes() / 4;
        let is_due = newer_bytes >= bytes_max / 2 || is_urgent && has_waited;
        if !is_due {
            continue;
        }
        match cut_off(&groups, start, cut).await {
            Ok(new_start) => {
                start = new_start;
                middle = None;
            }
            Err(error) => {
                tracing::warn!(%error, "the Raft log cannot be shortened");
                sleep(PAUSE_AFTER_FAILURE).await;
                groups.log.has_grown.notify_one();
            }
        }
    }
}

/// Returns where the log starts then.
async fn cut_off(groups: &Groups, start: LogPosition, cut: LogPosition) -> Result<LogPosition> {
    let replicas = groups.all();
    let catch_up_bytes = CATCH_UP_BYTES_MAX.min(groups.space.usable_bytes() / 4);
    let purgeable = |replica: &Arc<Replica>| {
        let applied = replica.machine.applied()?.point?.index;
        let is_affordable = |index: &u64| replica.log.bytes_after(*index) <= catch_up_bytes;
        let needed = replica.followers.image_index().filter(is_affordable);
        let last = replica.log.last_before(cut)?.min(applied);
        Some((Arc::clone(replica), needed.map_or(last, |needed| last.min(needed))))
    };
    let purges: Vec<_> = replicas.iter().filter_map(purgeable).collect();
    groups.store.sync().await?;
    join_all(purges.iter().map(|(replica, index)| purge(replica, *index))).await;
    restate_and_trim(groups, start, cut).await
}

/// Gives up what the replicas have applied, if the node starts without its reserve. They are not
/// running yet, and might not be able to before this has made room.
pub(super) async fn make_room_to_start(groups: &Groups) -> Result<()> {
    if !groups.space.lacks_reserve() {
        return Ok(());
    }
    groups.log.files.release_unused_space()?;
    let end = groups.log.files.end();
    groups.store.sync().await?;
    for replica in groups.all() {
        let purged = replica.machine.applied().and_then(|applied| applied.point);
        if purged.zip(replica.log.first()).is_some_and(|(purged, (_, first))| first <= purged.index)
        {
            replica.log.write(LogRecord { purged, ..LogRecord::default() }).await?;
        }
    }
    restate_and_trim(groups, groups.log_start.load().await?, end).await.map(drop)
}

async fn restate_and_trim(
    groups: &Groups,
    start: LogPosition,
    cut: LogPosition,
) -> Result<LogPosition> {
    let replicas = groups.all();
    let is_full = groups.space.is_full();
    let cut = if is_full { affordable_cut(groups, &replicas, start, cut) } else { cut };
    if cut <= start {
        return Ok(start);
    }
    for replica in &replicas {
        replica.log.restate(cut).await?;
    }
    groups.log.files.sync(Durability::Synced).await?;
    if !is_full {
        groups.log_start.save(cut).await?;
        return trim(groups, cut).await.map(|()| cut);
    }
    groups.log_start.mark(cut).await?;
    trim(groups, cut).await?;
    // After a failure the mark stays.
    _ = groups.log_start.save(cut).await;
    Ok(cut)
}

/// Ends before the entries whose copies would use up the last bytes of the device, or free too few.
fn affordable_cut(
    groups: &Groups,
    replicas: &[Arc<Replica>],
    start: LogPosition,
    cut: LogPosition,
) -> LogPosition {
    let entries_of = |it: &Arc<Replica>| Some((it.log.first()?.0, it.log.bytes_after(0)));
    let mut kept: Vec<_> = replicas.iter().filter_map(entries_of).collect();
    kept.sort_unstable();
    let mut budget = (cut.0 - start.0).min(groups.space.usable_bytes()) / 2;
    for (position, bytes) in kept {
        match budget.checked_sub(bytes) {
            Some(rest) => budget = rest,
            None => return position.min(cut),
        }
    }
    cut
}

async fn trim(groups: &Groups, cut: LogPosition) -> Result<()> {
    let files = Arc::clone(&groups.log.files);
    if groups.host.background.is_stepped() {
        return files.trim(cut);
    }
    let trimmed = tokio::task::spawn_blocking(move || files.trim(cut)).await;
    trimmed.map_err(|error| Error::new(ErrorKind::Closed, "cluster", error.to_string()))?
}

async fn purge(replica: &Replica, index: u64) -> Option<()> {
    let raft = replica.raft()?;
    let reaches = move |id: Option<super::types::LogId>| id.is_some_and(|id| id.index() >= index);
    raft.trigger().snapshot().await.ok()?;
    raft.wait(Some(PURGE_TIME)).metrics(|it| reaches(it.snapshot), "snapshot").await.ok()?;
    replica.followers.purged.fetch_max(index, Ordering::Relaxed);
    raft.trigger().purge_log(index).await.ok()?;
    raft.wait(Some(PURGE_TIME)).metrics(|it| reaches(it.purged), "purge").await.ok().map(drop)
}
