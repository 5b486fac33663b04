//! [`Tenant`]: all that an idle tenant takes of the server's memory.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::PartitionId;
use tokio::sync::Notify;

use super::definition::{Definition, Quota};
use super::throttle::Throttle;
use super::usage::Usage;
use crate::system::lock;

pub struct Tenant {
    pub name: Arc<str>,
    pub partition: PartitionId,
    pub usage: Usage,
    pub(crate) throttle: Throttle,
    /// The clients and jobs that keep it awake.
    pub(crate) holders: AtomicUsize,
    /// Wakes the task that keeps it while it is awake.
    pub bell: Notify,
    /// The flushes of its stores that are closed.
    pub past_flushes: AtomicU64,
    definition: Mutex<Arc<Definition>>,
    pub(super) has_unstored_definition: AtomicBool,
    is_dropped: AtomicBool,
}

impl Tenant {
    pub fn new(name: &str, partition: PartitionId) -> Self {
        Self {
            name: name.into(),
            partition,
            usage: Usage::default(),
            throttle: Throttle::default(),
            holders: AtomicUsize::new(0),
            bell: Notify::new(),
            past_flushes: AtomicU64::new(0),
            definition: Mutex::default(),
            has_unstored_definition: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        }
    }

    pub fn definition(&self) -> Arc<Definition> {
        Arc::clone(&lock(&self.definition))
    }

    pub(super) fn redefine(&self, change: impl FnOnce(&mut Definition)) {
        let mut current = lock(&self.definition);
        let mut definition = Definition::clone(&current);
        change(&mut definition);
        self.throttle.set_rate(definition.limit(Quota::OpsPerSecond));
        *current = Arc::new(definition);
        self.bell.notify_one();
    }

    /// It is stored later, because the caller may hold keys that a change of the role waits for.
    pub(crate) fn set_parameter(&self, name: &str, value: String) {
        self.redefine(|definition| _ = definition.parameters.insert(name.to_owned(), value));
        self.has_unstored_definition.store(true, Ordering::SeqCst);
    }

    /// Whether its counters or parameters have changed since they were stored.
    pub fn is_unsaved(&self) -> bool {
        self.usage.has_unstored() || self.has_unstored_definition.load(Ordering::SeqCst)
    }

    pub fn is_held(&self) -> bool {
        self.holders.load(Ordering::SeqCst) > 0
    }

    #[inline]
    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Ordering::SeqCst)
    }

    pub(super) fn note_dropped(&self) {
        self.is_dropped.store(true, Ordering::SeqCst);
        self.bell.notify_one();
    }
}
