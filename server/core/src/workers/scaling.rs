//! [`Scaling`] decides how many workers serve the busy connections.
//!
//! Two half-idle workers each find few sockets ready, and sleep and wake often. One worker does the
//! same work with less processor time. So the number follows the load:
//!
//! - When a worker is full or blocked, all workers serve at once.
//! - When fewer workers have been plenty for a while, they take over.
//! - When the workers wait for processors, and fewer of them could do their work, fewer take over.
//!   That happens where clients run on the same cores.
//! - When spreading keeps more workers busy, but runs hardly more commands, it is taken back. That
//!   happens where all clients write one key.
//!
//! After the last two, spreading is tried again after a pause, which doubles while the attempts
//! fail.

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
/// Spreading is in vain if it takes this many times the workers' time, and runs less than so many
/// times the commands.
const VAIN_BUSY: f32 = 1.3;
const VAIN_COMMANDS: f32 = 1.15;
/// Workers that run this share of the earlier commands in each busy second do not contend.
const EFFICIENT: f32 = 0.9;
/// The first windows of a load are slow, so they understate what fewer workers can do. Against
/// fewer windows than these, only a clear gain counts. Otherwise a pause measures the workers
/// properly.
const SURE_WINDOWS: f32 = 2.5;
const CLEAR_GAIN: f32 = 1.6;
/// Above this share of long commands in the busy time, the number of commands says too little.
const LONG_SHARE_MAX: f32 = 0.3;
/// Spreading is measured once the connections have moved. It is judged from the second time to the
/// third; later, the commands may be others than before.
const TRIAL_TIMES: [Duration; 3] =
    [Duration::from_millis(30), Duration::from_millis(80), Duration::from_secs(1)];
/// New connections run on all workers until they have their seats, which spoils the measure of the
/// serving ones. A full worker waits for that, but no longer than this.
const NEWCOMERS_TIME: Duration = Duration::from_millis(100);
/// The bounds of the pause before the workers spread again.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// What a worker did lately, in shares of the time that passed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    /// It had work, whether or not it was on a processor.
    pub(crate) busy: f32,
    /// It waited for a processor.
    pub(crate) waiting: f32,
    /// It ran long commands, or waited for a processor in the middle of a batch.
    pub long: f32,
    pub commands_per_second: f32,
    /// It served connections that have no seat yet.
    pub(crate) has_newcomers: bool,
    /// It did not poll its sockets for a long time.
    pub(crate) is_blocked: bool,
}

/// The loads of several workers and windows, added up.
#[derive(Debug, Clone, Copy, Default)]
struct Total {
    windows: f32,
    busy: f32,
    long: f32,
    commands_per_second: f32,
}

impl Total {
    /// Adds a window. The earlier ones keep this share of their weight.
    fn add(&mut self, loads: &[Load], kept: f32) {
        let sum = |of: fn(&Load) -> f32| loads.iter().map(of).sum::<f32>();
        *self = Self {
            windows: self.windows * kept + 1.0,
            busy: self.busy * kept + sum(|load| load.busy),
            long: self.long * kept + sum(|load| (load.long - load.waiting).max(0.0)),
            commands_per_second: self.commands_per_second * kept
                + sum(|load| load.commands_per_second),
        };
    }

    fn commands_per_busy_second(&self) -> f32 {
        self.commands_per_second / self.busy
    }

    fn is_of_quick_commands(&self) -> bool {
        self.long < LONG_SHARE_MAX * self.busy
    }
}

/// A spreading that is being compared with the time before it.
#[derive(Debug)]
struct Trial {
    workers_before: usize,
    before: Total,
    spread: Total,
}

