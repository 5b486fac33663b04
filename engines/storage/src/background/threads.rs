//! [`ThreadBackground`]: each job on a thread of its own, started when the job is first woken.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError, Weak};
use std::thread::{JoinHandle, Thread, ThreadId};

use ferrokit_engine::{Env, Error, Result, Spawner};
use ferrokit_primitives::lock;

use super::spare_thread::SpareThread;
use super::wake_signal::{Call, WakeSignal};
use super::{Background, Job, JobControl, JobHandle, Progress};

/// Runs each job on a thread named after it, asleep while there is nothing to do.
///
/// A job that panics is logged, dropped (so that a caller waiting for what it owned gets an error)
/// and never run again; [`JobHandle::has_failed`] says so.
///
/// The first registration also starts a spare thread. If a job's own thread cannot be spawned, the
/// spare thread runs the job's steps until spawning succeeds.
pub struct ThreadBackground {
    spawner: Arc<dyn Spawner>,
    spare: Mutex<Option<Arc<SpareThread>>>,
}

impl ThreadBackground {
    /// Creates a scheduler that spawns its threads through `env`.
    pub fn new(env: &Env) -> Self {
        Self { spawner: Arc::clone(&env.spawner), spare: Mutex::default() }
    }

    fn spare(&self) -> Result<Arc<SpareThread>> {
        let mut spare = lock(&self.spare);
        if let Some(spare) = &*spare {
            return Ok(Arc::clone(spare));
        }
        let started = SpareThread::start(&*self.spawner)
            .map_err(|error| Error::io("background.register", error))?;
        Ok(Arc::clone(spare.insert(Arc::new(started))))
    }
}

impl Background for ThreadBackground {
    fn register(&self, name: &str, job: Box<dyn Job>) -> Result<JobHandle> {
        let job_state =
            Arc::new(JobState { signal: WakeSignal::new(), failed: AtomicBool::new(false) });
        let spare = self.spare()?;
        Ok(JobHandle::new(Arc::new_cyclic(|this| ThreadControl {
            this: Weak::clone(this),
            job_state,
            spawner: Arc::clone(&self.spawner),
            spare,
            name: name.to_owned(),
            thread: OnceLock::new(),
            body: Mutex::new(Body::Unstarted(job)),
            returned: Condvar::new(),
            is_refused: AtomicBool::new(false),
        })))
    }

    fn is_stepped(&self) -> bool {
        false
    }

    fn step(&self) -> bool {
        false
    }
}

struct JobState {
    signal: WakeSignal,
    failed: AtomicBool,
}

impl JobState {
    /// Runs the main loop of a job's thread.
    fn run(&self, name: &str, mut job: Box<dyn Job>) {
        self.catch(name, || {
            while self.signal.wait() == Call::Run {
                loop {
                    match job.run() {
                        Progress::Idle => break,
                        Progress::Finished => return,
                        Progress::More if self.signal.is_stopped() => return,
                        Progress::More => {}
                    }
                }
            }
        });
        self.drop_job(name, job);
    }

    /// Drops the job on the thread that ran it.
    fn drop_job(&self, name: &str, job: Box<dyn Job>) {
        self.catch(name, || drop(job));
    }

    /// Runs `act` and returns its result. After a panic, logs it, marks the job as failed and
    /// returns `None`.
    fn catch<T>(&self, name: &str, act: impl FnOnce() -> T) -> Option<T> {
        let panic = match catch_unwind(AssertUnwindSafe(act)) {
            Ok(answer) => return Some(answer),
            Err(panic) => panic,
        };
        self.failed.store(true, Ordering::Release);
        let text = panic
            .downcast_ref::<&str>()
            .copied()
            .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
            .unwrap_or("no message");
        tracing::error!(job = name, panic = text, "a background job panicked and was stopped");
        None
    }
}

/// `body` is locked while a thread is started, never while the job runs or its thread is joined: a
/// job may wake itself.
pub(super) struct ThreadControl {
    this: Weak<Self>,
    job_state: Arc<JobState>,
    spawner: Arc<dyn Spawner>,
    spare: Arc<SpareThread>,
    name: String,
    /// Set once the thread has been spawned.
    thread: OnceLock<Thread>,
    body: Mutex<Body>,
    /// Signalled when the spare thread has finished a step of the job, or the job's thread has
    /// ended.
    returned: Condvar,
    /// Whether the system refused the job a thread, which is logged once.
    is_refused: AtomicBool,
}

enum Body {
    /// Asleep, and without a thread.
    Unstarted(Box<dyn Job>),
    /// Awake, and waiting in the spare thread's queue.
    Queued(Box<dyn Job>),
    /// The spare thread runs a step.
    Lent {
        is_woken: bool,
    },
    Started(JoinHandle<()>),
    /// A caller waits for the thread to end.
    Ending(ThreadId),
    Ended,
}

