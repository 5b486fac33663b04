//! [`Shipper`]: reads the engine's log, and uploads it in segments.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::{ChangePosition, DeltaBatch, DeltaFeed, Result, UnixMillis};
use ferrokit_primitives::lock;

use super::beginning::{self, CLOCK_STEP_MS_MAX, is_gap, move_feed};
use super::runner::Steps;
use super::shared::{Connection, Current, Shared, Task, stopped};
use crate::names::{Name, SegmentName, TimelineName};
use crate::segment::SegmentWriter;

/// Without writes, the archive learns at this interval that time has passed.
const HEARTBEAT: Duration = Duration::from_secs(60);
/// How long one read of the feed may wait.
const READ_PATIENCE: Duration = Duration::from_millis(100);
/// The mark that closes a log is shorter. A feed does not move past it until a record follows.
const CLOSING_BYTES_MAX: u64 = 128;

#[derive(Default)]
pub(super) struct Shipper {
    /// A beginning that is chosen, and not uploaded yet.
    chosen: Option<(Arc<Connection>, TimelineName)>,
    writing: Option<Writing>,
    /// Only the first timeline of an archiver can have a parent.
    has_begun: bool,
}

/// The timeline that is being written.
struct Writing {
    connection: Arc<Connection>,
    beginning: TimelineName,
    /// The last segment that was uploaded, and when, by the monotonic clock.
    last: Option<(SegmentName, Duration)>,
    /// The time of the last record that was uploaded.
    last_time: UnixMillis,
    /// A segment whose upload has failed. It may exist all the same, so it is sent again unchanged.
    unsent: Option<Sealed>,
}

struct Sealed {
    name: SegmentName,
    content: SegmentWriter,
    /// When its reading began, by the monotonic clock, if it has all that was written until then.
    complete_at: Option<Duration>,
    /// The end of the log at that time.
    end: u64,
    /// The requests that it fulfils, if it is complete.
    asked: u64,
}

impl Steps for Shipper {
    const TASK: Task = Task::Log;
    const NAME: &'static str = "archive-log";
    const FIRST_RETRY: Duration = Duration::from_millis(250);

    fn step(&mut self, shared: &Shared) -> Result<Duration> {
        let Some(writing) = &mut self.writing else {
            return self.begin(shared).map(|()| Duration::ZERO);
        };
        if let Some(why) = writing.reason_to_end(shared) {
            return Ok(self.end(shared, why));
        }
        let is_retry = writing.unsent.is_some();
        let sealed = match writing.unsent.take().map_or_else(|| writing.seal(shared), Ok) {
            Err(error) if is_gap(&error) => return Ok(self.end(shared, &error.to_string())),
            sealed => sealed?,
        };
        if writing.is_worth_sending(shared, &sealed)
            && let Err(error) = writing.send(shared, &sealed)
        {
            if !is_retry {
                // The log is to keep these records across a restart. If they are trimmed already,
                // the retry still has them.
                _ = move_feed(shared, sealed.name.from);
            }
            writing.unsent = Some(sealed);
            return Err(error);
        }
        writing.publish(shared, &sealed);
        let is_up_to_date = sealed.complete_at.is_some() && !is_retry;
        Ok(if is_up_to_date { shared.state().options.interval } else { Duration::ZERO })
    }
}

impl Shipper {
    fn begin(&mut self, shared: &Shared) -> Result<()> {
        let _listing = lock(&shared.listing);
        let (connection, beginning) = match &self.chosen {
            Some(chosen) => chosen.clone(),
            None => self.choose(shared)?,
        };
        connection.objects.put(Name::Timeline(beginning), &[])?;
        shared.check_running()?;
        shared.files.set_timeline(beginning.id)?;
        tracing::info!(
            archive = connection.objects.location(),
            timeline = %beginning.id,
            continues = beginning.parent.is_some(),
            "archiving begins"
        );
        self.chosen = None;
        self.has_begun = true;
        let last_time = UnixMillis(0);
        let writing = Writing { connection, beginning, last: None, last_time, unsent: None };
        shared.state().current = Some(Current {
            beginning,
            position: beginning.from,
            covered: beginning.from,
            until: writing.until(),
            has_base: beginning.parent.is_some(),
        });
        self.writing = Some(writing);
        shared.wake(Task::Checkpoints);
        Ok(())
    }

    fn choose(&mut self, shared: &Shared) -> Result<(Arc<Connection>, TimelineName)> {
        let (connection, catalog) = beginning::connect(shared)?;
        // The retention can make room from now on, if the destination is full.
        shared.state().connection = Some(Arc::clone(&connection));
        let continuation = match self.has_begun {
            true => None,
            false => beginning::continuation(shared, &catalog)?,
        };
        let beginning = continuation.map_or_else(|| beginning::root(shared, &catalog), Ok)?;
        if continuation.is_none() && !self.has_begun && !catalog.timelines.is_empty() {
            note_gap(shared, "the store's log does not continue the archive");
        }
        Ok(self.chosen.insert((connection, beginning)).clone())
    }

    /// Gives the timeline up. Returns the pause before the next one.
    fn end(&mut self, shared: &Shared, why: &str) -> Duration {
        note_gap(shared, why);
        let has_segments = self.writing.take().is_some_and(|writing| writing.last.is_some());
        shared.state().current = None;
        // A log that always fails must not fill the archive with beginnings.
        if has_segments { Duration::ZERO } else { Self::FIRST_RETRY }
    }
}

fn note_gap(shared: &Shared, why: &str) {
    tracing::warn!(why, "the archive gets a gap, which ends with the next checkpoint");
    shared.state().gaps += 1;
}

