//! [`Pause`]: CLIENT PAUSE, which delays commands for a while.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::system::lock;

/// The commands that are paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Paused {
    /// Commands that write or publish.
    Writes,
    All,
}

/// The current pause, if there is one.
#[derive(Default)]
pub struct Pause {
    /// Which commands, and until when on the monotonic clock.
    state: Mutex<Option<(Paused, Duration)>>,
    /// Writes wait for a change of the server's role. Changed under the lock.
    holds_writes: AtomicBool,
    /// Changed under the lock, and read without it by every command.
    may_be_on: AtomicBool,
    ended: Notify,
}

impl Pause {
    /// False if there is no pause. Otherwise [`check`](Self::check) tells.
    #[inline]
    pub fn may_be_on(&self) -> bool {
        self.may_be_on.load(Ordering::Relaxed)
    }

    /// Begins a pause, or extends the current one in scope and time.
    pub fn begin(&self, what: Paused, now: Duration, until: Duration) {
        let mut state = lock(&self.state);
        let (what, until) = match *state {
            Some((before, end)) if end > now => (what.max(before), until.max(end)),
            _ => (what, until),
        };
        *state = Some((what, until));
        self.may_be_on.store(true, Ordering::SeqCst);
    }

    /// Ends the pause, and wakes the connections that wait.
    pub fn end(&self) {
        let mut state = lock(&self.state);
        *state = None;
        self.may_be_on.store(self.holds_writes(), Ordering::SeqCst);
        drop(state);
        self.ended.notify_waiters();
    }

    /// Delays writes, or ends that. It has no time limit, and CLIENT UNPAUSE does not end it.
    pub fn hold_writes(&self, holds: bool) {
        let state = lock(&self.state);
        self.holds_writes.store(holds, Ordering::SeqCst);
        self.may_be_on.store(holds || state.is_some(), Ordering::SeqCst);
        drop(state);
        self.ended.notify_waiters();
    }

    fn holds_writes(&self) -> bool {
        self.holds_writes.load(Ordering::SeqCst)
    }

    /// Which commands are paused.
    pub fn check(&self, now: Duration) -> Option<Paused> {
        let mut state = lock(&self.state);
        let current = state.filter(|(_, until)| *until > now);
        if current.is_none() {
            *state = None;
            self.may_be_on.store(self.holds_writes(), Ordering::SeqCst);
        }
        current.map(|(what, _)| what).or(self.holds_writes().then_some(Paused::Writes))
    }

    /// Which commands are paused, and until when.
    pub fn current(&self, now: Duration) -> Option<(Paused, Duration)> {
        lock(&self.state).filter(|(_, until)| *until > now)
    }

    /// Waits until there may be no pause any more.
    pub async fn over(&self, now: Duration) {
        let ended = self.ended.notified();
        match self.current(now) {
            Some((_, until)) => _ = tokio::time::timeout(until.saturating_sub(now), ended).await,
            None if self.holds_writes() => ended.await,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_only_ever_widened_and_prolonged() {
        let at = Duration::from_secs;
        let pause = Pause::default();
        assert_eq!(pause.current(at(0)), None);
        let begin = |what, now, until| pause.begin(what, at(now), at(until));
        begin(Paused::All, 0, 10);
        begin(Paused::Writes, 1, 5);
        assert_eq!(pause.current(at(2)), Some((Paused::All, at(10))));
        begin(Paused::Writes, 3, 20);
        assert_eq!(pause.current(at(15)), Some((Paused::All, at(20))));
        assert_eq!(pause.current(at(20)), None);
        begin(Paused::Writes, 21, 30);
        assert_eq!(pause.current(at(22)), Some((Paused::Writes, at(30))));
        pause.end();
        assert_eq!(pause.current(at(22)), None);
    }
}
