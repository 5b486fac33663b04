//! Lists the fields of a hash without those that have expired. Nothing here writes.

use std::collections::HashSet;
use std::ops::ControlFlow;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use super::{VisitField, times};
use crate::collection::sections::FIELDS;
use crate::collection::{Collection, LongValues};
use crate::layout::element::Element;

/// The fields that are copied before their expiries are looked up.
const COPIED_AT_ONCE: usize = 32;
/// A pick fails only after this many times the tries that it needs on average.
const TRIES_FACTOR: usize = 1000;

/// Receives fields with their values and expiries.
pub(crate) type VisitExpiring<'a> = dyn FnMut(&[u8], &[u8], Option<UnixMillis>) + Send + 'a;

/// Visits each field that has not expired.
pub(crate) async fn for_each_expiring(
    hash: &mut Collection<'_>,
    visit: &mut VisitExpiring<'_>,
) -> Result<()> {
    if !times::has_field_expiries(hash) {
        return FIELDS.for_each(hash, &mut |it| visit(it.key, it.value, None)).await;
    }
    let now = hash.field_time();
    Box::pin(scan(hash, now, 0, usize::MAX, &|_| true, visit)).await.map(drop)
}

/// Like [`Table::scan_some_values`](crate::collection::Table::scan_some_values). Expired fields
/// count as visited.
pub(crate) async fn scan(
    hash: &mut Collection<'_>,
    now: UnixMillis,
    mut cursor: u64,
    count: usize,
    wants_value: &(dyn Fn(&[u8]) -> bool + Sync),
    visit: &mut VisitExpiring<'_>,
) -> Result<u64> {
    let mut met = 0;
    loop {
        let mut copies = Vec::new();
        let mut copy = |it: Element<'_>| copies.push((it.key.to_vec(), it.value.to_vec()));
        let step = COPIED_AT_ONCE.min(count - met);
        cursor = FIELDS.scan_some_values(hash, cursor, step, wants_value, &mut copy).await?;
        for (field, value) in copies {
            let expire_at = times::get(hash, &field).await?;
            if expire_at.is_none_or(|at| now < at) {
                visit(&field, &value, expire_at);
            }
            hash.pace(met).await;
            met += 1;
        }
        if cursor == 0 || met >= count {
            return Ok(cursor);
        }
    }
}

/// Like [`Table::sample_with`](crate::collection::Table::sample_with).
pub(super) async fn sample(
    hash: &mut Collection<'_>,
    now: UnixMillis,
    count: i64,
    values: LongValues,
    visit: &mut VisitField<'_, ControlFlow<()>>,
) -> Result<()> {
    let live = times::live_len(hash, now).await?;
    let mut wanted = count.unsigned_abs() as usize;
    if live == 0 {
        return Ok(());
    }
    if wanted > live / 3 {
        return sample_from_copies(hash, now, count, values, visit).await;
    }
    let mut tries_left =
        TRIES_FACTOR.saturating_mul(FIELDS.len(hash) / live).saturating_mul(wanted);
    let mut seen = HashSet::new();
    while wanted > 0 {
        tries_left = tries_left.checked_sub(1).ok_or_else(|| hash.damaged())?;
        let picked = FIELDS.pick(hash, values).await?;
        let field = picked.key.to_vec();
        let value = picked.value.to_vec();
        if !times::has_expired(hash, &field, now).await?
            && (count < 0 || seen.insert(field.clone()))
        {
            wanted = if visit(&field, &value).is_break() { 0 } else { wanted - 1 };
        }
        hash.pace(tries_left).await;
    }
    Ok(())
}

/// Holds all live fields, which are fewer than three for each wanted one.
async fn sample_from_copies(
    hash: &mut Collection<'_>,
    now: UnixMillis,
    count: i64,
    values: LongValues,
    visit: &mut VisitField<'_, ControlFlow<()>>,
) -> Result<()> {
    let mut copies = Vec::new();
    let mut copy = |field: &[u8], value: &[u8], _| copies.push((field.to_vec(), value.to_vec()));
    scan(hash, now, 0, usize::MAX, &|_| values == LongValues::Read, &mut copy).await?;
    for done in 0..count.unsigned_abs() as usize {
        let index = hash.random_below(copies.len());
        let Some((field, value)) = copies.get(index) else { break };
        if visit(field, value).is_break() {
            break;
        }
        if count > 0 {
            copies.swap_remove(index);
        }
        hash.pace(done).await;
    }
    Ok(())
}
