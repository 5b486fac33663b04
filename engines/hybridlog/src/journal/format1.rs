//! The records that earlier versions wrote to the journal, which are still read.
//!
//! ```text
//! record = 1 time_ms(8) count(4) change*
//! change = 1 keyspace(4) key_len(4) value_len(4) expire_at(8) key value    a put; 0 = no expiry
//!        | 2 keyspace(4) key_len(4) key                                    a delete
//!        | 3 keyspace(4)                                                   a clear
//!        | 4 keyspace(4) keyspace(4)                                       a swap
//!        | 5 keyspace(4) key_len(4) key                                    an expiry
//!        | 6 keyspace(4) key_len(4) edit_len(4) expire_at(8) key splices   an edit
//!        | 7 keyspace(1) key_len(1) edit_len(2) key splices                one without an expiry
//! ```
//! Numbers are little-endian. A put that had expired at the record's time is a delete.

use ferrokit_engine::{KeyEdit, KeyspaceId, Splices, UnixMillis};
use ferrokit_primitives::Fields;

use super::Change;

/// The first byte of a record.
pub(super) const FORMAT: u8 = 1;
/// Bytes of a record before its changes.
pub(super) const HEADER_BYTES: usize = 13;

const PUT: u8 = 1;
const DELETE: u8 = 2;
const CLEAR: u8 = 3;
const SWAP: u8 = 4;
const EXPIRED: u8 = 5;
const EDIT: u8 = 6;
const SHORT_EDIT: u8 = 7;

/// Returns the changes of a record, from the bytes after its first.
pub(super) fn decode(bytes: &[u8]) -> Option<Vec<Change<'_>>> {
    let mut input = Fields(bytes);
    let time = UnixMillis(input.u64()?);
    let count = input.u32()? as usize;
    // A change takes at least 5 bytes: no more room is made than the record can fill.
    let mut changes = Vec::with_capacity(count.min(input.0.len() / 5));
    for _ in 0..count {
        changes.push(take_change(&mut input)?.made_at(time));
    }
    (input.0.is_empty() && count > 0).then_some(changes)
}

fn take_change<'a>(input: &mut Fields<'a>) -> Option<Change<'a>> {
    let tag = input.u8()?;
    if tag == SHORT_EDIT {
        let keyspace = KeyspaceId(input.u8()?.into());
        let key_len = usize::from(input.u8()?);
        let splices_len = usize::from(input.u16()?);
        let key = input.0.split_off(..key_len)?;
        let splices = Splices::from_bytes(input.0.split_off(..splices_len)?)?;
        return Some(Change::Edit(KeyEdit { keyspace, key, splices, expire_at: None }));
    }
    let keyspace = KeyspaceId(input.u32()?);
    Some(match tag {
        PUT | EDIT => {
            let key_len = input.u32()? as usize;
            let value_len = input.u32()? as usize;
            let expire_at = Some(input.u64()?).filter(|at| *at != 0).map(UnixMillis);
            let key = input.0.split_off(..key_len)?;
            let value = input.0.split_off(..value_len)?;
            if tag == PUT {
                return Some(Change::Put { keyspace, key, value, expire_at });
            }
            Change::Edit(KeyEdit { keyspace, key, splices: Splices::from_bytes(value)?, expire_at })
        }
        DELETE => Change::Delete { keyspace, key: input.string()? },
        EXPIRED => Change::Expired { keyspace, key: input.string()? },
        CLEAR => Change::Clear { keyspace },
        SWAP => Change::Swap { a: keyspace, b: KeyspaceId(input.u32()?) },
        _ => return None,
    })
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_put_that_had_expired_at_the_time_of_its_record_is_a_delete() {
        let record = |time: u64| {
            let put = b"\x01\x03\0\0\0\x01\0\0\0\x01\0\0\0\x05\0\0\0\0\0\0\0kv";
            [&time.to_le_bytes()[..], &1_u32.to_le_bytes(), put].concat()
        };
        let keyspace = KeyspaceId(3);
        let put = Change::Put { keyspace, key: b"k", value: b"v", expire_at: Some(UnixMillis(5)) };
        assert_eq!(decode(&record(4)).unwrap(), [put]);
        assert_eq!(decode(&record(5)).unwrap(), [Change::Delete { keyspace, key: b"k" }]);
        assert!((0..record(4).len()).all(|len| decode(&record(4)[..len]).is_none()));
    }
}
