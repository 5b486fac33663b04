//! [`Migration`]: the upkeep task that maps new segments, and moves old ones to the object tier.
//!
//! 1. A segment that lies wholly before the end of the current checkpoint is packed and uploaded, a
//!    page at a time, under a new name.
//! 2. The object becomes durable.
//! 3. `PLACES` names the object, durably.
//! 4. Readers switch to the object, and the local file is removed.
//!
//! The pages of the current checkpoint never change, so the file and the object hold the same
//! records. A crash before step 3 leaves an orphaned object, which is deleted once the engine is
//! open. A later crash leaves an orphaned file, which recovery removes. An object is deleted once
//! the current checkpoint begins after its segment.
//!
//! The upkeep job polls its requests to the object tier, and never waits for them. Failures are
//! retried with exponential backoff. Meanwhile the local disk may exceed its limit.

use std::collections::VecDeque;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_engine::{Error, ErrorKind, Op, Result};
use ferrokit_storage::Progress;
use ferrokit_storage::object::{ObjectEntry, Upload};

use super::any_more;
use crate::disk::packed::{PackedFacts, Packer};
use crate::disk::place::Objects;
use crate::store::Store;
use crate::store::tiers::Tiers;

/// The first and the longest delay before a failed request is retried.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_LAST: Duration = Duration::from_secs(30);
/// The delay before a request for a checkpoint is repeated.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The most names of objects that are kept to be deleted.
const UNNEEDED_MAX: usize = 1 << 16;

/// How much may be in a tier. Adjustable while the engine is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierLimits {
    /// Bytes of the newest segments that are mapped.
    pub mapped_bytes: u64,
    /// Bytes of segments that stay on the local disk; `u64::MAX` for all of them.
    pub disk_bytes: u64,
}

