//! [`Intake`]: which entries and images a follower takes while it is short of room.
//!
//! It refuses growing entries before it has logged them, and so falls behind without breaking a
//! promise. The clear that would free its space comes after those entries. So it takes an image
//! that is smaller than its own state, and skips them. `relief` is the leader's side.
//!
//! A replica is *stalled* if it has no room to apply an entry or install an image that it has
//! taken. openraft then keeps failing, so the next image is installed while openraft is stopped.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::{ErrorKind, Result};
use tokio::time::Instant;

use super::groups::Groups;
use super::replica::Replica;
use super::space::Claim;
use super::staging::Staged;
use crate::lock;
use crate::planted::{self, Fault};
use crate::wire::entry::Payload;
use crate::wire::{self, Append, ImageHead, LogPoint, LogRecord, RaftResponse};

/// A leader knows the refusal by this text. An older one would take a new verdict for `ACCEPTED`.
pub(super) const NO_ROOM: &str = "the node's device has no room";
/// A follower with room for an entry of this size does not tell its leader how much it has.
const PLENTY_BYTES: u64 = 32 << 20;
/// A refused entry that stays uncommitted so long needs this replica.
const OVERDUE_TIME: Duration = Duration::from_millis(300);
/// How long an image that was larger than its outline said is remembered.
const OVERSIZE_TIME: Duration = Duration::from_secs(5);
/// An image lies in its file, and then also in the engine.
const IMAGE_COPIES: u64 = 2;
/// An image frees space if the replica's state is larger by this fraction.
const GAIN_FRACTION: u64 = 8;

#[derive(Default)]
pub(super) struct Intake {
    is_stalled: AtomicBool,
    /// The entry that was refused last, and when it was first refused.
    refused: Mutex<Option<(LogPoint, Instant)>>,
    /// The size at which the last transfer was given up.
    oversize: Mutex<Option<(u64, Instant)>>,
    /// The image for a stalled replica, and the vote of its sender.
    rescue: Mutex<Option<(Staged, wire::Vote)>>,
}

/// Why an image comes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The leader no longer has the entries.
    Purge,
    /// The follower has refused the entries.
    Offer,
}

impl Intake {
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Notes how applying or installing has ended.
    pub(super) fn noting(&self, outcome: Result<()>) -> Result<()> {
        let is_stalled = outcome.as_ref().is_err_and(|it| it.kind() == ErrorKind::OutOfSpace);
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
        outcome
    }

    pub(super) fn drop_rescue(&self) {
        *lock(&self.rescue) = None;
    }

    pub(super) fn note_oversize(&self, bytes: u64) {
        *lock(&self.oversize) = Some((bytes, Instant::now()));
    }

    /// How long the entry has been refused.
    fn note_refusal(&self, point: LogPoint) -> Duration {
        let mut refused = lock(&self.refused);
        refused.take_if(|(earlier, _)| *earlier != point);
        refused.get_or_insert((point, Instant::now())).1.elapsed()
    }
}

impl Groups {
    /// Cuts off the entries for which there is no room. Returns whether there were any.
    pub(super) fn cut_to_fit(&self, replica: &Replica, append: &mut Append) -> bool {
        let bytes = append.entries.iter().filter_map(command_of).map(|it| it.len() as u64).sum();
        let has_room = || !replica.intake.is_stalled() && self.space.has_room_for(bytes);
        if bytes == 0 || has_room() || planted::is(Fault::FullFollowerTakesAll) {
            return false;
        }
        let last = replica.log.last().unwrap_or_default();
        let takes_room = |entry: &wire::Entry| {
            let point = entry.point.unwrap_or_default();
            let is_new = point.index > last.index || point.term > last.term;
            is_new && command_of(entry).is_some_and(|command| replica.machine.is_growing(command))
        };
        let Some(first) = append.entries.iter().position(takes_room) else { return false };
        let point = append.entries[first].point.unwrap_or_default();
        let refused_for = replica.intake.note_refusal(point);
        // An entry that no majority takes would keep out the clears behind it. An older leader does
        // not say when that is so.
        let is_overdue = refused_for >= OVERDUE_TIME && append.committed < Some(point);
        let is_needed = append.needed_bytes > 0 || is_overdue;
        if is_needed && bytes.max(append.needed_bytes) <= self.space.usable_bytes() / 2 {
            return false;
        }
        append.entries.truncate(first);
        true
    }

