//! What a primary knows of each primary of the other regions. It outlives their link, so that the
//! next one can resume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::link::Link;
use super::merges::{Checkpoints, Merge};
use super::message::{Greeting, Progress};
use crate::Result;
use crate::crdt::Writer;
use crate::keys::ExportCursor;
use crate::planted::{self, Fault};
use crate::state::{Round, Slots, failure};

/// The sessions in both directions with one primary.
pub(super) struct Session {
    pub(super) peer: Arc<Greeting>,
    /// It stays until its last join has ended.
    link: Option<Arc<Link>>,
    /// What the peer has acknowledged in the present terms.
    acknowledged: Option<Progress>,
    /// The last acknowledgement without gaps, with the own term and the peer's.
    resumable: Option<(Progress, [u64; 2])>,
    /// Those of a merge of all slots.
    pub(super) checkpoints: Checkpoints,
    /// Whether the peer's changes have arrived without gaps.
    pub(super) is_whole: bool,
    /// The last mark on the present link.
    pub(super) mark: Option<Round>,
    /// The peer's wall clock, less the own monotonic one.
    pub(super) clock_offset_ms: Option<i64>,
}

#[derive(Default)]
pub(super) struct Sessions {
    by_writer: BTreeMap<Writer, Session>,
    /// The number of the merge that each peer must get before the next mark. It rises when a
    /// session is given up, since this store may have changes from it that others lack.
    pub(super) merge: u64,
}

impl Session {
    /// Returns the link, unless it is ending.
    pub(super) fn link(&self) -> Option<&Arc<Link>> {
        self.link.as_ref().filter(|link| !link.has_ended())
    }

    /// Returns whether both sides have accepted a link.
    pub(super) fn is_up(&self) -> bool {
        self.link().is_some_and(|link| link.is_accepted())
    }

    pub(super) fn acknowledge(&mut self, link: &Link, progress: Progress) {
        self.acknowledged = Some(progress);
        self.checkpoints.acknowledge(progress.checkpoint);
        if progress.merge.is_some() {
            self.resumable = Some((progress, [link.own.term, link.peer.term]));
        }
    }

    /// Returns where a new link goes on, and with which merge.
    pub(super) fn resume(&mut self, link: &Link) -> Option<(Progress, Option<Merge>)> {
        if let Some(merge) = self.checkpoints.return_to(self.acknowledged.map(|it| it.checkpoint)) {
            return Some((self.acknowledged?, Some(merge)));
        }
        let Some((mut progress, moved)) = self.resumption(link) else {
            return Some((Progress { merge: None, ..self.acknowledged? }, None));
        };
        // An acknowledged number must not come to mean another checkpoint.
        progress.checkpoint = self.acknowledged.map_or(0, |it| it.checkpoint);
        let merge = (!moved.is_empty()).then(|| Merge {
            cursor: ExportCursor::default(),
            moved: Some(moved),
            number: progress.merge.take(),
        });
        Some((progress, merge))
    }

    /// Returns the last progress without gaps, and the slots that have moved since.
    fn resumption(&self, link: &Link) -> Option<(Progress, Slots)> {
        let Link { own, peer, .. } = link;
        let (progress, [own_term, peer_term]) = self.resumable?;
        let gained = own.gained_since(own_term)?.union(&peer.gained_since(peer_term)?);
        Some((progress, gained.intersection(&own.slots).intersection(&peer.slots)))
    }

    /// Makes the next link merge all slots.
    pub(super) fn forbid_resumption(&mut self) {
        self.resumable = None;
        self.checkpoints.clear();
    }

    fn competes_with(&self, peer: &Greeting) -> bool {
        let has_its_slots = self.peer.name == peer.name && self.peer.slots.overlaps(&peer.slots);
        has_its_slots || self.peer.writer == peer.writer
    }
}

