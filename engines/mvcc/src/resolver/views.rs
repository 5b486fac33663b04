//! [`Views`]: the open snapshots and transactions, by timestamp.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use super::versions::VersionId;
use crate::timestamps::Timestamp;

/// A selection of the open views.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Among {
    /// Also the snapshots of the inner engine.
    All,
    /// Those whose versions the wrapper keeps.
    KeptHere,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ViewId {
    pub(crate) timestamp: Timestamp,
    pub(crate) number: u64,
}

impl ViewId {
    fn first_at(timestamp: Timestamp) -> Self {
        Self { timestamp, number: 0 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewKind {
    Transaction,
    ReadOnly,
    /// Needs the versions of all later timestamps, too.
    History,
    /// A snapshot of the inner engine, which needs no versions here.
    Inner,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ViewInfo {
    pub(crate) kind: ViewKind,
    pub(crate) name: &'static str,
    /// On the monotonic clock, as is the deadline.
    pub(crate) opened: Duration,
    pub(crate) deadline: Option<Duration>,
}

struct OpenView {
    info: ViewInfo,
    /// The versions to look at again when this view is closed.
    owned: Vec<VersionId>,
}

#[derive(Default)]
#[repr(C)]
pub(crate) struct Views {
    /// First, because it is the one field that each short transaction changes.
    opened: u64,
    open: BTreeMap<ViewId, OpenView>,
    histories: BTreeSet<ViewId>,
    inner: BTreeMap<ViewId, ViewInfo>,
}

impl Views {
    pub(crate) fn len(&self) -> usize {
        self.open.len() + self.inner.len()
    }

    pub(super) fn next_id(&mut self, timestamp: Timestamp) -> ViewId {
        self.opened += 1;
        ViewId { timestamp, number: self.opened }
    }

    pub(super) fn insert(&mut self, timestamp: Timestamp, info: ViewInfo) -> ViewId {
        let id = self.next_id(timestamp);
        self.insert_as(id, info);
        id
    }

    pub(super) fn insert_as(&mut self, id: ViewId, info: ViewInfo) {
        if info.kind == ViewKind::Inner {
            self.inner.insert(id, info);
            return;
        }
        self.histories.extend((info.kind == ViewKind::History).then_some(id));
        self.open.insert(id, OpenView { info, owned: Vec::new() });
    }

    /// Returns the versions that the view owned.
    pub(super) fn remove(&mut self, id: ViewId) -> Vec<VersionId> {
        self.inner.remove(&id);
        self.histories.remove(&id);
        self.open.remove(&id).map(|view| view.owned).unwrap_or_default()
    }

    pub(super) fn contains(&self, id: ViewId) -> bool {
        self.open.contains_key(&id)
    }

    /// The timestamp of the oldest view that needs versions.
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.open.first_key_value().map(|(id, _)| id.timestamp)
    }

    pub(crate) fn has_read_only(&self) -> bool {
        self.open.values().any(|view| view.info.kind != ViewKind::Transaction)
    }

    /// A view that needs a version which was current during `life`. Of several it returns the one
    /// that is likely to be closed last.
    pub(super) fn needing(&self, life: Range<Timestamp>, except: Option<ViewId>) -> Option<ViewId> {
        let end = ViewId::first_at(life.end);
        if self.histories.first().is_some_and(|oldest| *oldest < end) {
            return self.histories.range(..end).next_back().copied();
        }
        // Mostly the newest view is the answer, and that needs no search.
        let (&last, _) = self.open.last_key_value()?;
        let newest = match last < end && Some(last) != except {
            true => Some(last),
            false => self.open.range(..end).map(|(id, _)| *id).rfind(|id| Some(*id) != except),
        };
        newest.filter(|id| id.timestamp >= life.start)
    }

    pub(super) fn give(&mut self, owner: ViewId, version: VersionId) {
        if let Some(view) = self.open.get_mut(&owner) {
            view.owned.push(version);
        }
    }

    pub(super) fn overdue(&self, now: Duration) -> Vec<ViewId> {
        let is_overdue = |view: &OpenView| view.info.deadline.is_some_and(|end| end < now);
        self.open.iter().filter(|(_, view)| is_overdue(view)).map(|(id, _)| *id).collect()
    }

    /// The oldest of some views.
    pub(crate) fn describe_oldest(&self, now: Duration, among: Among) -> Option<Described> {
        let open = self.open.first_key_value().map(|(id, view)| (id, &view.info));
        let inner = self.inner.first_key_value().filter(|_| among == Among::All);
        let (id, info) = open.into_iter().chain(inner).min_by_key(|(id, _)| **id)?;
        let age_ms = now.saturating_sub(info.opened).as_millis() as u64;
        Some(Described { id: *id, name: info.name, age_ms })
    }
}

/// A view, for statistics and errors.
pub(crate) struct Described {
    pub(crate) id: ViewId,
    name: &'static str,
    pub(crate) age_ms: u64,
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} #{}", self.name, self.id.number)
    }
}
