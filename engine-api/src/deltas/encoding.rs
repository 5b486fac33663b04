//! Batches of deltas as bytes, for streams and archives. The encoding must not change.
//!
//! ```text
//! batch = delta* 0 next
//! delta = 1 keyspace key value | 2 keyspace key value expiry        put
//!       | 3 keyspace key splices | 4 keyspace key splices expiry    edit
//!       | 5 keyspace key | 6 keyspace key                           delete, expired
//!       | 7 keyspace | 8 keyspace keyspace                          clear, swap
//!       | 9 keyspace from | 10 keyspace from to                     delete of a range
//! ```
//!
//! Numbers are unsigned LEB128. A string of bytes has its length in front. There is no checksum.

use ferrokit_primitives::leb128;

use super::{Delta, DeltaBatch};
use crate::changes::{Change, ChangePosition};
use crate::edit::Splices;
use crate::edit_batch::KeyEdit;
use crate::entry::{KeyspaceId, UnixMillis};
use crate::error::{Error, ErrorKind, Result};

const END: u8 = 0;
const PUT: u8 = 1;
const EXPIRING_PUT: u8 = 2;
const EDIT: u8 = 3;
const EXPIRING_EDIT: u8 = 4;
const DELETE: u8 = 5;
const EXPIRED: u8 = 6;
const CLEAR: u8 = 7;
const SWAP: u8 = 8;
const DELETE_FROM: u8 = 9;
const DELETE_RANGE: u8 = 10;

/// Appends a whole batch.
pub fn encode_batch(out: &mut Vec<u8>, batch: &DeltaBatch<'_>) {
    batch.deltas.iter().for_each(|delta| encode_delta(out, delta));
    encode_batch_end(out, batch.next);
}

/// Appends one delta of a batch.
#[inline]
pub fn encode_delta(out: &mut Vec<u8>, delta: &Delta<'_>) {
    let mut push = |tag, keyspace: KeyspaceId, strings: &[&[u8]], number: Option<u64>| {
        out.push(tag);
        leb128::push(out, keyspace.0.into());
        for string in strings {
            leb128::push_bytes(out, string);
        }
        number.into_iter().for_each(|number| leb128::push(out, number));
    };
    let change = match *delta {
        Delta::Change(change) => change,
        Delta::Edit(KeyEdit { keyspace, key, splices, expire_at }) => {
            let tag = if expire_at.is_some() { EXPIRING_EDIT } else { EDIT };
            return push(tag, keyspace, &[key, splices.as_bytes()], expire_at.map(|at| at.0));
        }
    };
    match change {
        Change::Put { keyspace, key, value, expire_at } => {
            let tag = if expire_at.is_some() { EXPIRING_PUT } else { PUT };
            push(tag, keyspace, &[key, value], expire_at.map(|at| at.0));
        }
        Change::Delete { keyspace, key } => push(DELETE, keyspace, &[key], None),
        Change::Expired { keyspace, key } => push(EXPIRED, keyspace, &[key], None),
        Change::Clear { keyspace } => push(CLEAR, keyspace, &[], None),
        Change::Swap { a, b } => push(SWAP, a, &[], Some(b.0.into())),
        Change::DeleteRange { keyspace, from, to: None } => {
            push(DELETE_FROM, keyspace, &[from], None);
        }
        Change::DeleteRange { keyspace, from, to: Some(to) } => {
            push(DELETE_RANGE, keyspace, &[from, to], None);
        }
    }
}

/// Ends the batch whose deltas were appended. `next` is the position after it.
#[inline]
pub fn encode_batch_end(out: &mut Vec<u8>, next: ChangePosition) {
    out.push(END);
    leb128::push(out, next.0);
}

/// Takes one batch from the front of `bytes`, and appends its deltas to `deltas`. Returns the
/// position after the batch.
///
/// # Errors
/// `Corruption` for bytes that are no whole batch.
pub fn decode_batch<'a>(
    bytes: &mut &'a [u8],
    deltas: &mut Vec<Delta<'a>>,
) -> Result<ChangePosition> {
    let damaged = || Error::new(ErrorKind::Corruption, "deltas", "a batch is damaged or cut off");
    loop {
        match *bytes.split_off_first().ok_or_else(damaged)? {
            END => return leb128::take(bytes).map(ChangePosition).ok_or_else(damaged),
            tag => deltas.push(take_delta(tag, bytes).ok_or_else(damaged)?),
        }
    }
}