/// The task that moves segments between tiers, with its requests to the object tier.
#[derive(Default)]
pub(super) struct Migration {
    /// The pages of the current checkpoint, as of this step.
    checkpoint: Range<u64>,
    moving: Moving,
    /// Objects to be deleted.
    unneeded: VecDeque<String>,
    deleting: Option<Op<'static, ()>>,
    /// A page that compaction reads.
    page: Option<(u64, Op<'static, Vec<u8>>)>,
    pause: Pause,
    /// When the task last requested a checkpoint, and where the current checkpoint ended then.
    asked: Option<(Duration, u64)>,
}

/// How far the move of a segment is.
#[derive(Default)]
enum Moving {
    /// The tier has not been searched for orphaned objects yet.
    #[default]
    Unswept,
    /// Unfinished uploads are being removed, and then the objects are listed.
    Listing(Op<'static, Vec<ObjectEntry>>),
    /// No segment is being moved.
    Idle,
    Packing(Box<Packed>),
    Finishing {
        name: String,
        segment: u64,
        facts: PackedFacts,
        finish: Op<'static, ()>,
    },
}

/// A segment of which a part is packed.
struct Packed {
    segment: u64,
    name: String,
    packer: Packer,
    upload: Box<dyn Upload>,
    pages: VecDeque<u64>,
    append: Op<'static, ()>,
}

/// The backoff after a failure.
#[derive(Default)]
struct Pause {
    /// `None` once a request may have been repeated.
    until: Option<Duration>,
    failures: u32,
    sleep: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Migration {
    /// Moves segments a step further. `checkpoint` has the pages of the current checkpoint.
    ///
    /// # Errors
    /// Those of the local disk. After a failure of the object tier the task pauses instead.
    pub(super) fn step(
        &mut self,
        store: &Store,
        tiers: &Tiers,
        checkpoint: Range<u64>,
    ) -> Result<Progress> {
        self.checkpoint = checkpoint;
        // The read of a dropped page would keep its object.
        self.page.take_if(|(page, _)| *page < store.log.begin_page());
        // While all pages are in memory, a mapping would only keep compacted ones in their file.
        let is_resident = store.log.begin_page() == store.log.head_page();
        let mapped_bytes = if is_resident { 0 } else { tiers.limits().mapped_bytes };
        tiers.segments.remap(store.log.head_page(), mapped_bytes);
        let Some(objects) = tiers.segments.objects() else { return Ok(Progress::Idle) };
        if self.pause.is_on(tiers) {
            return Ok(Progress::Idle);
        }
        self.unneeded.extend(tiers.segments.take_unneeded_objects());
        Ok(any_more([self.delete(tiers, objects), self.advance_move(store, tiers, objects)?]))
    }

    /// Searches the tier for orphaned objects again. An upload begins anew, since it may have removed
    /// pages. Returns `false` while one is being finished.
    pub(super) fn sweep_again(&mut self) -> bool {
        let is_possible = !matches!(self.moving, Moving::Finishing { .. });
        if is_possible {
            self.moving = Moving::Unswept;
        }
        is_possible
    }

    /// Whether all obsolete and orphaned objects are gone. If not, the job is going to be woken.
    pub(super) fn has_deleted_all(&self, tiers: &Tiers) -> Result<bool> {
        let is_sweeping = matches!(self.moving, Moving::Unswept | Moving::Listing(_));
        if is_sweeping || !self.unneeded.is_empty() {
            return self.check_tier().map(|()| false);
        }
        let has_readers = tiers.segments.has_obsolete_objects();
        if has_readers {
            tiers.job.wake_soon();
        }
        Ok(!has_readers)
    }

    /// Fails from a failure until the next attempt. It does not ask the clock: a pause that is over
    /// at once would hide the failure, and leave no timer to wake the job.
    pub(super) fn check_tier(&self) -> Result<()> {
        match self.pause.until {
            Some(_) => Err(Error::new(ErrorKind::Io, "compaction", "the object tier has failed")),
            None => Ok(()),
        }
    }

    fn advance_move(
        &mut self,
        store: &Store,
        tiers: &Tiers,
        objects: &Objects,
    ) -> Result<Progress> {
        match std::mem::replace(&mut self.moving, Moving::Idle) {
            Moving::Unswept => {
                let clearing = objects.tier.remove_unfinished(&objects.prefix());
                let tier = Arc::clone(&objects.tier);
                let prefix = objects.prefix();
                self.moving = Moving::Listing(Op::pending(async move {
                    clearing.await?;
                    tier.list(&prefix).await
                }));
                Ok(Progress::More)
            }
            Moving::Listing(mut listing) => {
                match poll(tiers, &mut listing) {
                    None => {
                        self.moving = Moving::Listing(listing);
                        return Ok(Progress::Idle);
                    }
                    Some(Ok(entries)) => {
                        let needed = tiers.segments.needed_objects();
                        let names = entries.into_iter().map(|entry| entry.name);
                        self.unneeded.extend(names.filter(|name| !needed.contains(name)));
                    }
                    Some(Err(error)) => {
                        self.moving = Moving::Unswept;
                        return Ok(self.failed(tiers, &error));
                    }
                }
                Ok(Progress::More)
            }
            Moving::Idle => self.begin_move(store, tiers, objects),
            Moving::Packing(packed) => self.pack(tiers, packed),
            Moving::Finishing { name, segment, facts, mut finish } => {
                match poll(tiers, &mut finish) {
                    None => {
                        self.moving = Moving::Finishing { name, segment, facts, finish };
                        Ok(Progress::Idle)
                    }
                    Some(Ok(())) => self.finish_move(tiers, objects, segment, facts),
                    Some(Err(error)) => {
                        // The object may exist in spite of the error.
                        self.unneeded.push_back(name);
                        Ok(self.failed(tiers, &error))
                    }
                }
            }
        }
    }

    fn begin_move(&mut self, store: &Store, tiers: &Tiers, objects: &Objects) -> Result<Progress> {
        let limit = tiers.limits().disk_bytes;
        // Segments before `begin` are about to be removed.
        let begin = store.log.begin_page();
        let Some(segment) = tiers.segments.next_to_move(begin, limit) else {
            return Ok(Progress::Idle);
        };
        let (pages, end) = tiers.segments.pages_of(segment);
        if end > self.checkpoint.end {
            return Ok(self.ask_for_checkpoint(tiers));
        }
        let identity = tiers.host.env.random.next_u64();
        let name = objects.name(segment, identity);
        let packer = tiers.segments.packer(objects, segment, identity)?;
        match objects.tier.upload(&name) {
            Ok(upload) => {
                let pages = pages.into();
                let append = Op::ok(());
                let packed = Packed { segment, name, packer, upload, pages, append };
                self.moving = Moving::Packing(Box::new(packed));
                Ok(Progress::More)
            }
            Err(error) => Ok(self.failed(tiers, &error)),
        }
    }

    fn ask_for_checkpoint(&mut self, tiers: &Tiers) -> Progress {
        let now = tiers.host.env.clock.monotonic();
        let end = self.checkpoint.end;
        if self.asked.is_some_and(|(asked, before)| before == end && now < asked + ASK_AGAIN) {
            return Progress::Idle;
        }
        self.asked = Some((now, end));
        tiers.job.checkpoints.add();
        Progress::More
    }

    fn pack(&mut self, tiers: &Tiers, mut packed: Box<Packed>) -> Result<Progress> {
        match poll(tiers, &mut packed.append) {
            None => {
                self.moving = Moving::Packing(packed);
                return Ok(Progress::Idle);
            }
            Some(Ok(())) => {}
            Some(Err(error)) => return Ok(self.failed(tiers, &error)),
        }
        let segments = &tiers.segments;
        let first_kept = self.checkpoint.start;
        if segments.segment_of(first_kept) > packed.segment {
            // The segment was compacted meanwhile, so the upload is dropped.
            return Ok(Progress::More);
        }
        let Some(page) = packed.pages.pop_front() else {
            let Packed { segment, name, packer, mut upload, .. } = *packed;
            let (tail, facts) = packer.finish()?;
            let append = upload.append(tail);
            let finish = Op::pending(async move {
                append.await?;
                upload.finish().await
            });
            self.moving = Moving::Finishing { name, segment, facts, finish };
            return Ok(Progress::More);
        };
        if page >= first_kept {
            let damaged =
                |offset| segments.corruption(page, offset, "a record does not match its checksum");
            let stored = segments
                .read_page_as_it_is(page)
                .and_then(|bytes| packed.packer.page(page, &bytes, damaged));
            match stored {
                Ok(stored) => packed.append = packed.upload.append(stored),
                // The segment stays on the local disk.
                Err(error) => return Ok(self.failed(tiers, &error)),
            }
        } else {
            packed.append = Op::ok(());
        }
        self.moving = Moving::Packing(packed);
        Ok(Progress::More)
    }

    /// Returns the records of a page for compaction, which checks each; `None` until the object tier
    /// has delivered them.
    ///
    /// # Errors
    /// `Corruption`, `Io` of the local disk.
    pub(super) fn page_to_compact(&mut self, tiers: &Tiers, page: u64) -> Result<Option<Vec<u8>>> {
        if !tiers.segments.is_in_objects(page) {
            return tiers.segments.read_page_as_it_is(page).map(Some);
        }
        if self.pause.is_on(tiers) {
            return Ok(None);
        }
        let mut read = match self.page.take() {
            Some((begun, read)) if begun == page => read,
            _ => tiers.segments.begin_page_read(page)?,
        };
        match poll(tiers, &mut read) {
            None => {
                self.page = Some((page, read));
                Ok(None)
            }
            Some(Ok(bytes)) => Ok(Some(bytes)),
            Some(Err(error)) if error.kind() == ErrorKind::Io => {
                self.failed(tiers, &error);
                Ok(None)
            }
            Some(Err(error)) => Err(error),
        }
    }

    /// Names the object in `PLACES`, and removes the local file (steps 3 and 4).
    fn finish_move(
        &mut self,
        tiers: &Tiers,
        objects: &Objects,
        segment: u64,
        facts: PackedFacts,
    ) -> Result<Progress> {
        self.pause = Pause::default();
        let begin = self.checkpoint.start;
        if tiers.segments.segment_of(begin) > segment {
            self.unneeded.push_back(objects.name(segment, facts.identity));
            return Ok(Progress::More);
        }
        let packed = match objects.segment(segment, facts) {
            Ok(packed) => packed,
            Err(error) => {
                self.unneeded.push_back(objects.name(segment, facts.identity));
                return Ok(self.failed(tiers, &error));
            }
        };
        match tiers.segments.write_place(objects, segment, facts) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                // `PLACES` was not replaced.
                self.unneeded.push_back(objects.name(segment, facts.identity));
                return Ok(self.failed(tiers, &error));
            }
            // It is unknown which version of `PLACES` a crash would leave.
            Err(error) => return Err(tiers.set_poison(error)),
        }
        match tiers.segments.leave_disk(segment, packed) {
            Ok(()) => Ok(Progress::More),
            // The next open removes the local file.
            Err(error) => Ok(self.failed(tiers, &error)),
        }
    }

