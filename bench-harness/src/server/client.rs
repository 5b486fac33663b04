//! [`Client`]: one thread's connections, driven through epoll.
//!
//! In a closed loop, each connection has a fixed number of requests in flight, and a reply makes
//! room for the next. In an open loop, operations are due at fixed times, whatever the server does.
//! If a connection is full, the operation waits at the client. Its latency counts from the time it
//! was due, so that a server cannot hide a stall (coordinated omission).
//!
//! Requests are sent and replies checked without copying them.

use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::time::Duration;

use ferrokit_engine::{Clock, Error, ErrorKind, Result};
use hdrhistogram::Histogram;
use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};

use super::connection::Connection;
use super::script::Script;
use super::stop::Stop;

const BUFFER_BYTES: usize = 64 << 10;
/// Events that are read from the kernel at a time.
const EVENTS: usize = 256;
/// How often the client checks for a stop while nothing happens.
pub(super) const STOP_INTERVAL: Duration = Duration::from_millis(100);
/// A server that answers nothing for this long counts as dead.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// When operations begin.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    /// When a connection has room for them.
    Closed,
    /// At fixed times.
    Open(Schedule),
}

/// The times of an open loop that several clients share. Operation n is due at `start + n *
/// interval`. This client has every `clients`-th operation, from `client` on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    pub(super) start: Duration,
    pub(super) interval_ns: f64,
    pub(super) client: u64,
    pub(super) clients: u64,
}

impl Schedule {
    /// When this client's operation `number` begins.
    pub(super) fn begin(&self, number: u64) -> Duration {
        let of_all = number * self.clients + self.client;
        self.start + Duration::from_nanos((of_all as f64 * self.interval_ns) as u64)
    }
}

/// The results of a client.
pub(super) struct Timed {
    pub(super) begin: Duration,
    pub(super) end: Duration,
    pub(super) latency_ns: Histogram<u64>,
}

/// The connections of one thread.
pub(super) struct Client<'a> {
    clock: &'a dyn Clock,
    stop: &'a Stop,
    pipeline: usize,
    epoll: OwnedFd,
    connections: Vec<Connection>,
    buffer: Vec<u8>,
    /// The request sent next.
    next: usize,
}

impl<'a> Client<'a> {
    /// Creates a client for `connections`, each with up to `pipeline` requests in flight.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(super) fn new(
        clock: &'a dyn Clock,
        stop: &'a Stop,
        connections: Vec<Connection>,
        pipeline: usize,
    ) -> Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(os_error)?;
        for (index, connection) in connections.iter().enumerate() {
            let data = epoll::EventData::new_u64(index as u64);
            epoll::add(&epoll, &connection.stream, data, epoll::EventFlags::IN)
                .map_err(os_error)?;
        }
        let buffer = vec![0; BUFFER_BYTES];
        Ok(Self { clock, stop, pipeline, epoll, connections, buffer, next: 0 })
    }

    /// Runs `operations` operations of `script`, and returns when the last one is answered. The next
    /// run goes on at the next request: at the first one, if this run has sent the whole script.
    ///
    /// # Errors
    /// `Corruption` for a wrong reply; `Io` if the server refuses, closes the connection or does
    /// not answer; `Closed` on a stop.
    pub(super) fn run(
        &mut self,
        script: &mut dyn Script,
        pace: Pace,
        operations: u64,
    ) -> Result<Timed> {
        if matches!(pace, Pace::Open(_)) {
            // The default timer slack of 50 us would distort the latencies.
            rustix::thread::set_current_timer_slack(NonZeroU64::new(1)).map_err(os_error)?;
        }
        let begin = match pace {
            Pace::Closed => self.clock.monotonic(),
            Pace::Open(schedule) => schedule.start,
        };
        let mut run = Run {
            script,
            pace,
            operations,
            begun: 0,
            due: 0,
            answered: 0,
            latency_ns: latency_histogram()?,
        };
        let connections = self.connections.len() as u64;
        for (index, connection) in self.connections.iter_mut().enumerate() {
            connection.next_operation = index as u64;
        }
        if matches!(pace, Pace::Closed) {
            (0..self.connections.len()).try_for_each(|index| self.fill(&mut run, index))?;
        }
        let mut last_answer = begin;
        let mut events = Vec::with_capacity(EVENTS);
        while run.answered < operations {
            let answered_before = run.answered;
            self.begin_due(&mut run, connections)?;
            self.wait(&run, &mut events)?;
            for event in &events {
                self.handle(&mut run, *event)?;
            }
            if run.answered > answered_before {
                last_answer = self.clock.monotonic();
            } else if events.is_empty() {
                self.check_patience(&run, last_answer)?;
            }
            self.stop.check()?;
        }
        Ok(Timed { begin, end: last_answer, latency_ns: run.latency_ns })
    }

    /// Open loop: begins the operations that are due.
    fn begin_due(&mut self, run: &mut Run<'_>, connections: u64) -> Result<()> {
        let Pace::Open(schedule) = run.pace else { return Ok(()) };
        let now = self.clock.monotonic();
        while run.due < run.operations && schedule.begin(run.due) <= now {
            let index = (run.due % connections) as usize;
            run.due += 1;
            self.fill(run, index)?;
        }
        Ok(())
    }

    fn wait(&self, run: &Run<'_>, events: &mut Vec<epoll::Event>) -> Result<()> {
        let timeout = match run.pace {
            Pace::Open(schedule) if run.due < run.operations => {
                let now = self.clock.monotonic();
                schedule.begin(run.due).saturating_sub(now).min(STOP_INTERVAL)
            }
            _ => STOP_INTERVAL,
        };
        events.clear();
        match wait_for_events(&self.epoll, events, timeout) {
            Ok(()) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(error) => Err(os_error(error)),
        }
    }

    fn handle(&mut self, run: &mut Run<'_>, event: epoll::Event) -> Result<()> {
        let index = event.data.u64() as usize;
        // A copy, because the kernel's structure is packed.
        let flags = event.flags;
        if flags.contains(epoll::EventFlags::OUT) {
            self.send(run.script, index)?;
        }
        // A read also reports errors and closed connections.
        if flags == epoll::EventFlags::OUT {
            return Ok(());
        }
        let Some(connection) = self.connections.get_mut(index) else { return Ok(()) };
        let answered =
            connection.receive(self.clock, &mut self.buffer, run.script, &mut run.latency_ns)?;
        run.answered += answered as u64;
        self.fill(run, index)
    }

    /// Begins as many operations on a connection as it has room for. In an open loop, only those
    /// that are due.
    fn fill(&mut self, run: &mut Run<'_>, index: usize) -> Result<()> {
        let connections = self.connections.len() as u64;
        let Some(connection) = self.connections.get_mut(index) else { return Ok(()) };
        let mut room = self.pipeline.saturating_sub(connection.requests_in_flight());
        let begun_before = run.begun;
        match run.pace {
            Pace::Closed => {
                let left = usize::try_from(run.operations - run.begun).unwrap_or(usize::MAX);
                room = room.min(left);
                let now = if room > 0 { self.clock.monotonic() } else { Duration::ZERO };
                while room > 0 {
                    let count = room.min(run.script.len() - self.next);
                    connection.begin(run.script, self.next, count, now);
                    self.next = (self.next + count) % run.script.len();
                    run.begun += count as u64;
                    room -= count;
                }
            }
            Pace::Open(schedule) => {
                while room > 0 && connection.next_operation < run.due {
                    let begin = schedule.begin(connection.next_operation);
                    connection.begin(run.script, self.next, 1, begin);
                    connection.next_operation += connections;
                    self.next = (self.next + 1) % run.script.len();
                    run.begun += 1;
                    room -= 1;
                }
            }
        }
        if run.begun > begun_before { self.send(run.script, index) } else { Ok(()) }
    }

    /// Sends requests. If the socket's buffer is full, waits for room in it.
    fn send(&mut self, script: &dyn Script, index: usize) -> Result<()> {
        let Some(connection) = self.connections.get_mut(index) else { return Ok(()) };
        let is_blocked = !connection.flush(script.bytes())?;
        if is_blocked != connection.is_blocked {
            connection.is_blocked = is_blocked;
            let mut flags = epoll::EventFlags::IN;
            flags.set(epoll::EventFlags::OUT, is_blocked);
            let data = epoll::EventData::new_u64(index as u64);
            epoll::modify(&self.epoll, &connection.stream, data, flags).map_err(os_error)?;
        }
        Ok(())
    }

    fn check_patience(&self, run: &Run<'_>, last_answer: Duration) -> Result<()> {
        let is_waiting = run.answered < run.begun;
        if is_waiting && self.clock.monotonic().saturating_sub(last_answer) > PATIENCE {
            return Err(Error::new(
                ErrorKind::Io,
                "bench.server",
                format!("the server answered nothing for {} s", PATIENCE.as_secs()),
            ));
        }
        Ok(())
    }
}

