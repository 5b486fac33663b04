//! Commands on hashes: HSET, HGET, HINCRBY, HSCAN and others. A hash is a `Table`.
//!
//! A field may have an expiry. From then on it is absent for every command. Reads only hide it;
//! writes and the expiry cycle remove it.

mod change;
mod commands;
pub(crate) mod in_head;
mod live;
pub(crate) mod times;
pub(crate) mod transfer;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::{Refusal, Result};

pub(crate) use self::change::{EXPIRED, put_all_expiring};
pub(crate) use self::live::{for_each_expiring, scan as scan_live};
use crate::algorithms::decimal::{self, Number};
use crate::collection::Collection;
use crate::collection::sections::FIELDS;
use crate::concurrency::Boxed;
use crate::layout::changes::{Arithmetic, Increment, Item, text_of};
use crate::layout::header::Encoding;
use crate::store::settings::EncodingLimit;
use crate::write_path::{Condition, Expiry};

/// Receives fields with their values.
pub type VisitField<'a, T = ()> = dyn FnMut(&[u8], &[u8]) -> T + Send + 'a;

/// What HEXPIRE or HPERSIST has done to a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiryOutcome {
    /// There is no such field.
    Absent,
    /// A condition does not hold, or there is no expiry to remove.
    Unchanged,
    /// The field has its new expiry, or none.
    Changed,
    /// The time has passed, so the field is removed.
    Removed,
}

/// The options of HSETEX.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct FieldSetOptions {
    /// The condition on the key.
    pub key: Condition,
    /// The condition that each of the fields must meet.
    pub fields: Condition,
    /// The new expiry of the fields.
    pub expiry: Expiry,
}

/// Stores fields, and returns how many are new. It does not look at expiries.
pub(crate) async fn put_all(hash: &mut Collection<'_>, fields: &[(&[u8], &[u8])]) -> Result<usize> {
    let store = hash.store();
    let mut added = 0;
    for (done, (field, value)) in fields.iter().enumerate() {
        if store.exceeds(EncodingLimit::HashValue, field.len().max(value.len())) {
            hash.set_encoding(Encoding::Large);
        }
        let old = hash.read_old(|hash| old_value(hash, field)).await?;
        added += usize::from(FIELDS.put(hash, field, value).await?);
        hash.describe_element("hset", Item::Put(field, value), (field, old.as_deref()));
        if store.exceeds(EncodingLimit::HashEntries, FIELDS.len(hash).max(fields.len())) {
            hash.set_encoding(Encoding::Large);
        }
        hash.pace(done).await;
    }
    Ok(added)
}

/// Removes a field, and returns whether it existed. It does not look at its expiry. `leading` are
/// the first items of the description.
#[inline]
async fn remove_field(
    hash: &mut Collection<'_>,
    field: &[u8],
    leading: &[Item<'_>],
) -> Result<bool> {
    let old = hash.read_old(|hash| old_value(hash, field)).await?;
    let existed = FIELDS.remove(hash, field).await?;
    match old {
        Some(old) => {
            hash.describe("hdel", leading, &[Item::Removed(field), Item::Before(field, &old)])
        }
        None if existed => hash.describe("hdel", leading, &[Item::Removed(field)]),
        None => {}
    }
    Ok(existed)
}

#[cold]
fn old_value<'a>(hash: &'a mut Collection<'_>, field: &'a [u8]) -> Boxed<'a, Option<Vec<u8>>> {
    Box::pin(async move { Ok(FIELDS.get(hash, field).await?.map(<[u8]>::to_vec)) })
}

/// Describes that a field gets an expiry, or loses it.
fn describe_expiry(hash: &mut Collection<'_>, field: &[u8], expire_at: Option<UnixMillis>) {
    hash.describe_with(|out| match expire_at {
        Some(at) => out.add("hpexpireat", &[Item::Argument(&text_of(at))], &[Item::Field(field)]),
        None => out.add("hpersist", &[], &[Item::Field(field)]),
    });
}

/// What a command adds to a field.
#[derive(Clone, Copy)]
enum Amount {
    Integer(i64),
    Decimal(Number),
}

/// Tells the replicator that the next put is an increment.
fn describe_increment<'a>(
    hash: &'a mut Collection<'_>,
    field: &'a [u8],
    amount: Amount,
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let old = old_value(hash, field).await?;
        let old = old.as_deref();
        let (arithmetic, text) = match amount {
            Amount::Integer(delta) => (Arithmetic::Integer, Some(delta.to_string())),
            Amount::Decimal(delta) => (Arithmetic::Decimal, decimal::add(delta, Number::Fixed(0))),
        };
        let amount = text.as_ref().ok_or(Refusal::NOT_FINITE)?.as_bytes();
        hash.describe("hset", &[], &[Item::Increment(Increment { arithmetic, amount, old })]);
        Ok(())
    })
}
