//! [`Poller`]: the thread that asks the server for what the screen shows, and for nothing else.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use std::{io, mem};

use ferrokit_primitives::lock;

use super::figures::{
    Activity, Clients, HotKeys, Info, Node, Operation, Reading, Sample, SlowCommand,
};
use super::link::Link;
use crate::client::Target;
use crate::error::Result;

/// The server ends a run by itself, so `top` never stops one, and leaves none behind if it is killed.
pub(super) const SAMPLING_SECS: u64 = 10;
/// `CLIENT LIST` costs the server time for each client, so a long list is fetched less often.
const PAUSE_PER_CLIENT: Duration = Duration::from_millis(4);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Info,
    HotKeys,
    Clients,
    SlowLog,
    Nodes,
    Operations,
}

pub(super) enum Update {
    Info(Reading<Info>),
    Activity(Activity),
    HotKeys(Reading<Option<HotKeys>>),
    /// With the time until the next list.
    Clients(Reading<(Clients, Duration)>),
    SlowLog(Reading<Vec<SlowCommand>>),
    Nodes(Reading<Vec<Node>>),
    Operations(Reading<Vec<Operation>>),
    SamplingRefused(String),
    /// The server holds the results of this run of another client.
    SamplingWouldReplace(u64),
    Lost(String),
}

/// The wish for a run of `HOTKEYS`. Runs are told apart by the time at which they began.
pub(super) struct Sampling {
    /// The run of another client whose results the user has agreed to discard.
    pub(super) replaces: Option<u64>,
}

/// The main thread's handle of the poller.
pub(super) struct Remote {
    wishes: Arc<Mutex<Wishes>>,
    thread: Thread,
}

#[derive(Default)]
struct Wishes {
    sources: Vec<Source>,
    sampling: Option<Sampling>,
}

impl Remote {
    pub(super) fn watch(&self, sources: Vec<Source>) {
        let mut wishes = lock(&self.wishes);
        if wishes.sources != sources {
            wishes.sources = sources;
            self.thread.unpark();
        }
    }

    pub(super) fn sample_keys(&self, sampling: Sampling) {
        lock(&self.wishes).sampling = Some(sampling);
        self.thread.unpark();
    }
}

pub(super) struct Poller {
    target: Target,
    interval: Duration,
    link: Option<Link>,
    due: BTreeMap<Source, Instant>,
    latest: Option<Sample>,
    /// The latest run of `HOTKEYS` that this program has started.
    own_run: Option<u64>,
}

impl Poller {
    /// A failure of the first connection is more likely a wrong option than an outage.
    pub(super) fn connect(target: Target, interval: Duration) -> Result<Self> {
        let link = Some(Link::open(&target)?);
        Ok(Self { target, interval, link, due: BTreeMap::new(), latest: None, own_run: None })
    }

    /// Polls until `deliver` returns false.
    pub(super) fn spawn(
        mut self,
        deliver: impl Fn(Vec<Update>) -> bool + Send + 'static,
    ) -> io::Result<Remote> {
        let wishes = Arc::new(Mutex::new(Wishes::default()));
        let shared = Arc::clone(&wishes);
        let work = move || {
            let mut round = Instant::now();
            loop {
                let updates = self.poll(&shared, round).unwrap_or_else(|error| {
                    lock(&shared).sampling = None;
                    self.due.clear();
                    // The counters of a restarted server begin anew.
                    self.latest = None;
                    vec![Update::Lost(error.to_string())]
                });
                if !updates.is_empty() && !deliver(updates) {
                    return;
                }
                // A new wish ends the wait early, and is served within the same round.
                thread::park_timeout(self.interval.saturating_sub(round.elapsed()));
                if round.elapsed() >= self.interval {
                    round = Instant::now();
                }
            }
        };
        let thread = thread::Builder::new().name("poller".into()).spawn(work)?.thread().clone();
        Ok(Remote { wishes, thread })
    }

    /// Fetches the sources that are wanted and due. A failure drops the connection.
    fn poll(&mut self, wishes: &Mutex<Wishes>, round: Instant) -> Result<Vec<Update>> {
        let mut link = self.link.take().map_or_else(|| Link::open(&self.target), Ok)?;
        let mut updates = Vec::new();
        let sampling = lock(wishes).sampling.take();
        if let Some(sampling) = sampling {
            updates.push(self.start_sampling(&mut link, &sampling)?);
        }
        let sources = lock(wishes).sources.clone();
        for source in sources {
            if self.due.get(&source).is_none_or(|due| *due <= round) {
                let pause = self.fetch(&mut link, source, &mut updates)?;
                self.due.insert(source, round + pause);
            }
        }
        self.link = Some(link);
        Ok(updates)
    }

    /// Returns the time until the source is due again.
    fn fetch(
        &mut self,
        link: &mut Link,
        source: Source,
        updates: &mut Vec<Update>,
    ) -> Result<Duration> {
        let mut pause = self.interval;
        let update = match source {
            Source::Info => {
                let sample = link.sample(self.latest.as_ref())?;
                let info = sample.as_ref().map(|it| it.info.clone()).map_err(String::clone);
                let earlier = mem::replace(&mut self.latest, sample.ok());
                let pair = earlier.as_ref().zip(self.latest.as_ref());
                updates.extend(pair.map(|(a, b)| Update::Activity(Activity::between(a, b))));
                Update::Info(info)
            }
            Source::HotKeys => Update::HotKeys(self.hot_keys(link)?),
            Source::Clients => Update::Clients(link.read("CLIENT LIST", &[])?.map(|reply| {
                let clients = Clients::parse(reply.bytes());
                pause = pause.max(PAUSE_PER_CLIENT.mul_f64(clients.count as f64));
                (clients, pause)
            })),
            Source::SlowLog => Update::SlowLog(
                link.read("SLOWLOG GET", &["128"])?.map(|it| SlowCommand::list(&it)),
            ),
            Source::Nodes => {
                Update::Nodes(link.read("CLUSTER NODES", &[])?.map(|it| Node::list(it.bytes())))
            }
            Source::Operations => {
                Update::Operations(link.read("OPERATION LIST", &[])?.map(|it| Operation::list(&it)))
            }
        };
        updates.push(update);
        Ok(pause)
    }

    fn hot_keys(&self, link: &mut Link) -> Result<Reading<Option<HotKeys>>> {
        Ok(link.read("HOTKEYS GET", &[])?.map(|reply| HotKeys::parse(&reply, self.own_run)))
    }

    /// A server has one run at a time, and a new run replaces the results of the last.
    fn start_sampling(&mut self, link: &mut Link, sampling: &Sampling) -> Result<Update> {
        match self.hot_keys(link)? {
            Err(reason) => return Ok(Update::SamplingRefused(reason)),
            Ok(Some(run)) if run.is_running => {
                return Ok(Update::SamplingRefused("A run is in progress.".to_owned()));
            }
            Ok(Some(run)) if !run.is_own && sampling.replaces != Some(run.began_unix_ms) => {
                return Ok(Update::SamplingWouldReplace(run.began_unix_ms));
            }
            Ok(_) => {}
        }
        let secs = SAMPLING_SECS.to_string();
        let options = ["METRICS", "2", "CPU", "NET", "COUNT", "32", "DURATION", &secs];
        if let Err(reason) = link.read("HOTKEYS START", &options)? {
            return Ok(Update::SamplingRefused(reason));
        }
        let mut reading = self.hot_keys(link)?;
        if let Ok(Some(run)) = &mut reading {
            run.is_own = true;
            self.own_run = Some(run.began_unix_ms);
        }
        Ok(Update::HotKeys(reading))
    }
}