/// The longest latency that is recorded: an hour.
pub(super) const LATENCY_NS_MAX: u64 = 3_600_000_000_000;
/// Two significant digits: within 1 %.
pub(super) const LATENCY_DIGITS: u8 = 2;

/// An empty histogram of nanoseconds.
pub(super) fn latency_histogram() -> Result<Histogram<u64>> {
    Histogram::new_with_bounds(1, LATENCY_NS_MAX, LATENCY_DIGITS)
        .map_err(|error| Error::invalid("bench.server", error.to_string()))
}

/// One call of [`Client::run`].
struct Run<'s> {
    script: &'s mut dyn Script,
    pace: Pace,
    operations: u64,
    begun: u64,
    /// Open loop: the number of operations that are due.
    due: u64,
    answered: u64,
    latency_ns: Histogram<u64>,
}

/// Waits for less than a second. The timeout of `epoll_wait` itself is rounded up to milliseconds,
/// which would make the operations of an open loop late.
fn wait_for_events(
    epoll: &OwnedFd,
    events: &mut Vec<epoll::Event>,
    timeout: Duration,
) -> rustix::io::Result<()> {
    let mut left = Timespec { tv_sec: 0, tv_nsec: timeout.subsec_nanos().into() };
    if timeout < STOP_INTERVAL {
        poll(&mut [PollFd::new(epoll, PollFlags::IN)], Some(&left))?;
        left.tv_nsec = 0;
    }
    epoll::wait(epoll, spare_capacity(events), Some(&left)).map(drop)
}

fn os_error(error: rustix::io::Errno) -> Error {
    Error::io("bench.server", error.into())
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::Env;

    use super::*;

    #[test]
    fn a_wait_can_be_shorter_than_a_millisecond() {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).unwrap();
        let timeout = Duration::from_micros(100);
        let clock = Env::system().clock;
        let wait = |_| {
            let start = clock.monotonic();
            wait_for_events(&epoll, &mut Vec::with_capacity(1), timeout).unwrap();
            clock.monotonic().saturating_sub(start)
        };
        // On a busy machine, many waits may end late before one does not.
        let short = (0..60_000).map(wait).find(|waited| *waited < Duration::from_millis(1));
        assert!(short >= Some(timeout), "{short:?}");
    }
}
