//! [`Sampler`]: samples a run every second, so that stalls become visible.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Env, Error, Result, block_on};
use serde::{Deserialize, Serialize};

use crate::usage::Usage;

/// The time between two samples.
const EVERY: Duration = Duration::from_secs(1);
/// How often a sampler checks whether the run is over.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A moment of a run.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Seconds since the first operation.
    pub t_s: f64,
    /// Operations done until then.
    pub operations: u64,
    /// Resident memory.
    pub rss_bytes: u64,
    /// Bytes written to storage until then.
    pub written_bytes: u64,
}

/// A counter in a cache line of its own.
#[repr(align(128))]
#[derive(Debug, Default)]
struct Counter(AtomicU64);

/// How many operations each thread has done.
#[derive(Debug, Clone)]
pub struct Progress(Arc<[Counter]>);

impl Progress {
    /// The progress counters of `threads` threads.
    pub fn new(threads: usize) -> Self {
        Self((0..threads).map(|_| Counter::default()).collect())
    }

    /// Thread `thread` has done `operations`.
    #[inline]
    pub fn set(&self, thread: usize, operations: u64) {
        if let Some(Counter(counter)) = self.0.get(thread) {
            counter.store(operations, Ordering::Relaxed);
        }
    }

    /// All of them together.
    pub fn total(&self) -> u64 {
        self.0.iter().map(|Counter(counter)| counter.load(Ordering::Relaxed)).sum()
    }
}

/// Takes samples on a thread of its own.
pub struct Sampler {
    stop: Stop,
    thread: JoinHandle<()>,
    samples: std::sync::mpsc::Receiver<Sample>,
    last: Box<dyn FnOnce(Duration) -> Result<Sample>>,
}

/// Ends the sampler's thread when it is dropped, also if the run fails. Otherwise the next run
/// would wait for this process to be idle.
struct Stop(Arc<AtomicBool>);

impl Drop for Stop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Sampler {
    /// Begins.
    ///
    /// # Errors
    /// `Io`.
    pub fn start(env: &Env, progress: &Progress) -> Result<Self> {
        let written_before = Usage::now()?.written_bytes;
        let sample = {
            let progress = progress.clone();
            move |t: Duration| {
                let usage = Usage::now()?;
                Ok(Sample {
                    t_s: t.as_secs_f64(),
                    operations: progress.total(),
                    rss_bytes: usage.rss_bytes,
                    written_bytes: usage.written_bytes.saturating_sub(written_before),
                })
            }
        };
        let (sender, samples) = std::sync::mpsc::channel();
        let stop = Arc::new(AtomicBool::new(false));
        let last = Box::new(sample.clone());
        let clock = Arc::clone(&env.clock);
        let timer = Arc::clone(&env.timer);
        let stopped = Arc::clone(&stop);
        let body = move || {
            let begin = clock.monotonic();
            let mut next = EVERY;
            while !stopped.load(Ordering::Relaxed) {
                block_on(timer.sleep(LOOK_EVERY));
                let t = clock.monotonic().saturating_sub(begin);
                if t >= next {
                    next += EVERY;
                    if let Ok(sample) = sample(t) {
                        // If the run has failed, there is no receiver any more.
                        let _ = sender.send(sample);
                    }
                }
            }
        };
        let thread = env
            .spawner
            .spawn("bench-sampler", Box::new(body))
            .map_err(|error| Error::io("bench.sampler", error))?;
        Ok(Self { stop: Stop(stop), thread, samples, last })
    }

    /// Ends the sampling with a sample at the end of the run, `elapsed` after its start.
    ///
    /// # Errors
    /// `Io`.
    pub fn finish(self, elapsed: Duration) -> Result<Vec<Sample>> {
        let last = (self.last)(elapsed)?;
        drop(self.stop);
        // If the sampler has panicked, the samples that it has sent are used.
        let _ = self.thread.join();
        let mut samples: Vec<Sample> = self.samples.iter().collect();
        samples.retain(|sample| sample.t_s < last.t_s);
        samples.push(last);
        Ok(samples)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::Mutex;
    use std::sync::mpsc::{SyncSender, sync_channel};

    use ferrokit_engine::{Clock, Timer, UnixMillis};

    use super::*;

    /// A clock that moves only by sleeps. Each sleep ends when the test receives it.
    struct Stepped {
        now: Mutex<Duration>,
        sleeps: SyncSender<()>,
    }

    impl Clock for Stepped {
        fn now(&self) -> UnixMillis {
            UnixMillis(0)
        }

        fn monotonic(&self) -> Duration {
            *self.now.lock().unwrap()
        }
    }

    impl Timer for Stepped {
        fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            if self.sleeps.send(()).is_ok() {
                *self.now.lock().unwrap() += duration;
            }
            Box::pin(std::future::ready(()))
        }
    }

    #[test]
    fn samples_are_a_second_apart_and_end_with_the_run() {
        let (sleeps, steps) = sync_channel(0);
        let time = Arc::new(Stepped { now: Mutex::default(), sleeps });
        let env = Env { clock: time.clone(), timer: time, ..Env::system() };
        let progress = Progress::new(2);
        let sampler = Sampler::start(&env, &progress).unwrap();
        progress.set(0, 5);
        steps.into_iter().take(2200 / LOOK_EVERY.as_millis() as usize).for_each(drop);
        progress.set(1, 7);
        let samples = sampler.finish(Duration::from_millis(2500)).unwrap();
        let seen: Vec<_> = samples.iter().map(|sample| (sample.t_s, sample.operations)).collect();
        assert_eq!(seen, [(1.0, 5), (2.0, 5), (2.5, 12)]);
    }

    #[test]
    fn a_dropped_sampler_ends() {
        let (sleeps, steps) = sync_channel(0);
        let timer = Arc::new(Stepped { now: Mutex::default(), sleeps });
        drop(Sampler::start(&Env { timer, ..Env::system() }, &Progress::new(1)).unwrap());
        // The thread finishes the sleep that it has begun, and then drops the timer.
        assert!(steps.iter().nth(1).is_none());
    }
}
