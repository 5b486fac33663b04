//! The records of the journal. A record is replayed as a whole, and a batch is one record.
//!
//! ```text
//! record = change+
//! change = tag(1) [keyspace] [expire_at] [key_form] [value_len] key_rest value
//! ```
//! Numbers without a width are unsigned LEB128. The tag tells which fields there are:
//!
//! | bits | meaning |
//! |---|---|
//! | 0 to 2 | 2 a put, 3 an edit, 4 a delete, 5 an expiry, 6 a clear, 7 a swap |
//! | 3 | `expire_at` follows |
//! | 4 | `keyspace` follows. Otherwise it is that of the previous change, or 0 |
//! | 5, 6 | the key's form: 0 `rest_len`, 1 `shared(1) rest_len`, 2 one byte `shared << 4 \| rest_len` |
//! | 7 | the last change: its value is the rest of the record, without `value_len` |
//!
//! A key is the first `shared` bytes of the previous key, and then its rest. A put has a value, and
//! an edit its splices in that place. A clear and a swap have no key; a swap has its second
//! keyspace instead. No tag is 1, the first byte of a record of [format 1](super::format1).

use ferrokit_engine::{KeyEdit, KeyspaceId, Splices, UnixMillis};
use ferrokit_primitives::leb128;

use super::Change;

const KIND: u8 = 0b111;
const PUT: u8 = 2;
const EDIT: u8 = 3;
const DELETE: u8 = 4;
const EXPIRED: u8 = 5;
const CLEAR: u8 = 6;
const SWAP: u8 = 7;
const WITH_EXPIRY: u8 = 1 << 3;
const WITH_KEYSPACE: u8 = 1 << 4;
const KEY_FORM: u8 = 0b11 << 5;
const WHOLE_KEY: u8 = 0;
const SHARED_KEY: u8 = 1 << 5;
const SHORT_SHARED_KEY: u8 = 2 << 5;
const LAST: u8 = 1 << 7;

/// The most bytes of a change beside its key and value: tag, keyspace, expiry and three lengths.
pub(super) const HEAD_BYTES_MAX: usize = 1 + 5 + 10 + 1 + 5 + 5;

/// The bytes of a change before its key.
#[derive(Default)]
pub(super) struct Head {
    bytes: [u8; HEAD_BYTES_MAX],
    len: usize,
}

impl Head {
    #[inline]
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    #[inline]
    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    #[inline]
    fn push_number(&mut self, number: u64) {
        leb128::encode(number, |byte| self.push(byte));
    }

    #[inline]
    fn add_to_tag(&mut self, bits: u8) {
        self.bytes[0] |= bits;
    }
}

/// Encodes the changes of one record, each relative to the one before.
#[derive(Default)]
pub(super) struct Encoder<'a> {
    keyspace: u32,
    key: &'a [u8],
}

impl<'a> Encoder<'a> {
    /// Writes the head of a change, and returns its other parts: the rest of its key, and its value.
    #[inline(always)]
    pub(super) fn encode(
        &mut self,
        change: Change<'a>,
        is_last: bool,
        head: &mut Head,
    ) -> (&'a [u8], &'a [u8]) {
        let (kind, keyspace, expire_at) = match change {
            Change::Put { keyspace, expire_at, .. } => (PUT, keyspace, expire_at),
            Change::Edit(edit) => (EDIT, edit.keyspace, edit.expire_at),
            Change::Delete { keyspace, .. } => (DELETE, keyspace, None),
            Change::Expired { keyspace, .. } => (EXPIRED, keyspace, None),
            Change::Clear { keyspace } => (CLEAR, keyspace, None),
            Change::Swap { a, .. } => (SWAP, a, None),
        };
        head.len = 0;
        head.push(if is_last { kind | LAST } else { kind });
        if keyspace.0 != self.keyspace {
            self.keyspace = keyspace.0;
            head.add_to_tag(WITH_KEYSPACE);
            head.push_number(keyspace.0.into());
        }
        if let Some(at) = expire_at {
            head.add_to_tag(WITH_EXPIRY);
            head.push_number(at.0);
        }
        let (key, value) = match change {
            Change::Put { key, value, .. } => (key, Some(value)),
            Change::Edit(edit) => (edit.key, Some(edit.splices.as_bytes())),
            Change::Delete { key, .. } | Change::Expired { key, .. } => (key, None),
            Change::Clear { .. } => return (&[], &[]),
            Change::Swap { b, .. } => {
                head.push_number(b.0.into());
                return (&[], &[]);
            }
        };
        let rest = self.encode_key(key, head);
        if let Some(value) = value.filter(|_| !is_last) {
            head.push_number(value.len() as u64);
        }
        (rest, value.unwrap_or_default())
    }

