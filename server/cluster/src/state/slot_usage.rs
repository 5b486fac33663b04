//! [`SlotUsage`]: the time and the traffic of the commands on each slot.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_slots::{SLOTS, Slot, SlotSet};

#[derive(Default)]
pub struct Counters {
    pub(crate) nanos: AtomicU64,
    pub(crate) bytes_in: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
}

/// The counters take no memory until one is used.
#[derive(Default)]
pub struct SlotUsage(OnceLock<Box<[Counters]>>);

impl SlotUsage {
    pub fn of(&self, slot: Slot) -> &Counters {
        let all = self.0.get_or_init(|| (0..SLOTS).map(|_| Counters::default()).collect());
        &all[usize::from(slot)]
    }

    pub(crate) fn reset(&self, slots: &SlotSet) {
        let Some(all) = self.0.get() else { return };
        for slot in slots.iter() {
            let Counters { nanos, bytes_in, bytes_out } = &all[usize::from(slot)];
            [nanos, bytes_in, bytes_out].iter().for_each(|it| it.store(0, Ordering::Relaxed));
        }
    }
}