impl Trial {
    fn is_in_vain(&self) -> bool {
        let Self { workers_before, before, spread } = self;
        let workers = *workers_before as f32;
        let capacity = before.commands_per_busy_second() * workers;
        let gain_min = if before.windows < SURE_WINDOWS { CLEAR_GAIN } else { VAIN_COMMANDS };
        before.is_of_quick_commands()
            && spread.is_of_quick_commands()
            && spread.commands_per_busy_second() < EFFICIENT * before.commands_per_busy_second()
            && spread.busy / spread.windows > VAIN_BUSY * workers
            && spread.commands_per_second / spread.windows < gain_min * capacity
    }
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
    full_since: Option<Duration>,
    /// Whether a worker was full in the last window, and none had newcomers.
    was_steady: bool,
    /// The last window, and the steady ones right before it.
    full: Total,
    trial: Option<Trial>,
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
            let workers_before = loads.len();
            let before = std::mem::take(&mut self.full);
            let trial = Trial { workers_before, before, spread: Total::default() };
            self.trial = (serving > workers_before).then_some(trial);
        }
        serving
    }

    fn choose(&mut self, now: Duration, loads: &[Load]) -> usize {
        if loads.iter().any(|load| load.is_blocked) {
            self.light_at = now + BLOCKED_TIME;
            self.starved_since = None;
            self.full = Total::default();
            self.trial = None;
            return self.workers;
        }
        let fewer = self.fewer_if_starved(now, loads);
        if let Some(fewer) = fewer.or_else(|| self.fewer_if_in_vain(now, loads)) {
            let has_failed_again = now < self.changed_at + PAUSE_MAX;
            let pause = if has_failed_again { self.pause * 2 } else { Duration::ZERO };
            self.pause = pause.clamp(PAUSE_MIN, PAUSE_MAX);
            self.paused_until = now + self.pause;
            return fewer;
        }
        let is_full = loads.iter().any(|load| load.busy >= FULL);
        let needed = whole(loads.iter().map(|load| load.busy).sum::<f32>() / COMFORTABLE);
        let is_steady = is_full && !loads.iter().any(|load| load.has_newcomers);
        let was_steady = std::mem::replace(&mut self.was_steady, is_steady);
        self.full.add(loads, if was_steady { 0.75 } else { 0.0 });
        self.full_since = is_full.then(|| self.full_since.unwrap_or(now));
        let has_waited = self.full_since.is_some_and(|since| now >= since + NEWCOMERS_TIME);
        if is_full || needed >= loads.len() {
            self.light_at = self.light_at.max(now + LIGHT_TIME);
        }
        if (is_steady || has_waited) && now >= self.paused_until {
            self.workers
        } else if now >= self.light_at {
            needed
        } else {
            loads.len()
        }
    }

    /// How many workers served before the last spreading, if that was in vain.
    fn fewer_if_in_vain(&mut self, now: Duration, loads: &[Load]) -> Option<usize> {
        let [measured_from, judged_from, end] = TRIAL_TIMES.map(|time| self.changed_at + time);
        let trial = self.trial.as_mut().filter(|_| (measured_from..end).contains(&now))?;
        trial.spread.add(loads, 1.0);
        (now >= judged_from && trial.is_in_vain()).then_some(trial.workers_before)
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
    fn history(serving: usize, load: impl Fn(usize) -> (f32, f32)) -> Vec<usize> {
        history_of(serving, |serving| {
            let (busy, waiting) = load(serving);
            Load { busy, waiting, commands_per_second: 1e5 * busy, ..Load::default() }
        })
    }

    fn history_of(mut serving: usize, load: impl Fn(usize) -> Load) -> Vec<usize> {
        let mut scaling = Scaling { light_at: LIGHT_TIME, ..Scaling::new(4) };
        let decide = |window: u64| {
            let loads = vec![load(serving); serving];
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
    fn constant_newcomers_delay_the_spreading_only_briefly() {
        let history = history_of(1, |_| Load { busy: 1.0, has_newcomers: true, ..Load::default() });
        assert_eq!((&history[..4], &history[4..]), (&[1; 4][..], &[4; 396][..]));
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

    /// All workers are full, and together run as many commands as one does alone.
    fn without_gain(long: f32) -> Vec<usize> {
        history_of(1, |serving| Load {
            busy: 1.0,
            long,
            commands_per_second: 1e5 / serving as f32,
            ..Load::default()
        })
    }

    #[test]
    fn workers_that_only_contend_gather_and_seldom_try_again() {
        let history = without_gain(0.0);
        let spread = history[200..].iter().filter(|serving| **serving > 1).count();
        assert!((1..=15).contains(&spread), "{history:?}");
    }

    #[test]
    fn a_small_gain_is_measured_a_second_time_and_then_kept() {
        let history = history_of(1, |serving| {
            let commands_per_second = if serving == 1 { 1e5 } else { 1.4e5 / serving as f32 };
            Load { busy: 1.0, commands_per_second, ..Load::default() }
        });
        assert!(history[..20].contains(&1));
        assert_eq!(history[20..], [4; 380]);
    }

    #[test]
    fn workers_stay_if_they_run_more_commands_or_long_ones() {
        assert_eq!(history(1, |_| (1.0, 0.0)), [4; 400]);
        assert_eq!(without_gain(0.9), [4; 400]);
    }

    #[test]
    fn starved_workers_that_all_have_work_stay() {
        assert_eq!(history(4, |_| (0.8, 0.4)), [4; 400]);
    }
}
