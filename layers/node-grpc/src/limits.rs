//! The limits of requests. Each check fails with the status that the node sends.

use tonic::Result;

use crate::v1::{Limits, Range, Reason};

/// The longest key.
pub const KEY_BYTES_MAX: usize = 10_000;
/// The longest value.
pub const VALUE_BYTES_MAX: usize = 100_000;
/// The most bytes of a commit's keys, bounds and values.
pub const TRANSACTION_BYTES_MAX: usize = 10_000_000;
/// The most read keys, ranges and writes of a commit.
pub const TRANSACTION_ITEMS_MAX: usize = 100_000;

impl Limits {
    /// Refuses a key that is too long.
    pub fn check_key(&self, key: &[u8]) -> Result<()> {
        check(Reason::KeyTooLarge, "bytes in a key", key.len(), self.key_bytes)
    }

    /// Refuses a value or an operand that is too long.
    pub fn check_value(&self, value: &[u8]) -> Result<()> {
        check(Reason::ValueTooLarge, "bytes in a value", value.len(), self.value_bytes)
    }

    /// Refuses a bound that is longer than the successor of the longest key.
    pub fn check_range(&self, range: &Range) -> Result<()> {
        let bytes = range.begin.len().max(range.end.as_ref().map_or(0, |end| end.len()));
        check(Reason::KeyTooLarge, "bytes in a bound", bytes, self.key_bytes.saturating_add(1))
    }

    /// Refuses a transaction that is too large.
    pub fn check_transaction(&self, items: usize, bytes: usize) -> Result<()> {
        let reason = Reason::TransactionTooLarge;
        check(reason, "reads and writes in a transaction", items, self.transaction_items)?;
        check(reason, "bytes in a transaction", bytes, self.transaction_bytes)
    }
}

fn check(reason: Reason, what: &str, count: usize, limit: u64) -> Result<()> {
    if count as u64 > limit {
        return Err(reason.status(format!("{count} {what} exceed the limit of {limit}")));
    }
    Ok(())
}
