//! Random operations in interleaved transactions, compared with a `BTreeMap`.
//!
//! A transaction must answer as a copy of the map from its beginning does. If it commits, the map
//! of that moment must give the same answers, which is serializability.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use ferrokit::{Ferrokit, OptimisticTransaction, Random, Result, Savepoint, Table};
use ferrokit_storage::sim::SimMachine;
use ferrokit_testing::{effort, seed};

use super::{TEXTS, long_text};
use crate::common::{Case, on_every_engine};

on_every_engine!(tables_behave_as_a_map_in_every_scope);

type Map = BTreeMap<i32, String>;
type Bounds = (Bound<i32>, Bound<i32>);
type Answer = Vec<(i32, String)>;

#[derive(Debug)]
enum Operation {
    Insert(Vec<(i32, i32)>),
    InsertNew(i32),
    Replace(i32),
    Get(i32),
    Remove(i32),
    Take(i32),
    RemoveRange(Bounds),
    PopFirst,
    PopLast,
    Len,
    /// Each flag takes a row, from the back if it is set.
    Range(Bounds, Vec<bool>),
}

enum Step {
    Operation(Operation, Answer),
    Savepoint,
    Rollback,
}

/// A map with the copies of its savepoints.
struct Model(Map, Vec<Map>);

struct Running {
    txn: OptimisticTransaction,
    savepoints: Vec<Savepoint>,
    model: Model,
    steps: Vec<Step>,
}

impl Operation {
    fn random(random: &dyn Random) -> Self {
        let below = |bound: u64| (random.next_u64() % bound) as i32;
        let key = || below(60) - 30;
        let bound = |key| match below(12) {
            0 => Bound::Unbounded,
            1..6 => Bound::Excluded(key),
            _ => Bound::Included(key),
        };
        let bounds = |start, width| (bound(start), bound(start + below(width) - 1));
        match below(18) {
            0..4 => Self::Insert((0..below(9)).map(|_| (key(), below(3))).collect()),
            4 => Self::InsertNew(key()),
            5 => Self::Replace(key()),
            6 => Self::Get(key()),
            7 => Self::Remove(key()),
            8 => Self::Take(key()),
            9..12 => Self::RemoveRange(bounds(key(), 9)),
            12 => Self::PopFirst,
            13 => Self::PopLast,
            14 => Self::Len,
            _ => Self::Range(bounds(key(), 50), (0..below(25)).map(|_| below(2) == 0).collect()),
        }
    }

    async fn on_table(&self, table: &Table<'_, i32, String>) -> Result<Answer> {
        let mut answer = Answer::new();
        match self {
            Self::Insert(rows) => table.insert_many(texts(rows)).await?,
            Self::InsertNew(key) => answer = number(table.insert_new(key, "").await?),
            Self::Replace(key) => answer = value(table.replace(key, "").await?),
            Self::Get(key) => answer = value(table.get(key).await?),
            Self::Remove(key) => answer = number(table.remove(key).await?),
            Self::Take(key) => answer = value(table.take(key).await?),
            Self::RemoveRange(bounds) => table.remove_range(*bounds).await?,
            Self::PopFirst => answer.extend(table.pop_first().await?),
            Self::PopLast => answer.extend(table.pop_last().await?),
            Self::Len => answer = number(table.len().await?),
            Self::Range(bounds, ends) => {
                let mut rows = table.range(*bounds);
                for is_back in ends {
                    let row = if *is_back { rows.next_back().await } else { rows.next().await };
                    answer.extend(row.transpose()?);
                }
            }
        }
        Ok(answer)
    }

