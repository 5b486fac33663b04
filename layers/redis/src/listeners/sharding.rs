//! [`Sharding`]: what the feeds of a store need to know of its cluster.

use crate::concurrency::reservation::Selection;

/// The cluster of which a store is one shard.
///
/// The store knows no slots. It keeps their sets as text, which is empty for none. Equal sets must
/// have equal texts.
pub trait Sharding: Send + Sync {
    /// The slots that the shard owns now.
    fn owned(&self) -> String;

    /// Whether this store is the shard's primary, and is not handing that role over.
    fn is_serving(&self) -> bool;

    /// The keys of some slots.
    fn select(&self, slots: &str) -> Selection;

    /// The slots that are in one of two sets.
    fn union(&self, slots: &str, others: &str) -> String;

    /// The slots that are only in the first of two sets.
    fn without(&self, slots: &str, others: &str) -> String;

    /// Whether two sets have a slot in common.
    fn overlap(&self, slots: &str, others: &str) -> bool {
        self.without(slots, others) != slots
    }
}
