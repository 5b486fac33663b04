//! The index of expiries: each expired entry is reported once, at a cost that follows what expires.

mod costs;
mod reports;
mod restarts;
mod summaries;

use std::sync::{Arc, Mutex};

use ferrokit_engine::{Expiries, ExpiryListener, KvEngine};
use ferrokit_storage::sim::CrashMode;

use self::costs::*;
use self::reports::*;
use self::restarts::*;
use self::summaries::*;
use super::prelude::*;

group! { expiries, __suite_expiries:
    entries_are_removed_on_time,
    an_operation_reports_what_it_meets: Batches,
    background_work_loses_no_report,
    growing_and_shrinking_lose_no_report,
    replaced_entries_are_not_reported,
    reports_follow_clears_and_swaps: Keyspaces,
    each_partition_has_its_own_reports,
    a_clock_that_steps_back_loses_no_report: SystemClock,
    racing_threads_report_each_entry_once,
    a_dropped_removal_loses_no_report,
    a_removal_reaches_the_feed: Changes,
    a_closed_engine_removes_nothing,
    random_writes_match_a_model: Keyspaces,
    reopening_neither_loses_nor_repeats_reports: Durable,
    a_power_cut_loses_no_report: Synced | Simulated,
    a_replayed_removal_takes_no_other_entry: Synced | Simulated | Keyspaces,
    nothing_is_read_while_nothing_is_due: Durable | Simulated,
    reads_follow_what_expires: Durable | Simulated,
    a_renewed_key_stays_cheap,
    a_small_store_has_an_exact_summary: Keyspaces,
    the_summary_ends_with_the_last_expiry,
}

const SECOND: u64 = 1000;
const DAY: u64 = 86_400_000;
const OTHER: KeyspaceId = KeyspaceId(1);

type Report = (KeyspaceId, Vec<u8>);

/// A listener that keeps its reports.
#[derive(Default)]
pub(super) struct Reports(Mutex<Vec<Report>>);

impl Reports {
    pub(super) fn of(engine: &dyn KvEngine) -> Arc<Self> {
        let reports = Arc::new(Self::default());
        let keyspaces = KS..KeyspaceId(engine.capabilities().max_keyspaces);
        engine.as_expiries().unwrap().listen(keyspaces, Arc::downgrade(&reports) as _);
        reports
    }

    /// The reports since the last call, sorted.
    fn take(&self) -> Vec<Report> {
        let mut reports = std::mem::take(&mut *self.0.lock().unwrap());
        reports.sort();
        reports
    }

    /// Checks that exactly these keys were reported since the last call.
    #[track_caller]
    pub(super) fn expect(&self, keyspace: KeyspaceId, numbers: impl IntoIterator<Item = usize>) {
        let text = |(keyspace, key): Report| format!("{}/{}", keyspace.0, key.escape_ascii());
        let expected: Vec<_> = numbers.into_iter().map(|n| text((keyspace, key(n)))).collect();
        assert_eq!(self.take().into_iter().map(text).collect::<Vec<_>>(), expected);
    }
}

impl ExpiryListener for Reports {
    fn expired(&self, keyspace: KeyspaceId, key: &[u8]) {
        self.0.lock().unwrap().push((keyspace, key.to_vec()));
    }

    fn needs_every_expiry(&self) -> bool {
        true
    }
}

fn expiries(world: &World) -> &dyn Expiries {
    world.engine().as_expiries().expect("a need of the case")
}

fn is_due(world: &World) -> bool {
    Entry::is_expired_at(expiries(world).next_due(), world.now())
}

/// Removes what is due, as a frontend does. Returns the number of calls that left work.
pub(super) fn remove_due(world: &World) -> usize {
    let is_done = || !is_due(world) || !world.wait(expiries(world).remove_due(16)).unwrap();
    (0..100_000).find(|_| is_done()).expect("the removal does not end")
}

fn put_all(
    world: &World,
    keyspace: KeyspaceId,
    numbers: impl IntoIterator<Item = usize>,
    expire_at: Option<UnixMillis>,
) {
    let options = world.write_options().applied();
    for n in numbers {
        world
            .wait(world.engine().put(keyspace, &key(n), &value(n, 60), expire_at, &options))
            .unwrap();
    }
}

fn after(world: &World, millis: u64) -> Option<UnixMillis> {
    Some(world.now().plus(millis))
}
