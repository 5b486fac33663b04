//! Hashes whose fields expire. Redis and Valkey each have a form of their own.
//!
//! ```text
//! Redis  = 24 earliest (8) count (offset field value)*     offset = 0, or expiry - earliest + 1
//! Valkey = 22 count (field value expiry (8))*              expiry = -1 if there is none
//! ```

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use super::source::Source;
use super::type_bytes::{redis, valkey};
use super::{Compression, Dialect, DumpError, finish_as, push_len, push_number, push_string};
use crate::collection::Collection;
use crate::datatypes::hashes::transfer::LiveFields;

/// Writes the fields of one hash.
#[derive(Clone, Copy)]
pub(crate) struct FieldWriter {
    pub(crate) dialect: Dialect,
    pub(crate) fields: LiveFields,
}

impl FieldWriter {
    pub(crate) fn type_byte(self) -> u8 {
        match self.dialect {
            Dialect::Redis => redis::EXPIRING_HASH,
            Dialect::Valkey => valkey::EXPIRING_HASH,
        }
    }

    /// Appends what precedes the first field.
    pub(crate) fn push_start(self, out: &mut Vec<u8>) {
        if self.dialect == Dialect::Redis {
            out.extend_from_slice(&for_redis(self.fields.earliest).to_le_bytes());
        }
        push_len(out, self.fields.len);
    }

    pub(crate) fn push_field(
        self,
        out: &mut Vec<u8>,
        field: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) {
        if self.dialect == Dialect::Redis {
            let earliest = for_redis(self.fields.earliest);
            push_number(out, expire_at.map_or(0, |at| for_redis(at).saturating_sub(earliest) + 1));
        }
        push_string(out, field, Compression::of_element(field));
        push_string(out, value, Compression::of_element(value));
        if self.dialect == Dialect::Valkey {
            out.extend_from_slice(&expire_at.map_or(u64::MAX, |at| at.0).to_le_bytes());
        }
    }

    /// The payload of the hash.
    pub(crate) async fn payload(self, hash: &mut Collection<'_>) -> Result<Vec<u8>> {
        let mut body = vec![self.type_byte()];
        self.push_start(&mut body);
        let mut push =
            |field: &[u8], value: &[u8], at| self.push_field(&mut body, field, value, at);
        self.fields.for_each(hash, &mut push).await?;
        Ok(finish_as(self.dialect.version_with_field_expiries(), body))
    }
}

/// Redis refuses a time of more than 48 bits, which is after the year 10000.
fn for_redis(at: UnixMillis) -> u64 {
    at.0.min((1 << 48) - 1)
}

/// Reads the offset of a field.
pub(super) fn read_of_redis(
    input: &mut impl Source,
    earliest: u64,
) -> Result<Option<UnixMillis>, DumpError> {
    match input.number()?.checked_sub(1) {
        None => Ok(None),
        Some(offset) => expiry(earliest.saturating_add(offset)),
    }
}

pub(super) fn read_of_valkey(input: &mut impl Source) -> Result<Option<UnixMillis>, DumpError> {
    match input.millis()? {
        u64::MAX => Ok(None),
        millis => expiry(millis),
    }
}

fn expiry(millis: u64) -> Result<Option<UnixMillis>, DumpError> {
    i64::try_from(millis).map(|_| Some(UnixMillis(millis))).map_err(|_| DumpError::Format)
}
