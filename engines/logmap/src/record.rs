//! The format of log records. Field sizes are in bytes.
//!
//! ```text
//! record = change*          applied as a whole: a batch is one record
//! change = kind(1) keyspace(4) other(4) expire_at(8) key_len(4) value_len(4) key value
//! ```
//! Numbers are little-endian. `other` is the second keyspace of a swap, and 0 otherwise. An
//! `expire_at` of 0 means no expiry. A record needs no checksum, because the log adds one.
//! An edit has its [`Splices`] in place of the value.

use ferrokit_engine::{Change, Delta, KeyEdit, KeyspaceId, Splices, UnixMillis};

const PUT: u8 = 1;
const DELETE: u8 = 2;
const CLEAR: u8 = 3;
const SWAP: u8 = 4;
const EDIT: u8 = 5;
/// The size of an encoded change without its key and value.
pub(crate) const HEADER_BYTES: usize = 25;

/// Adds a change to a record.
pub(crate) fn encode(delta: &Delta<'_>, record: &mut Vec<u8>) {
    let none = KeyspaceId(0);
    let (kind, keyspace, other, expire_at, key, value): (_, _, _, _, &[u8], &[u8]) = match *delta {
        Delta::Edit(KeyEdit { keyspace, key, splices, expire_at }) => {
            (EDIT, keyspace, none, expire_at, key, splices.as_bytes())
        }
        Delta::Change(change) => match change {
            Change::Put { keyspace, key, value, expire_at } => {
                (PUT, keyspace, none, expire_at, key, value)
            }
            Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                (DELETE, keyspace, none, None, key, &[])
            }
            Change::Clear { keyspace } => (CLEAR, keyspace, none, None, &[], &[]),
            Change::Swap { a, b } => (SWAP, a, b, None, &[], &[]),
            // The engine has no range deletes.
            Change::DeleteRange { .. } => return,
        },
    };
    // The limits of the engine are far below 4 GiB.
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes();
    record.push(kind);
    record.extend_from_slice(&keyspace.0.to_le_bytes());
    record.extend_from_slice(&other.0.to_le_bytes());
    record.extend_from_slice(&expire_at.map_or(0, |at| at.0).to_le_bytes());
    record.extend_from_slice(&length(key));
    record.extend_from_slice(&length(value));
    record.extend_from_slice(key);
    record.extend_from_slice(value);
}

/// Returns the changes in a record, or `None` if the record is malformed.
pub(crate) fn decode(mut record: &[u8]) -> Option<Vec<Delta<'_>>> {
    let mut changes = Vec::new();
    while !record.is_empty() {
        let (kind, rest) = record.split_first()?;
        let (keyspace, rest) = rest.split_first_chunk()?;
        let (other, rest) = rest.split_first_chunk()?;
        let (expire_at, rest) = rest.split_first_chunk()?;
        let (key_len, rest) = rest.split_first_chunk()?;
        let (value_len, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key_len) as usize)?;
        let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*value_len) as usize)?;
        let keyspace = KeyspaceId(u32::from_le_bytes(*keyspace));
        let other = KeyspaceId(u32::from_le_bytes(*other));
        let expire_at = Some(UnixMillis(u64::from_le_bytes(*expire_at))).filter(|at| at.0 != 0);
        changes.push(match *kind {
            PUT => Delta::Change(Change::Put { keyspace, key, value, expire_at }),
            DELETE => Delta::Change(Change::Delete { keyspace, key }),
            CLEAR => Delta::Change(Change::Clear { keyspace }),
            SWAP => Delta::Change(Change::Swap { a: keyspace, b: other }),
            EDIT => Delta::Edit(KeyEdit {
                keyspace,
                key,
                splices: Splices::from_bytes(value)?,
                expire_at,
            }),
            _ => return None,
        });
        record = rest;
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_has_the_bytes_that_logs_have() {
        let bytes = b"\x05\x07\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x01\0\0\0\x04\0\0\0k\x02\x01\x01x";
        let splices = Splices::from_bytes(b"\x02\x01\x01x").unwrap();
        let keyspace = KeyspaceId(7);
        let expire_at = Some(UnixMillis(9));
        let edit = Delta::Edit(KeyEdit { keyspace, key: b"k", splices, expire_at });
        assert_eq!(decode(bytes), Some(vec![edit]));
    }

    #[test]
    fn a_record_is_read_as_it_was_written_and_never_half() {
        let keyspace = KeyspaceId(7);
        let key = &b"key"[..];
        let changes = [
            Change::Put { keyspace, key, value: b"value", expire_at: Some(UnixMillis(9)) },
            Change::Put { keyspace, key: b"", value: b"", expire_at: None },
            Change::Delete { keyspace, key },
            Change::Clear { keyspace },
            Change::Swap { a: keyspace, b: KeyspaceId(1 << 20) },
        ]
        .map(Delta::Change);
        let mut record = Vec::new();
        changes.iter().for_each(|change| encode(change, &mut record));
        assert_eq!(decode(&record).as_deref(), Some(&changes[..]));
        let whole = |len: usize| decode(&record[..len]).is_some();
        assert_eq!((0..record.len()).filter(|len| whole(*len)).count(), changes.len());
    }
}
