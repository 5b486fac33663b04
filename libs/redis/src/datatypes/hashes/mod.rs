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

use ferrokit_protocol::refusal::Result;

pub(crate) use self::change::{EXPIRED, put_all_expiring};
pub(crate) use self::live::for_each_expiring;
use crate::collection::Collection;
use crate::collection::sections::FIELDS;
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
        added += usize::from(FIELDS.put(hash, field, value).await?);
        if store.exceeds(EncodingLimit::HashEntries, FIELDS.len(hash).max(fields.len())) {
            hash.set_encoding(Encoding::Large);
        }
        hash.pace(done).await;
    }
    Ok(added)
}
