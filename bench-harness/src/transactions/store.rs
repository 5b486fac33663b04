//! [`Store`]: a loaded engine, and the check of its contents.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::{
    Durability, Entry, Error, ErrorKind, KeyspaceId, KvEngine, KvRead, ReadOptions, Result,
    WriteBatch, WriteOptions,
};
use ferrokit_mvcc::{Mvcc, MvccOptions, ViewOptions};

use super::client::Client;
use super::peer::Own;
use super::rig::Rig;
use crate::dataset::Stamp;
use crate::subject;

const BATCH_BYTES: u64 = 64 << 10;

pub(super) struct Store {
    pub(super) engine: Arc<dyn KvEngine>,
    pub(super) directory: String,
    /// The sum that the counters of its values must have.
    pub(super) increments: Cell<u64>,
    options: WriteOptions,
}

impl Store {
    pub(super) fn load(rig: &Rig<'_>, url: &str, durability: Durability) -> Result<Self> {
        let settings = rig.settings(durability)?;
        let subject = subject::open(&rig.host, &[], url, &settings)?;
        println!("\nloading {}, durability {durability:?}", subject.settings);
        let store = Self {
            engine: subject.engine,
            directory: settings.directory,
            increments: Cell::new(0),
            options: WriteOptions::with_durability(durability),
        };
        store.fill(rig, Stamp::LOADED)?;
        Ok(store)
    }

    /// Writes every key once.
    pub(super) fn fill(&self, rig: &Rig<'_>, stamp: Stamp) -> Result<()> {
        let mut batch = WriteBatch::new();
        let mut value = Vec::new();
        for items in batches(rig, BATCH_BYTES) {
            rig.stop.check()?;
            batch.clear();
            for item in items {
                rig.dataset.write_value(item, stamp, rig.args.value_size.into(), &mut value);
                batch.put(KeyspaceId::DEFAULT, &rig.dataset.key(item), &value, None);
            }
            self.engine.write(&batch, &self.options).wait()?;
        }
        Ok(())
    }

    pub(super) fn own(&self) -> Own<'_> {
        Own { engine: &*self.engine, options: self.options }
    }

    pub(super) fn transparent(&self) -> Result<Arc<Mvcc>> {
        Mvcc::transparent(
            Arc::clone(&self.engine),
            MvccOptions::default(),
            ViewOptions::default(),
            None,
        )
    }
}

/// An engine, bare and in both wrappers.
pub(super) struct Stores {
    pub(super) title: String,
    pub(super) bare: Store,
    /// Wraps `bare`, which is used directly only while no view is open.
    transparent: Arc<Mvcc>,
    with_headers: Store,
}

/// A way to use a store: its name, the engine, and the store's sum of counters.
pub(super) type Variant<'a> = (&'static str, Own<'a>, &'a Cell<u64>);

impl Stores {
    pub(super) fn load(rig: &Rig<'_>, url: &str, durability: Durability) -> Result<Self> {
        let bare = Store::load(rig, url, durability)?;
        let with_headers = Store::load(rig, &format!("mvcc+{url}"), durability)?;
        let title = format!("{} at {durability:?}", url.trim_end_matches(':'));
        Ok(Self { title, transparent: bare.transparent()?, bare, with_headers })
    }

    pub(super) fn wrappers(&self) -> [Variant<'_>; 2] {
        let transparent = Own { engine: &*self.transparent, options: self.bare.options };
        [
            ("mvcc+", self.with_headers.own(), &self.with_headers.increments),
            ("transparent", transparent, &self.bare.increments),
        ]
    }

    pub(super) fn variants(&self) -> [Variant<'_>; 3] {
        let [with_headers, transparent] = self.wrappers();
        [("bare", self.bare.own(), &self.bare.increments), with_headers, transparent]
    }

    pub(super) fn check_counters(&self, rig: &Rig<'_>) -> Result<()> {
        for (name, store, increments) in self.wrappers() {
            let mut client = Client::new(rig, 0, 0, 1);
            let mut sum = 0;
            for item in 0..rig.args.records {
                sum += u64::from(client.get(store.engine, item)?.count);
            }
            check_sum(name, sum, increments.get())?;
        }
        Ok(())
    }

    pub(super) fn close(self) -> Result<()> {
        self.transparent.close().wait()?;
        self.with_headers.engine.close().wait()
    }
}

/// Detects a lost or repeated increment.
pub(super) fn check_sum(name: &str, found: u64, committed: u64) -> Result<()> {
    if found != committed {
        let what = format!("wrong answer: {name} holds {found} increments of {committed}");
        return Err(Error::new(ErrorKind::Corruption, "bench.verify", what));
    }
    println!("checked: {name} holds all {committed} increments");
    Ok(())
}

/// All items, in ranges with about `bytes` of values.
pub(super) fn batches(rig: &Rig<'_>, bytes: u64) -> impl Iterator<Item = Range<u64>> + use<> {
    let records = rig.args.records;
    let size = bytes.div_ceil(rig.args.value_size.into());
    (0..records).step_by(size as usize).map(move |first| first..records.min(first + size))
}

/// Appends a key's value to `out`, if it has one.
pub(super) fn read(source: &dyn KvRead, key: &[u8], out: &mut Vec<u8>) -> Result<()> {
    let mut visit = |entry: Entry<'_>| out.extend_from_slice(entry.value);
    source.get_with(KeyspaceId::DEFAULT, key, &ReadOptions::default(), &mut visit).wait().map(drop)
}
