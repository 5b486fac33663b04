//! [`Allowance`]: memory that a tenant keeps between its requests.

use std::sync::Arc;

use crate::pool::{Pool, Purpose, Share};

/// What one tenant's table has of a pool that is only for such tables. Nothing is refused: the table
/// asks for room, and drops entries if there is none.
#[derive(Debug)]
pub struct Allowance(Arc<Share>);

impl Allowance {
    /// An empty one.
    pub fn within(pool: &Arc<Pool>) -> Self {
        Self(pool.new_share())
    }

    /// The bytes that are counted.
    pub fn bytes(&self) -> usize {
        self.0.reserved()
    }

    /// Whether so many more are within its [share](Share::limit).
    pub fn has_room_for(&self, bytes: usize) -> bool {
        self.0.limit().is_none_or(|limit| self.bytes().saturating_add(bytes) <= limit)
    }

    /// Counts more bytes.
    pub fn add(&self, bytes: usize) {
        self.0.try_add(Purpose::Values, bytes, usize::MAX);
    }

    /// Takes back bytes that were added.
    pub fn subtract(&self, bytes: usize) {
        self.0.subtract(Purpose::Values, bytes);
    }
}

impl Drop for Allowance {
    fn drop(&mut self) {
        self.subtract(self.bytes());
    }
}
