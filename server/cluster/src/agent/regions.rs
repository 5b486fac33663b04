//! The share of the region in a move.
//!
//! The source sends its record before the first key, and again once its keys are frozen. The
//! target's region judges both.

use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use ferrokit_server_regions::state::OpenRegion;

use super::holdings::error_of;
use super::{ClusterServices, OPERATION};

/// The first byte of a chunk with a record. An earlier release refuses such a chunk.
pub(super) const CHUNK_MARK: u8 = 254;

/// `None` on a server of no region.
pub(super) fn chunk(services: &ClusterServices) -> Result<Option<Vec<u8>>> {
    let record = region_of(services)?.map(|open| open.region.record_for_move());
    Ok(record.map(|record| [&[CHUNK_MARK], record.as_slice()].concat()))
}

pub(super) async fn admit(services: &ClusterServices, record: &[u8]) -> Result<()> {
    let why = "the slots belong to a region: start their new primary with the same --region";
    let open = region_of(services)?.ok_or(Error::invalid(OPERATION, why))?;
    open.region.admit_move(record).await.map_err(error_of)
}

/// Refuses keys that have come without a record. No other region would get them.
pub(super) fn admit_plain(services: &ClusterServices) -> Result<()> {
    let why = "the new primary belongs to a region, and the slots do not";
    region_of(services)?.map_or(Ok(()), |_| Err(Error::invalid(OPERATION, why)))
}

fn region_of(services: &ClusterServices) -> Result<Option<Arc<OpenRegion>>> {
    services.state.regions.check_failure().map_err(error_of)?;
    Ok(services.state.regions.open.load_full())
}
