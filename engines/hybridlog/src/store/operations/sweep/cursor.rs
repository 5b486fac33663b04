//! [`Cursor`]: where a sweep goes on.
//!
//! ```text
//! by buckets:   1 | bucket number(4)
//! in log order: 2 | is_repeated(1) | next(8) | end(8) | first_end(8) | token(8) | seal(8)
//! ```
//! Numbers are little-endian. Only the address of a record may be read, and a crash gives addresses
//! to other records. So the seal is a checksum that holds for one opening of one store.

use ferrokit_engine::{Error, Result, SweepCursor};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::address::LogicalAddress;

const BY_BUCKETS: u8 = 1;
const IN_LOG_ORDER: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cursor {
    Start {
        /// Whether an earlier opening has begun this sweep.
        is_repeated: bool,
    },
    Buckets(u32),
    Log(LogCursor),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogCursor {
    pub(super) is_repeated: bool,
    /// The next record.
    pub(super) next: LogicalAddress,
    /// The tail when the sweep began, or when compaction last overtook it.
    pub(super) end: LogicalAddress,
    /// The tail when the sweep began.
    pub(super) first_end: LogicalAddress,
    /// Names the sweep among the [running](super::running) ones.
    pub(super) token: u64,
}

impl Cursor {
    pub(super) fn encode(self, instance: u64) -> SweepCursor {
        match self {
            Self::Start { .. } => SweepCursor::start(),
            Self::Buckets(bucket) => {
                let [a, b, c, d] = bucket.to_le_bytes();
                SweepCursor::from_bytes(&[BY_BUCKETS, a, b, c, d])
            }
            Self::Log(LogCursor { is_repeated, next, end, first_end, token }) => {
                let words = [next.get(), end.get(), first_end.get(), token].map(u64::to_le_bytes);
                let mut bytes =
                    [&[IN_LOG_ORDER, is_repeated.into()], words.as_flattened()].concat();
                bytes.extend(xxh3_64_with_seed(&bytes, instance).to_le_bytes());
                SweepCursor::from_bytes(&bytes)
            }
        }
    }

    /// A sweep in log order of another opening begins again. The second time it goes by buckets,
    /// so that it ends however often the store is opened.
    pub(super) fn decode(cursor: &SweepCursor, instance: u64) -> Result<Self> {
        let foreign = || Error::invalid("sweep", "the cursor is not one of this engine");
        let (is_repeated, words) = match *cursor.as_bytes() {
            [] => return Ok(Self::Start { is_repeated: false }),
            [BY_BUCKETS, a, b, c, d] => return Ok(Self::Buckets(u32::from_le_bytes([a, b, c, d]))),
            [IN_LOG_ORDER, is_repeated, ref words @ ..] => (is_repeated != 0, words),
            _ => return Err(foreign()),
        };
        let (&[next, end, first_end, token, _], []) = words.as_chunks() else {
            return Err(foreign());
        };
        let address = |bytes| LogicalAddress::from_low_bits(u64::from_le_bytes(bytes));
        let decoded = Self::Log(LogCursor {
            is_repeated,
            next: address(next),
            end: address(end),
            first_end: address(first_end),
            token: u64::from_le_bytes(token),
        });
        Ok(match decoded.encode(instance) == *cursor {
            true => decoded,
            false if is_repeated => Self::Buckets(0),
            false => Self::Start { is_repeated: true },
        })
    }
}
