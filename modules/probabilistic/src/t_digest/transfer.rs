//! [`TDigest`]: the type of values, with what RESTORE does.

use ferrokit_module::types::{PayloadReader, TypeName, ValueType, ValueWriter};
use ferrokit_module::{Refusal, Result, require};

use super::centroids::Centroid;
use super::stored::{self, Info};
use crate::errors::FOREIGN_PAYLOAD;
use crate::payload::{self, MALFORMED};

const REDIS_VERSION: u16 = 0;
/// With a tiny compression and very many observations, the centroids alone can exceed the capacity.
const EXCESS_NODES_MAX: u64 = 128;

/// The type of a t-digest.
#[derive(Debug, Clone, Copy)]
pub struct TDigest;

impl ValueType for TDigest {
    const NAME: TypeName = TypeName::new("TDIS-TYPE");
    const PAYLOAD_VERSION: u16 = payload::VERSION;

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        match payload.version() {
            payload::VERSION => value.restore_parts(payload).await?,
            REDIS_VERSION => import(payload, value).await?,
            _ => return Err(FOREIGN_PAYLOAD),
        }
        let info = Info::parse(value).ok_or(MALFORMED)?;
        require(value.deque_len() as u64 <= info.capacity() + EXCESS_NODES_MAX, MALFORMED)?;
        match stored::centroids(value, &info).await {
            Err(Refusal::Text(_)) => Err(MALFORMED),
            read => read.map(drop),
        }
    }
}

/// Reads a payload of Redis, which merges all observations before it saves a digest.
async fn import(payload: &mut PayloadReader<'_>, value: &mut ValueWriter<'_>) -> Result<()> {
    let mut info = Info::new(payload.double()? as u32)?;
    let min = payload.double()?;
    let max = payload.double()?;
    let _capacity = payload.unsigned()?;
    let merged_nodes = payload.unsigned()?;
    let unmerged_nodes = payload.unsigned()?;
    info.merges = payload.unsigned()?;
    let _merged_weight = payload.double()?;
    let _unmerged_weight = payload.double()?;
    require(unmerged_nodes == 0 && merged_nodes <= info.capacity(), MALFORMED)?;
    let mut centroids = Vec::new();
    for _ in 0..merged_nodes {
        // Rounding may have moved a mean past an extreme.
        centroids.push(Centroid { mean: payload.double()?.max(min).min(max), weight: 0 });
    }
    for centroid in &mut centroids {
        centroid.weight = payload.double()? as u64;
        info.note(min, max, centroid.weight)?;
    }
    stored::append(value, &mut info, &centroids).await?;
    info.store(value);
    Ok(())
}
