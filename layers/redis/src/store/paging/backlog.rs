//! [`Backlog`]: the collections whose detached subtrees are yet to be freed.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::Parts;
use ferrokit_primitives::lock;

use crate::layout::header::{CollectionId, Header};

/// The collections that probably have detached subtrees. The stored heads decide.
#[derive(Default)]
pub(crate) struct Backlog {
    /// A leaf in the lock order.
    queue: Mutex<Queue>,
    has_work: AtomicBool,
    /// Held during a step. A second caller waits here, and does not take the garbage for data.
    stepping: async_lock::Mutex<()>,
}

impl Backlog {
    /// Whether a step may have something to do.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.has_work.load(Ordering::Relaxed)
    }

    /// Adds the collection of a head, if that has detached subtrees. [`Header::SPAN`] was read.
    pub(crate) fn note_head(&self, head: Parts<'_>) {
        if let Some(header) = head.span(Header::SPAN).and_then(Header::of)
            && header.detached != 0
        {
            self.add(header.id);
        }
    }

    /// Gives the postponed collections another try.
    pub(crate) fn resume(&self) {
        let postponed = std::mem::take(&mut lock(&self.queue).postponed);
        postponed.into_iter().for_each(|id| self.add(id));
    }

    pub(crate) fn add(&self, id: CollectionId) {
        let mut queue = lock(&self.queue);
        queue.ready.insert(id);
        self.has_work.store(true, Ordering::Relaxed);
    }

    /// Returns the collection of the next step. The caller holds `stepping`.
    pub(crate) fn begin_step(&self) -> Option<CollectionId> {
        let mut queue = lock(&self.queue);
        if queue.current.is_none() {
            let id = *queue.ready.range(queue.turn..).next().or(queue.ready.first())?;
            queue.ready.remove(&id);
            queue.turn = id.wrapping_add(1);
            queue.current = Some(id);
        }
        queue.current
    }

    pub(crate) fn end_step(&self, step: StepOutcome) {
        let mut queue = lock(&self.queue);
        let id = queue.current.take();
        queue.postponed.extend(id.filter(|_| step == StepOutcome::Postponed));
        self.has_work.store(!queue.ready.is_empty(), Ordering::Relaxed);
    }

    /// Its holder takes the next step.
    pub(crate) fn stepping(&self) -> &async_lock::Mutex<()> {
        &self.stepping
    }
}

#[derive(Default)]
struct Queue {
    ready: BTreeSet<CollectionId>,
    /// The collection of the step that is under way, or that was dropped.
    current: Option<CollectionId>,
    /// Collections whose key was in use, or whose step has failed.
    postponed: BTreeSet<CollectionId>,
    /// The collections take turns, from this id on.
    turn: CollectionId,
}

/// The outcome of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    /// The collection is in the backlog again if it has more to free.
    Done,
    /// The key has stayed in use, or the step has failed.
    Postponed,
}
