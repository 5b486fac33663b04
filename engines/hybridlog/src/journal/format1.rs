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
    let mut input = Input(bytes);
    let time = UnixMillis(input.u64()?);
    let count = input.u32()? as usize;
    // A change takes at least 5 bytes: no more room is made than the record can fill.
    let mut changes = Vec::with_capacity(count.min(input.0.len() / 5));
    for _ in 0..count {
        changes.push(input.change()?.made_at(time));
    }
    (input.0.is_empty() && count > 0).then_some(changes)
}

/// Bytes yet to be read.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn u32(&mut self) -> Option<u32> {
        Some(u32::from_le_bytes(self.take(4)?.try_into().ok()?))
    }

    fn u64(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.take(8)?.try_into().ok()?))
    }

    fn change(&mut self) -> Option<Change<'a>> {
        let tag = self.take(1)?[0];
        if tag == SHORT_EDIT {
            let [keyspace, key_len, low, high] = self.u32()?.to_le_bytes();
            let keyspace = KeyspaceId(keyspace.into());
            let key = self.take(key_len.into())?;
            let splices = Splices::from_bytes(self.take(u16::from_le_bytes([low, high]).into())?)?;
            return Some(Change::Edit(KeyEdit { keyspace, key, splices, expire_at: None }));
        }
        let keyspace = KeyspaceId(self.u32()?);
        Some(match tag {
            PUT | EDIT => {
                let key_len = self.u32()? as usize;
                let value_len = self.u32()? as usize;
                let expire_at = Some(self.u64()?).filter(|at| *at != 0).map(UnixMillis);
                let key = self.take(key_len)?;
                let value = self.take(value_len)?;
                if tag == PUT {
                    return Some(Change::Put { keyspace, key, value, expire_at });
                }
                Change::Edit(KeyEdit {
                    keyspace,
                    key,
                    splices: Splices::from_bytes(value)?,
                    expire_at,
                })
            }
            DELETE => {
                let key_len = self.u32()? as usize;
                Change::Delete { keyspace, key: self.take(key_len)? }
            }
            EXPIRED => {
                let key_len = self.u32()? as usize;
                Change::Expired { keyspace, key: self.take(key_len)? }
            }
            CLEAR => Change::Clear { keyspace },
            SWAP => Change::Swap { a: keyspace, b: KeyspaceId(self.u32()?) },
            _ => return None,
        })
    }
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
