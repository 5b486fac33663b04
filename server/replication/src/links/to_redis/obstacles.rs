//! Decides whether a full sync may begin.

use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::rdb::{RdbError, SkippedKey};
use ferrokit_redis::{ClientId, Tally};

use crate::links::ReplicationServices;
use crate::links::fault::{Fault, Result};
use crate::parameters::ReplicationSettings;
use crate::parameters::redis_features::RedisFeatures;
use crate::state::command_streams::{CommandStream, Obstacle, SyncRefusal};

/// The names of the records that define search indexes begin so.
const INDEX_PREFIX: &[u8] = b"search/index/";
/// Attempts that fail may take one part in so many of the time.
const ATTEMPT_SHARE: u32 = 5;
/// The writers may have slowed down by then.
const RETRY_OUTRUN_AFTER: Duration = Duration::from_secs(600);

/// Fails if the last refusal still holds, or if there is an index or a WebAssembly library.
pub(super) async fn check(services: &ReplicationServices, stream: &CommandStream) -> Result<()> {
    let mut refusal = match stream.refusal() {
        Some(last) => renewed(services, stream, last).await?,
        None => None,
    };
    if refusal.is_none() {
        refusal = for_index(services).await?;
    }
    if refusal.is_none() {
        refusal =
            SyncRefusal::for_libraries(&services.scripts.libraries.load(), &services.settings);
    }
    stream.set_refusal(refusal.clone());
    refusal.map_or(Ok(()), |refusal| Err(Fault::passing(refusal.to_string())))
}

/// What is left of a refusal.
async fn renewed(
    services: &ReplicationServices,
    stream: &CommandStream,
    last: SyncRefusal,
) -> Result<Option<SyncRefusal>> {
    let is_early = services.monotonic() < last.until;
    Ok(match &last.obstacle {
        Obstacle::Keys { listed, count } => {
            let remaining = remaining(services, stream, listed).await?;
            if remaining.is_empty() {
                return Ok(is_early.then_some(last));
            }
            let count = count - (listed.len() - remaining.len()) as u64;
            Some(SyncRefusal { obstacle: Obstacle::Keys { listed: remaining, count }, ..last })
        }
        Obstacle::Outrun { limit_bytes } => {
            let is_raised = services.settings.replication().repl_log_limit.get() > *limit_bytes;
            (is_early && !is_raised).then_some(last)
        }
        Obstacle::Index(_) | Obstacle::Library(_) | Obstacle::Failure(_) => {
            is_early.then_some(last)
        }
    })
}

/// Those of the keys that the replica still cannot hold.
async fn remaining(
    services: &ReplicationServices,
    stream: &CommandStream,
    keys: &[SkippedKey],
) -> Result<Vec<SkippedKey>> {
    let abilities =
        stream.edition.abilities(*services.settings.replication().repl_redis_features.get());
    let mut remaining = Vec::new();
    for key in keys {
        let Ok(database) = key.database.try_into().map(KeyspaceId) else { continue };
        if abilities.obstacle_of_key(services.store(), database, &key.key).await?.is_some() {
            remaining.push(key.clone());
        }
    }
    Ok(remaining)
}

/// The refusal for a search index, unless the replicas may do without.
pub(super) async fn for_index(services: &ReplicationServices) -> Result<Option<SyncRefusal>> {
    if services.settings.replication().repl_redis_features.get().contains(RedisFeatures::NO_INDEXES)
    {
        return Ok(None);
    }
    let mut tally = Tally::default();
    let mut db = services.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
    let records = db.records().await?;
    let name = records.keys().find_map(|name| name.strip_prefix(INDEX_PREFIX));
    let obstacle = name.map(|name| Obstacle::Index(String::from_utf8_lossy(name).into_owned()));
    Ok(obstacle.map(SyncRefusal::while_there_is))
}

/// Records why a file was not made, in an attempt that has begun at `began`.
pub(super) fn note_failure(
    services: &ReplicationServices,
    stream: &CommandStream,
    error: RdbError,
    began: Duration,
) -> Fault {
    let edition = stream.edition;
    tracing::error!(%edition, %error, "a replica gets no full sync");
    let obstacle = match error {
        RdbError::Unsupported(keys) => Obstacle::Keys { listed: keys.listed, count: keys.count },
        error => Obstacle::Failure(error.to_string().replace(char::is_control, " ")),
    };
    let until = began + services.monotonic().saturating_sub(began) * ATTEMPT_SHARE;
    let refusal = SyncRefusal { obstacle, until };
    let fault = Fault::passing(refusal.to_string());
    stream.set_refusal(Some(refusal));
    fault
}

/// Another full sync would end in the same way, after the same work.
pub(super) fn note_outrun(
    services: &ReplicationServices,
    stream: &CommandStream,
    limit_bytes: u64,
) {
    let until = services.monotonic() + RETRY_OUTRUN_AFTER;
    let refusal = SyncRefusal { obstacle: Obstacle::Outrun { limit_bytes }, until };
    tracing::error!(edition = %stream.edition, %refusal, "a replica gets no full sync");
    stream.set_refusal(Some(refusal));
}