    /// Adds the key's form to `head`, and returns the key's rest.
    #[inline(always)]
    fn encode_key(&mut self, key: &'a [u8], head: &mut Head) -> &'a [u8] {
        let previous = std::mem::replace(&mut self.key, key);
        let pairs = previous.iter().zip(key).take(usize::from(u8::MAX));
        let shared = pairs.take_while(|(a, b)| a == b).count();
        let rest = &key[shared..];
        if shared == 0 {
            head.push_number(rest.len() as u64);
        } else if shared < 16 && rest.len() < 16 {
            head.add_to_tag(SHORT_SHARED_KEY);
            head.push((shared << 4 | rest.len()) as u8);
        } else {
            head.add_to_tag(SHARED_KEY);
            head.push(shared as u8);
            head.push_number(rest.len() as u64);
        }
        rest
    }
}

/// A change whose key is not put together yet.
struct Stored<'a> {
    kind: u8,
    keyspace: KeyspaceId,
    other_keyspace: KeyspaceId,
    expire_at: Option<UnixMillis>,
    /// Where the key lies in the buffer of the keys.
    key: std::ops::Range<usize>,
    value: &'a [u8],
}

/// Returns the changes of a record, whose keys it puts together in `keys`.
pub(super) fn decode<'a>(mut bytes: &'a [u8], keys: &'a mut Vec<u8>) -> Option<Vec<Change<'a>>> {
    keys.clear();
    let mut all = Vec::new();
    let mut keyspace = KeyspaceId(0);
    let mut key = 0..0;
    let input = &mut bytes;
    loop {
        let tag = *input.split_off_first()?;
        let kind = tag & KIND;
        if tag & WITH_KEYSPACE != 0 {
            keyspace = KeyspaceId(take_number(input)?);
        }
        let expire_at = match tag & WITH_EXPIRY {
            0 => None,
            _ => Some(UnixMillis(take_number(input)?)),
        };
        let other_keyspace = KeyspaceId(if kind == SWAP { take_number(input)? } else { 0 });
        let mut value: &[u8] = &[];
        if !matches!(kind, CLEAR | SWAP) {
            let (shared, rest_len) = take_key_form(tag, input)?;
            let has_value = matches!(kind, PUT | EDIT);
            let value_len = match (has_value, tag & LAST != 0) {
                (false, _) => 0,
                (true, false) => take_number(input)?,
                (true, true) => input.len().checked_sub(rest_len)?,
            };
            if shared > key.len() {
                return None;
            }
            let start = keys.len();
            keys.extend_from_within(key.start..key.start + shared);
            keys.extend_from_slice(input.split_off(..rest_len)?);
            key = start..keys.len();
            value = input.split_off(..value_len)?;
        }
        all.push(Stored { kind, keyspace, other_keyspace, expire_at, key: key.clone(), value });
        if tag & LAST != 0 {
            break;
        }
    }
    let keys: &[u8] = keys;
    input.is_empty().then(|| all.into_iter().map(|stored| stored.change(keys)).collect())?
}

