//! The rows `long-view` and `versions`: what open views cost.

use std::path::Path;
use std::sync::Arc;

use ferrokit_engine::{
    Durability, Error, KvEngine, KvRead, Result, Snapshot, WriteOptions, block_on,
};

use super::client::Client;
use super::peer::Own;
use super::rig::{Rig, Timed};
use super::rounds::{Contender, compare, interleave, print};
use super::store::Store;
use crate::dataset::{Stamp, mix};
use crate::driver::wrong;
use crate::usage::{Usage, disk_bytes};

const VIEW_NAME: &str = "long-report";
/// The lines that are printed while the view is open.
const INTERVALS: u32 = 20;

pub(super) fn long_view(rig: &Rig<'_>, url: &str, durability: Durability) -> Result<()> {
    let store = Store::load(rig, url, durability)?;
    let wrapper = store.transparent()?;
    let own = Own { engine: &*wrapper, options: WriteOptions::with_durability(durability) };
    let records = rig.args.records;
    let threads = rig.args.threads;
    // All items before this position have been overwritten. It wraps around the records.
    let mut position = 0_u64;
    let mut overwrite = || -> Result<u64> {
        let first = position;
        let timed = rig.timed(threads, rig.args.view_seconds / INTERVALS, &|client| {
            let item = (first + client.tally.done * threads + client.index) % records;
            client.put(own, item)
        })?;
        position += timed.threads.iter().map(|tally| tally.done).min().unwrap_or(0) * threads;
        print_interval(own.engine, &store.directory, &timed)?;
        Ok(position - first)
    };
    rig.settle()?;
    println!("\na long view under overwrites, transparent {url} {threads} threads");
    println!("  age s     puts/s refused %  disk MiB   rss MiB  versions  mvcc_oldest_view");
    overwrite()?;
    let before = digest(rig, own.engine)?;
    let view = block_on(wrapper.named_snapshot(VIEW_NAME))?;
    let overwritten = (0..INTERVALS).map(|_| overwrite()).sum::<Result<u64>>()?;
    if !wrapper.stats().label("mvcc_oldest_view").is_some_and(|label| label.contains(VIEW_NAME)) {
        return Err(wrong(b"", "the statistics do not name the view"));
    }
    if digest(rig, &*view)? != before {
        return Err(wrong(b"", "the view's contents have changed"));
    }
    drop(view);
    overwrite()?;
    let passes = overwritten as f64 / records as f64;
    println!("checked: the view is unchanged after {passes:.1} overwrites of every key");
    wrapper.close().wait()
}

fn print_interval(engine: &dyn KvEngine, directory: &str, timed: &Timed) -> Result<()> {
    let stats = engine.stats();
    let disk = disk_bytes(Path::new(directory)).map_err(|error| Error::io("bench.usage", error))?;
    println!(
        "{:>7} {:>10.0} {:>9.2} {:>9} {:>9} {:>9}  {}",
        stats.get("mvcc_oldest_view_age_ms").unwrap_or(0) / 1000,
        timed.rate(),
        timed.refused_share() * 100.0,
        disk >> 20,
        Usage::now()?.rss_bytes >> 20,
        stats.get("mvcc_versions_kept").unwrap_or(0),
        stats.label("mvcc_oldest_view").unwrap_or("-"),
    );
    Ok(())
}

/// Checks every value, and returns a hash of which writes stored them.
fn digest(rig: &Rig<'_>, source: &dyn KvRead) -> Result<u64> {
    let mut client = Client::new(rig, 0, 0, 1);
    (0..rig.args.records)
        .try_fold(1_u64, |hash, item| Ok(mix(hash ^ client.get(source, item)?.stamp.0)))
}

pub(super) fn versions(rig: &Rig<'_>) -> Result<()> {
    let load = |inner: bool| {
        Store::load(rig, &format!("mvcc+lsm:?mvcc_inner_versions={inner}"), Durability::Os)
    };
    let stores = [("wrapper's", load(false)?), ("lsm's", load(true)?)];
    with_old_views(rig, &stores)?;
    with_short_views(rig, &stores)?;
    stores.iter().try_for_each(|(_, store)| store.engine.close().wait())
}

fn with_old_views(rig: &Rig<'_>, stores: &[(&str, Store)]) -> Result<()> {
    let records = rig.args.records;
    let mut puts = Vec::new();
    let mut gets = Vec::new();
    for (name, store) in stores {
        let own = store.own();
        let view = snapshot(own.engine)?;
        store.fill(rig, Stamp(1))?;
        puts.push(Contender::new(name, &store.increments, move |client| {
            let item = client.any_item(records);
            client.put(own, item)
        }));
        gets.push(Contender::new(name, &store.increments, move |client| {
            let item = client.any_item(records);
            match client.get(&*view, item)?.stamp {
                Stamp::LOADED => Ok(()),
                _ => Err(wrong(&rig.dataset.key(item), "a view shows a later write")),
            }
        }));
    }
    compare(rig, "versions: overwrites beside a long view", rig.args.threads, &mut puts)?;
    compare(rig, "versions: reads of a long view", rig.args.threads, &mut gets)
}

/// The first thread opens a view for each read. The others write.
fn with_short_views(rig: &Rig<'_>, stores: &[(&str, Store)]) -> Result<()> {
    let records = rig.args.records;
    let writers = rig.args.clients;
    let mut all = Vec::new();
    for (name, store) in stores {
        let own = Own { options: WriteOptions::with_durability(Durability::Synced), ..store.own() };
        all.push(Contender::new(name, &store.increments, move |client| {
            let item = client.any_item(records);
            match client.index {
                0 => client.get(&*snapshot(own.engine)?, item).map(drop),
                _ => client.put(own, item),
            }
        }));
    }
    interleave(rig, writers + 1, &mut all)?;
    print(&format!("versions: short views beside {writers} synced writers"), &all, 1, view_rate);
    print("versions: those writers", &all, 1, |timed| timed.rate() - view_rate(timed));
    Ok(())
}

fn view_rate(timed: &Timed) -> f64 {
    timed.threads.first().map_or(0, |tally| tally.done) as f64 / timed.elapsed_s
}

fn snapshot(engine: &dyn KvEngine) -> Result<Arc<dyn Snapshot>> {
    let missing = || Error::unsupported("bench", "the engine has no snapshots");
    engine.as_snapshots().ok_or_else(missing)?.snapshot().wait()
}
