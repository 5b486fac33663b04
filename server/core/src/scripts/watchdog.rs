//! [`Watchdog`]: shares the worker between a long script and other clients, makes the server BUSY
//! after `busy-reply-threshold`, and ends a script that is killed.
//!
//! A script enters [`RunningScripts`] when it first gives way, so short scripts touch nothing
//! that is shared.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ferrokit_engine::Clock;
use ferrokit_lua::Stop;
use ferrokit_protocol::{Command, OwnedCommand};
use ferrokit_redis::{Refusal, Result};
use ferrokit_work as work;

use crate::configuration::settings::Settings;
use crate::system::lock;

/// How long a script runs before the other tasks of its worker do. Most end within their first slice,
/// and so never keep their keys from those tasks.
const FIRST_SLICE: Duration = Duration::from_millis(1);
const SLICE: Duration = Duration::from_micros(100);
/// A check that comes so long after the last one is late.
const CHECK_TIME_MAX: Duration = Duration::from_micros(150);
/// Only a few, because a script may spend any time in libraries between its commands.
const UNCHECKED_COMMANDS_MAX: u8 = 3;
const KILLED: Stop = Stop("Script killed by user with SCRIPT KILL...");
/// Ends a script at its tenant's quota.
pub(crate) const OVERTIME: work::Stop =
    work::Stop("ERR the script has exceeded MAXSCRIPTTIME; nothing was written");

/// How a script was started, which decides the command that kills it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Eval,
    Function,
}

impl Kind {
    pub(crate) fn busy(self) -> Refusal {
        let container = if self == Self::Eval { "SCRIPT" } else { "FUNCTION" };
        super::refusal(format!(
            "BUSY Redis is busy running a script. You can only call {container} KILL or SHUTDOWN \
             NOSAVE."
        ))
    }
}

/// What came first: a write of the script, or a kill.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Unkillable,
    Killed,
}

/// A script that has run for more than a slice.
pub(crate) struct RunningScript {
    kind: Kind,
    pub request: OwnedCommand,
    pub since: Duration,
    fate: OnceLock<Fate>,
    is_busy: AtomicBool,
}

impl RunningScript {
    fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }
}

/// The long scripts of all workers, oldest first.
#[derive(Default)]
pub struct RunningScripts {
    scripts: Mutex<Vec<Arc<RunningScript>>>,
    /// Changed under the lock, and read without it by every command.
    has_busy: AtomicBool,
    /// 0 is no limit.
    time_limit_ms: AtomicU64,
}

impl RunningScripts {
    /// Whether a script is over the threshold.
    #[inline]
    pub(crate) fn has_busy(&self) -> bool {
        self.has_busy.load(Ordering::Relaxed)
    }

    /// The kind of the oldest script that is over the threshold.
    pub(crate) fn busy(&self) -> Option<Kind> {
        lock(&self.scripts).iter().find(|script| script.is_busy()).map(|script| script.kind)
    }

    pub(crate) fn oldest(&self, kind: Kind) -> Option<Arc<RunningScript>> {
        lock(&self.scripts).iter().find(|script| script.kind == kind).cloned()
    }

    /// Kills the busy scripts of a kind. If no script is busy, it kills the oldest.
    pub fn kill(&self, kind: Kind) -> Result<()> {
        let scripts = lock(&self.scripts);
        let has_busy = scripts.iter().any(|script| script.is_busy());
        let chosen = scripts
            .iter()
            .enumerate()
            .filter(|(index, script)| if has_busy { script.is_busy() } else { *index == 0 });
        let mut outcome = Err(Refusal::text("NOTBUSY No scripts in execution right now."));
        for (_, script) in chosen {
            if script.kind == kind && *script.fate.get_or_init(|| Fate::Killed) == Fate::Killed {
                outcome = Ok(());
            } else if script.fate.get() == Some(&Fate::Unkillable) {
                outcome = outcome.or(Err(Refusal::text(
                    "UNKILLABLE Sorry the script already executed write commands against the \
                     dataset. You can either wait the script termination or kill the server in a \
                     hard way using the SHUTDOWN NOSAVE command.",
                )));
            } else {
                outcome = outcome.or(Err(script.kind.busy()));
            }
        }
        outcome
    }

    /// Ends each script that runs for longer, also those that run now.
    pub fn set_time_limit_ms(&self, limit_ms: u64) {
        self.time_limit_ms.store(limit_ms, Ordering::Relaxed);
    }

    pub(crate) fn time_limit_ms(&self) -> u64 {
        self.time_limit_ms.load(Ordering::Relaxed)
    }
}

