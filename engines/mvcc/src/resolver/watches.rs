//! [`Watches`]: the tasks that wait for the next write of a key.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::views::ViewId;
use crate::name::Name;
use crate::wait_list::WaitList;

pub(crate) type WatchId = (Name, u64);

#[derive(Default)]
pub(crate) struct Watches {
    /// Each with the transaction whose own commit it ignores.
    waiting: BTreeMap<WatchId, (ViewId, Arc<Signal>)>,
    added: u64,
}

#[derive(Default)]
pub(crate) struct Signal {
    has_fired: AtomicBool,
    watcher: WaitList,
}

impl Signal {
    pub(crate) async fn fired(&self) {
        self.watcher.until(|| self.has_fired.load(Ordering::Acquire)).await;
    }
}

/// Signals to fire once the resolver is released.
#[derive(Default)]
#[must_use]
pub(crate) struct Signals(Vec<Arc<Signal>>);

impl Signals {
    pub(crate) fn fire(self) {
        for signal in self.0 {
            signal.has_fired.store(true, Ordering::Release);
            signal.watcher.wake_all();
        }
    }
}

impl Watches {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn add(&mut self, name: Name, owner: ViewId) -> (WatchId, Arc<Signal>) {
        self.added += 1;
        let id = (name, self.added);
        let signal = Arc::default();
        self.waiting.insert(id.clone(), (owner, Arc::clone(&signal)));
        (id, signal)
    }

    pub(crate) fn remove(&mut self, id: &WatchId) {
        self.waiting.remove(id);
    }

    pub(super) fn take_key(&mut self, name: Name, writer: Option<ViewId>, into: &mut Signals) {
        self.take((name.clone(), 0)..(name, u64::MAX), writer, into);
    }

    pub(super) fn take_range(&mut self, range: Range<Name>, into: &mut Signals) {
        self.take((range.start, 0)..(range.end, 0), None, into);
    }

    pub(crate) fn take_all(&mut self) -> Signals {
        Signals(std::mem::take(&mut self.waiting).into_values().map(|(_, signal)| signal).collect())
    }

    fn take(&mut self, ids: Range<WatchId>, writer: Option<ViewId>, into: &mut Signals) {
        let others = self.waiting.range(ids).filter(|(_, (owner, _))| Some(*owner) != writer);
        for id in others.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            into.0.extend(self.waiting.remove(&id).map(|(_, signal)| signal));
        }
    }
}
