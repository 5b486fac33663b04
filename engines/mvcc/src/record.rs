//! The stored bytes: the header before every value, the keys of older versions, and the entries of
//! the meta keyspace. All integers are little-endian; `docs/design.md` has the tables.

use ferrokit_engine::{
    Entry, Error, ErrorKind, KeyspaceId, Parts, Result, Sequence, Span, UnixMillis,
};
use xxhash_rust::xxh3::xxh3_64;

/// The format of headers and meta entries.
pub(crate) const FORMAT: u8 = 1;
/// Length of the header before a value.
pub(crate) const HEADER_BYTES: usize = 32;
/// The header as a part of a stored value.
pub(crate) const HEADER_SPAN: Span = Span::at(0, HEADER_BYTES);
/// Bytes that the key of an older version has in addition to the user's key.
pub(crate) const VERSION_KEY_BYTES: usize = 12;

/// The inner keyspace of the meta entries: geometry, reserved timestamps, keyspace map.
pub(crate) const META: KeyspaceId = KeyspaceId(0);
/// The inner keyspace of all older versions.
pub(crate) const HISTORY: KeyspaceId = KeyspaceId(1);
/// The number of inner keyspaces before the physical ones.
pub(crate) const RESERVED_KEYSPACES: u32 = 2;

const FLAG_TOMBSTONE: u8 = 1;
const FLAG_EXPIRES: u8 = 2;
const KNOWN_FLAGS: u8 = FLAG_TOMBSTONE | FLAG_EXPIRES;

const _: () = assert!(HEADER_BYTES == 1 + 1 + 2 + 4 + 8 + 8 + 8);
const _: () = assert!(VERSION_KEY_BYTES == 4 + 8);

/// The number of a commit. Timestamps rise in the order in which commits take effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Timestamp(pub(crate) u64);

impl Timestamp {
    /// Smaller than the timestamp of any commit. As a link it is the end of the chain.
    pub(crate) const NONE: Self = Self(0);

    pub(crate) fn sequence(self) -> Sequence {
        Sequence(self.0)
    }
}

/// A version without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) timestamp: Timestamp,
    /// The next older version that a view may need.
    pub(crate) previous: Timestamp,
    pub(crate) expire_at: Option<UnixMillis>,
    pub(crate) is_tombstone: bool,
}

impl Header {
    /// Appends the header and the value.
    pub(crate) fn encode(&self, value: &[u8], out: &mut Vec<u8>) {
        let mut bytes = [0; HEADER_BYTES];
        let mut flags = 0;
        if self.is_tombstone {
            flags |= FLAG_TOMBSTONE;
        }
        if self.expire_at.is_some() {
            flags |= FLAG_EXPIRES;
        }
        bytes[0] = FORMAT;
        bytes[1] = flags;
        bytes[8..16].copy_from_slice(&self.timestamp.0.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.previous.0.to_le_bytes());
        let expire_at = self.expire_at.map_or(0, |at| at.0);
        bytes[24..32].copy_from_slice(&expire_at.to_le_bytes());
        let check = checksum(&bytes);
        bytes[4..8].copy_from_slice(&check.to_le_bytes());
        out.extend_from_slice(&bytes);
        out.extend_from_slice(value);
    }

    /// Splits a stored record into header and value.
    pub(crate) fn decode(record: &[u8]) -> Result<(Self, &[u8])> {
        let Some((header, value)) = record.split_first_chunk::<HEADER_BYTES>() else {
            return Err(corrupt("a record is shorter than its header"));
        };
        let mut bytes = *header;
        let check = u32_at(&bytes, 4);
        bytes[4..8].fill(0);
        if check != checksum(&bytes) {
            return Err(corrupt("the checksum of a version's header does not match"));
        }
        if bytes[0] > FORMAT {
            return Err(too_new());
        }
        let flags = bytes[1];
        if bytes[0] == 0 || flags & !KNOWN_FLAGS != 0 || bytes[2] != 0 || bytes[3] != 0 {
            return Err(corrupt("a version's header has unknown flags"));
        }
        let header = Self {
            timestamp: Timestamp(u64_at(&bytes, 8)),
            previous: Timestamp(u64_at(&bytes, 16)),
            expire_at: (flags & FLAG_EXPIRES != 0).then(|| UnixMillis(u64_at(&bytes, 24))),
            is_tombstone: flags & FLAG_TOMBSTONE != 0,
        };
        if header.previous >= header.timestamp {
            return Err(corrupt("a version is linked to one that is not older"));
        }
        Ok((header, value))
    }

    /// Splits the parts of a stored record, which include [`HEADER_SPAN`], into header and value.
    pub(crate) fn decode_parts(stored: Parts<'_>) -> Result<(Self, Parts<'_>)> {
        let (header, _) = Self::decode(stored.span(HEADER_SPAN).unwrap_or_default())?;
        let mut parts = stored.behind(HEADER_BYTES);
        (parts.expire_at, parts.sequence) = (header.expire_at, Some(header.timestamp.sequence()));
        Ok((header, parts))
    }

    /// Whether the version is neither a tombstone nor expired at `now`.
    pub(crate) fn is_live_at(&self, now: UnixMillis) -> bool {
        !self.is_tombstone && !Entry::is_expired_at(self.expire_at, now)
    }

    /// The entry that a reader gets for this version and its `value`.
    pub(crate) fn entry<'v>(&self, value: &'v [u8]) -> Entry<'v> {
        Entry { value, expire_at: self.expire_at, sequence: Some(self.timestamp.sequence()) }
    }
}

/// The key of an older version: `physical keyspace (4) | user key | timestamp (8)`. Both ends have
/// a fixed length, so no two versions share a key.
pub(crate) fn version_key(physical: u32, key: &[u8], timestamp: Timestamp) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(key.len() + VERSION_KEY_BYTES);
    bytes.extend_from_slice(&physical.to_le_bytes());
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(&timestamp.0.to_le_bytes());
    bytes
}