impl ThreadControl {
    /// Wakes a job that had no thread when the caller looked: the first wake starts one.
    #[cold]
    fn start(&self) {
        let mut body = lock(&self.body);
        *body = match std::mem::replace(&mut *body, Body::Ended) {
            Body::Unstarted(job) => match self.spawn(job) {
                Body::Unstarted(job) => {
                    self.spare.run(Weak::clone(&self.this));
                    Body::Queued(job)
                }
                started => started,
            },
            Body::Lent { .. } => Body::Lent { is_woken: true },
            Body::Started(join) => {
                // Another caller has already started the thread.
                self.job_state.signal.wake(join.thread());
                Body::Started(join)
            }
            body => body,
        };
    }

    /// Starts the job's thread. Returns `Unstarted` if spawning fails.
    fn spawn(&self, job: Box<dyn Job>) -> Body {
        self.job_state.signal.wake_first();
        // A failing spawner drops the closure, so the job is kept outside it.
        let job = Arc::new(Mutex::new(Some(job)));
        let job_state = Arc::clone(&self.job_state);
        let of_thread = Arc::clone(&job);
        let name = self.name.clone();
        let run = move || {
            let job = lock(&of_thread).take();
            if let Some(job) = job {
                job_state.run(&name, job);
            }
        };
        match self.spawner.spawn(&self.name, Box::new(run)) {
            Ok(join) => {
                let _first = self.thread.set(join.thread().clone());
                Body::Started(join)
            }
            Err(error) => {
                if !self.is_refused.swap(true, Ordering::Relaxed) {
                    tracing::warn!(job = self.name, %error, "a background job shares a thread: there is no other");
                }
                let job = lock(&job).take();
                job.map_or(Body::Ended, Body::Unstarted)
            }
        }
    }

    /// Runs one step of a queued job on the spare thread, unless the job can have a thread by now.
    pub(super) fn step_on_spare_thread(&self) {
        let mut body = lock(&self.body);
        let mut job = match std::mem::replace(&mut *body, Body::Ended) {
            Body::Queued(job) => match self.spawn(job) {
                Body::Unstarted(job) => job,
                started => {
                    *body = started;
                    return;
                }
            },
            other => {
                *body = other;
                return;
            }
        };
        *body = Body::Lent { is_woken: false };
        drop(body);
        let progress = self.job_state.catch(&self.name, || job.run()).unwrap_or(Progress::Finished);
        let mut body = lock(&self.body);
        if progress == Progress::Finished || self.job_state.signal.is_stopped() {
            drop(body);
            self.job_state.drop_job(&self.name, job);
            *lock(&self.body) = Body::Ended;
            self.returned.notify_all();
            return;
        }
        let is_awake = progress == Progress::More || matches!(*body, Body::Lent { is_woken: true });
        *body = if is_awake { Body::Queued(job) } else { Body::Unstarted(job) };
        drop(body);
        self.returned.notify_all();
        if is_awake {
            self.spare.run(Weak::clone(&self.this));
        }
    }
}

impl JobControl for ThreadControl {
    fn wake(&self) {
        match self.thread.get() {
            Some(thread) => self.job_state.signal.wake(thread),
            None => self.start(),
        }
    }

    fn wake_soon(&self) {
        match self.thread.get() {
            Some(thread) => self.job_state.signal.wake_soon(thread),
            None => self.start(),
        }
    }

    fn stop(&self) {
        if let Some(thread) = self.thread.get() {
            if std::thread::current().id() == thread.id() {
                // A thread cannot wait for its own end: the step in progress is the last one.
                self.job_state.signal.stop_self();
                return;
            }
            self.job_state.signal.stop(thread);
        }
        let current = std::thread::current().id();
        let mut body = lock(&self.body);
        loop {
            let is_own = match &*body {
                Body::Lent { .. } => self.spare.is_current(),
                // The thread was started after the check above, and this is its first step.
                Body::Started(join) if join.thread().id() == current => true,
                Body::Ending(thread) => *thread == current,
                _ => break,
            };
            self.job_state.signal.stop_self();
            if is_own {
                return;
            }
            body = self.returned.wait(body).unwrap_or_else(PoisonError::into_inner);
        }
        match std::mem::replace(&mut *body, Body::Ended) {
            Body::Started(join) => {
                self.job_state.signal.stop(join.thread());
                *body = Body::Ending(join.thread().id());
                drop(body);
                // `run` catches panics of the job.
                let _ = join.join();
                *lock(&self.body) = Body::Ended;
                self.returned.notify_all();
            }
            Body::Unstarted(job) | Body::Queued(job) => {
                drop(body);
                drop(job);
            }
            Body::Lent { .. } | Body::Ending(_) | Body::Ended => {}
        }
    }

