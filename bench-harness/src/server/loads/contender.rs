//! [`Contender`]: a server in a trial, with its clients and its costs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::{Error, ErrorKind, Result};
use hdrhistogram::Histogram;

use super::callgrind::{Callgrind, Counts};
use super::comparison::Comparison;
use super::draws::Draw;
use super::exchange::Exchange;
use super::figures::{LoadFigures, Measure, Sample};
use super::load::{Load, Step};
use super::setup::SetUpServer;
use super::template::Fields;
use crate::cgroup::{self, MemoryGroup};
use crate::measurement::Latency;
use crate::server::check::wrong_answer;
use crate::server::client::{Client, Pace, Schedule, Timed, latency_histogram};
use crate::server::control::Control;
use crate::server::measure::{OPEN_LOOP_LEAD, ServerMeasurement, settle_for};
use crate::server::plan::ServerPlan;
use crate::server::product::Product;

/// Connections and requests in flight on each, for the steps that are not measured.
const SWEEP_CONNECTIONS: usize = 8;
const SWEEP_PIPELINE: usize = 128;
/// Short, because a trial waits for its servers after every turn.
const SETTLE_INTERVAL: Duration = Duration::from_millis(10);
const PING_INTERVAL: Duration = Duration::from_millis(5);
const CHECKPOINT_PATIENCE: Duration = Duration::from_secs(600);
/// The reads of a cache, after which their misses are filled.
const CACHE_READS: usize = 100;

/// What a server has spent.
#[derive(Debug, Clone, Copy, Default)]
struct Costs {
    cpu_ns: u64,
    log_bytes: u64,
    evicted_keys: u64,
}

/// What the clients have seen.
struct Seen {
    operations: u64,
    elapsed: Duration,
    latency_ns: Histogram<u64>,
    ping_ns: Histogram<u64>,
    misses: u64,
}

impl Seen {
    fn nothing() -> Result<Self> {
        Ok(Self {
            operations: 0,
            elapsed: Duration::ZERO,
            latency_ns: latency_histogram()?,
            ping_ns: latency_histogram()?,
            misses: 0,
        })
    }

    fn add(&mut self, timed: &Timed) {
        self.elapsed += timed.end.saturating_sub(timed.begin);
        self.latency_ns += &timed.latency_ns;
    }
}

pub(super) struct Contender<'a> {
    comparison: &'a Comparison<'a>,
    product: Product,
    client: Client<'a>,
    control: Control,
    server: SetUpServer,
    /// Declared after the server, which must have ended when its group is removed.
    group: Option<MemoryGroup>,
    seen: Seen,
    spent: Costs,
    /// The server's totals when the count of costs began. It goes on while other servers have their
    /// turns, so work that a server puts off counts too.
    counted_since: Option<Costs>,
    /// Present if the server runs under it.
    callgrind: Option<Callgrind>,
    counts: Counts,
}

impl<'a> Contender<'a> {
    /// Starts the server with that index, and connects its clients.
    pub(super) fn start(
        comparison: &'a Comparison<'a>,
        index: usize,
        plan: &ServerPlan,
    ) -> Result<Self> {
        let options = comparison.options;
        let subject = &comparison.subjects[index];
        let limit_bytes = options.memory.map(cgroup::limit_bytes);
        let group = limit_bytes.and_then(|bytes| MemoryGroup::create(bytes).ok());
        let directory = comparison.directory.join(index.to_string());
        let server = SetUpServer::start(comparison, subject, plan, &directory)?;
        if let Some(group) = &group {
            group.admit(server.process.pid())?;
        }
        let mut control = Control::open(server.process.address())?;
        if options.evict() {
            // ferrokit's `used_memory` is what a limit applies to only while there is one. It counts
            // from then on.
            control.ask("CONFIG SET maxmemory 1000gb")?;
        }
        if let Some(bytes) = options.maxmemory {
            make_cache(&mut control, bytes, &options.maxmemory_policy)
                .map_err(|error| server.process.explained(error))?;
        }
        Ok(Self {
            comparison,
            product: subject.product,
            client: connect(comparison, &server, plan.connections, plan.pipeline)?,
            control,
            server,
            group,
            seen: Seen::nothing()?,
            spent: Costs::default(),
            counted_since: None,
            callgrind: (options.measure == Measure::Counts).then(Callgrind::default),
            counts: Counts::default(),
        })
    }

    /// Adds the server's name and the end of its log to an error.
    pub(super) fn explained(&self, error: Error) -> Error {
        if self.group.as_ref().is_some_and(MemoryGroup::was_exhausted) {
            let message = format!("it needed more memory than its cgroup has ({error})");
            return self.server.process.explained(Error::new(
                ErrorKind::Io,
                "bench.server",
                message,
            ));
        }
        self.server.process.explained(error)
    }

    /// Sends a step that is not measured.
    pub(super) fn sweep(&mut self, step: &Step, fields: &Fields, draws: &[Draw]) -> Result<()> {
        self.stop_counting()?;
        let connections = if step.is_ordered { 1 } else { SWEEP_CONNECTIONS };
        let mut client = connect(self.comparison, &self.server, connections, SWEEP_PIPELINE)?;
        let mut exchange = Exchange::new(self.product, step, fields, draws)?;
        client.run(&mut exchange, Pace::Closed, draws.len() as u64).map(drop)
    }

