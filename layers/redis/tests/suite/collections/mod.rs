//! Collections of many pages: crashes, faults, space, log bytes and the stored form.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod arrays_and_queues;
mod bookmarks;
mod crashes;
mod field_expiry;
pub(crate) mod format;
mod full_device;
mod history;
mod large_removals;
mod long_elements;
mod module_values;
mod paged_strings;
mod resident_pages;
mod results;
mod rings;
mod shared_drafts;
mod space;
mod unlogged;

use ferrokit_engine::{KeyspaceId, SweepCursor};
use ferrokit_redis::{ClientId, Db, Result, Store, Tally};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

pub(crate) const HYBRIDLOG: &str = "hybridlog:data?memory=256KiB&page=16KiB";
pub(crate) const LSM: &str = "lsm:data?memtable=64KiB";
const DURABLE: [&str; 3] = [HYBRIDLOG, LSM, "mvcc+lsm:data?memtable=64KiB"];
const PAGES: KeyspaceId = KeyspaceId(16);
const OWNERS: KeyspaceId = KeyspaceId(17);

pub(crate) struct Case {
    pub(crate) store: Store,
    pub(crate) host: Host,
    pub(crate) machine: SimMachine,
}

impl Case {
    pub(crate) fn open(url: &str, machine: SimMachine) -> Self {
        let host = machine.host();
        Self {
            store: Store::new(ferrokit_engines::open(&host, url).unwrap(), &host.env),
            host,
            machine,
        }
    }

    /// Runs commands on the first database, and waits until they are durable.
    pub(crate) fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        let answer =
            self.host.wait(commands(&mut self.store.db(KeyspaceId(0), ClientId(0), &mut tally)))?;
        self.host.wait(self.store.committed(tally.ticket))?;
        Ok(answer)
    }

    fn reclaim(&self) -> Result<()> {
        self.host.wait(self.store.run_expiry_cycle(100))
    }

    pub(crate) fn entries(&self, keyspace: KeyspaceId) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut entries = Vec::new();
        let mut next = Some(SweepCursor::start());
        while let Some(cursor) = next {
            let sweep = async |db: &mut Db<'_>| {
                db.at(keyspace)
                    .sweep(&cursor, 1000, &mut |key, it| {
                        entries.push((key.to_vec(), it.value.to_vec()))
                    })
                    .await
            };
            next = self.run(sweep).unwrap().next;
        }
        entries
    }

    #[track_caller]
    pub(crate) fn assert_all_reclaimed(&self) {
        self.reclaim().unwrap();
        assert_eq!(self.entries(PAGES).len(), 0, "pages are left");
        assert!(self.entries(OWNERS).iter().all(|(key, _)| key == b"paged"), "owners are left");
    }
}

/// Elements of 20 to 60 bytes, a few of them longer.
fn elements(numbers: std::ops::Range<usize>) -> Vec<Vec<u8>> {
    let width = |number| if number % 67 == 0 { 700 } else { 20 + number % 40 };
    numbers.map(|number| format!("{number:-<0$}", width(number)).into_bytes()).collect()
}

fn slices(elements: &[Vec<u8>]) -> Vec<&[u8]> {
    elements.iter().map(Vec::as_slice).collect()
}
