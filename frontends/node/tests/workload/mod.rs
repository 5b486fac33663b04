//! Transactions for a cluster, simulated or real: a bank, appends to lists, write skew, phantoms,
//! counters, a queue with versionstamps, and filler that makes ranges split and merge.
//!
//! A client sends each commit again until it has a verdict, now and then twice at once.

mod history;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_conformance::Rng;
use ferrokit_proto::v1::{
    CommitRequest, GetRangeRequest, GetRequest, KeyValue, Operation, Range, Reason, Write,
};
use futures_util::future::join_all;
use tokio::time::sleep;
use tonic::Result;

use self::history::{History, Read, Transaction};

const KEYS: usize = 8;
/// Makes a few keys fill a small range.
const PADDING: [u8; 120] = [b'.'; 120];
const PAUSE: Duration = Duration::from_millis(30);

/// The calls of the service `Node`. The number chooses one of the nodes, which may be down.
pub(crate) trait Api {
    /// The true time, for transaction ids.
    fn now_ms(&self) -> u64;
    /// Returns the value and the read timestamp.
    async fn get(&self, node: usize, request: GetRequest) -> Result<(Option<Bytes>, u64)>;
    /// Returns the entries of all pages and the read timestamp.
    async fn get_range(
        &self,
        node: usize,
        request: GetRangeRequest,
    ) -> Result<(Vec<KeyValue>, u64)>;
    /// Returns the versionstamp.
    async fn commit(&self, node: usize, request: CommitRequest) -> Result<Bytes>;
    /// Returns the entries of all pages.
    async fn backup(&self, node: usize) -> Result<Vec<KeyValue>>;
}

/// What the clients of one run share.
#[derive(Default)]
pub(crate) struct Run {
    pub(crate) is_ending: Cell<bool>,
    history: RefCell<History>,
}

struct Client<'a, A> {
    api: &'a A,
    run: &'a Run,
    rng: Rng,
    node: usize,
    txn: Transaction,
}

pub(crate) fn key(kind: &str, number: usize) -> Bytes {
    format!("{kind}/{number}").into()
}

fn all(kind: &str) -> Range {
    Range { begin: format!("{kind}/").into(), end: Some(format!("{kind}0").into()) }
}

fn number(value: Option<&Bytes>) -> i64 {
    value.map_or(0, |value| i64::from_le_bytes(value[..8].try_into().unwrap()))
}

fn padded(number: i64) -> Bytes {
    [&number.to_le_bytes()[..], &PADDING].concat().into()
}

impl Run {
    pub(crate) fn commits(&self) -> usize {
        self.history.borrow().commits()
    }

