//! Moving segments to the tiers below: work of the engine's one job, a little at a time.
//!
//! ```text
//! 1. a segment that is wholly before the end of the checkpoint in force is packed and uploaded, a
//!    page at a time, under a name that no object ever had
//! 2. the object is durable
//! 3. PLACES names it, durably
//! 4. readers are led to it, the local file is removed
//! ```
//! What the checkpoint in force has is never written again: whichever of the two is read, it is the
//! same. A crash before 3 leaves an object that nobody names, deleted once the engine is open; a
//! crash after it a file that nobody names, removed at opening. Objects of segments before the
//! beginning of the log are deleted once the checkpoint that says so is in force.
//!
//! The job never waits for the object tier: what is under way is polled. If the tier fails, it is
//! tried again after a while, each time twice as long; until then more than wanted stays on disk.

use std::collections::VecDeque;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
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

/// How long a failed request is not tried again: at first, and at most.
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_LAST: Duration = Duration::from_secs(30);
/// How long after a checkpoint was asked for another is.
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
    /// When a checkpoint was asked for, and where the one in force ended then.
    asked: Option<(Duration, u64)>,
}

/// How far the move of a segment is.
#[derive(Default)]
enum Moving {
    /// The tier was not yet searched for what a crash left there.
    #[default]
    Unswept,
    /// What unfinished uploads left is being removed.
    Clearing(Op<'static, ()>),
    Listing(Op<'static, Vec<ObjectEntry>>),
    /// None is moved.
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

/// The time in which nothing is tried.
#[derive(Default)]
struct Pause {
    until: Duration,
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
        let mapped_bytes = tiers.limits().mapped_bytes;
        tiers.segments.remap(store.log.head_page(), mapped_bytes);
        let Some(objects) = tiers.segments.objects() else { return Ok(Progress::Idle) };
        if self.pause.is_on(tiers) {
            return Ok(Progress::Idle);
        }
        self.unneeded.extend(tiers.segments.take_unneeded_objects());
        Ok(any_more([self.delete(tiers, objects), self.advance_move(store, tiers, objects)?]))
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
                self.moving = Moving::Clearing(clearing);
                Ok(Progress::More)
            }
            Moving::Clearing(mut clearing) => {
                match poll(tiers, &mut clearing) {
                    None => {
                        self.moving = Moving::Clearing(clearing);
                        return Ok(Progress::Idle);
                    }
                    Some(Ok(())) => {
                        self.moving = Moving::Listing(objects.tier.list(&objects.prefix()));
                    }
                    Some(Err(error)) => {
                        self.moving = Moving::Unswept;
                        return Ok(self.failed(tiers, &error));
                    }
                }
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
                        // It may be there.
                        self.unneeded.push_back(name);
                        Ok(self.failed(tiers, &error))
                    }
                }
            }
        }
    }

    fn begin_move(&mut self, store: &Store, tiers: &Tiers, objects: &Objects) -> Result<Progress> {
        let limit = tiers.limits().disk_bytes;
        // What lies before is being given up.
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
                let (pages, append) = (pages.into(), Op::ok(()));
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
            // It was given up meanwhile, and so is its object.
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
                .read_page(page)
                .and_then(|bytes| packed.packer.page(page, &bytes, damaged));
            match stored {
                Ok(stored) => packed.append = packed.upload.append(stored),
                // It stays where it is.
                Err(error) => return Ok(self.failed(tiers, &error)),
            }
        } else {
            packed.append = Op::ok(());
        }
        self.moving = Moving::Packing(packed);
        Ok(Progress::More)
    }

    /// The records of a page that compaction wants; `None` if they are on their way.
    ///
    /// # Errors
    /// `Corruption`, `Io` of the local disk.
    pub(super) fn page_to_compact(&mut self, tiers: &Tiers, page: u64) -> Result<Option<Vec<u8>>> {
        if !tiers.segments.is_in_objects(page) {
            return tiers.segments.read_page(page).map(Some);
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
            Some(Ok(bytes)) => tiers.segments.check_page(page, bytes).map(Some),
            Some(Err(error)) if error.kind() == ErrorKind::Io => {
                self.failed(tiers, &error);
                Ok(None)
            }
            Some(Err(error)) => Err(error),
        }
    }

    /// Steps 3 and 4.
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
                // Nothing was replaced.
                self.unneeded.push_back(objects.name(segment, facts.identity));
                return Ok(self.failed(tiers, &error));
            }
            // What is named after a crash is unknown.
            Err(error) => return Err(tiers.set_poison(error)),
        }
        match tiers.segments.leave_disk(segment, packed) {
            Ok(()) => Ok(Progress::More),
            // It is removed at the next opening.
            Err(error) => Ok(self.failed(tiers, &error)),
        }
    }

    /// Deletes objects that nobody needs.
    fn delete(&mut self, tiers: &Tiers, objects: &Objects) -> Progress {
        if self.deleting.is_none() {
            let Some(name) = self.unneeded.front() else { return Progress::Idle };
            self.deleting = Some(objects.tier.delete(name));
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

    /// Leaves the tier alone for a while.
    fn failed(&mut self, tiers: &Tiers, error: &Error) -> Progress {
        tracing::warn!(%error, "segments are not moved; it is tried again");
        if self.unneeded.len() > UNNEEDED_MAX && matches!(self.moving, Moving::Idle) {
            // They are found again.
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
        self.until = tiers.host.env.clock.monotonic() + pause;
        let mut sleep = tiers.host.env.timer.sleep(pause);
        // It wakes the job once it was polled; the next step looks at the clock.
        let waker = tiers.job.waker();
        if sleep.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.sleep = Some(sleep);
        }
    }

    fn is_on(&mut self, tiers: &Tiers) -> bool {
        if tiers.host.env.clock.monotonic() < self.until {
            return true;
        }
        self.sleep = None;
        false
    }
}

/// The answer, if it is there; else the job is woken when it is.
fn poll<T>(tiers: &Tiers, op: &mut Op<'static, T>) -> Option<Result<T>> {
    let waker = tiers.job.waker();
    match Pin::new(op).poll(&mut Context::from_waker(&waker)) {
        Poll::Pending => None,
        Poll::Ready(answer) => Some(answer),
    }
}
