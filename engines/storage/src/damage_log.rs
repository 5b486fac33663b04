//! [`DamageLog`]: the damaged blocks that an open engine has met, for its log and its statistics.

use std::sync::Mutex;

use ferrokit_engine::damage::{DAMAGED_BLOCKS, LAST_DAMAGE, add_place};
use ferrokit_engine::{Error, ErrorKind, Stats};
use ferrokit_primitives::lock;

/// The damaged blocks that an engine has met, by file and offset. It holds up to 1,024.
#[derive(Debug, Default)]
pub struct DamageLog(Mutex<Vec<Error>>);

impl DamageLog {
    /// Notes an error if it is `Corruption`. Each place is logged once.
    #[cold]
    pub fn note(&self, error: &Error) {
        if error.kind() != ErrorKind::Corruption {
            return;
        }
        let mut places = lock(&self.0);
        if add_place(&mut places, error.clone()) {
            tracing::error!(%error, "a block is damaged; restore a copy, or run `ferrokit repair`");
        }
    }

    /// Whether no damage was met.
    pub fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    /// Adds the statistic `damaged_blocks` and, if there are any, the label `last_damage`.
    pub fn report(&self, stats: &mut Stats) {
        let places = lock(&self.0);
        stats.push(DAMAGED_BLOCKS, places.len() as u64);
        if let Some(last) = places.last() {
            stats.push_label(LAST_DAMAGE, last.to_string());
        }
    }
}
