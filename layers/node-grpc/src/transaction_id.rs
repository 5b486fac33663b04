//! [`TransactionId`]: what makes a commit idempotent.

use bytes::Bytes;
use ferrokit_engine::{Random, UnixMillis};

const RANDOM_BITS: u32 = 80;

/// 48 bits of the node's time, then 80 random ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TransactionId(pub [u8; 16]);

impl TransactionId {
    /// A new id.
    pub fn new(time: UnixMillis, random: &dyn Random) -> Self {
        let unique = u128::from(random.next_u64() as u16) << 64 | u128::from(random.next_u64());
        Self((u128::from(time.0) << RANDOM_BITS | unique).to_be_bytes())
    }

    /// The smallest id of a time, in byte order.
    pub fn first_at(time: UnixMillis) -> Self {
        Self((u128::from(time.0) << RANDOM_BITS).to_be_bytes())
    }

    /// When the id was made.
    pub fn time(self) -> UnixMillis {
        UnixMillis((u128::from_be_bytes(self.0) >> RANDOM_BITS) as u64)
    }
}

impl From<TransactionId> for Bytes {
    fn from(id: TransactionId) -> Self {
        Self::copy_from_slice(&id.0)
    }
}
