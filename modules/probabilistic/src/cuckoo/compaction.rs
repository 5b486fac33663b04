//! Moves fingerprints to the slots that removals have freed in older sub-filters.
//!
//! An older sub-filter is never larger, so a bucket's number has all the bits that it needs.

use ferrokit_module::Result;
use ferrokit_module::types::ValueWriter;

use super::buckets::{EMPTY, Probe, Slot};
use super::state::State;
use crate::array::Bytes;

/// Drains the sub-filters from the newest on, until one keeps a fingerprint.
pub(super) async fn until_blocked(value: &mut ValueWriter<'_>, state: &mut State) -> Result<()> {
    while state.filters > 1 && drain(value, state, state.filters - 1).await? {
        state.filters -= 1;
    }
    state.deleted = 0;
    Ok(())
}

/// Drains each sub-filter as far as it can.
pub(super) async fn whole(value: &mut ValueWriter<'_>, state: &mut State) -> Result<()> {
    until_blocked(value, state).await?;
    for filter in (1..state.filters - 1).rev() {
        drain(value, state, filter).await?;
    }
    Ok(())
}

/// Returns whether the sub-filter is empty afterwards.
async fn drain(value: &mut ValueWriter<'_>, state: &State, filter: u16) -> Result<bool> {
    let array = state.array(filter);
    let mut is_empty = true;
    for (start, len) in array.used_stripes(value).await? {
        let mut stripe = Bytes::from_elem(EMPTY, len);
        array.read(value, start, &mut stripe).await?;
        for (offset, fingerprint) in (start..).zip(stripe) {
            if fingerprint == EMPTY {
                continue;
            }
            let probe = Probe { fingerprint, hash: offset / u64::from(state.bucket_size) };
            match probe.place(value, state, 0..filter).await? {
                true => Slot { array, offset }.clear(value).await?,
                false => is_empty = false,
            }
        }
    }
    Ok(is_empty)
}
