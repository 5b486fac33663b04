//! [`Backlog`]: the views and versions of short transactions, before they enter the indexes.
//!
//! Most transactions end before anyone asks for their views or for the versions that they replace.
//! Indexing those would move a dozen cache lines between cores for each. So they wait in their
//! thread's lane, and are mostly dropped from there.
//!
//! Only the three `*_unindexed` methods may see a backlog. Every other use of the resolver
//! [indexes](Resolver::index_backlog) it first. So if a view is still in its lane, nothing else has
//! happened to the resolver since it was opened.

use std::collections::VecDeque;

use super::{CommitRequest, PERIOD_COMMITS, Resolver, ViewId, ViewInfo, ViewKind};
use crate::commit::KeyWrite;
use crate::image::Version;
use crate::lanes::{LANES, own_lane};
use crate::name::Name;
use crate::stripes::Stripes;
use crate::timestamps::{Padded, Timestamp};

/// The versions of a lane. It is small, so that the allocator can reuse those that are dropped
/// together.
const VERSIONS_MAX: usize = 6;
/// The most bytes of the key and the value of such a version.
const VERSION_BYTES_MAX: usize = 2048;
/// The room that the backlog needs within the limits of the index.
const RESERVED_VERSIONS: usize = LANES * VERSIONS_MAX;
const RESERVED_BYTES: usize = RESERVED_VERSIONS * 3 * VERSION_BYTES_MAX;

/// A set of lanes, one bit for each.
type LaneSet = u32;
const _: () = assert!(LANES <= LaneSet::BITS as usize);

#[derive(Default)]
pub(super) struct Backlog {
    with_view: LaneSet,
    with_versions: LaneSet,
    lanes: Box<[Padded<Lane>; LANES]>,
}

#[derive(Default)]
struct Lane {
    view: Option<(ViewId, ViewInfo)>,
    /// Each with the timestamp of the commit that replaced it, rising.
    versions: VecDeque<(Timestamp, Name, Version)>,
}

fn members(mut lanes: LaneSet) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lane = (lanes != 0).then(|| lanes.trailing_zeros() as usize)?;
        lanes &= lanes - 1;
        Some(lane)
    })
}

impl Backlog {
    fn has_view(&self, lane: usize, view: ViewId) -> bool {
        self.lanes[lane].0.view.is_some_and(|(id, _)| id == view)
    }

    fn remove_view(&mut self, lane: usize) {
        self.lanes[lane].0.view = None;
        self.with_view &= !(1 << lane);
    }
}

impl Resolver {
    /// Moves all views and versions of the backlog into the indexes.
    #[inline]
    pub(crate) fn index_backlog(&mut self) {
        if self.backlog.with_view | self.backlog.with_versions != 0 {
            self.index_lanes();
        }
    }

    fn index_lanes(&mut self) {
        let Backlog { with_view, with_versions, lanes } = &mut self.backlog;
        // The views go first, because only the versions that they need are kept.
        for lane in members(std::mem::take(with_view)) {
            if let Some((id, info)) = lanes[lane].0.view.take() {
                self.views.insert_as(id, info);
            }
        }
        let oldest = self.views.oldest().unwrap_or(Timestamp::MAX);
        let mut needed = Vec::new();
        for lane in members(std::mem::take(with_versions)) {
            needed.extend(lanes[lane].0.versions.drain(..).filter(|(until, ..)| *until > oldest));
        }
        needed.sort_by_key(|(until, ..)| *until);
        for (until, name, version) in needed {
            self.keep(&name, until, version);
        }
    }

    /// Registers a transaction at the `last` timestamp. `None` if that takes [`open`](Self::open).
    #[inline]
    pub(crate) fn open_unindexed(&mut self, last: Timestamp, info: ViewInfo) -> Option<ViewId> {
        let lane = own_lane();
        let others = self.views.len() + self.backlog.with_view.count_ones() as usize;
        if info.kind != ViewKind::Transaction
            || self.backlog.with_view & (1 << lane) != 0
            || others >= self.max_views
            || !self.intents.is_empty()
            || self.watches.len() > 0
        {
            return None;
        }
        let id = self.views.next_id(last);
        self.commits_at_last_view = self.commits;
        self.backlog.lanes[lane].0.view = Some((id, info));
        self.backlog.with_view |= 1 << lane;
        Some(id)
    }

    /// Closes a view. `false` if that takes [`close`](Self::close).
    #[inline]
    pub(crate) fn close_unindexed(&mut self, view: ViewId) -> bool {
        let lane = own_lane();
        let is_here = self.backlog.has_view(lane, view);
        if is_here {
            self.backlog.remove_view(lane);
        }
        is_here
    }

    /// Validates and records a commit at the next `timestamp`, and closes its view. `false`, without
    /// an effect, if the stripes do not prove it valid or it needs more than the backlog has.
    #[inline]
    pub(crate) fn commit_unindexed(
        &mut self,
        stripes: &Stripes,
        writes: &mut [KeyWrite<'_>],
        timestamp: Timestamp,
        request: &CommitRequest,
    ) -> bool {
        let lane = own_lane();
        let is_unchanged =
            |name: &Name| stripes.is_current(stripes.of(&name.key), request.view.timestamp);
        if !self.backlog.has_view(lane, request.view)
            || !request.is_plain()
            || !request.unchanged.keys.iter().all(is_unchanged)
            // Such commits have upkeep to do.
            || (self.commits + 1).is_multiple_of(PERIOD_COMMITS)
            || self.versions.has_orphans()
        {
            return false;
        }
        if self.backlog.with_view != 1 << lane || self.views.oldest().is_some() {
            if !self.make_room(lane, writes) {
                return false;
            }
            let versions = &mut self.backlog.lanes[lane].0.versions;
            for write in writes.iter_mut().filter(|write| !write.changes_nothing()) {
                let name = Name::new(write.keyspace, write.key);
                versions.extend(write.replaced.take().map(|replaced| (timestamp, name, replaced)));
            }
            self.backlog.with_versions |= 1 << lane;
        }
        self.backlog.remove_view(lane);
        self.commits += 1;
        true
    }

    /// Whether a lane can take the versions that `writes` replace. If it is full, it drops those that
    /// no view needs.
    fn make_room(&mut self, lane: usize, writes: &[KeyWrite<'_>]) -> bool {
        let fits = |write: &KeyWrite<'_>| {
            let replaced = write.replaced.as_ref();
            replaced.is_some_and(|it| write.key.len() + it.value_bytes() <= VERSION_BYTES_MAX)
        };
        if !writes.iter().all(fits)
            || self.versions.len + RESERVED_VERSIONS > self.max_versions
            || self.versions.bytes + RESERVED_BYTES > self.max_version_bytes
        {
            return false;
        }
        let Backlog { with_view, lanes, .. } = &mut self.backlog;
        if lanes[lane].0.versions.len() + writes.len() > VERSIONS_MAX {
            let unindexed = members(*with_view).filter_map(|lane| lanes[lane].0.view);
            let timestamps = unindexed.map(|(id, _)| id.timestamp).chain(self.views.oldest());
            let oldest = timestamps.min().unwrap_or(Timestamp::MAX);
            let versions = &mut lanes[lane].0.versions;
            versions.drain(..versions.partition_point(|(until, ..)| *until <= oldest));
        }
        lanes[lane].0.versions.len() + writes.len() <= VERSIONS_MAX
    }
}