    /// Waits until the server is at rest, so that it takes no core from the next one.
    pub(super) fn settle(&mut self) -> Result<()> {
        self.server.await_replica(self.comparison, &mut self.control)?;
        let Comparison { env, stop, .. } = *self.comparison;
        settle_for(env, stop, &|| self.server.process.usage(), SETTLE_INTERVAL)
    }

    /// From now on, each write that needs room evicts keys that have an expiry.
    pub(super) fn limit_to_present_size(&mut self) -> Result<()> {
        self.settle()?;
        make_cache(&mut self.control, 0, "volatile-lru")
    }

    /// Runs the load on `draws`: in an open loop if there is a rate.
    pub(super) fn turn(
        &mut self,
        load: &Load,
        fields: &Fields,
        draws: &[Draw],
        rate_per_s: Option<f64>,
    ) -> Result<()> {
        if let Some(before) = &load.before {
            self.sweep(before, fields, draws)?;
            self.settle()?;
        }
        if self.counted_since.is_none() {
            self.counted_since = Some(self.totals()?);
            if let Some(callgrind) = &self.callgrind {
                callgrind.begin(&self.server.process)?;
            }
        }
        self.send_beside_probe(load, fields, draws, rate_per_s)?;
        self.seen.operations += draws.len() as u64;
        self.settle()?;
        if let Some(after) = &load.after {
            self.sweep(after, fields, draws)?;
            self.settle()?;
        }
        Ok(())
    }

    /// Sends the measured requests, while another thread sends what the measure adds.
    fn send_beside_probe(
        &mut self,
        load: &Load,
        fields: &Fields,
        draws: &[Draw],
        rate_per_s: Option<f64>,
    ) -> Result<()> {
        let Self { comparison, product, client, control, seen, .. } = self;
        let mut exchanges = Vec::new();
        for draws in draws.chunks(if load.on_miss.is_some() { CACHE_READS } else { draws.len() }) {
            exchanges.push((Exchange::new(*product, &load.request, fields, draws)?, draws.len()));
        }
        let is_done = AtomicBool::new(false);
        let mut ping_ns = latency_histogram()?;
        let probe = || match (comparison.options.measure, rate_per_s) {
            (Measure::Ping, _) => ping_until(comparison, control, &is_done, &mut ping_ns),
            (Measure::Checkpoint, Some(rate)) => {
                // It begins amid the requests, so that they meet the stall of its start.
                let tenth = Duration::from_secs_f64(draws.len() as f64 / rate / 10.0);
                comparison
                    .stop
                    .sleep(comparison.env, OPEN_LOOP_LEAD + tenth.min(Duration::from_secs(1)))?;
                checkpoint(comparison, control, *product)
            }
            _ => Ok(()),
        };
        let mut send = || {
            for (exchange, count) in &mut exchanges {
                seen.add(&client.run(exchange, pace(comparison, rate_per_s), *count as u64)?);
                if let Some(fill) = &load.on_miss
                    && !exchange.misses.is_empty()
                {
                    let misses = exchange.misses.len() as u64;
                    let mut fills = Exchange::new(*product, fill, fields, &exchange.misses)?;
                    seen.add(&client.run(&mut fills, Pace::Closed, misses)?);
                    seen.misses += misses;
                }
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let probe = scope.spawn(probe);
            let sent: Result<()> = send();
            is_done.store(true, Ordering::Relaxed);
            sent.and(probe.join().unwrap_or_else(|_| Err(wrong_answer("a panic"))))
        })?;
        seen.ping_ns += &ping_ns;
        Ok(())
    }

    /// Forgets the turns so far, which were a warm-up. Returns their operations per second.
    pub(super) fn restart_count(&mut self) -> Result<f64> {
        let seen = std::mem::replace(&mut self.seen, Seen::nothing()?);
        self.spent = Costs::default();
        self.counts = Counts::default();
        self.counted_since = None;
        Ok(seen.operations as f64 / seen.elapsed.as_secs_f64().max(1e-9))
    }

    /// The keys that it holds, and those that it has evicted since its start.
    pub(super) fn keys_and_evicted(&mut self) -> Result<(u64, u64)> {
        Ok((self.control.keys()?, self.control.figure("stats", "evicted_keys")?))
    }

    fn totals(&mut self) -> Result<Costs> {
        let options = self.comparison.options;
        let mut totals = Costs::default();
        if options.measure == Measure::Log {
            let parts: &[&str] = match self.product {
                Product::Ferrokit => &["aof_current_size"],
                // Redis keeps its writes in a buffer while a sync is running.
                _ => &["aof_current_size", "aof_buffer_length"],
            };
            totals.log_bytes = self.control.sum("persistence", parts)?;
        }
        if options.evict() {
            totals.evicted_keys = self.control.figure("stats", "evicted_keys")?;
        }
        totals.cpu_ns = self.server.process.usage()?.cpu_ns;
        Ok(totals)
    }