/// A key of the meta keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MetaKey {
    /// The numbers of keyspaces and physical keyspaces.
    Geometry,
    /// The end of the reserved timestamps: none at or above it has been allocated.
    ReservedTimestamps,
    /// A time that earlier formats stored. It has no use today.
    Clock,
    /// The physical keyspace of this keyspace, if it is not the one with the same number.
    Mapping(u32),
    /// A physical keyspace that no keyspace uses, and that must be emptied before one does.
    Retired(u32),
}

impl MetaKey {
    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Geometry => vec![b'g'],
            Self::ReservedTimestamps => vec![b't'],
            Self::Clock => vec![b'c'],
            Self::Mapping(id) => tagged(b'k', id),
            Self::Retired(physical) => tagged(b'r', physical),
        }
    }

    /// Decodes a key of the meta keyspace. `None` if the wrapper does not write such a key.
    pub(crate) fn decode(key: &[u8]) -> Option<Self> {
        match *key {
            [b'g'] => Some(Self::Geometry),
            [b't'] => Some(Self::ReservedTimestamps),
            [b'c'] => Some(Self::Clock),
            [b'k', a, b, c, d] => Some(Self::Mapping(u32::from_le_bytes([a, b, c, d]))),
            [b'r', a, b, c, d] => Some(Self::Retired(u32::from_le_bytes([a, b, c, d]))),
            _ => None,
        }
    }
}

fn tagged(tag: u8, id: u32) -> Vec<u8> {
    let mut key = vec![tag];
    key.extend_from_slice(&id.to_le_bytes());
    key
}

/// The value of every meta entry: `format (1) | zero (3) | checksum (4) | number (8)`.
pub(crate) fn encode_meta(number: u64) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[0] = FORMAT;
    bytes[8..].copy_from_slice(&number.to_le_bytes());
    let check = checksum(&bytes);
    bytes[4..8].copy_from_slice(&check.to_le_bytes());
    bytes
}

pub(crate) fn decode_meta(value: &[u8]) -> Result<u64> {
    let Ok(mut bytes) = <[u8; 16]>::try_from(value) else {
        return Err(corrupt("a meta entry has another length"));
    };
    let check = u32_at(&bytes, 4);
    bytes[4..8].fill(0);
    if check != checksum(&bytes) {
        return Err(corrupt("the checksum of a meta entry does not match"));
    }
    match bytes[0] {
        FORMAT => Ok(u64_at(&bytes, 8)),
        newer if newer > FORMAT => Err(too_new()),
        _ => Err(corrupt("a meta entry has no format")),
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    (xxh3_64(bytes) & u64::from(u32::MAX)) as u32
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |b| u32::from_le_bytes(*b))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |b| u64::from_le_bytes(*b))
}

#[cold]
pub(crate) fn corrupt(message: &'static str) -> Error {
    Error::new(ErrorKind::Corruption, "mvcc", message)
}

#[cold]
fn too_new() -> Error {
    Error::new(ErrorKind::VersionTooNew, "mvcc", "written by a newer version of mvcc")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        Header {
            timestamp: Timestamp(0x0102_0304_0506_0708),
            previous: Timestamp(9),
            expire_at: Some(UnixMillis(77)),
            is_tombstone: false,
        }
    }

    #[test]
    fn a_record_reads_back_and_its_bytes_are_where_the_document_says() {
        let mut record = Vec::new();
        header().encode(b"value", &mut record);
        assert_eq!((record[0], record[1], &record[2..4]), (1, FLAG_EXPIRES, &[0, 0][..]));
        assert_eq!(record[8..16], [8, 7, 6, 5, 4, 3, 2, 1]);
        assert_eq!(record[16..24], [9, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(record[24..32], [77, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(&record[32..], b"value");
        assert_eq!(Header::decode(&record).unwrap(), (header(), &b"value"[..]));
    }

    #[test]
    fn every_flipped_bit_of_a_header_is_found() {
        let mut record = Vec::new();
        header().encode(b"", &mut record);
        for bit in 0..HEADER_BYTES * 8 {
            let mut flipped = record.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let error = Header::decode(&flipped).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corruption, "bit {bit}");
        }
        for len in 0..HEADER_BYTES {
            assert!(Header::decode(&record[..len]).is_err());
        }
    }

    #[test]
    fn a_newer_format_is_distinguished_from_damage() {
        let mut bytes = encode_meta(5);
        assert_eq!(decode_meta(&bytes).unwrap(), 5);
        bytes[0] = FORMAT + 1;
        bytes[4..8].fill(0);
        let check = checksum(&bytes);
        bytes[4..8].copy_from_slice(&check.to_le_bytes());
        assert_eq!(decode_meta(&bytes).unwrap_err().kind(), ErrorKind::VersionTooNew);
        bytes[9] ^= 1;
        assert_eq!(decode_meta(&bytes).unwrap_err().kind(), ErrorKind::Corruption);
    }

    #[test]
    fn meta_keys_read_back() {
        for key in [
            MetaKey::Geometry,
            MetaKey::ReservedTimestamps,
            MetaKey::Clock,
            MetaKey::Mapping(7),
            MetaKey::Retired(u32::MAX),
        ] {
            assert_eq!(MetaKey::decode(&key.encode()), Some(key));
        }
        assert_eq!(MetaKey::decode(b"user"), None);
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_decoded_or_refused(bytes: Vec<u8>) {
            let _ = Header::decode(&bytes);
            let _ = decode_meta(&bytes);
            let _ = MetaKey::decode(&bytes);
        }
    }
}
