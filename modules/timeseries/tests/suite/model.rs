//! Random changes, queries, reopenings and crashes, beside a map of all samples.

use ferrokit_module::Refusal;
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_timeseries::{
    self as series, Aggregation, Aggregator, BucketTimestamp, Buckets, Change, DuplicatePolicy,
    Encoding, Options, Query, TIMESTAMP_MAX,
};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, HYBRIDLOG, LSM, seeds};
use crate::reference::{self, Samples, are_close};

const SOURCE: &str = "source";
const STEPS: usize = 500;

#[derive(Clone, Default)]
struct Model {
    samples: Samples,
    retention: u64,
    /// The destination of each is named after its index.
    rules: Vec<Aggregation>,
}

impl Model {
    fn newest(&self) -> (u64, f64) {
        self.samples.last_key_value().map_or((0, 0.0), |(at, value)| (*at, *value))
    }

    fn cutoff(&self) -> u64 {
        if self.retention == 0 { 0 } else { self.newest().0.saturating_sub(self.retention) }
    }

    fn expire(&mut self) {
        self.samples = self.samples.split_off(&self.cutoff());
    }

    /// `None` if the change is refused.
    fn apply(&mut self, change: Change) -> Option<u64> {
        let (newest, last_value) = self.newest();
        let (at, value) = match change {
            Change::Add { timestamp: Some(at), value, on_duplicate: Some(policy) } => {
                let old = self.samples.get(&at);
                (at, old.map_or(Some(value), |old| resolve(policy, *old, value))?)
            }
            Change::Increment { timestamp: Some(at), addend } if at >= newest => {
                (at, Some(last_value + addend).filter(|sum| !sum.is_nan())?)
            }
            Change::Delete { from, to } => {
                let len = self.samples.len();
                self.samples.retain(|at, _| !(from..=to).contains(at));
                return Some((len - self.samples.len()) as u64);
            }
            _ => return None,
        };
        (at >= self.cutoff()).then(|| self.samples.insert(at, value))?;
        self.expire();
        Some(at)
    }

    /// The first key that differs from the model.
    fn difference(&self, case: &Case) -> Option<String> {
        let all = reference::rows(&self.samples, &Query::default());
        let mut keys = vec![(SOURCE.to_owned(), Query::default(), all)];
        for (index, rule) in self.rules.iter().enumerate() {
            let query = Query { aggregation: Some(rule.clone()), ..Query::default() };
            let mut rows = reference::rows(&self.samples, &query);
            keys.push((
                index.to_string(),
                Query { latest: true, ..Query::default() },
                rows.clone(),
            ));
            let count = Aggregation::new(Aggregator::CountAll, rule.buckets);
            let open = reference::rows(&self.samples, &Query { aggregation: Some(count), ..query });
            rows.retain(|row| Some(row.0) != open.last().map(|open| open.0));
            keys.push((index.to_string(), Query::default(), rows));
        }
        keys.into_iter().find_map(|(key, query, expected)| {
            let found = case.range(&key, &query);
            let rules = &self.rules;
            (!are_close(&found, &expected))
                .then(|| format!("{key} of {rules:?}\n{query:?}\n{found:?}\n{expected:?}"))
        })
    }
}

fn resolve(policy: DuplicatePolicy, old: f64, new: f64) -> Option<f64> {
    match policy {
        DuplicatePolicy::Block => None,
        DuplicatePolicy::First => Some(old),
        DuplicatePolicy::Last => Some(new),
        _ if old.is_nan() != new.is_nan() => None,
        DuplicatePolicy::Min => Some(old.min(new)),
        DuplicatePolicy::Max => Some(old.max(new)),
        DuplicatePolicy::Sum => Some(old + new),
    }
}

struct Run {
    url: &'static str,
    case: Case,
    model: Model,
    random: SmallRng,
    has_nans: bool,
}

impl Run {
    fn new(url: &'static str, seed: u64, has_rules: bool) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let case = Case::open(url, SimMachine::new(seed));
        let options = Options {
            encoding: Some(if seed % 4 == 3 {
                Encoding::Uncompressed
            } else {
                Encoding::Compressed
            }),
            chunk_size: Some(*[48, 64, 4096].choose(&mut random).unwrap()),
            ..Options::NONE
        };
        case.create(SOURCE, &options);
        let has_nans = seed.is_multiple_of(2);
        let mut run = Self { url, case, model: Model::default(), random, has_nans };
        for index in 0..if has_rules { 3 } else { 0 } {
            let mut rule = Aggregation::new(Aggregator::Twa, run.buckets());
            // A rule does not wait for the number behind a NaN, as a query does.
            while rule.aggregators == [Aggregator::Twa] && (has_nans || index > 0) {
                rule.aggregators = vec![*Aggregator::ALL.choose(&mut run.random).unwrap()];
            }
            let key = index.to_string();
            run.case.create(&key, &options);
            run.case.create_rule(SOURCE, &key, rule.aggregators[0], rule.buckets).unwrap();
            run.model.rules.push(rule);
        }
        run
    }

    fn buckets(&mut self) -> Buckets {
        Buckets::new(self.random.random_range(1..70), self.random.random_range(0..100)).unwrap()
    }

    fn time(&mut self) -> u64 {
        let newest = self.model.newest().0;
        let age = *[5, 50, newest + 5].choose(&mut self.random).unwrap();
        (newest + 3).saturating_sub(self.random.random_range(0..age))
    }

