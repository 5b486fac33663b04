//! [`Head`]: the removals of a whole key, and its deadline.

use ferrokit_engine::UnixMillis;
use smallvec::{Array, SmallVec, smallvec};

use super::{Epoch, Removal, Stamp};

/// The deadline that a key had after a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// The change.
    pub stamp: Stamp,
    /// `None` is the longest.
    pub deadline: Option<UnixMillis>,
}

impl Lifetime {
    fn length(&self) -> u64 {
        self.deadline.map_or(u64::MAX, |deadline| deadline.0)
    }
}

/// The state of a key beside its elements. Both removals apply to all cells, writes and lifetimes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Head {
    /// What commands have removed with the whole key.
    pub deleted: Removal,
    /// What has expired.
    pub expired: Removal,
    /// The last write of each writer, in the order of the writers.
    pub writes: SmallVec<[Lifetime; 2]>,
    /// The concurrent deadlines that commands have set, in the order of their writers.
    pub lifetimes: SmallVec<[Lifetime; 1]>,
    /// The lifetimes that later ones have replaced.
    pub replaced_lifetimes: Removal,
}

/// What the join of a head has done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JoinedHead {
    /// The head must be stored, and may have another deadline.
    pub is_changed: bool,
    /// A new deletion or lifetime has met a write or lifetime that it had not seen.
    pub is_conflict: bool,
    /// `deleted` has grown.
    pub deletes_more: bool,
    /// `expired` has grown.
    pub expires_more: bool,
}

impl Head {
    /// The head of a key that exists and has no shadow in the epoch `now`.
    pub fn base(now: Epoch, deadline: Option<UnixMillis>) -> Self {
        let base = Lifetime { stamp: Stamp::base(now.settled()), deadline };
        Self { lifetimes: smallvec![base], ..Self::default() }
    }

    /// The epoch of the elements without a cell. They have survived the removals so far.
    pub fn base_epoch(&self, now: Epoch) -> Epoch {
        now.settled().max(Epoch(self.floor().0 + 1))
    }

    /// The last epoch that is removed as a whole.
    pub fn floor(&self) -> Epoch {
        self.deleted.floor().max(self.expired.floor())
    }

    /// Whether an assignment with this stamp is deleted or has expired.
    pub fn covers(&self, stamp: Stamp) -> bool {
        self.deleted.covers(stamp) || self.expired.covers(stamp)
    }

    /// Records a local write, after which the key has `deadline`. Every assignment and increment
    /// needs one with its stamp or a later one, because deletions go by the writes.
    pub fn write(&mut self, stamp: Stamp, deadline: Option<UnixMillis>) {
        self.writes.retain(|write| write.stamp != stamp);
        put(&mut self.writes, Lifetime { stamp, deadline });
        self.prune();
    }

    /// Records a local write that replaces the deadline: EXPIRE, PERSIST or SET.
    pub fn set_lifetime(&mut self, stamp: Stamp, deadline: Option<UnixMillis>) {
        self.replaced_lifetimes.record(stamp, self.lifetimes.drain(..).map(|it| it.stamp));
        self.lifetimes.push(Lifetime { stamp, deadline });
        self.write(stamp, deadline);
    }

    /// Replaces all deadlines so far by none, for a key that has lost its last element. Unlike a
    /// deletion, it spares the elements that are still on their way.
    pub fn drop_lifetimes(&mut self, stamp: Stamp) {
        if self.lifetime().is_some() {
            let seen = self.writes.iter().copied().chain(self.lifetimes.drain(..));
            self.replaced_lifetimes.record(stamp, seen.map(|it| it.stamp));
        }
    }

    /// Deletes all that was written before `stamp`. Each cell then needs
    /// [`drop_covered`](super::Cell::drop_covered) and [`remove_runs`](super::Cell::remove_runs).
    pub fn delete(&mut self, stamp: Stamp) {
        self.deleted.record(stamp, self.writes.iter().chain(&self.lifetimes).map(|it| it.stamp));
        self.prune();
    }

    /// Like [`delete`](Self::delete), for an expiry.
    pub fn expire(&mut self, stamp: Stamp) {
        self.expired.record(stamp, self.writes.iter().chain(&self.lifetimes).map(|it| it.stamp));
        self.prune();
    }

    /// Records an expiry of only the known epochs, and of one writer's changes up to `seen`.
    pub fn expire_known(&mut self, now: Epoch, seen: Option<Stamp>) {
        self.expired.raise(now);
        if let Some(seen) = seen {
            self.expired.observe(seen);
        }
        self.prune();
    }

    /// The delta of the local changes from the stamp `first` on.
    pub fn delta(&self, first: Stamp) -> Self {
        let is_new = |it: &Lifetime| it.stamp.writer == first.writer && it.stamp.time >= first.time;
        let mut delta = self.clone();
        delta.writes.retain(|it| is_new(it));
        delta.lifetimes.retain(|it| is_new(it));
        delta.strip_known(first.epoch);
        delta
    }

