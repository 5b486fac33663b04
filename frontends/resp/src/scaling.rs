//! [`Scaling`] decides how many workers serve the busy connections.
//!
//! Two half-idle workers each find few sockets ready, and sleep and wake often. One worker does the
//! same work with less processor time. So the number follows the load:
//!
//! - When a worker is full or blocked, all workers serve at once.
//! - When fewer workers have been plenty for a while, they take over.
//! - When the workers wait for processors, and fewer of them could do their work, fewer take over.
//!   That happens where clients run on the same cores. Spreading is tried again after a pause,
//!   which doubles while the attempts fail.

use std::time::Duration;

/// A worker that is busy for this share of the time is full.
const FULL: f32 = 0.85;
/// Gathering leaves each worker at most this load, so that it has room for bursts.
const COMFORTABLE: f32 = 0.6;
/// Workers that together wait for a processor for this share of their busy time are starved.
const STARVED: f32 = 0.2;
/// A further worker that adds less than this load only pays for its own wake-ups.
const GAIN_MIN: f32 = 0.15;
/// How long the load must be light, or the workers starved, before connections gather.
const LIGHT_TIME: Duration = Duration::from_secs(1);
const STARVED_TIME: Duration = Duration::from_millis(40);
/// A command that blocked a worker may come again. For this long a light load stays spread.
const BLOCKED_TIME: Duration = Duration::from_secs(10);
/// The bounds of the pause before starved workers spread again.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// What a worker did lately, in shares of the time that passed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    /// It had work, whether or not it was on a processor.
    pub(crate) busy: f32,
    /// It waited for a processor.
    pub(crate) waiting: f32,
    /// It did not poll its sockets for a long time.
    pub(crate) is_blocked: bool,
}

/// The history that the decision depends on.
#[derive(Debug, Default)]
pub(crate) struct Scaling {
    workers: usize,
    changed_at: Duration,
    /// From this time on a light load gathers.
    light_at: Duration,
    starved_since: Option<Duration>,
    /// Before this time a full worker is no reason to spread.
    paused_until: Duration,
    pause: Duration,
}

impl Scaling {
    pub(crate) fn new(workers: usize) -> Self {
        Self { workers, ..Self::default() }
    }

    /// How many workers serve from now on. `loads` are those of the workers that serve now.
    pub(crate) fn decide(&mut self, now: Duration, loads: &[Load]) -> usize {
        let serving = self.choose(now, loads);
        if serving != loads.len() {
            self.changed_at = now;
            self.starved_since = None;
            self.light_at = self.light_at.max(now + LIGHT_TIME);
        }
        serving
    }

    fn choose(&mut self, now: Duration, loads: &[Load]) -> usize {
        if loads.iter().any(|load| load.is_blocked) {
            self.light_at = now + BLOCKED_TIME;
            self.starved_since = None;
            return self.workers;
        }
        if let Some(fewer) = self.fewer_if_starved(now, loads) {
            let has_failed_again = now < self.changed_at + PAUSE_MAX;
            let pause = if has_failed_again { self.pause * 2 } else { Duration::ZERO };
            self.pause = pause.clamp(PAUSE_MIN, PAUSE_MAX);
            self.paused_until = now + self.pause;
            return fewer;
        }
        let is_full = loads.iter().any(|load| load.busy >= FULL);
        let needed = whole(loads.iter().map(|load| load.busy).sum::<f32>() / COMFORTABLE);
        if is_full || needed >= loads.len() {
            self.light_at = self.light_at.max(now + LIGHT_TIME);
        }
        if is_full && now >= self.paused_until {
            self.workers
        } else if now >= self.light_at {
            needed
        } else {
            loads.len()
        }
    }

    /// How many workers are of use, if more have been competing for processors for a while.
    fn fewer_if_starved(&mut self, now: Duration, loads: &[Load]) -> Option<usize> {
        let busy: f32 = loads.iter().map(|load| load.busy).sum();
        let waiting: f32 = loads.iter().map(|load| load.waiting).sum();
        let useful = whole(busy - GAIN_MIN);
        if useful >= loads.len() || waiting < STARVED * busy.max(1.0) {
            self.starved_since = None;
            return None;
        }
        (now >= *self.starved_since.get_or_insert(now) + STARVED_TIME).then_some(useful)
    }
}

/// Rounds up to a number of workers.
fn whole(workers: f32) -> usize {
    (workers.ceil() as usize).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of serving workers of four in each window of 25 ms, for ten seconds. `load` gives
    /// the shares of busy and of waiting time of each worker, by the number that serve.
    fn history(mut serving: usize, load: impl Fn(usize) -> (f32, f32)) -> Vec<usize> {
        let mut scaling = Scaling { light_at: LIGHT_TIME, ..Scaling::new(4) };
        let decide = |window: u64| {
            let (busy, waiting) = load(serving);
            let loads = vec![Load { busy, waiting, is_blocked: false }; serving];
            serving = scaling.decide(Duration::from_millis(25 * window), &loads);
            serving
        };
        (0..400).map(decide).collect()
    }

    #[test]
    fn a_full_worker_spreads_at_once_and_as_many_stay_as_the_load_needs() {
        for (total, needed) in [(0.9_f32, 2), (1.5, 3), (3.0, 4)] {
            let history = history(1, |serving| ((total / serving as f32).min(1.0), 0.0));
            assert_eq!(history[..40], [4; 40]);
            assert_eq!(history[40..], [needed; 360]);
        }
    }

    #[test]
    fn a_light_load_gathers_on_one_worker() {
        assert_eq!(history(4, |serving| (0.5 / serving as f32, 0.0))[40..], [1; 360]);
    }

    #[test]
    fn starved_workers_gather_and_seldom_try_again() {
        let history = history(1, |serving| if serving == 1 { (1.0, 0.0) } else { (0.25, 0.2) });
        let spread = history[200..].iter().filter(|serving| **serving > 1).count();
        assert!((1..=10).contains(&spread), "{history:?}");
    }

    #[test]
    fn starved_workers_that_all_have_work_stay() {
        assert_eq!(history(4, |_| (0.8, 0.4)), [4; 400]);
    }
}