    /// Advances the deletion of unneeded objects.
    fn delete(&mut self, tiers: &Tiers, objects: &Objects) -> Progress {
        if self.deleting.is_none() {
            self.deleting = self.unneeded.front().map(|name| objects.tier.delete(name));
        }
        let Some(deleting) = &mut self.deleting else { return Progress::Idle };
        let Some(deleted) = poll(tiers, deleting) else { return Progress::Idle };
        self.deleting = None;
        match deleted {
            Ok(()) => {
                self.unneeded.pop_front();
                tiers.segments.counts.objects_deleted.add(1);
                Progress::More
            }
            Err(error) => self.failed(tiers, &error),
        }
    }

    /// Counts a failure, and begins the backoff.
    fn failed(&mut self, tiers: &Tiers, error: &Error) -> Progress {
        tracing::warn!(%error, "segments are not moved; it is tried again");
        if self.unneeded.len() > UNNEEDED_MAX && matches!(self.moving, Moving::Idle) {
            // The next listing finds these objects again.
            self.unneeded.clear();
            self.moving = Moving::Unswept;
        }
        tiers.segments.counts.failures.add(1);
        self.pause.begin(tiers);
        Progress::Idle
    }
}

impl Pause {
    fn begin(&mut self, tiers: &Tiers) {
        let doubled = RETRY_FIRST * 2_u32.pow(self.failures.min(16));
        self.failures = self.failures.saturating_add(1);
        let pause = doubled.min(RETRY_LAST);
        self.until = Some(tiers.host.env.clock.monotonic() + pause);
        let mut sleep = tiers.host.env.timer.sleep(pause);
        // Polling the timer makes it wake the job. The next step checks the clock.
        let waker = tiers.job.waker();
        if sleep.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.sleep = Some(sleep);
        }
    }

    fn is_on(&mut self, tiers: &Tiers) -> bool {
        if self.until.is_some_and(|until| tiers.host.env.clock.monotonic() < until) {
            return true;
        }
        self.until = None;
        self.sleep = None;
        false
    }
}

/// Returns the result of `op` if it is ready. Otherwise `op` wakes the upkeep job later.
pub(super) fn poll<T>(tiers: &Tiers, op: &mut Op<'static, T>) -> Option<Result<T>> {
    let waker = tiers.job.waker();
    match Pin::new(op).poll(&mut Context::from_waker(&waker)) {
        Poll::Pending => None,
        Poll::Ready(answer) => Some(answer),
    }
}
