//! Random steps of several transactions and of plain writers, beside a model of every state.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_conformance::Rng;
use ferrokit_engine::*;
use ferrokit_mvcc::{BeginOptions, History, Mvcc, MvccOptions, MvccTransaction, ViewOptions};
use ferrokit_storage::sim::SimMachine;

use crate::common::*;

const KEYS: u8 = 10;

type Name = (KeyspaceId, u8);
type State = BTreeMap<Name, Vec<u8>>;

#[derive(Clone)]
enum Write {
    Set(Option<Vec<u8>>),
    Mutate(Mutation, u8),
}

struct Running {
    transaction: MvccTransaction,
    is_read_only: bool,
    /// The index of the state that it began with.
    began: usize,
    reads: BTreeSet<Name>,
    /// It has read a range or swept, so it may depend on more than `reads`.
    has_ranges: bool,
    writes: Vec<(Name, Write)>,
    savepoint: Option<(Savepoint, usize)>,
}

struct Model<'e> {
    engine: &'e Mvcc,
    rng: Rng,
    /// Each state with its timestamp, and the keys that were written to make it.
    states: Vec<(State, Sequence, BTreeSet<Name>)>,
    running: Vec<Running>,
    history: Option<(History, usize)>,
    /// Whether a clear keeps its entries for read-only views alone.
    loses_cleared: bool,
}

fn apply(state: &State, writes: &[(Name, Write)]) -> State {
    let mut state = state.clone();
    for (name, write) in writes {
        let value = match (write, state.remove(name)) {
            (Write::Set(value), _) => value.clone(),
            (Write::Mutate(how, operand), old) => how.apply(old.as_deref(), &[*operand]),
        };
        state.extend(value.map(|value| (*name, value)));
    }
    state
}

fn entries(state: &State, keyspace: KeyspaceId, range: &KeyRange) -> Vec<(Vec<u8>, Vec<u8>)> {
    let inside = state.iter().filter(|((of, key), _)| *of == keyspace && range.contains(&[*key]));
    inside.map(|((_, key), value)| (vec![*key], value.clone())).collect()
}

fn names(keyspace: KeyspaceId, range: &KeyRange) -> impl Iterator<Item = Name> {
    (0..KEYS).filter(|key| range.contains(&[*key])).map(move |key| (keyspace, key))
}

