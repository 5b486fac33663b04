//! Random writes, crashes and failures. Every moment that the archive offers must equal the model.

use std::time::Duration;

use ferrokit_engine::{
    Durability, Edit, KeyspaceId, Parts, Random, UnixMillis, Update, WriteBatch, WriteOptions,
};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimRandom};

use crate::support::{Case, Data, HYBRIDLOG, KEYS, KEYSPACES, LSM, data_of, key};

struct Run {
    case: Case,
    random: SimRandom,
    data: Data,
    /// The data from each time on.
    past: Vec<(UnixMillis, Data)>,
    /// The entries of `past` from this one on may be lost in a crash.
    undurable_from: usize,
    /// For the times of writes that a crash has lost, the archive may have any earlier state from
    /// the recovered one on.
    lost: Vec<(usize, UnixMillis)>,
}

fn unexpired(data: &Data, time: UnixMillis) -> Data {
    let mut data = data.clone();
    data.retain(|_, (_, expire_at)| expire_at.is_none_or(|at| at > time));
    data
}

impl Run {
    fn below(&self, bound: u64) -> u64 {
        self.random.next_u64() % bound
    }

    fn name(&self) -> (u32, u64) {
        (self.below(KEYSPACES.into()) as u32, self.below(KEYS))
    }

    fn entry(&self) -> (Vec<u8>, Option<UnixMillis>) {
        let value = (0..40 + self.below(900)).map(|_| self.below(256) as u8).collect();
        let expire_at = UnixMillis(self.case.now().0 + 1 + self.below(3000));
        (value, (self.below(3) == 0).then_some(expire_at))
    }

    fn write(&mut self) {
        self.case.pass(2 + self.below(40));
        let now = self.case.now();
        self.data = unexpired(&self.data, now);
        let levels = [Durability::Memory, Durability::Os, Durability::Os, Durability::Synced];
        let options = &WriteOptions::with_durability(levels[self.below(4) as usize]);
        let host = self.case.host();
        let engine = self.case.engine();
        let name = self.name();
        let keyspace = KeyspaceId(name.0);
        let written = match self.below(40) {
            0 => {
                self.data.retain(|other, _| other.0 != name.0);
                host.wait(engine.clear_keyspace(keyspace, options))
            }
            1 => {
                let other = (name.0 + 1) % KEYSPACES;
                let swap = |it| {
                    if it == other {
                        name.0
                    } else if it == name.0 {
                        other
                    } else {
                        it
                    }
                };
                let entries = std::mem::take(&mut self.data).into_iter();
                self.data = entries.map(|(it, entry)| ((swap(it.0), it.1), entry)).collect();
                host.wait(engine.swap_keyspaces(keyspace, KeyspaceId(other), options))
            }
            2..6 => {
                self.data.remove(&name);
                host.wait(engine.delete(keyspace, &key(name.1), options))
            }
            6..20 => {
                // An insertion shows if it is replayed twice. The old expiry ends with it.
                let (bytes, expire_at) = self.entry();
                let mut edit = Edit::new();
                edit.splice(0, 0, &bytes[..5]);
                let entry = self.data.entry(name).or_default();
                edit.splices().apply(&mut entry.0);
                entry.1 = expire_at;
                let mut change = |_: Option<Parts<'_>>, out: &mut Edit| {
                    out.extend(edit.splices());
                    Update::Put { expire_at }
                };
                host.wait(engine.edit(keyspace, &key(name.1), &[], options, &mut change))
            }
            _ => {
                let mut batch = WriteBatch::new();
                for _ in 0..=self.below(3) {
                    let name = self.name();
                    let (value, expire_at) = self.entry();
                    batch.put(KeyspaceId(name.0), &key(name.1), &value, expire_at);
                    self.data.insert(name, (value, expire_at));
                }
                host.wait(engine.write(&batch, options))
            }
        };
        written.unwrap();
        assert_eq!(self.case.now(), now, "the write took no time");
        self.past.push((now, self.data.clone()));
        self.case.pass(2);
    }

    fn crash(&mut self) {
        self.case.crash(CrashMode::Random(self.random.next_u64()));
        self.case.open().unwrap();
        let now = self.case.now();
        self.data = data_of(&self.case.host(), &**self.case.engine());
        let mut candidates = self.undurable_from..self.past.len();
        let kept = candidates.find(|it| unexpired(&self.past[*it].1, now) == self.data);
        self.lost.push((kept.expect("recovery yields a prefix"), now));
        self.undurable_from = self.past.len();
        self.past.push((now, self.data.clone()));
    }

    fn step(&mut self) {
        match self.below(100) {
            0..75 => self.write(),
            75..87 => _ = self.case.catch_up(),
            87 => {
                // The machine dies within the archiver's work.
                self.case.machine.crash_at(self.case.machine.io_count() + self.below(30));
                _ = self.case.catch_up();
                self.crash();
            }
            88 | 89 => self.crash(),
            90 => {
                self.case.close();
                self.case.open().unwrap();
                let now = self.case.now();
                assert_eq!(
                    data_of(&self.case.host(), &**self.case.engine()),
                    unexpired(&self.data, now)
                );
            }
            91 => self.case.destination.go_down(),
            92 => {
                let plan = FaultPlan::new().sometimes(None, "archive", FaultKind::Error, 100_000);
                self.case.destination.0.set_faults(plan);
            }
            93 => {
                // The destination loses its power, and the store finds it again at its next start.
                let machine = &self.case.destination.0;
                machine.crash_at(machine.io_count() + self.below(12));
                _ = self.case.catch_up();
                self.case.destination.0 = machine.crash(CrashMode::Random(self.random.next_u64()));
                self.case.archive = self.case.destination.archive();
                self.crash();
            }
            _ => self.case.destination.come_back(),
        }
    }

    fn check(&self, time: UnixMillis) {
        let restored = self.case.at(time).unwrap();
        let last = self.past.partition_point(|(since, _)| *since <= time) - 1;
        let lost = self.lost.iter().filter(|(kept, crash)| *kept <= last && time < *crash);
        let first = lost.map(|(kept, _)| *kept).min().unwrap_or(last);
        let is_right =
            self.past[first..=last].iter().any(|(_, it)| unexpired(it, time) == restored);
        assert!(is_right, "the moment {time:?} differs; the archive has\n{}", self.case.list());
    }
}