    fn on_map(&self, map: &mut Map) -> Answer {
        let mut answer = Answer::new();
        match self {
            Self::Insert(rows) => map.extend(texts(rows)),
            Self::InsertNew(key) => {
                answer = number(!map.contains_key(key));
                map.entry(*key).or_default();
            }
            Self::Replace(key) => answer = value(map.insert(*key, String::new())),
            Self::Get(key) => answer = value(map.get(key).cloned()),
            Self::Remove(key) => answer = number(map.remove(key).is_some()),
            Self::Take(key) => answer = value(map.remove(key)),
            Self::RemoveRange(bounds) => map.retain(|key, _| !bounds.contains(key)),
            Self::PopFirst => answer.extend(map.pop_first()),
            Self::PopLast => answer.extend(map.pop_last()),
            Self::Len => answer = number(map.len()),
            Self::Range(bounds, ends) => {
                let mut rows = map.clone().into_iter().filter(|(key, _)| bounds.contains(key));
                for is_back in ends {
                    answer.extend(if *is_back { rows.next_back() } else { rows.next() });
                }
            }
        }
        answer
    }
}

fn texts(rows: &[(i32, i32)]) -> Answer {
    rows.iter().map(|(key, number)| (*key, long_text(*number))).collect()
}

fn number(number: impl Into<usize>) -> Answer {
    value(Some(number.into().to_string()))
}

fn value(value: Option<String>) -> Answer {
    Answer::from_iter(value.map(|value| (0, value)))
}

impl Model {
    fn check(&mut self, step: &Step) {
        let Self(map, saved) = self;
        match step {
            Step::Operation(operation, answer) => {
                assert!(operation.on_map(map) == *answer, "{operation:?}");
            }
            Step::Savepoint => saved.push(map.clone()),
            Step::Rollback => *map = saved.pop().unwrap(),
        }
    }
}

impl Running {
    async fn begin(kv: &Ferrokit, committed: &Model) -> Result<Self> {
        let txn = kv.begin().await?;
        // Without any write, its place in the serial order would be its beginning.
        txn.set("a string", "").await?;
        let model = Model(committed.0.clone(), Vec::new());
        Ok(Self { txn, savepoints: Vec::new(), model, steps: Vec::new() })
    }

    async fn step(&mut self, random: &dyn Random) -> Result<()> {
        let step = match random.next_u64() % 8 {
            0 => {
                self.savepoints.push(self.txn.savepoint().await?);
                Step::Savepoint
            }
            1 if !self.savepoints.is_empty() => {
                self.txn.rollback_to(self.savepoints.pop().unwrap()).await?;
                Step::Rollback
            }
            _ => random_step(&self.txn.table(TEXTS), random).await?,
        };
        self.model.check(&step);
        self.steps.push(step);
        Ok(())
    }
}

async fn random_step(table: &Table<'_, i32, String>, random: &dyn Random) -> Result<Step> {
    let operation = Operation::random(random);
    let answer = operation.on_table(table).await?;
    Ok(Step::Operation(operation, answer))
}

fn tables_behave_as_a_map_in_every_scope(case: &Case) {
    let kv = &case.kv;
    let engine: u64 = kv.capabilities().engine.bytes().map(u64::from).sum();
    let random = SimMachine::new(seed() ^ engine).host().env.random;
    let random = &*random;
    case.run(async {
        let mut committed = Model(Map::new(), Vec::new());
        let mut older = Running::begin(kv, &committed).await?;
        for _ in 0..effort(40, 400) {
            let mut newer = Running::begin(kv, &committed).await?;
            committed.check(&random_step(&kv.table(TEXTS), random).await?);
            let mut locking = kv.transaction([TEXTS]).await;
            committed.check(&random_step(&locking.table(TEXTS), random).await?);
            locking.commit().await?;
            for _ in 0..1 << (random.next_u64() % 5) {
                older.step(random).await?;
            }
            newer.step(random).await?;
            match older.txn.commit().await {
                Ok(_) => older.steps.iter().for_each(|step| committed.check(step)),
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
            assert!(Map::from_iter(kv.table(TEXTS).iter().to_vec().await?) == committed.0);
            older = newer;
        }
        Ok(())
    });
}