impl Model<'_> {
    fn state(&self) -> &State {
        &self.states.last().unwrap().0
    }

    fn commit(&mut self, writes: &[(Name, Write)]) {
        let names = writes.iter().map(|(name, _)| *name).collect();
        self.states.push((apply(self.state(), writes), self.engine.last_timestamp(), names));
    }

    fn draw(&mut self) -> (Name, Vec<u8>, KeyRange) {
        let mut key = || self.rng.below(KEYS.into()) as u8;
        let chosen = key();
        let range = KeyRange::half_open(&[key() / 2], &[key() + 1]);
        ((KeyspaceId(self.rng.below(2) as u32), chosen), vec![self.rng.below(256) as u8], range)
    }

    fn begin(&mut self) {
        let is_read_only = self.rng.one_in(3);
        let mut began = self.states.len() - 1;
        let mut options = BeginOptions::default().blind_writes();
        if let Some((_, first)) = self.history {
            began -= self.rng.below(began - first + 1);
            options = options.timestamp(self.states[began].1);
        }
        let options = if is_read_only { options.read_only() } else { options };
        let transaction = block_on(self.engine.begin_with(options)).unwrap();
        let (reads, writes) = Default::default();
        self.running.push(Running {
            transaction,
            is_read_only,
            began,
            reads,
            has_ranges: false,
            writes,
            savepoint: None,
        });
    }

    fn plain_write(&mut self) {
        let engine = self.engine;
        let (name @ (keyspace, key), value, range) = self.draw();
        let cleared = |range| names(keyspace, range).map(|name| (name, Write::Set(None))).collect();
        let (written, writes): (_, Vec<_>) = match (self.rng.below(16), engine.as_bulk()) {
            (0, _) => {
                if self.loses_cleared
                    && self.history.is_none()
                    && !self.running.iter().any(|it| it.is_read_only)
                {
                    self.running.clear();
                }
                (engine.clear_keyspace(keyspace, &WRITE).wait(), cleared(&KeyRange::ALL))
            }
            (1, _) => {
                let all = names(KS, &KeyRange::ALL).chain(names(KeyspaceId(1), &KeyRange::ALL));
                let other =
                    |(of, key): Name| self.state().get(&(KeyspaceId(1 - of.0), key)).cloned();
                let writes = all.map(|name| (name, Write::Set(other(name)))).collect();
                (engine.swap_keyspaces(KS, KeyspaceId(1), &WRITE).wait(), writes)
            }
            (2, Some(bulk)) => {
                (bulk.delete_range(keyspace, &range, &WRITE).wait(), cleared(&range))
            }
            (3..7, _) => {
                (engine.delete(keyspace, &[key], &WRITE).wait(), vec![(name, Write::Set(None))])
            }
            _ => (
                engine.put(keyspace, &[key], &value, None, &WRITE).wait(),
                vec![(name, Write::Set(Some(value)))],
            ),
        };
        match written {
            Ok(_) => self.commit(&writes),
            Err(error) => assert!(error.to_string().contains("every spare"), "{error}"),
        }
    }

    fn read(&mut self, it: &mut Running) {
        let (name @ (keyspace, key), _, range) = self.draw();
        let expected = apply(&self.states[it.began].0, &it.writes);
        let read: Vec<Name> = match (self.rng.below(8), it.transaction.as_ordered()) {
            (0, _) => {
                let found = Vec::from_iter(sweep(&it.transaction, keyspace));
                assert_eq!(found, entries(&expected, keyspace, &KeyRange::ALL));
                it.has_ranges = true;
                names(keyspace, &KeyRange::ALL).collect()
            }
            (1..4, Some(ordered)) => {
                let direction = [Direction::Forward, Direction::Backward][self.rng.below(2)];
                let mut found = scan(ordered, keyspace, &range, direction, 1 + self.rng.below(4));
                if direction == Direction::Backward {
                    found.reverse();
                }
                assert_eq!(found, entries(&expected, keyspace, &range));
                it.has_ranges = true;
                names(keyspace, &range).collect()
            }
            _ => {
                assert_eq!(get_in(&it.transaction, keyspace, &[key]).as_ref(), expected.get(&name));
                vec![name]
            }
        };
        let is_own =
            |name: &Name| it.writes.iter().any(|it| it.0 == *name && matches!(it.1, Write::Set(_)));
        it.reads.extend(read.into_iter().filter(|name| !is_own(name)));
    }

    fn write(&mut self, it: &mut Running) {
        let (name @ (keyspace, key), value, _) = self.draw();
        let how = [Mutation::Add, Mutation::Append, Mutation::CompareAndClear][self.rng.below(3)];
        let transaction = &mut it.transaction;
        let (written, write) = match (self.rng.below(8), it.savepoint) {
            (0, _) => return it.savepoint = Some((transaction.savepoint(), it.writes.len())),
            (1, Some((savepoint, len))) => {
                it.writes.truncate(len);
                return transaction.rollback_to(savepoint).unwrap();
            }
            (2, _) => (transaction.delete(keyspace, &[key]), Write::Set(None)),
            (3..6, _) => {
                (transaction.mutate(keyspace, &[key], how, &value), Write::Mutate(how, value[0]))
            }
            _ => (transaction.put(keyspace, &[key], &value, None), Write::Set(Some(value))),
        };
        assert_eq!(written.is_err(), it.is_read_only);
        it.writes.extend(written.map(|()| (name, write)));
    }

    fn finish(&mut self, it: Running) {
        let since = &self.states[it.began..];
        let is_stale = it
            .reads
            .iter()
            .any(|name| since.iter().any(|it| it.0.get(name) != since[0].0.get(name)));
        let is_touched =
            since[1..].iter().any(|(.., names)| it.has_ranges || !names.is_disjoint(&it.reads));
        match block_on(it.transaction.commit_with(WRITE)) {
            Ok(_) if it.writes.is_empty() => {}
            Ok(_) => {
                assert!(!is_stale, "a stale read has committed");
                self.commit(&it.writes);
            }
            Err(error) => assert!(
                error.kind() == ErrorKind::Conflict && is_touched && !it.writes.is_empty(),
                "{error}"
            ),
        }
    }

    fn step(&mut self) {
        match self.rng.below(40) {
            0 if self.history.take().is_none() => {
                let history = block_on(self.engine.keep_history()).unwrap();
                self.commit(&[]);
                self.history = Some((history, self.states.len() - 1));
            }
            0..10 => self.plain_write(),
            choice if self.running.is_empty() || choice < 14 && self.running.len() < 5 => {
                self.begin()
            }
            choice => {
                let mut it = self.running.swap_remove(self.rng.below(self.running.len()));
                match choice {
                    ..28 => self.read(&mut it),
                    28..36 => self.write(&mut it),
                    _ => return self.finish(it),
                }
                self.running.push(it);
            }
        }
    }
}

#[test]
fn views_read_their_state_and_commits_conflict_with_what_they_read() {
    let seeds = if std::env::var_os("FERROKIT_SOAK").is_some() { 6000 } else { 60 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let host = SimMachine::new(seed).host();
        let has_headers = seed % 2 == 0;
        let name = ["memory", "hybridlog in memory", "memory"][seed as usize % 3];
        let inner = crate::engines::open(&host, name, "").unwrap();
        let options = MvccOptions { stripes: 7, ..MvccOptions::default() };
        let engine = match has_headers {
            true => Mvcc::new(inner, options).unwrap(),
            false => Mvcc::transparent(inner, options, ViewOptions::default(), None).unwrap(),
        };
        let mut model = Model {
            engine: &engine,
            rng: Rng::new(seed),
            states: vec![Default::default()],
            running: Vec::new(),
            history: None,
            loses_cleared: !has_headers && name != "memory",
        };
        (0..1000).for_each(|_| model.step());
        assert_eq!(Vec::from_iter(sweep(&*engine, KS)), entries(model.state(), KS, &KeyRange::ALL));
        drop(model);
        assert_eq!(stat(&engine, "mvcc_version_bytes"), 0);
    }
}