/// Watches one run of a script.
pub(crate) struct Watchdog<'s> {
    all: &'s RunningScripts,
    settings: &'s Settings,
    clock: &'s dyn Clock,
    kind: Kind,
    request: Command<'s>,
    /// When the slice began. The first one begins with the first check.
    resumed_at: Option<Duration>,
    checked_at: Option<Duration>,
    was_check_late: bool,
    unchecked_commands: u8,
    has_written: bool,
    running: Option<Arc<RunningScript>>,
}

impl<'s> Watchdog<'s> {
    pub(crate) fn new(
        all: &'s RunningScripts,
        settings: &'s Settings,
        clock: &'s dyn Clock,
        kind: Kind,
        request: Command<'s>,
    ) -> Self {
        Self {
            all,
            settings,
            clock,
            kind,
            request,
            resumed_at: None,
            checked_at: None,
            was_check_late: false,
            unchecked_commands: 0,
            has_written: false,
            running: None,
        }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.running.as_ref().is_some_and(|script| script.is_busy())
    }

    /// A busy script stays busy when it begins again, so that a kill still finds it.
    pub(crate) fn for_next_attempt(mut self) -> Option<Self> {
        self.has_written = false;
        self.is_busy().then_some(self)
    }

    pub(crate) fn has_written(&self) -> bool {
        self.has_written
    }

    /// Makes the script unkillable, unless it is killed already.
    pub(crate) fn begin_write(&mut self) -> Result<(), Stop> {
        self.has_written = true;
        match self.running.as_ref().map(|script| *script.fate.get_or_init(|| Fate::Unkillable)) {
            Some(Fate::Killed) => Err(KILLED),
            _ => Ok(()),
        }
    }

    /// Counts a short command. Returns whether the [check](Self::check) after it may be left out,
    /// with its reading of the clock.
    #[inline]
    pub(crate) fn try_skip_check(&mut self) -> bool {
        self.unchecked_commands += 1;
        self.unchecked_commands <= UNCHECKED_COMMANDS_MAX && self.running.is_none()
    }

    pub(crate) fn was_check_late(&self) -> bool {
        self.was_check_late
    }

    /// Gives way if the slice is over.
    pub(crate) async fn check(&mut self) -> Result<(), Stop> {
        self.unchecked_commands = 0;
        check_work()?;
        let now = self.clock.monotonic();
        let resumed_at = *self.resumed_at.get_or_insert(now);
        let last_check = self.checked_at.replace(now);
        self.was_check_late = last_check.is_some_and(|last| now > last + CHECK_TIME_MAX);
        if now < resumed_at + if self.running.is_some() { SLICE } else { FIRST_SLICE } {
            return Ok(());
        }
        let script = self.register(resumed_at);
        let limit = Duration::from_millis(self.all.time_limit_ms());
        if !limit.is_zero() && now.saturating_sub(script.since) >= limit {
            work::stop(OVERTIME);
            return Err(Stop(OVERTIME.0));
        }
        let threshold_ms = self.settings.busy_reply_threshold.get_unsigned();
        if threshold_ms > 0
            && !script.is_busy()
            && now.saturating_sub(script.since) >= Duration::from_millis(threshold_ms)
        {
            tracing::warn!(threshold_ms, "a script is slow: clients get BUSY until it ends");
            let _scripts = lock(&self.all.scripts);
            script.is_busy.store(true, Ordering::Relaxed);
            self.all.has_busy.store(true, Ordering::SeqCst);
        }
        crate::system::rounds::next_round().await;
        self.resumed_at = Some(self.clock.monotonic());
        self.checked_at = self.resumed_at;
        check_work()?;
        if script.fate.get() == Some(&Fate::Killed) { Err(KILLED) } else { Ok(()) }
    }

    fn register(&mut self, since: Duration) -> Arc<RunningScript> {
        Arc::clone(self.running.get_or_insert_with(|| {
            let fate = if self.has_written { Fate::Unkillable.into() } else { OnceLock::new() };
            let request = Command::to_owned(&self.request);
            let script = Arc::new(RunningScript {
                kind: self.kind,
                request,
                since,
                fate,
                is_busy: false.into(),
            });
            lock(&self.all.scripts).push(Arc::clone(&script));
            script
        }))
    }
}

/// Unlike SCRIPT KILL, this also ends a script that has written. Its commit then fails.
#[inline]
fn check_work() -> Result<(), Stop> {
    work::check().map_err(|stop| Stop(stop.0))
}

impl Drop for Watchdog<'_> {
    fn drop(&mut self) {
        let Some(ended) = &self.running else { return };
        let mut scripts = lock(&self.all.scripts);
        scripts.retain(|script| !Arc::ptr_eq(script, ended));
        self.all.has_busy.store(scripts.iter().any(|script| script.is_busy()), Ordering::SeqCst);
    }
}