/// Returns the number of timelines at the end.
fn run(url: &str, seed: u64) -> usize {
    println!("seed {seed}, {url}");
    let mut case = Case::new(url, seed);
    case.options.segment_bytes = 3000;
    case.options.checkpoint_interval = Duration::from_millis(1500);
    case.options.retention = Duration::from_secs([3, 3600][seed as usize % 2]);
    case.options.backlog_bytes = [10_000, 1 << 20, 1 << 20][seed as usize % 3];
    let past = vec![(case.now(), Data::new())];
    case.open().unwrap();
    let random = SimRandom::new(seed);
    let mut run =
        Run { case, random, data: Data::new(), past, undurable_from: 0, lost: Vec::new() };
    for _ in 0..300 {
        run.step();
    }
    run.case.destination.come_back();
    run.case.catch_up().unwrap();
    assert_eq!(run.case.latest().unwrap(), unexpired(&run.data, run.case.now()));
    let listing = run.case.list();
    assert_eq!(listing.problems, [""; 0], "{listing}");
    for span in &listing.spans {
        let times = run.past.iter().map(|(time, _)| *time);
        let writes: Vec<_> = times.filter(|it| span.oldest < *it && *it <= span.newest).collect();
        run.check(span.oldest);
        run.check(span.newest);
        if !writes.is_empty() {
            let write = writes[run.below(writes.len() as u64) as usize];
            run.check(write);
            run.check(UnixMillis(write.0 - 1));
        }
    }
    listing.spans.len()
}

/// `FERROKIT_SEEDS` asks for more.
fn run_seeds(url: &str) {
    let seeds = std::env::var("FERROKIT_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    let timelines: usize = (0..seeds).map(|seed| run(url, seed)).sum();
    assert!(timelines as u64 > 3 * seeds, "only {timelines} timelines were checked");
}

#[test]
fn every_offered_moment_of_lsm_equals_the_model() {
    run_seeds(LSM);
}

#[test]
fn every_offered_moment_of_hybridlog_equals_the_model() {
    run_seeds(HYBRIDLOG);
}

#[test]
fn every_offered_moment_of_a_wrapped_engine_equals_the_model() {
    run_seeds(&format!("mvcc+{LSM}"));
}