    fn change(&mut self) -> Change {
        use DuplicatePolicy::{Block, First, Last, Max, Min, Sum};
        let next = self.model.newest().0 + [0, 1, 1, 2, 5, 5, 40].choose(&mut self.random).unwrap();
        let any = self.time();
        let value = match self.random.random_range(0..8) {
            0 | 1 if self.has_nans => f64::NAN,
            2 => self.random.random(),
            _ => f64::from(self.random.random_range(-900..900)) / 10.0,
        };
        let on_duplicate =
            [Block, First, Last, Last, Min, Max, Sum].choose(&mut self.random).copied();
        match self.random.random_range(0..100) {
            0..60 => Change::Add { timestamp: Some(next), value, on_duplicate },
            60..85 => Change::Add { timestamp: Some(any), value, on_duplicate },
            85..93 => Change::Increment { timestamp: Some(next), addend: value },
            93 => Change::Increment { timestamp: Some(any), addend: value },
            _ => {
                let len = if self.random.random_ratio(1, 8) { 600 } else { 15 };
                Change::Delete { from: any, to: any + self.random.random_range(0..len) }
            }
        }
    }

    fn query(&mut self) -> Query {
        use BucketTimestamp::{End, Mid, Start};
        let [one, other] = [self.time(), self.time()];
        let timestamps = Vec::from_iter((0..30).map(|_| self.time()));
        let buckets = self.buckets();
        let random = &mut self.random;
        let any = *Aggregator::ALL.choose(random).unwrap();
        let aggregation = Aggregation {
            aggregators: vec![
                *[any, any, Aggregator::Twa, Aggregator::Last].choose(random).unwrap(),
            ],
            buckets,
            timestamp: *[Start, Mid, End].choose(random).unwrap(),
            reports_empty: random.random(),
        };
        Query {
            from: if random.random_ratio(1, 5) { 0 } else { one.min(other) },
            to: if random.random_ratio(1, 5) { TIMESTAMP_MAX } else { one.max(other) },
            is_reversed: random.random(),
            latest: random.random(),
            timestamps: random.random_ratio(1, 8).then_some(timestamps),
            values: random.random_ratio(1, 8).then_some(-20.0..=50.0),
            count: random.random_ratio(1, 3).then(|| random.random_range(1..20)),
            aggregation: random.random_ratio(3, 4).then_some(aggregation),
        }
    }

    /// After a crash, the change has reached all keys or none.
    fn write(&mut self) {
        let change = self.change();
        let before = self.model.clone();
        let expected = self.model.apply(change);
        let may_crash = self.url != "memory:" && self.random.random_ratio(1, 60);
        if may_crash {
            self.case
                .machine
                .crash_at(self.case.machine.io_count() + self.random.random_range(0..3));
        }
        let outcome = self.case.change(SOURCE, change);
        let has_failed = may_crash && matches!(outcome, Err(Refusal::Engine(_)));
        assert!(has_failed || outcome.clone().ok() == expected, "{change:?}: {outcome:?}");
        if may_crash {
            let machine = self.case.machine.crash(CrashMode::Random(self.random.random()));
            self.case = Case::open(self.url, machine);
            if has_failed && self.model.difference(&self.case).is_some() {
                self.model = before;
            }
            self.compare();
        }
    }

    fn read(&mut self) {
        let query = self.query();
        let found = self.case.range(SOURCE, &query);
        let expected = reference::rows(&self.model.samples, &query);
        assert!(are_close(&found, &expected), "{query:?}\n{found:?}\n{expected:?}");
    }

    fn alter(&mut self) {
        let retention = *[0, 30, 400, 2000].choose(&mut self.random).unwrap();
        let options = Options {
            retention: self.model.rules.is_empty().then_some(retention),
            chunk_size: [48, 56, 4096].choose(&mut self.random).copied(),
            ..Options::NONE
        };
        self.case.run(async |db| series::alter(db, SOURCE.as_bytes(), &options).await).unwrap();
        self.model.retention = options.retention.unwrap_or(0);
        self.model.expire();
    }

    fn compare(&self) {
        if let Some(difference) = self.model.difference(&self.case) {
            panic!("{difference}");
        }
        let info = self.case.info(SOURCE);
        assert_eq!(info.samples, self.model.samples.len() as u64);
        assert_eq!(info.first_timestamp, self.model.samples.keys().next().copied());
        // RESTORE checks the stored form.
        self.case.restore("checked", &self.case.dump(SOURCE)).unwrap();
    }

    fn reopen(&mut self) {
        if self.url != "memory:" {
            self.case.host.wait(self.case.store.engine().close()).unwrap();
            self.case = Case::open(self.url, self.case.machine.crash(CrashMode::KeepAll));
        }
    }

    fn finish(mut self) {
        for _ in 0..STEPS {
            self.write();
            match self.random.random_range(0..200) {
                0 => self.reopen(),
                1..3 => self.alter(),
                3..12 => self.compare(),
                12..70 if self.model.rules.is_empty() => self.read(),
                _ => {}
            }
        }
        self.compare();
    }
}

fn run_on_each_engine(has_rules: bool) {
    const URLS: [&str; 3] = ["memory:", HYBRIDLOG, LSM];
    seeds(6).for_each(|seed| Run::new(URLS[(seed % 3) as usize], seed, has_rules).finish());
}

#[test]
fn a_series_answers_as_a_map_of_its_samples() {
    run_on_each_engine(false);
}

#[test]
fn each_destination_has_the_closed_buckets_of_its_source() {
    run_on_each_engine(true);
}
