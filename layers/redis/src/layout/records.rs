//! Records: named values that belong to database 0, but are no keys. The definitions of search
//! indexes are such records.
//!
//! They change within transactions, reach replicas and checkpoints, and a flush of database 0
//! removes all but the [lasting](is_lasting) ones. One entry of [`METADATA`](crate::keyspaces::METADATA) has them all:
//!
//! ```text
//! entry = format (1) | (name_len (4) | name | value_len (4) | value)*
//! ```

use std::collections::BTreeMap;

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_primitives::Fields;
use ferrokit_protocol::refusal::Result;

pub(crate) const RECORDS_KEY: &[u8] = b"records";
const FORMAT: u8 = 0;
pub(crate) const OPERATION: &str = "records";

/// The records by name. A module begins their names with its own.
pub type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// The start of the names of the server's pipelines.
pub const PIPELINE_PREFIX: &[u8] = b"pipeline:";

/// Whether the record with this name survives a flush.
pub fn is_lasting(name: &[u8]) -> bool {
    name.starts_with(PIPELINE_PREFIX)
}

/// The stored form. It is empty if there are no records.
pub fn encode(records: &Records) -> Vec<u8> {
    let mut entry = if records.is_empty() { Vec::new() } else { vec![FORMAT] };
    for field in records.iter().flat_map(|(name, value)| [name, value]) {
        entry.extend(u32::try_from(field.len()).unwrap_or(u32::MAX).to_le_bytes());
        entry.extend(field);
    }
    entry
}

/// Reads the stored form.
///
/// # Errors
/// `VersionTooNew`, `Corruption`.
pub fn decode(entry: &[u8]) -> Result<Records> {
    let mut records = Records::new();
    let mut rest = match entry {
        [] => Fields(entry),
        [FORMAT, rest @ ..] => Fields(rest),
        _ => {
            let why = "a newer version has written the records";
            return Err(Error::new(ErrorKind::VersionTooNew, OPERATION, why).into());
        }
    };
    while !rest.is_empty() {
        let record = rest.string().zip(rest.string());
        let damaged = || Error::new(ErrorKind::Corruption, OPERATION, "the records are damaged");
        let (name, value) = record.ok_or_else(damaged)?;
        records.insert(name.to_vec(), value.to_vec());
    }
    Ok(records)
}
