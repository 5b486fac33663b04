//! The expiries of a hash's fields, as they are stored.
//!
//! The table of fields is the same with and without expiries. Two trees have the times, and the
//! header has the earliest as its *deadline*. Before that no field has expired, so a read needs
//! neither tree.
//!
//! ```text
//! by field    key = field               value = time (8)        big-endian, in milliseconds
//! by time     key = time (8) field      value is empty
//! ```

use std::ops::{ControlFlow, Range};

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use super::remove_field;
use crate::collection::sections::FIELDS;
use crate::collection::{Collection, End, Tree};
use crate::layout::changes::Item;
use crate::layout::element::Element;
use crate::listeners::events::Subkeys;

const BY_FIELD: Tree = Tree(1);
const BY_TIME: Tree = Tree(2);
/// Marks the removal of a field that has expired.
pub(super) const CAUSE: Item<'_> = Item::cause("expired");
const TIME_BYTES: usize = 8;
/// One removal of expired fields takes no further field once their names have so many bytes.
const REMOVED_BYTES_MAX: usize = 128 << 10;

/// Whether any field of a hash has an expiry.
#[inline]
pub(crate) fn has_field_expiries(hash: &Collection<'_>) -> bool {
    hash.deadline().is_some()
}

/// Returns the present time, if a field has expired by then.
#[inline]
pub(super) fn now_if_due(hash: &Collection<'_>) -> Option<UnixMillis> {
    let deadline = hash.deadline()?;
    Some(hash.field_time()).filter(|now| deadline <= *now)
}

/// The stored expiry of a field, which may have passed.
pub(super) async fn get(hash: &mut Collection<'_>, field: &[u8]) -> Result<Option<UnixMillis>> {
    let Some(stored) = BY_FIELD.get(hash, field).await? else { return Ok(None) };
    let time = time_in(stored);
    time.map(Some).ok_or_else(|| hash.damaged())
}

pub(super) async fn has_expired(
    hash: &mut Collection<'_>,
    field: &[u8],
    now: UnixMillis,
) -> Result<bool> {
    Ok(get(hash, field).await?.is_some_and(|at| at <= now))
}

/// Changes the stored expiry of a field from `old` to `new`.
pub(super) async fn replace(
    hash: &mut Collection<'_>,
    field: &[u8],
    old: Option<UnixMillis>,
    new: Option<UnixMillis>,
) -> Result<()> {
    if old == new {
        return Ok(());
    }
    if let Some(old) = old {
        BY_TIME.remove(hash, &key_by_time(old, field)).await?;
    }
    if let Some(new) = new {
        BY_FIELD.put(hash, field, &new.0.to_be_bytes()).await?;
        BY_TIME.put(hash, &key_by_time(new, field), &[]).await?;
        if hash.deadline().is_none_or(|deadline| new < deadline) {
            hash.set_deadline(Some(new));
            let key = hash.key();
            return hash.db().set_field_timer(key, new).await;
        }
    } else {
        BY_FIELD.remove(hash, field).await?;
    }
    if old == hash.deadline() {
        find_deadline(hash).await?;
    }
    Ok(())
}

/// The number of fields that have not expired.
pub(super) async fn live_len(hash: &mut Collection<'_>, now: UnixMillis) -> Result<usize> {
    let expired = count_expired(hash, now).await?;
    Ok(FIELDS.len(hash).saturating_sub(expired))
}

async fn count_expired(hash: &mut Collection<'_>, now: UnixMillis) -> Result<usize> {
    if hash.deadline().is_none_or(|deadline| now < deadline) {
        return Ok(0);
    }
    Ok(BY_TIME.rank(hash, &now.plus(1).0.to_be_bytes()).await?.0)
}

/// Removes up to `count` expired fields, or the whole hash if it has no others. Returns whether
/// there was one, and adds them to `removed` if an observer wants them. Only the commit may follow.
pub(crate) async fn remove_expired(
    hash: &mut Collection<'_>,
    now: UnixMillis,
    count: usize,
    removed: &mut Subkeys,
) -> Result<bool> {
    let expired = count_expired(hash, now).await?;
    if expired == 0 || !hash.may_remove_expired_fields(now) {
        return Ok(false);
    }
    if expired == FIELDS.len(hash) && !hash.needs_names_of_expired_fields() {
        hash.clear();
        return Ok(true);
    }
    let fields = fields_by_time(hash, 0..expired.min(count)).await?;
    for (done, field) in fields.iter().enumerate() {
        remove_field(hash, field, &[CAUSE]).await?;
        BY_FIELD.remove(hash, field).await?;
        hash.pace(done).await;
    }
    removed.extend(hash.store().subkeys(fields.iter().map(Vec::as_slice)));
    BY_TIME.remove_each(hash, 0..fields.len()).await?;
    find_deadline(hash).await?;
    Ok(true)
}

async fn fields_by_time(hash: &mut Collection<'_>, ranks: Range<usize>) -> Result<Vec<Vec<u8>>> {
    let mut fields = Vec::new();
    let mut bytes = 0;
    let mut keep = |element: Element<'_>| {
        fields.push(element.key.get(TIME_BYTES..).unwrap_or_default().to_vec());
        bytes += element.key.len();
        if bytes < REMOVED_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    BY_TIME.visit(hash, ranks, End::Front, &mut keep).await?;
    Ok(fields)
}

/// Sets the deadline after the earliest expiry has gone. The schedule keeps the earlier time, and
/// learns the new one when that is due.
async fn find_deadline(hash: &mut Collection<'_>) -> Result<()> {
    let mut earliest = None;
    let mut keep = |element: Element<'_>| {
        earliest = time_in(element.key);
        ControlFlow::Break(())
    };
    BY_TIME.visit_starts(hash, 0..1, End::Front, TIME_BYTES, &mut keep).await?;
    hash.set_deadline(earliest);
    Ok(())
}

fn key_by_time(at: UnixMillis, field: &[u8]) -> Vec<u8> {
    [&at.0.to_be_bytes(), field].concat()
}

fn time_in(bytes: &[u8]) -> Option<UnixMillis> {
    bytes.first_chunk().map(|time| UnixMillis(u64::from_be_bytes(*time)))
}