    fn stop_counting(&mut self) -> Result<()> {
        let Some(since) = self.counted_since.take() else { return Ok(()) };
        if let Some(callgrind) = &mut self.callgrind {
            self.counts.add(callgrind.end(&self.server.process)?);
        }
        let now = self.totals()?;
        let shrunk = || Error::invalid("bench.server", "its log was cut; take fewer --operations");
        self.spent.log_bytes += now.log_bytes.checked_sub(since.log_bytes).ok_or_else(shrunk)?;
        self.spent.cpu_ns += now.cpu_ns.saturating_sub(since.cpu_ns);
        self.spent.evicted_keys += now.evicted_keys.saturating_sub(since.evicted_keys);
        Ok(())
    }

    /// The figures of the turns since [`restart_count`](Self::restart_count).
    pub(super) fn sample(&mut self, load: &Load, rate_per_s: Option<f64>) -> Result<Sample> {
        self.stop_counting()?;
        let options = self.comparison.options;
        let run = ServerMeasurement {
            operations: self.seen.operations,
            elapsed_s: self.seen.elapsed.as_secs_f64(),
            latency_ns: Latency::of(&self.seen.latency_ns)
                .ok_or_else(|| Error::invalid("bench.server", "the run has no operations"))?,
            cpu_s: self.spent.cpu_ns as f64 / 1e9,
            rss_bytes: self.server.process.usage()?.resident_bytes,
        };
        let of_load = LoadFigures {
            load: load.name,
            measure: options.measure,
            offered_per_s: rate_per_s,
            log_bytes: (options.measure == Measure::Log).then_some(self.spent.log_bytes),
            counts: self.callgrind.as_ref().map(|_| self.counts),
            ping_latency_ns: Latency::of(&self.seen.ping_ns),
            misses: load.on_miss.map(|_| self.seen.misses),
            keys: options.evict().then(|| self.control.keys()).transpose()?,
            evicted_keys: options.evict().then_some(self.spent.evicted_keys),
        };
        Ok(Sample { run, of_load })
    }
}

fn connect<'a>(
    comparison: &Comparison<'a>,
    server: &SetUpServer,
    connections: usize,
    pipeline: usize,
) -> Result<Client<'a>> {
    let connections = (0..connections).map(|_| server.connect());
    let connections = connections.collect::<Result<_>>()?;
    Client::new(comparison.env.clock.as_ref(), comparison.stop, connections, pipeline)
}

fn pace(comparison: &Comparison<'_>, rate_per_s: Option<f64>) -> Pace {
    rate_per_s.map_or(Pace::Closed, |rate| {
        let start = comparison.env.clock.monotonic() + OPEN_LOOP_LEAD;
        Pace::Open(Schedule { start, interval_ns: 1e9 / rate, client: 0, clients: 1 })
    })
}

/// Gives a server `bytes` of room beyond what it uses now.
fn make_cache(control: &mut Control, bytes: u64, policy: &str) -> Result<()> {
    control.ask(&format!("CONFIG SET maxmemory-policy {policy}"))?;
    let limit = control.figure("memory", "used_memory")?.saturating_add(bytes);
    control.ask(&format!("CONFIG SET maxmemory {limit}")).map(drop)
}

fn ping_until(
    comparison: &Comparison<'_>,
    control: &mut Control,
    is_done: &AtomicBool,
    waits_ns: &mut Histogram<u64>,
) -> Result<()> {
    let clock = &comparison.env.clock;
    loop {
        let sent = clock.monotonic();
        if control.ask("PING")? != "PONG" {
            return Err(wrong_answer("PING got no PONG"));
        }
        waits_ns.saturating_record(clock.monotonic().saturating_sub(sent).as_nanos() as u64);
        comparison.stop.sleep(comparison.env, PING_INTERVAL)?;
        if is_done.load(Ordering::Relaxed) {
            return Ok(());
        }
    }
}

/// Has the server write all its data in the background, and waits for the end of that.
fn checkpoint(comparison: &Comparison<'_>, control: &mut Control, product: Product) -> Result<()> {
    let (command, in_progress, status) = match product {
        Product::Ferrokit => ("BGSAVE", "rdb_bgsave_in_progress", "rdb_last_bgsave_status"),
        Product::Kvrocks => ("BGSAVE", "bgsave_in_progress", "last_bgsave_status"),
        _ => ("BGREWRITEAOF", "aof_rewrite_in_progress", "aof_last_bgrewrite_status"),
    };
    let failed = |what| Error::new(ErrorKind::Io, "bench.server", format!("{command} {what}"));
    let deadline = comparison.env.clock.monotonic() + CHECKPOINT_PATIENCE;
    control.ask(command)?;
    while control.figure("persistence", in_progress)? != 0 {
        if comparison.env.clock.monotonic() > deadline {
            return Err(failed("does not end"));
        }
        comparison.stop.sleep(comparison.env, Duration::from_millis(50))?;
    }
    if control.info("persistence", status)? == "ok" { Ok(()) } else { Err(failed("has failed")) }
}
