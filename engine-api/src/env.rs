//! [`Env`]: clock, timer, randomness and threads. Engines reach everything that differs between
//! runs through it, so that tests can replace it. `ferrokit-storage` does the same for files and
//! persistent memory.

use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use crate::entry::UnixMillis;
use crate::system_timer::SystemTimer;

/// The clocks.
pub trait Clock: Send + Sync {
    /// Returns the wall clock. It decides what is expired, even if it is set back.
    fn now(&self) -> UnixMillis;

    /// Returns the time that a log records with a write. It differs from [`now`](Self::now) only
    /// for a [`StoppableClock`].
    fn timestamp(&self) -> UnixMillis {
        self.now()
    }

    /// Returns the time since some fixed moment. It never steps backwards.
    fn monotonic(&self) -> Duration;
}

/// A timer.
pub trait Timer: Send + Sync {
    /// Completes once `duration` has passed on [`Clock::monotonic`].
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// A source of random numbers. It is not suitable for secrets.
pub trait Random: Send + Sync {
    /// Returns a uniformly distributed `u64`.
    fn next_u64(&self) -> u64;
}

/// Starts threads.
pub trait Spawner: Send + Sync {
    /// Runs `body` on a new thread with this name.
    ///
    /// # Errors
    /// Those of the operating system.
    fn spawn(&self, name: &str, body: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>>;
}

/// The environment an engine is opened with.
#[derive(Clone)]
pub struct Env {
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// The timer.
    pub timer: Arc<dyn Timer>,
    /// Randomness.
    pub random: Arc<dyn Random>,
    /// Threads.
    pub spawner: Arc<dyn Spawner>,
}

impl Env {
    /// Returns the environment of the real system.
    pub fn system() -> Self {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let spawner: Arc<dyn Spawner> = Arc::new(SystemSpawner);
        let timer = Arc::new(SystemTimer::new(Arc::clone(&clock), Arc::clone(&spawner)));
        Self { clock, timer, random: Arc::new(SystemRandom::default()), spawner }
    }
}

impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Env")
    }
}

/// A clock that can be stopped at time 0. An engine on a stopped clock finds nothing expired, so
/// [deltas](crate::deltas) of any age can be applied to it.
pub struct StoppableClock {
    clock: Arc<dyn Clock>,
    is_stopped: AtomicBool,
}

impl StoppableClock {
    /// Returns a clock that is stopped.
    pub fn stopped(clock: Arc<dyn Clock>) -> Self {
        Self { clock, is_stopped: AtomicBool::new(true) }
    }

    /// Stops the clock, or lets it show the real time.
    pub fn set_stopped(&self, is_stopped: bool) {
        self.is_stopped.store(is_stopped, Ordering::SeqCst);
    }
}

impl Clock for StoppableClock {
    fn now(&self) -> UnixMillis {
        if self.is_stopped.load(Ordering::Acquire) { UnixMillis(0) } else { self.clock.now() }
    }

    fn timestamp(&self) -> UnixMillis {
        self.clock.timestamp()
    }

    fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }
}

/// A clock that never goes backwards. An engine can store [`now`](Self::now) and pass it as `floor`
/// after a restart.
#[deprecated(note = "expiry goes by `Clock::now`, also when that steps backwards")]
pub struct ExpiryClock {
    clock: Arc<dyn Clock>,
    floor: AtomicU64,
}

#[allow(deprecated, reason = "programs may still use it")]
impl ExpiryClock {
    /// Returns a clock that starts at the later of the wall clock and `floor`.
    pub fn new(clock: Arc<dyn Clock>, floor: UnixMillis) -> Self {
        Self { clock, floor: AtomicU64::new(floor.0) }
    }

    /// Returns the time. It is never earlier than a time returned before.
    pub fn now(&self) -> UnixMillis {
        let wall = self.clock.now().0;
        UnixMillis(self.floor.fetch_max(wall, Ordering::AcqRel).max(wall))
    }

    /// From now on, returns no time before `floor`.
    pub fn raise(&self, floor: UnixMillis) {
        self.floor.fetch_max(floor.0, Ordering::AcqRel);
    }
}

struct SystemClock {
    start: Instant,
}

impl Default for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the one place that asks the system")]
    fn default() -> Self {
        Self { start: Instant::now() }
    }
}

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the one place that asks the system")]
    fn now(&self) -> UnixMillis {
        let since_epoch =
            SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        UnixMillis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

#[derive(Default)]
struct SystemRandom {
    keys: RandomState,
    counter: AtomicU64,
}

impl Random for SystemRandom {
    fn next_u64(&self) -> u64 {
        // SipHash of a counter under a random key.
        self.keys.hash_one(self.counter.fetch_add(1, Ordering::Relaxed))
    }
}

struct SystemSpawner;

impl Spawner for SystemSpawner {
    fn spawn(&self, name: &str, body: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>> {
        std::thread::Builder::new().name(name.to_owned()).spawn(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::block_on;

    struct StepClock(AtomicU64);
    impl Clock for StepClock {
        fn now(&self) -> UnixMillis {
            UnixMillis(self.0.load(Ordering::Relaxed))
        }
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }
    }

    #[test]
    #[allow(deprecated, reason = "programs may still use it")]
    fn expiry_time_never_goes_back() {
        let wall = Arc::new(StepClock(AtomicU64::new(100)));
        let clock = ExpiryClock::new(Arc::clone(&wall) as Arc<dyn Clock>, UnixMillis(50));
        assert_eq!(clock.now(), UnixMillis(100));
        wall.0.store(70, Ordering::Relaxed);
        assert_eq!(clock.now(), UnixMillis(100));
        clock.raise(UnixMillis(120));
        assert_eq!(clock.now(), UnixMillis(120));
    }

    #[test]
    fn the_system_timer_waits() {
        let env = Env::system();
        let before = env.clock.monotonic();
        block_on(env.timer.sleep(Duration::from_millis(5)));
        assert!(env.clock.monotonic() - before >= Duration::from_millis(5));
    }

    #[test]
    fn random_numbers_differ() {
        let env = Env::system();
        assert_ne!(env.random.next_u64(), env.random.next_u64());
    }
}
