//! [`Trial`]: one load, once, on fresh servers that take turns.
//!
//! The steps are fill, warm up, measure, confirm. All servers get the same requests in each turn.

use ferrokit_engine::{Error, Result};

use super::comparison::Comparison;
use super::contender::Contender;
use super::draws::{Draw, Draws};
use super::figures::Sample;
use super::load::{Load, Step};
use super::setup::Setup;
use super::template::Fields;
use crate::server::plan::ServerPlan;

/// Memory for the requests of a turn, at four values each.
const TURN_BYTES_MAX: u64 = 256 << 20;
const TURN_OPERATIONS_MAX: u64 = 1 << 20;
/// The requests whose writes are read back.
const CONFIRMED_MAX: usize = 1000;
/// What fills a server before a load evicts it.
const BALLAST: Step = Step::new("SET ballast:{item} {value} EX 86400", "+OK");
/// A load stores at most as much for a record as so many keys of ballast take.
const BALLAST_KEYS_PER_RECORD: u64 = 10;

pub(super) struct Trial<'a> {
    comparison: &'a Comparison<'a>,
    plan: &'a ServerPlan,
    load: &'a Load,
    contenders: Vec<Contender<'a>>,
    fields: Fields,
    draws: Draws,
    last_turn: Vec<Draw>,
    /// The contender that begins the next turn.
    first: usize,
}

impl<'a> Trial<'a> {
    pub(super) fn start(
        comparison: &'a Comparison<'a>,
        plan: &'a ServerPlan,
        load: &'a Load,
    ) -> Result<Self> {
        let indexes = 0..comparison.subjects.len();
        let contenders = indexes.map(|index| Contender::start(comparison, index, plan));
        let mut fields = Fields::new(plan.seed, plan.records, plan.value_bytes);
        fields.has_hash_tags = comparison.options.setup == Some(Setup::Cluster);
        Ok(Self {
            comparison,
            plan,
            load,
            contenders: contenders.collect::<Result<_>>()?,
            fields,
            draws: Draws::new(plan, load.has_distinct_items),
            last_turn: Vec::new(),
            first: 0,
        })
    }

    /// Returns the figures of each server.
    pub(super) fn run(mut self) -> Result<Vec<Sample>> {
        let load = self.load;
        let options = self.comparison.options;
        let operations = load.operations(self.plan.operations);
        let turn_operations = operations.div_ceil(options.turns);
        if options.setup == Some(Setup::Full) {
            self.fill_with_ballast(operations)?;
        }
        if let Some(data) = &load.data {
            self.fill(data)?;
        }
        self.take_turns(operations.div_ceil(10), turn_operations, None)?;
        if options.maxmemory.is_some() {
            self.reach_limit(turn_operations)?;
        }
        self.each(|contender, _| contender.restart_count())?;
        let rate_per_s = match self.plan.rate_per_s {
            None if options.measure.is_open_loop() => Some(self.peak(turn_operations)? / 2.0),
            given => given,
        };
        self.take_turns(operations, turn_operations, rate_per_s)?;
        let samples = self.each(|contender, _| contender.sample(load, rate_per_s))?;
        // A cache may have evicted what was written.
        if let Some(confirm) = &load.confirm
            && !options.evict()
        {
            self.confirm(confirm)?;
        }
        Ok(samples)
    }

    /// Does something on each server, from `first` on. The results are in the servers' order.
    fn each<T>(
        &mut self,
        mut work: impl FnMut(&mut Contender<'a>, &Fields) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut results = Vec::new();
        let count = self.contenders.len();
        for index in (self.first..count).chain(0..self.first) {
            let contender = &mut self.contenders[index];
            let result = work(contender, &self.fields);
            results.push(result.map_err(|error| contender.explained(error))?);
        }
        results.rotate_right(self.first);
        Ok(results)
    }

    /// The most requests that are generated at once.
    fn requests_max(&self) -> u64 {
        (TURN_BYTES_MAX / (4 * self.plan.value_bytes as u64)).clamp(1, TURN_OPERATIONS_MAX)
    }

    fn fill(&mut self, data: &Step) -> Result<()> {
        let records = self.plan.records;
        let chunk = self.requests_max();
        for start in (0..records).step_by(chunk as usize) {
            let places = start as u32..records.min(start + chunk) as u32;
            let item = |place| if data.is_ordered { place } else { self.draws.shuffled(place) };
            let draws: Vec<Draw> = places.map(item).map(Draw::of).collect();
            self.each(|contender, fields| contender.sweep(data, fields, &draws))?;
        }
        self.each(|contender, _| contender.settle()).map(drop)
    }

    /// Adds more ballast than the load can displace, and sets the limit to what is used then.
    fn fill_with_ballast(&mut self, operations: u64) -> Result<()> {
        // The warm-up comes on top. A load that adds to one collection may grow with each request.
        let requests = operations + operations.div_ceil(10);
        let keys = (BALLAST_KEYS_PER_RECORD * self.plan.records).max(2 * requests);
        let keys =
            u32::try_from(keys).map_err(|_| Error::invalid("bench.server", "too much ballast"))?;
        let chunk = self.requests_max() as u32;
        for start in (0..keys).step_by(chunk as usize) {
            let draws: Vec<Draw> =
                (start..keys.min(start.saturating_add(chunk))).map(Draw::of).collect();
            self.each(|contender, fields| contender.sweep(&BALLAST, fields, &draws))?;
        }
        self.each(|contender, _| contender.limit_to_present_size()).map(drop)
    }

    fn take_turns(
        &mut self,
        operations: u64,
        turn_operations: u64,
        rate_per_s: Option<f64>,
    ) -> Result<()> {
        let load = self.load;
        let mut most = turn_operations.min(self.requests_max());
        if load.has_distinct_items {
            most = most.min(self.plan.records);
        }
        let mut left = operations;
        while left > 0 {
            let draws = self.draws.take(left.min(most));
            left -= draws.len() as u64;
            self.each(|contender, fields| contender.turn(load, fields, &draws, rate_per_s))?;
            self.first = (self.first + 1) % self.contenders.len();
            self.last_turn = draws;
        }
        Ok(())
    }

    /// The operations per second of the slowest server, in a closed loop.
    fn peak(&mut self, turn_operations: u64) -> Result<f64> {
        self.take_turns(turn_operations, turn_operations, None)?;
        let peaks = self.each(|contender, _| contender.restart_count())?;
        Ok(peaks.into_iter().fold(f64::INFINITY, f64::min))
    }

    /// Goes on until every server has evicted as many keys as it holds.
    fn reach_limit(&mut self, turn_operations: u64) -> Result<()> {
        let mut before = Vec::new();
        loop {
            let counts = self.each(|contender, _| contender.keys_and_evicted())?;
            let is_short = |(keys, evicted): &(u64, u64)| evicted < keys || *evicted == 0;
            if !counts.iter().any(is_short) {
                return Ok(());
            }
            if counts.iter().zip(&before).any(|(now, before)| is_short(now) && now == before) {
                let message = format!("{} does not fill --maxmemory", self.load.name);
                return Err(Error::invalid("bench.server", message));
            }
            before = counts;
            self.take_turns(turn_operations, turn_operations, None)?;
        }
    }

    fn confirm(&mut self, confirm: &Step) -> Result<()> {
        let last = self.last_turn.iter().rev().take(CONFIRMED_MAX);
        let draws: Vec<Draw> = last.map(|draw| self.draws.recounted(*draw)).collect();
        self.fields.sent = self.draws.drawn();
        self.each(|contender, fields| contender.sweep(confirm, fields, &draws)).map(drop)
    }
}