#[inline]
fn take_delta<'a>(tag: u8, bytes: &mut &'a [u8]) -> Option<Delta<'a>> {
    let keyspace = take_keyspace(bytes)?;
    let change = match tag {
        PUT | EXPIRING_PUT | EDIT | EXPIRING_EDIT => {
            let key = leb128::take_bytes(bytes)?;
            let value = leb128::take_bytes(bytes)?;
            let expire_at = match tag {
                PUT | EDIT => None,
                _ => Some(UnixMillis(leb128::take(bytes)?)),
            };
            if matches!(tag, EDIT | EXPIRING_EDIT) {
                let splices = Splices::from_bytes(value)?;
                return Some(Delta::Edit(KeyEdit { keyspace, key, splices, expire_at }));
            }
            Change::Put { keyspace, key, value, expire_at }
        }
        DELETE => Change::Delete { keyspace, key: leb128::take_bytes(bytes)? },
        EXPIRED => Change::Expired { keyspace, key: leb128::take_bytes(bytes)? },
        CLEAR => Change::Clear { keyspace },
        SWAP => Change::Swap { a: keyspace, b: take_keyspace(bytes)? },
        DELETE_FROM => Change::DeleteRange { keyspace, from: leb128::take_bytes(bytes)?, to: None },
        DELETE_RANGE => {
            let from = leb128::take_bytes(bytes)?;
            Change::DeleteRange { keyspace, from, to: Some(leb128::take_bytes(bytes)?) }
        }
        _ => return None,
    };
    Some(Delta::Change(change))
}

#[inline]
fn take_keyspace(bytes: &mut &[u8]) -> Option<KeyspaceId> {
    leb128::take(bytes)?.try_into().ok().map(KeyspaceId)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edit::Edit;

    #[test]
    fn the_encoding_is_the_one_that_archives_have() {
        let keyspace = KeyspaceId(200);
        let key = b"k".as_slice();
        let mut edit = Edit::new();
        let splices = edit.write(1, b"e").splices();
        let at = Some(UnixMillis(9));
        let deltas = [
            Delta::Change(Change::Put { keyspace, key, value: b"v", expire_at: None }),
            Delta::Change(Change::Put { keyspace, key, value: b"", expire_at: at }),
            Delta::Edit(KeyEdit { keyspace, key, splices, expire_at: None }),
            Delta::Edit(KeyEdit { keyspace, key, splices, expire_at: at }),
            Delta::Change(Change::Delete { keyspace, key }),
            Delta::Change(Change::Expired { keyspace, key }),
            Delta::Change(Change::Clear { keyspace }),
            Delta::Change(Change::Swap { a: KeyspaceId(1), b: KeyspaceId(2) }),
            Delta::Change(Change::DeleteRange { keyspace, from: key, to: None }),
            Delta::Change(Change::DeleteRange { keyspace, from: b"", to: Some(key) }),
        ];
        let next = ChangePosition(300);
        let mut bytes = Vec::new();
        encode_batch(&mut bytes, &DeltaBatch { next, sequence: None, deltas: &deltas });
        let expected = b"\x01\xc8\x01\x01k\x01v\x02\xc8\x01\x01k\x00\x09\
            \x03\xc8\x01\x01k\x04\x01\x01\x01e\x04\xc8\x01\x01k\x04\x01\x01\x01e\x09\
            \x05\xc8\x01\x01k\x06\xc8\x01\x01k\x07\xc8\x01\x08\x01\x02\
            \x09\xc8\x01\x01k\x0a\xc8\x01\x00\x01k\x00\xac\x02";
        assert_eq!(bytes, expected);
        let mut decoded = Vec::new();
        assert_eq!(decode_batch(&mut bytes.as_slice(), &mut decoded).unwrap(), next);
        assert_eq!(decoded, deltas);
        for len in 0..bytes.len() {
            assert!(decode_batch(&mut &bytes[..len], &mut decoded).is_err(), "{len}");
        }
    }
}