    /// Adds to an answer how much room the replica has.
    pub(super) fn tell_room(&self, replica: &Replica, response: RaftResponse) -> RaftResponse {
        let room_bytes = Some(self.space.room_bytes()).filter(|bytes| *bytes < PLENTY_BYTES);
        RaftResponse { room_bytes, is_stalled: replica.intake.is_stalled(), ..response }
    }

    /// The size that the image may reach, unless it is refused.
    pub(super) async fn admit_image(
        &self,
        replica: &Replica,
        head: &ImageHead,
        occasion: Occasion,
    ) -> Option<(u64, Claim)> {
        let space = &self.space;
        let estimate = replica.machine.image_bytes(&head.outline);
        let Some(estimate) = estimate.filter(|_| !planted::is(Fault::FullFollowerTakesAll)) else {
            return (occasion == Occasion::Purge).then(|| (u64::MAX, space.claim(0)));
        };
        let oversize = lock(&replica.intake.oversize).filter(|it| it.1.elapsed() < OVERSIZE_TIME);
        let bytes = estimate.max(oversize.map_or(0, |(bytes, _)| bytes));
        let within = |available: u64| {
            let bytes_max = available.saturating_sub(space.claimed_bytes()) / IMAGE_COPIES;
            (bytes < bytes_max).then(|| (bytes_max, space.claim(bytes * IMAGE_COPIES)))
        };
        if occasion == Occasion::Purge
            && let Some(admitted) = within(space.spare_bytes())
        {
            return Some(admitted);
        }
        let applied = replica.machine.applied().and_then(|applied| applied.point);
        if occasion == Occasion::Offer && head.applied.as_ref()?.point <= applied {
            return None;
        }
        let admitted = within(space.usable_bytes())?;
        let unapplied = replica.log.bytes_after(applied.unwrap_or_default().index);
        let pending = unapplied + replica.stage.installing_bytes();
        let replaced = (estimate + estimate / GAIN_FRACTION).saturating_sub(pending);
        (replaced == 0 || replica.machine.holds(replaced).await).then_some(admitted)
    }
}

impl Replica {
    /// Has the replica's task install a synced image before it starts openraft again.
    pub(super) fn rescue_with(&self, staged: Staged, vote: wire::Vote) {
        *lock(&self.intake.rescue) = Some((staged, vote));
        self.restart.notify_waiters();
    }

    /// Finishes the installations that are due. openraft is not running.
    pub(super) async fn install_pending(&self) -> Result<()> {
        let rescue = lock(&self.intake.rescue).take();
        if let Some((staged, vote)) = rescue
            && self.prepare_log_for(&staged.head, vote).await?
        {
            return self.intake.noting(staged.install(&*self.machine).await);
        }
        if self.stage.installing_point().await?.is_none() {
            return Ok(());
        }
        self.intake.noting(self.stage.finish_installation(&*self.machine).await)
    }

    /// Writes what openraft would before an installation. Returns whether the image is of use.
    async fn prepare_log_for(&self, head: &ImageHead, vote: wire::Vote) -> Result<bool> {
        let point = head.applied.as_ref().and_then(|applied| applied.point).unwrap_or_default();
        let applied = self.machine.applied().and_then(|applied| applied.point);
        let reached = applied.max(self.stage.installing_point().await?);
        let last = self.log.last().unwrap_or_default();
        if Some(point) <= reached || point.term < last.term || vote.term < self.term() {
            return Ok(false);
        }
        // An image is committed, so entries of earlier terms from its index on never will be. Those
        // of its own term agree with it, and stay.
        let truncated = (last.term < point.term).then_some(point.index);
        self.log.write(LogRecord { vote: Some(vote), truncated, ..LogRecord::default() }).await?;
        self.log.flushed().await?;
        Ok(true)
    }
}

fn command_of(entry: &wire::Entry) -> Option<&bytes::Bytes> {
    match &entry.payload {
        Some(Payload::Command(command)) if !command.is_empty() => Some(command),
        _ => None,
    }
}