    fn has_failed(&self) -> bool {
        self.job_state.failed.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::OnceLock;
    use std::sync::atomic::AtomicUsize;
    use std::sync::mpsc;

    fn background() -> ThreadBackground {
        ThreadBackground::new(&Env::system())
    }

    #[test]
    fn a_job_sleeps_until_woken_and_runs_until_idle() {
        let (steps, seen) = mpsc::channel();
        let mut left = 0;
        let job = move || {
            if left == 0 {
                left = 3;
            }
            left -= 1;
            steps.send(left).unwrap();
            if left == 0 { Progress::Idle } else { Progress::More }
        };
        let handle = background().register("steps", Box::new(job)).unwrap();
        assert!(seen.try_recv().is_err(), "a job is registered asleep");
        for _ in 0..100 {
            handle.wake();
            assert_eq!([(); 3].map(|()| seen.recv().unwrap()), [2, 1, 0]);
        }
        drop(handle);
        // The job, and its end of the channel, are gone with the handle.
        assert!(seen.recv().is_err());
    }

    /// A spawner that can be made to refuse threads.
    struct FewThreads {
        names: Vec<&'static str>,
        is_full: AtomicBool,
        refused: AtomicUsize,
    }

    impl Spawner for FewThreads {
        fn spawn(
            &self,
            name: &str,
            body: Box<dyn FnOnce() + Send>,
        ) -> std::io::Result<JoinHandle<()>> {
            if self.is_full.load(Ordering::SeqCst) && !self.names.contains(&name) {
                self.refused.fetch_add(1, Ordering::SeqCst);
                return Err(std::io::ErrorKind::WouldBlock.into());
            }
            Env::system().spawner.spawn(name, body)
        }
    }

    fn few_threads(names: &[&'static str]) -> (ThreadBackground, Arc<FewThreads>) {
        let is_full = AtomicBool::new(true);
        let refused = AtomicUsize::new(0);
        let spawner = Arc::new(FewThreads { names: names.to_vec(), is_full, refused });
        let env = Env { spawner: Arc::clone(&spawner) as Arc<dyn Spawner>, ..Env::system() };
        (ThreadBackground::new(&env), spawner)
    }

    #[test]
    fn a_job_has_no_thread_until_it_is_woken() {
        let (background, spawner) = few_threads(&[SpareThread::NAME]);
        let (owned, dropped) = mpsc::channel::<()>();
        let job = move || {
            owned.send(()).unwrap();
            Progress::Idle
        };
        let handle = background.register("idle", Box::new(job)).unwrap();
        assert!(dropped.try_recv() == Err(mpsc::TryRecvError::Empty));
        handle.stop();
        handle.wake();
        assert!(dropped.recv().is_err());
        assert_eq!(spawner.refused.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn without_any_thread_a_job_is_refused() {
        let (background, _) = few_threads(&[]);
        let refused = background.register("job", Box::new(|| Progress::Idle)).err().unwrap();
        assert_eq!(refused.kind(), ferrokit_engine::ErrorKind::Io);
    }

    #[test]
    fn jobs_run_where_the_system_has_no_thread_for_them() {
        let (background, spawner) = few_threads(&[SpareThread::NAME]);
        let (steps, seen) = mpsc::channel();
        let handles = [0, 1].map(|job| {
            let steps = steps.clone();
            let mut left = 0;
            let run = move || {
                left = if left == 0 { 2 } else { left - 1 };
                steps.send((job, left, std::thread::current().name().map(str::to_owned))).unwrap();
                if left == 0 { Progress::Idle } else { Progress::More }
            };
            background.register("job", Box::new(run)).unwrap()
        });
        drop(steps);
        let run = |job: usize, thread: &str| {
            handles[job].wake();
            for left in [2, 1, 0] {
                assert_eq!(seen.recv().unwrap(), (job, left, Some(thread.to_owned())));
            }
        };
        for _ in 0..50 {
            run(0, SpareThread::NAME);
            run(1, SpareThread::NAME);
        }
        // Each job moves to its own thread once spawning succeeds.
        spawner.is_full.store(false, Ordering::SeqCst);
        run(1, "job");
        spawner.is_full.store(true, Ordering::SeqCst);
        run(0, SpareThread::NAME);
        run(1, "job");
        drop(handles);
        assert!(seen.recv().is_err(), "both jobs are dropped");
    }

    #[test]
    fn a_job_on_the_spare_thread_wakes_and_stops_itself() {
        let (background, _) = few_threads(&[SpareThread::NAME]);
        let own: Arc<OnceLock<JobHandle>> = Arc::new(OnceLock::new());
        let handle = Arc::clone(&own);
        let (steps, seen) = mpsc::channel();
        let mut count = 0;
        let job = move || {
            count += 1;
            steps.send(count).unwrap();
            if count < 5 {
                handle.wait().wake();
            } else {
                handle.wait().stop();
            }
            Progress::Idle
        };
        assert!(own.set(background.register("job", Box::new(job)).unwrap()).is_ok());
        own.wait().wake();
        assert_eq!(seen.iter().collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
        own.wait().stop();
    }

    #[test]
    fn stopping_waits_for_a_step_on_the_spare_thread() {
        let (background, _) = few_threads(&[SpareThread::NAME]);
        let (entered, has_entered) = mpsc::channel();
        let finished = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&finished);
        let job = move || {
            entered.send(()).unwrap();
            for _ in 0..200 {
                std::thread::yield_now();
            }
            count.fetch_add(1, Ordering::SeqCst);
            Progress::More
        };
        let handle = background.register("endless", Box::new(job)).unwrap();
        handle.wake();
        has_entered.recv().unwrap();
        handle.stop();
        let after = finished.load(Ordering::SeqCst);
        assert_eq!(1 + has_entered.iter().count(), after, "the job is dropped, too");
    }

    #[test]
    fn a_panic_on_the_spare_thread_ends_that_job_alone() {
        let (background, _) = few_threads(&[SpareThread::NAME]);
        let (steps, seen) = mpsc::channel();
        let other = move || {
            steps.send(()).unwrap();
            Progress::Idle
        };
        let other = background.register("other", Box::new(other)).unwrap();
        let job = || -> Progress { panic!("planted") };
        let handle = background.register("panics", Box::new(job)).unwrap();
        handle.wake();
        other.wake();
        seen.recv().unwrap();
        handle.stop();
        assert!(handle.has_failed() && !other.has_failed());
    }

    #[test]
    fn stop_lets_the_step_under_way_finish_and_none_follow() {
        let (entered, has_entered) = mpsc::channel();
        let finished = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&finished);
        let job = move || {
            entered.send(()).unwrap();
            for _ in 0..200 {
                std::thread::yield_now();
            }
            count.fetch_add(1, Ordering::SeqCst);
            Progress::More
        };
        let handle = background().register("endless", Box::new(job)).unwrap();
        handle.wake();
        has_entered.recv().unwrap();
        handle.stop();
        let after = finished.load(Ordering::SeqCst);
        assert!(after >= 1);
        assert_eq!(1 + has_entered.try_iter().count(), after);
        handle.wake();
        handle.stop();
        assert_eq!(finished.load(Ordering::SeqCst), after);
    }

    #[test]
    fn a_job_may_stop_itself() {
        let own: Arc<OnceLock<JobHandle>> = Arc::new(OnceLock::new());
        let handle = Arc::clone(&own);
        let (steps, seen) = mpsc::channel();
        let job = move || {
            handle.wait().stop();
            steps.send(()).unwrap();
            Progress::More
        };
        let registered = background().register("suicide", Box::new(job)).unwrap();
        assert!(own.set(registered).is_ok());
        own.wait().wake();
        assert_eq!(seen.iter().count(), 1, "the step that stopped it was the last");
        own.wait().stop();
    }

    /// The job may wake itself before its thread's start is complete, and a stop may race with
    /// both.
    #[test]
    fn a_job_that_wakes_itself_at_once_can_be_stopped_at_once() {
        let background = background();
        for _ in 0..2000 {
            let own: Arc<OnceLock<JobHandle>> = Arc::new(OnceLock::new());
            let handle = Arc::clone(&own);
            let job = move || {
                handle.wait().wake();
                Progress::Idle
            };
            assert!(own.set(background.register("eager", Box::new(job)).unwrap()).is_ok());
            std::thread::scope(|scope| {
                let own = &own;
                scope.spawn(|| own.wait().wake());
                scope.spawn(|| own.wait().stop());
                own.wait().stop();
            });
            assert_eq!(Arc::strong_count(&own), 1, "the job is dropped");
        }
    }

    #[test]
    fn a_panic_ends_the_job_and_is_reported() {
        let (owned, dropped) = mpsc::channel::<()>();
        let job = move || -> Progress {
            let _owned = &owned;
            panic!("planted");
        };
        let handle = background().register("panics", Box::new(job)).unwrap();
        assert!(!handle.has_failed());
        handle.wake();
        assert!(dropped.recv().is_err(), "what the job owned is dropped");
        handle.stop();
        assert!(handle.has_failed());
    }

    #[test]
    fn a_finished_job_is_not_run_again() {
        let (steps, seen) = mpsc::channel();
        let job = move || {
            steps.send(()).unwrap();
            Progress::Finished
        };
        let handle = background().register("once", Box::new(job)).unwrap();
        handle.wake();
        handle.wake();
        assert_eq!(seen.iter().count(), 1);
        handle.wake();
        assert!(!handle.has_failed());
    }
}
