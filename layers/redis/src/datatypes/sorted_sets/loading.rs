//! Fills a new sorted set with members that are already in order, without a search for each.

use ferrokit_protocol::refusal::Result;

use crate::collection::scored::{ORDER, key_of};
use crate::collection::{Collection, are_surely_distinct};
use crate::store::settings::EncodingLimit;

/// Returns `false` and does nothing unless the set is empty, stays small, and the members ascend.
pub(crate) async fn fill_if_small(
    set: &mut Collection<'_>,
    members: &[(&[u8], f64)],
) -> Result<bool> {
    let store = set.store();
    let longest = members.iter().map(|(member, _)| member.len()).max().unwrap_or(0);
    let is_possible = set.is_empty()
        && !store.exceeds(EncodingLimit::SortedSetEntries, members.len())
        && !store.exceeds(EncodingLimit::SortedSetValue, longest)
        && members.is_sorted_by(|before, after| (before.1, before.0) < (after.1, after.0))
        && are_surely_distinct(members.iter().map(|(member, _)| *member));
    if is_possible {
        let keys = members.iter().map(|(member, score)| (key_of(member, *score), &[][..]));
        ORDER.append_all(set, keys).await?;
    }
    Ok(is_possible)
}
