//! Simulated time, randomness and threads.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Clock, Random, Spawner, Timer, UnixMillis};

use super::background::SteppedBackground;
use super::rng::mix;

/// Time that stands still until it is moved. A handle: clones show the same time.
#[derive(Debug, Clone)]
pub struct SimClock(Arc<Time>);

#[derive(Debug)]
struct Time {
    monotonic_nanos: AtomicU64,
    /// Wall clock minus monotonic clock.
    wall_offset_ms: AtomicI64,
}

impl SimClock {
    /// Returns a clock whose wall time is `wall` and whose monotonic time is zero.
    pub fn new(wall: UnixMillis) -> Self {
        let offset = i64::try_from(wall.0).unwrap_or(i64::MAX);
        Self(Arc::new(Time {
            monotonic_nanos: AtomicU64::new(0),
            wall_offset_ms: AtomicI64::new(offset),
        }))
    }

    /// Lets time pass, on both clocks.
    pub fn advance(&self, duration: Duration) {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.0.monotonic_nanos.fetch_add(nanos, Ordering::AcqRel);
    }

    /// Sets the wall clock, forwards or backwards; the monotonic one stays.
    pub fn set_wall(&self, wall: UnixMillis) {
        let wall = i64::try_from(wall.0).unwrap_or(i64::MAX);
        self.0.wall_offset_ms.store(wall.saturating_sub(self.monotonic_ms()), Ordering::Release);
    }

    fn monotonic_ms(&self) -> i64 {
        let nanos = self.0.monotonic_nanos.load(Ordering::Acquire);
        i64::try_from(nanos / 1_000_000).unwrap_or(i64::MAX)
    }

    fn raise_to(&self, deadline: Duration) {
        let nanos = u64::try_from(deadline.as_nanos()).unwrap_or(u64::MAX);
        self.0.monotonic_nanos.fetch_max(nanos, Ordering::AcqRel);
    }
}

impl Clock for SimClock {
    fn now(&self) -> UnixMillis {
        let wall =
            self.0.wall_offset_ms.load(Ordering::Acquire).saturating_add(self.monotonic_ms());
        UnixMillis(u64::try_from(wall).unwrap_or(0))
    }

    fn monotonic(&self) -> Duration {
        Duration::from_nanos(self.0.monotonic_nanos.load(Ordering::Acquire))
    }
}

/// How often a sleep lets awake jobs go first.
const YIELDS_MAX: u32 = 1000;

/// Sleeps of simulated time.
///
/// A sleep ends when the clock reaches its deadline. An earlier poll yields to awake jobs. The
/// clock jumps to the deadline if no job is awake, if the poll is inside a job's step, or after a
/// thousand polls. So a sleep never hangs on any executor, and costs no real time.
#[derive(Clone)]
pub struct SimTimer {
    clock: SimClock,
    background: SteppedBackground,
}

impl SimTimer {
    /// Returns a timer on `clock` that yields to the jobs of `background`.
    pub fn new(clock: SimClock, background: SteppedBackground) -> Self {
        Self { clock, background }
    }
}

impl Timer for SimTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let deadline = self.clock.monotonic().saturating_add(duration);
        Box::pin(SimSleep { timer: self.clone(), deadline, yields: 0 })
    }
}

struct SimSleep {
    timer: SimTimer,
    deadline: Duration,
    yields: u32,
}

impl Future for SimSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.timer.clock.monotonic() < self.deadline {
            if self.timer.background.could_step() && self.yields < YIELDS_MAX {
                self.yields += 1;
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.timer.clock.raise_to(self.deadline);
        }
        Poll::Ready(())
    }
}

/// Random numbers from a seed.
#[derive(Debug)]
pub struct SimRandom(AtomicU64);

impl SimRandom {
    /// Creates a generator from `seed`.
    pub fn new(seed: u64) -> Self {
        Self(AtomicU64::new(seed))
    }
}

impl Random for SimRandom {
    fn next_u64(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        mix(self.0.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP))
    }
}

/// Refuses threads: on a stepped machine everything runs on the thread of the test.
#[derive(Debug, Clone, Copy, Default)]
pub struct SimSpawner;

impl Spawner for SimSpawner {
    fn spawn(&self, name: &str, _body: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>> {
        Err(io::Error::new(
            io::ErrorKind::Unsupported,
            format!("a stepped machine starts no threads (asked for \"{name}\")"),
        ))
    }
}