    /// Runs transactions until the run is ending.
    pub(crate) async fn client(&self, api: &impl Api, seed: u64) {
        let mut client = Client::new(api, self, seed);
        while !self.is_ending.get() {
            client.begin();
            match client.transact().await {
                Ok(()) => client.finish().await,
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Only reads, so it does not get stuck with the writers at a node that is cut off.
    pub(crate) async fn reader(&self, api: &impl Api, seed: u64) {
        let mut client = Client::new(api, self, seed);
        while !self.is_ending.get() {
            client.begin();
            if client.get_latest().await.is_ok() {
                client.finish().await;
            }
            sleep(PAUSE / 3).await;
        }
    }

    /// Writes some keys through one node, and reads each through another as soon as it is committed.
    pub(crate) async fn witness(&self, api: &impl Api, writer: usize, reader: usize) {
        let probe = async |kind| {
            let mut client = Client::new(api, self, 0);
            let key = key(kind, KEYS + 1);
            client.begin();
            client.node = writer;
            client.write(Operation::Set, key.clone(), client.txn.began.to_string());
            client.finish().await;
            client.begin();
            client.node = reader;
            if client.get_latest_of(key).await.is_ok() {
                client.finish().await;
            }
        };
        join_all(["away", "count", "list", "total"].map(probe)).await;
    }

    /// After all clients have ended: sends some commits once more, reads everything, and checks that
    /// the history is strictly serializable, with no commit lost or applied twice.
    pub(crate) async fn check(&self, api: &impl Api) -> Result<(), String> {
        let mut client = Client::new(api, self, 0);
        let samples = self.history.borrow().sample_of_requests(24);
        for (request, verdict) in samples {
            let again = client.verdict(&request, 0).await;
            if again != verdict {
                return Err(format!(
                    "{request:?} had the verdict {verdict:?}, and now has {again:?}"
                ));
            }
        }
        client.txn.began = self.history.borrow_mut().tick();
        while client.scan(Range::default(), 0, false).await.is_err() {
            client.txn.request.read_timestamp = 0;
            client.node += 1;
            sleep(PAUSE).await;
        }
        client.finish().await;
        self.history.borrow().check()
    }
}

impl<'a, A: Api> Client<'a, A> {
    fn new(api: &'a A, run: &'a Run, seed: u64) -> Self {
        Self { api, run, rng: Rng::new(seed), node: 0, txn: Transaction::default() }
    }

    fn begin(&mut self) {
        self.node = self.rng.below(1 << 16);
        let began = self.run.history.borrow_mut().tick();
        self.txn = Transaction { began, ..Transaction::default() };
    }

    async fn transact(&mut self) -> Result<()> {
        let first = self.rng.below(KEYS);
        let second = (first + 1 + self.rng.below(KEYS - 1)) % KEYS;
        let tag = format!("{},", self.txn.began);
        match self.rng.below(24) {
            0..4 => {
                let from = number(self.get(key("bank", first)).await?.as_ref());
                let to = number(self.get(key("bank", second)).await?.as_ref());
                self.write(Operation::Set, key("bank", first), padded(from - 7));
                self.write(Operation::Set, key("bank", second), padded(to + 7));
            }
            4 => {
                let accounts = self.scan(all("bank"), 0, first < second).await?;
                let total: i64 = accounts.iter().map(|account| number(Some(&account.value))).sum();
                self.run
                    .history
                    .borrow_mut()
                    .expect(total == 0, || format!("the bank has {total}"));
            }
            5..8 => {
                let list = self.get(key("list", first)).await?.unwrap_or_default();
                self.write(
                    if list.len() > 100 { Operation::Set } else { Operation::Append },
                    key("list", first),
                    tag.clone(),
                );
                self.write(Operation::Append, key("list", second), tag);
            }
            // Of two doctors on call, one may leave.
            8..10 => {
                let own = self.get(key("away", first)).await?.is_some();
                let other = self.get(key("away", KEYS - 1 - first)).await?.is_some();
                self.run.history.borrow_mut().expect(!(own && other), || "both are away".into());
                match own || other {
                    true => self.write(Operation::Clear, key("away", first), ""),
                    false => self.write(Operation::Set, key("away", first), padded(0)),
                }
            }
            // A room has three seats.
            10..13 => {
                let taken = self.scan(all("seat"), 0, false).await?.len();
                self.run
                    .history
                    .borrow_mut()
                    .expect(taken <= 3, || format!("{taken} seats are taken"));
                match taken {
                    0..3 => self.write(Operation::Set, key("seat", first), padded(0)),
                    _ => self.clear(all("seat")),
                }
            }
            13..15 => {
                self.write(Operation::Add, key("count", first), 1u64.to_le_bytes().to_vec());
                self.write(Operation::Add, key("total", 0), 1u64.to_le_bytes().to_vec());
            }
            15 => {
                self.write(Operation::SetVersionstampedKey, "queue/0123456789".into(), padded(0));
                self.txn.request.writes[0].stamp_offset = 6;
                self.write(Operation::SetVersionstampedValue, key("count", KEYS), "0123456789");
            }
            16 => {
                for entry in self.scan(all("queue"), 2, first == 0).await? {
                    self.write(Operation::Clear, entry.key, "");
                }
            }
            17 if first == 0 => self.clear(all("fill")),
            // Beyond the keys that a leader lists for a clear.
            17 if first == 1 => {
                (0..300).for_each(|index| self.write(Operation::Set, key("fill", 1000 + index), ""))
            }
            17 => (0..6).for_each(|index| {
                self.write(Operation::Set, key("fill", 10 * second + index), padded(0))
            }),
            18 if first == 0 => {
                let entries = self.api.backup(self.node).await?;
                self.txn.reads.push(Read {
                    range: Range::default(),
                    limit: 0,
                    is_reverse: false,
                    entries,
                });
            }
            _ => self.get_latest().await?,
        }
        Ok(())
    }

    /// A read outside of a transaction, which needs no timestamp.
    async fn get_latest(&mut self) -> Result<()> {
        let key = key(["bank", "list", "count"][self.rng.below(3)], self.rng.below(KEYS));
        self.get_latest_of(key).await
    }

    async fn get_latest_of(&mut self, key: Bytes) -> Result<()> {
        let request = GetRequest { key: key.clone(), ..GetRequest::default() };
        let (value, _) = self.api.get(self.node, request).await?;
        self.txn.reads.push(Read::of_key(key, value));
        Ok(())
    }

    async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>> {
        let read_timestamp = self.txn.request.read_timestamp;
        let request =
            GetRequest { key: key.clone(), read_timestamp, begin: true, ..GetRequest::default() };
        let (value, timestamp) = self.api.get(self.node, request).await?;
        self.txn.request.read_timestamp = timestamp;
        self.txn.request.read_keys.push(key.clone());
        self.txn.reads.push(Read::of_key(key, value.clone()));
        Ok(value)
    }

    async fn scan(&mut self, range: Range, limit: u64, reverse: bool) -> Result<Vec<KeyValue>> {
        let read_timestamp = self.txn.request.read_timestamp;
        let request = GetRangeRequest {
            range: Some(range.clone()),
            read_timestamp,
            limit,
            reverse,
            ..Default::default()
        };
        let (entries, timestamp) = self.api.get_range(self.node, request).await?;
        self.txn.request.read_timestamp = timestamp;
        self.txn.request.read_ranges.push(range.clone());
        self.txn.reads.push(Read { range, limit, is_reverse: reverse, entries: entries.clone() });
        Ok(entries)
    }

    fn write(&mut self, operation: Operation, key: Bytes, value: impl Into<Bytes>) {
        self.txn.request.writes.push(Write {
            operation: operation.into(),
            key,
            value: value.into(),
            ..Write::default()
        });
    }

    fn clear(&mut self, Range { begin: key, end }: Range) {
        self.txn.request.writes.push(Write {
            operation: Operation::ClearRange.into(),
            key,
            end,
            ..Write::default()
        });
    }

    async fn finish(&mut self) {
        let mut txn = std::mem::take(&mut self.txn);
        if !txn.request.writes.is_empty() {
            let id = u128::from(self.api.now_ms()) << 80 | u128::from(txn.began);
            txn.request.transaction_id = id.to_be_bytes().to_vec().into();
            let has_twin = self.rng.below(6) == 0;
            let twin = async {
                if has_twin { Some(self.verdict(&txn.request, self.node + 1).await) } else { None }
            };
            let (verdict, twin) = tokio::join!(self.verdict(&txn.request, self.node), twin);
            let differ = || format!("{:?} has the verdicts {verdict:?} and {twin:?}", txn.request);
            self.run.history.borrow_mut().expect(twin.is_none_or(|twin| twin == verdict), differ);
            txn.committed = verdict;
        }
        self.run.history.borrow_mut().add(txn);
    }

    /// The commit's timestamp, or `None` if it never commits.
    async fn verdict(&self, request: &CommitRequest, mut node: usize) -> Option<u64> {
        loop {
            match self.api.commit(node, request.clone()).await {
                Ok(stamp) => return Some(u64::from_be_bytes(stamp[..8].try_into().unwrap())),
                Err(status) if matches!(Reason::of(&status), Reason::Conflict | Reason::TooOld) => {
                    return None;
                }
                Err(status) => assert_ne!(Reason::of(&status), Reason::Invalid, "{status}"),
            }
            node += 1;
            sleep(PAUSE).await;
        }
    }
}