impl<'a> Stored<'a> {
    fn change(self, keys: &'a [u8]) -> Option<Change<'a>> {
        let Self { keyspace, expire_at, value, .. } = self;
        let key = &keys[self.key];
        Some(match self.kind {
            PUT => Change::Put { keyspace, key, value, expire_at },
            EDIT => Change::Edit(KeyEdit {
                keyspace,
                key,
                splices: Splices::from_bytes(value)?,
                expire_at,
            }),
            DELETE => Change::Delete { keyspace, key },
            EXPIRED => Change::Expired { keyspace, key },
            CLEAR => Change::Clear { keyspace },
            SWAP => Change::Swap { a: keyspace, b: self.other_keyspace },
            _ => return None,
        })
    }
}

/// Returns how many bytes a key shares with the previous one, and the length of its rest.
fn take_key_form(tag: u8, input: &mut &[u8]) -> Option<(usize, usize)> {
    match tag & KEY_FORM {
        WHOLE_KEY => Some((0, take_number(input)?)),
        SHARED_KEY => Some((usize::from(*input.split_off_first()?), take_number(input)?)),
        SHORT_SHARED_KEY => {
            let lengths = usize::from(*input.split_off_first()?);
            Some((lengths >> 4, lengths & 0xf))
        }
        _ => None,
    }
}

fn take_number<T: TryFrom<u64>>(input: &mut &[u8]) -> Option<T> {
    leb128::take(input)?.try_into().ok()
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use proptest::collection::vec;

    use super::*;

    fn encoded(changes: &[Change<'_>]) -> Vec<u8> {
        let mut encoder = Encoder::default();
        let mut bytes = Vec::new();
        for (index, change) in changes.iter().enumerate() {
            let mut head = Head::default();
            let (key, value) = encoder.encode(*change, index + 1 == changes.len(), &mut head);
            bytes.extend([head.as_bytes(), key, value].concat());
        }
        bytes
    }

    fn page_edit(key: &[u8]) -> Change<'_> {
        let splices = Splices::from_bytes(b"\x01\x00\x01v").unwrap();
        Change::Edit(KeyEdit { keyspace: KeyspaceId(16), key, splices, expire_at: None })
    }

    #[test]
    fn the_encoding_is_the_one_that_logs_have() {
        let keyspace = KeyspaceId(0);
        let put = Change::Put { keyspace, key: b"key", value: b"value", expire_at: None };
        assert_eq!(encoded(&[put]), b"\x82\x03keyvalue");
        let changes = [page_edit(b"12345678a"), page_edit(b"12345678bc"), put];
        let expected = b"\x13\x10\x09\x0412345678a\x01\x00\x01v\
                         \x43\x82\x04bc\x01\x00\x01v\
                         \x92\x00\x03keyvalue";
        assert_eq!(encoded(&changes), expected);
    }

    #[test]
    fn a_record_comes_back_and_a_damaged_one_does_not() {
        let far = KeyspaceId(u32::MAX);
        let expire_at = Some(UnixMillis(u64::MAX));
        let changes = [
            Change::Put { keyspace: far, key: b"k", value: b"value", expire_at },
            Change::Delete { keyspace: KeyspaceId(0), key: b"" },
            page_edit(b"x1"),
            Change::Clear { keyspace: KeyspaceId(3) },
            Change::Swap { a: KeyspaceId(3), b: far },
            Change::Expired { keyspace: KeyspaceId(2), key: b"x2" },
        ];
        let mut bytes = encoded(&changes);
        assert_eq!(decode(&bytes, &mut Vec::new()).unwrap(), changes);
        for len in 0..bytes.len() {
            assert_eq!(decode(&bytes[..len], &mut Vec::new()), None);
        }
        bytes.push(0);
        assert_eq!(decode(&bytes, &mut Vec::new()), None);
    }

    proptest::proptest! {
        #[test]
        fn keys_come_back_whatever_they_share(
            keys in vec((proptest::sample::select(&[0, 1, 14, 15, 16, 255, 300][..]), vec(0..2_u8, 0..20)), 1..6),
        ) {
            let keys: Vec<_> = keys.into_iter().map(|(len, end)| [vec![7; len], end].concat()).collect();
            let changes: Vec<_> = keys.iter().map(|key| page_edit(key)).collect();
            let bytes = encoded(&changes);
            let mut buffer = Vec::new();
            proptest::prop_assert_eq!(decode(&bytes, &mut buffer), Some(changes));
        }
    }
}
