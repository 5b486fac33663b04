//! [`History`]: what the clients have seen. Timestamps name the serial order, so the check replays the
//! commits in that order, and compares every read and the order in real time.

use std::collections::BTreeMap;

use bytes::Bytes;
use ferrokit_engine::{Sequence, Versionstamp};
use ferrokit_proto::v1::{CommitRequest, KeyValue, Operation, Range, Write};

#[derive(Default)]
pub(super) struct History {
    ticks: u64,
    transactions: Vec<Transaction>,
    broken_invariant: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) reads: Vec<Read>,
    pub(super) request: CommitRequest,
    pub(super) committed: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Read {
    pub(super) range: Range,
    pub(super) limit: u64,
    pub(super) is_reverse: bool,
    pub(super) entries: Vec<KeyValue>,
}

/// The values of each key, by timestamp.
#[derive(Default)]
struct Model(BTreeMap<Bytes, BTreeMap<u64, Option<Bytes>>>);

impl Read {
    pub(super) fn of_key(key: Bytes, value: Option<Bytes>) -> Self {
        let range = Range { begin: key.clone(), end: Some([&key[..], &[0]].concat().into()) };
        Self {
            range,
            limit: 0,
            is_reverse: false,
            entries: value.map(|value| KeyValue { key, value }).into_iter().collect(),
        }
    }
}

impl History {
    pub(super) fn tick(&mut self) -> u64 {
        self.ticks += 1;
        self.ticks
    }

    pub(super) fn add(&mut self, transaction: Transaction) {
        let ended = self.tick();
        self.transactions.push(Transaction { ended, ..transaction });
    }

    pub(super) fn expect(&mut self, holds: bool, otherwise: impl FnOnce() -> String) {
        if !holds {
            self.broken_invariant.get_or_insert_with(otherwise);
        }
    }

    pub(super) fn commits(&self) -> usize {
        self.transactions.iter().filter(|it| it.committed.is_some()).count()
    }

    /// Some of the last commits, whose ids are still valid, with their verdicts.
    pub(super) fn sample_of_requests(&self, count: usize) -> Vec<(CommitRequest, Option<u64>)> {
        let sent = self.transactions.iter().rev().filter(|it| !it.request.writes.is_empty());
        let step = sent.clone().take(1000).count().div_ceil(count).max(1);
        sent.step_by(step).take(count).map(|it| (it.request.clone(), it.committed)).collect()
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.broken_invariant.clone().map_or(Ok(()), Err)?;
        let mut commits: Vec<_> =
            self.transactions.iter().filter_map(|it| Some((it.committed?, it))).collect();
        commits.sort_by_key(|(timestamp, _)| *timestamp);
        if let Some(pair) = commits.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(format!("two commits have one timestamp: {pair:?}"));
        }
        let mut model = Model::default();
        for (timestamp, transaction) in &commits {
            transaction.request.writes.iter().for_each(|write| model.apply(write, *timestamp));
        }
        // For each end, the greatest timestamp at which a transaction had taken effect by then.
        let mut effects: Vec<(u64, u64)> = Vec::new();
        for transaction in &self.transactions {
            let before = effects.partition_point(|(ended, _)| *ended < transaction.began);
            let earliest = before.checked_sub(1).map_or(0, |last| effects[last].1);
            let later =
                commits[commits.partition_point(|(timestamp, _)| *timestamp <= earliest)..].iter();
            let possible =
                later.take_while(|(_, other)| other.began < transaction.ended).map(|it| it.0);
            let effect = model.place(transaction, earliest, possible);
            let effect =
                effect.map_err(|why| format!("{why}, at or after {earliest}: {transaction:?}"))?;
            effects.push((transaction.ended, effect.max(effects.last().map_or(0, |last| last.1))));
        }
        Ok(())
    }
}

impl Model {
    /// The timestamp at which a transaction took effect. One without any must fit a possible one.
    fn place(
        &self,
        transaction: &Transaction,
        earliest: u64,
        possible: impl Iterator<Item = u64>,
    ) -> Result<u64, String> {
        let fits = |timestamp: &u64| {
            transaction.reads.iter().all(|read| self.read(read, *timestamp) == read.entries)
        };
        let read_timestamp = transaction.request.read_timestamp;
        if read_timestamp != 0 && (read_timestamp < earliest || !fits(&read_timestamp)) {
            let expected: Vec<_> =
                transaction.reads.iter().map(|read| self.read(read, read_timestamp)).collect();
            return Err(format!("its timestamp is too early, or it should have read {expected:?}"));
        }
        match transaction.committed {
            Some(timestamp) if timestamp <= earliest.max(read_timestamp) => {
                Err("it commits too early".into())
            }
            Some(timestamp) if !fits(&(timestamp - 1)) => Err("what it read had changed".into()),
            Some(timestamp) => Ok(timestamp),
            None if read_timestamp != 0 => Ok(read_timestamp),
            None => [earliest]
                .into_iter()
                .chain(possible)
                .find(fits)
                .ok_or("it read no state of its time".into()),
        }
    }

    fn value(versions: &BTreeMap<u64, Option<Bytes>>, timestamp: u64) -> Option<Bytes> {
        versions.range(..=timestamp).next_back()?.1.clone()
    }

    fn entries(&self, range: &Range, timestamp: u64) -> Vec<KeyValue> {
        let keys = self
            .0
            .range(range.begin.clone()..)
            .take_while(|(key, _)| range.end.as_ref().is_none_or(|end| *key < end));
        keys.filter_map(|(key, versions)| {
            Some(KeyValue { key: key.clone(), value: Self::value(versions, timestamp)? })
        })
        .collect()
    }

    fn read(&self, read: &Read, timestamp: u64) -> Vec<KeyValue> {
        let mut entries = self.entries(&read.range, timestamp);
        if read.is_reverse {
            entries.reverse();
        }
        entries.truncate(if read.limit == 0 { usize::MAX } else { read.limit as usize });
        entries
    }

    fn apply(&mut self, write: &Write, timestamp: u64) {
        let stamped = |bytes: &Bytes| {
            let (before, after) = bytes.split_at(write.stamp_offset as usize);
            Bytes::from(
                [before, &Versionstamp::of(Sequence(timestamp)).0, &after[Versionstamp::BYTES..]]
                    .concat(),
            )
        };
        let key = write.key.clone();
        let changes = match write.operation() {
            Operation::Set => vec![(key, Some(write.value.clone()))],
            Operation::Clear => vec![(key, None)],
            Operation::ClearRange => {
                let cleared =
                    self.entries(&Range { begin: key, end: write.end.clone() }, timestamp);
                cleared.into_iter().map(|entry| (entry.key, None)).collect()
            }
            Operation::SetVersionstampedKey => vec![(stamped(&key), Some(write.value.clone()))],
            Operation::SetVersionstampedValue => vec![(key, Some(stamped(&write.value)))],
            other => {
                let current =
                    self.0.get(&key).and_then(|versions| Self::value(versions, timestamp));
                vec![(
                    key,
                    other
                        .mutation()
                        .unwrap()
                        .apply(current.as_deref(), &write.value)
                        .map(Bytes::from),
                )]
            }
        };
        changes
            .into_iter()
            .for_each(|(key, value)| drop(self.0.entry(key).or_default().insert(timestamp, value)));
    }
}
