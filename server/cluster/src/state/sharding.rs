//! [`OwnShard`]: this server's shard, as the feeds of its store see it.

use std::sync::Arc;

use ferrokit_redis::feeds::Sharding;
use ferrokit_redis::transfer::Selection;
use ferrokit_slots::{Gate, SlotSet};

use super::slot_keys::selection;

pub(crate) struct OwnShard(pub(crate) Arc<Gate>);

fn parse(slots: &str) -> SlotSet {
    SlotSet::parse(slots).unwrap_or_default()
}

impl Sharding for OwnShard {
    fn owned(&self) -> String {
        self.0.view().shard().map(|shard| shard.slots().to_string()).unwrap_or_default()
    }

    fn is_serving(&self) -> bool {
        self.0.view().is_serving
    }

    fn select(&self, slots: &str) -> Selection {
        selection(&parse(slots))
    }

    fn union(&self, slots: &str, others: &str) -> String {
        (&parse(slots) | &parse(others)).to_string()
    }

    fn without(&self, slots: &str, others: &str) -> String {
        (&parse(slots) - &parse(others)).to_string()
    }
}