    /// Joins another state of the head.
    pub fn join(&mut self, other: &Self) -> JoinedHead {
        let deletes_more = self.deleted.join(&other.deleted);
        let expires_more = self.expired.join(&other.expired);
        let replaces_more = self.replaced_lifetimes.join(&other.replaced_lifetimes);
        self.prune();
        let is_conflict = (deletes_more && has_rival(&self.writes, &other.writes))
            || (replaces_more && has_rival(&self.lifetimes, &other.lifetimes));
        let writes = SmallVec::<[_; 4]>::from_slice(&self.writes);
        let lifetimes = SmallVec::<[_; 4]>::from_slice(&self.lifetimes);
        other.writes.iter().for_each(|write| put(&mut self.writes, *write));
        other.lifetimes.iter().for_each(|lifetime| put(&mut self.lifetimes, *lifetime));
        self.prune();
        let removes_more = deletes_more || expires_more || replaces_more;
        let is_changed = removes_more || writes != self.writes || lifetimes != self.lifetimes;
        JoinedHead { is_changed, is_conflict, deletes_more, expires_more }
    }

    /// The longest lifetime that a command has set, or else the longest that a write has seen.
    /// If all these were replaced, it is that of the latest write.
    pub fn lifetime(&self) -> Option<Lifetime> {
        let rivals = if self.lifetimes.is_empty() { &self.writes[..] } else { &self.lifetimes[..] };
        let counting = rivals.iter().filter(|it| !self.replaced_lifetimes.covers(it.stamp));
        let longest = counting.max_by_key(|it| (it.length(), it.stamp));
        longest.or_else(|| rivals.iter().max_by_key(|it| (it.stamp.epoch, it.stamp))).copied()
    }

    /// When the key expires, if ever.
    pub fn deadline(&self) -> Option<UnixMillis> {
        self.lifetime()?.deadline
    }

    /// Drops what every store has in the epoch `now`, from a head that is sent or has arrived.
    pub fn strip_known(&mut self, now: Epoch) {
        self.forget_removals(now.known());
        self.writes.retain(|it| !it.stamp.is_known(now));
        self.lifetimes.retain(|it| !it.stamp.is_known(now));
    }

    /// Drops the removals that are settled in the epoch `now`. Returns whether there were any.
    pub fn settle(&mut self, now: Epoch) -> bool {
        if self.replaced_lifetimes.epoch <= now.settled() {
            // Their deadlines would count again.
            let winner = self.lifetime();
            self.writes
                .retain(|it| !self.replaced_lifetimes.covers(it.stamp) || Some(*it) == winner);
        }
        self.forget_removals(now.settled())
    }

    /// Whether the key's deadline says all in the epoch `now`. A shadow without cells can then go.
    pub fn is_settled(&self, now: Epoch) -> bool {
        self.removals().iter().all(|removal| removal.epoch <= now.settled())
            && self.writes.iter().chain(&self.lifetimes).all(|it| it.stamp.is_settled(now))
    }

    /// Whether it has nothing.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
            && self.lifetimes.is_empty()
            && self.removals().iter().all(|removal| removal.is_empty())
    }

    fn removals(&self) -> [&Removal; 3] {
        [&self.deleted, &self.expired, &self.replaced_lifetimes]
    }

    fn forget_removals(&mut self, epoch: Epoch) -> bool {
        self.deleted.forget_up_to(epoch)
            | self.expired.forget_up_to(epoch)
            | self.replaced_lifetimes.forget_up_to(epoch)
    }

    /// Also drops the writes that were settled for the newest one, which has seen their deadlines.
    /// Otherwise a key that never rests would keep one for each restart.
    fn prune(&mut self) {
        let newest = self.writes.iter().map(|it| it.stamp.epoch).max().unwrap_or_default();
        let survives = |stamp| !self.deleted.covers(stamp) && !self.expired.covers(stamp);
        self.writes.retain(|it| survives(it.stamp) && it.stamp.epoch > newest.settled());
        self.lifetimes.retain(|it| survives(it.stamp) && !self.replaced_lifetimes.covers(it.stamp));
    }
}

/// Keeps the later entry of a writer. Only copying gives one stamp two deadlines.
fn put<A: Array<Item = Lifetime>>(list: &mut SmallVec<A>, new: Lifetime) {
    match position(list, &new) {
        Ok(at) if (list[at].stamp, list[at].length()) < (new.stamp, new.length()) => list[at] = new,
        Ok(_) => {}
        Err(at) => list.insert(at, new),
    }
}

fn has_rival(own: &[Lifetime], other: &[Lifetime]) -> bool {
    own.iter().any(|entry| position(other, entry).is_err())
}

fn position(list: &[Lifetime], entry: &Lifetime) -> Result<usize, usize> {
    list.binary_search_by_key(&entry.stamp.writer, |it| it.stamp.writer)
}