impl Sessions {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.by_writer.values()
    }

    pub(super) fn of(&self, region: &str) -> impl Iterator<Item = &Session> {
        self.iter().filter(move |session| session.peer.name == region)
    }

    /// Returns the session of a link that has not ended.
    pub(super) fn on(&mut self, link: &Link) -> Option<&mut Session> {
        self.by_writer.get_mut(&link.peer.writer).filter(|_| !link.has_ended())
    }

    /// Returns whether each slot of a region has a session for which something holds.
    pub(super) fn cover(&self, region: &str, holds: &dyn Fn(&Session) -> bool) -> bool {
        let chosen = self.of(region).filter(|session| holds(session));
        chosen.fold(Slots::default(), |slots, session| slots.union(&session.peer.slots)).is_all()
    }

    /// Returns the position up to which a peer has all that this store had.
    pub(super) fn confirmed(&self, session: &Session) -> Option<u64> {
        let complete = session.acknowledged.filter(|progress| progress.merge == Some(self.merge));
        complete.map(|progress| progress.position)
    }

    /// Returns the position up to which all slots of a region have it.
    pub(super) fn confirmed_by(&self, region: &str) -> Option<u64> {
        let lowest = self.of(region).map(|session| self.confirmed(session)).min()?;
        lowest.filter(|_| self.cover(region, &|_| true))
    }

    pub(super) fn slowest_clock(&self) -> Option<i64> {
        self.iter().filter_map(|session| session.clock_offset_ms).min()
    }

    /// Makes room for a new link. Returns `false` while links that it replaces are still ending.
    ///
    /// # Errors
    /// If another primary with some of the same slots still answers.
    pub(super) fn make_room(&self, new: &Link, now: Duration) -> Result<bool> {
        let rivals = self.iter().filter(|session| session.competes_with(&new.peer));
        let mut has_room = true;
        for old in rivals.filter_map(|session| session.link.as_ref()) {
            if old.peer.writer != new.peer.writer && old.answers(now) {
                return Err(failure(format!(
                    "two primaries of region {} claim the same slots: {} is linked, and {} is \
                     refused until that one stops",
                    new.peer.name, old.peer.servers.own, new.peer.servers.own
                )));
            }
            old.end();
            has_room = false;
        }
        Ok(has_room)
    }

    /// Returns whether a known primary's link gives way without an error: to a better link with the
    /// same primary, or to a shard that does not yet know that some of its slots have moved.
    pub(super) fn has_better(&self, new: &Link, now: Duration) -> bool {
        let rivals = self.iter().filter(|session| session.competes_with(&new.peer));
        let mut answering = rivals.filter_map(Session::link).filter(|old| old.answers(now));
        let stays = |old: &Arc<Link>| {
            old.peer.writer != new.peer.writer
                || (old.peer.term, old.rank) > (new.peer.term, new.rank)
        };
        self.by_writer.contains_key(&new.peer.writer) && answering.any(stays)
    }

    /// Enters a link for which there is room.
    pub(super) fn attach(&mut self, link: &Arc<Link>) {
        let peer = &link.peer;
        let resumes = |old: &Session| {
            old.peer.writer == peer.writer && peer.gained_since(old.peer.term).is_some()
        };
        if self.iter().any(resumes) {
            self.note_move_to(peer);
        }
        self.give_up(&|old| old.competes_with(peer) && !resumes(old));
        let old = self.by_writer.remove(&peer.writer);
        let unchanged = old.as_ref().filter(|old| old.peer.term == peer.term);
        let session = Session {
            peer: Arc::clone(peer),
            link: Some(Arc::clone(link)),
            acknowledged: unchanged.and_then(|old| old.acknowledged),
            resumable: old.as_ref().and_then(|old| old.resumable),
            is_whole: false,
            mark: None,
            clock_offset_ms: old.as_ref().and_then(|old| old.clock_offset_ms),
            checkpoints: old.map(|old| old.checkpoints).unwrap_or_default(),
        };
        self.by_writer.insert(peer.writer, session);
    }

    /// Removes a link whose last join has ended.
    pub(super) fn detach(&mut self, link: &Link) {
        if let Some(session) = self.by_writer.get_mut(&link.peer.writer) {
            session.link = None;
        }
    }

    /// Drops the interrupted merges that the log no longer reaches. They prevent patches.
    pub(super) fn drop_merges_before(&mut self, first: u64) {
        for session in self.by_writer.values_mut().filter(|session| session.link.is_none()) {
            if session.acknowledged.is_none_or(|progress| progress.position < first) {
                session.checkpoints.clear();
            }
        }
    }

    /// Ends all links, because the own term has ended.
    pub(super) fn restart(&mut self) {
        for session in self.by_writer.values_mut() {
            session.link.iter().for_each(|link| link.end());
            session.acknowledged = None;
        }
    }

    /// Ends the links with all other regions, and gives up the sessions that have none.
    pub(super) fn keep_regions(&mut self, keeps: &dyn Fn(&str) -> bool) {
        let others = self.iter().filter(|session| !keeps(&session.peer.name));
        others.filter_map(Session::link).for_each(|link| link.end());
        self.give_up(&|session| session.link.is_none() && !keeps(&session.peer.name));
    }

    /// A shard that has only given some slots away has not disappeared.
    fn note_move_to(&mut self, taker: &Greeting) {
        for giver in self.by_writer.values_mut().filter(|session| session.competes_with(taker)) {
            let kept = giver.peer.slots.without(&taker.slots);
            if !kept.is_empty() {
                Arc::make_mut(&mut giver.peer).slots = kept;
            }
        }
    }

    fn give_up(&mut self, is_over: &dyn Fn(&Session) -> bool) {
        let has_sent = self.iter().any(|session| is_over(session) && session.peer.is_live());
        self.merge += u64::from(has_sent && !planted::is(Fault::NoRelay));
        self.by_writer.retain(|_, session| !is_over(session));
    }
}