impl Writing {
    fn position(&self) -> u64 {
        self.last.map_or(self.beginning.from, |(segment, _)| segment.to)
    }

    fn until(&self) -> UnixMillis {
        let before_all = UnixMillis(self.beginning.begins.0.saturating_sub(1));
        self.last.map_or(before_all, |(segment, _)| segment.until)
    }

    fn reason_to_end(&self, shared: &Shared) -> Option<&'static str> {
        if shared.state().lost == Some(self.beginning.id) {
            return Some("objects have vanished from the destination");
        }
        let is_set_back = self.until().0 > shared.now().0.saturating_add(CLOCK_STEP_MS_MAX);
        is_set_back.then_some("the clock was set back")
    }

    /// Reads the next segment.
    fn seal(&self, shared: &Shared) -> Result<Sealed> {
        let state = shared.state();
        let asked = state.asked;
        let asked_at = (asked > state.served).then_some(state.asked_at);
        let segment_bytes = state.options.segment_bytes;
        drop(state);
        // The clocks first: all that was written before these readings lies before `end`.
        let began = shared.monotonic();
        let now = shared.now();
        let end = shared.log_end()?;
        let from = self.position();
        move_feed(shared, from)?;
        let mut feed = lock(&shared.feed);
        let feed = &mut **feed.as_mut().ok_or_else(stopped)?;
        let mut content = SegmentWriter::default();
        let mut to = from;
        let mut is_complete = from >= end;
        // What the archive has said about a moment stays true, even if the clock is set back.
        let earliest = self.last_time.max(UnixMillis(self.until().0.saturating_add(1)));
        // The backlog's task may have moved the feed again.
        while !is_complete && feed.position().0 == to && content.bytes.len() < segment_bytes {
            let budget = segment_bytes - content.bytes.len();
            let has_read = read(shared, feed, budget, earliest, &mut content)?;
            to = feed.position().0;
            is_complete = to >= end;
            if !has_read {
                is_complete |= end == shared.end_at_start && end <= to + CLOSING_BYTES_MAX;
                break;
            }
        }
        // More records may follow within the same millisecond.
        let last_time = content.last_time.unwrap_or(self.last_time);
        let mut until = self.until().max(UnixMillis(last_time.0.saturating_sub(1)));
        if is_complete {
            until = until.max(UnixMillis(now.0.saturating_sub(1)));
        }
        if is_complete && let Some(asked_at) = asked_at {
            // The caller wants its last write restorable. Later ones count for the next millisecond.
            until = until.max(last_time).max(asked_at.min(now));
        }
        let timeline = self.beginning.id;
        let name = SegmentName { timeline, from, to, until, has_flush: content.has_flush };
        Ok(Sealed { name, content, complete_at: is_complete.then_some(began), end, asked })
    }

    fn is_worth_sending(&self, shared: &Shared, sealed: &Sealed) -> bool {
        let Some((last, sent_at)) = self.last else { return true };
        let is_time_wanted = sealed.asked > shared.state().served
            || self.last_time > last.until
            || shared.monotonic().saturating_sub(sent_at) >= HEARTBEAT;
        !sealed.name.is_empty() || (is_time_wanted && sealed.name.until > last.until)
    }

    fn send(&mut self, shared: &Shared, sealed: &Sealed) -> Result<()> {
        let objects = &self.connection.objects;
        objects.put(Name::Segment(sealed.name), &sealed.content.bytes)?;
        self.last_time = sealed.content.last_time.unwrap_or(self.last_time);
        let before = self.last.replace((sealed.name, shared.monotonic()));
        if let Some((heartbeat, _)) = before.filter(|(segment, _)| segment.is_empty())
            && let Ok(_listing) = shared.listing.try_lock()
        {
            self.publish(shared, sealed);
            // If it stays, the retention deletes it.
            _ = objects.delete(&[Name::Segment(heartbeat)]);
        }
        Ok(())
    }

    /// Tells the other threads how far the log is uploaded.
    fn publish(&self, shared: &Shared, sealed: &Sealed) {
        let state = &mut *shared.state();
        let Some(current) = &mut state.current else { return };
        current.position = self.position();
        current.covered = current.covered.max(current.position);
        current.until = self.until();
        if current.has_base
            && let Some((_, newest)) = &mut state.restorable
        {
            *newest = current.until;
        }
        let Some(complete_at) = sealed.complete_at else { return };
        current.covered = current.covered.max(sealed.end);
        if current.has_base {
            state.complete_at = complete_at;
        }
        if sealed.asked > state.served {
            state.served = sealed.asked;
            state.is_woken[Task::Checkpoints as usize] |=
                state.error_of(Task::Checkpoints).is_none();
        }
    }
}

/// Adds the next batches to a segment. Returns `false` if none came in time.
fn read(
    shared: &Shared,
    feed: &mut dyn DeltaFeed,
    budget_bytes: usize,
    earliest: UnixMillis,
    content: &mut SegmentWriter,
) -> Result<bool> {
    let mut visit = |batch: &DeltaBatch<'_>, time: Option<UnixMillis>| {
        content.push(batch, time.unwrap_or(earliest).max(earliest));
    };
    let mut next = feed.next_timed_with(budget_bytes, &mut visit);
    let mut patience = shared.host.env.timer.sleep(READ_PATIENCE);
    shared.host.wait(poll_fn(|cx| match Pin::new(&mut next).poll(cx) {
        Poll::Ready(read) => Poll::Ready(read.map(|_: ChangePosition| true)),
        Poll::Pending => patience.as_mut().poll(cx).map(|()| Ok(false)),
    }))
}
