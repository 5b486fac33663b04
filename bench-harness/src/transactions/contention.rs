//! The rows `synced` and `conflicts`: transactions of 5 reads and 2 writes.

use std::cell::Cell;

use ferrokit_engine::{Durability, Result, WriteOptions};

use super::client::Client;
use super::peer::{Attempt, Own, TransactionAdapter, Transactional};
use super::rig::{Rig, Timed};
use super::rounds::{Contender, compare, interleave, print};
use super::store::{Stores, batches, check_sum};
use crate::dataset::Stamp;
use crate::driver::wrong;

const READS: usize = 5;
const WRITES: usize = 2;
const CONFLICT_SHARE: f64 = 0.1;
const CALIBRATION_RUNS: usize = 8;
/// Large, because a B-tree rewrites most of its pages for each batch of random keys.
const PEER_BATCH_BYTES: u64 = 8 << 20;

pub(super) fn synced(
    rig: &Rig<'_>,
    stores: &Stores,
    adapters: &[TransactionAdapter],
) -> Result<()> {
    let records = rig.args.records;
    let clients = rig.args.clients;
    let mut peers = Vec::new();
    for adapter in adapters {
        println!("\nloading {}: {}", adapter.name, adapter.description);
        let peer = (adapter.open)(&rig.settings(Durability::Synced)?)?;
        load(rig, &*peer)?;
        peers.push((adapter.name, peer, Cell::new(0_u64)));
    }
    let step = move |client: &mut Client<'_>, store: &dyn Transactional| {
        let items = different(client.any_item(records), || client.any_item(records));
        client.transact(store, &items, WRITES)
    };
    let mut all = Vec::new();
    for (name, peer, increments) in &peers {
        all.push(Contender::new(name, increments, move |client| step(client, &**peer)));
    }
    for (name, store, increments) in stores.wrappers() {
        let store = Own { options: WriteOptions::with_durability(Durability::Synced), ..store };
        all.push(Contender::new(name, increments, move |client| step(client, &store)));
    }
    interleave(rig, clients, &mut all)?;
    let title = format!("{READS} reads and {WRITES} writes, lsm at Synced, {clients} threads");
    print(&title, &all, peers.len().max(1), Timed::rate);
    for (name, peer, increments) in &peers {
        check_sum(name, sum_counters(rig, &**peer)?, increments.get())?;
    }
    Ok(())
}

/// A transaction's first key is one of a few hot ones. Threads share these, or divide them.
pub(super) fn conflicts(
    rig: &Rig<'_>,
    stores: &Stores,
    durability: Durability,
    threads: u64,
) -> Result<()> {
    let records = rig.args.records;
    for (name, store, increments) in stores.wrappers() {
        let store = Own { options: WriteOptions::with_durability(durability), ..store };
        let step = move |client: &mut Client<'_>, first: u64| {
            let items = different(first, || client.own_item(records));
            client.transact(&store, &items, WRITES)
        };
        let shared = move |hot: u64| {
            Contender::new("conflicts", increments, move |client| {
                let first = client.any_item(hot);
                step(client, first)
            })
        };
        rig.settle()?;
        let hot = calibrate(threads * 4, records, &|hot| {
            Ok(shared(hot).run(rig, threads, rig.args.round_seconds / 2)?.refused_share())
        })?;
        let divided = Contender::new("none", increments, move |client| {
            let first = client.own_item(hot);
            step(client, first)
        });
        let title = format!("goodput, {name} lsm at {durability:?}, {hot} hot keys");
        compare(rig, &title, threads, &mut [divided, shared(hot)])?;
    }
    Ok(())
}

/// The number of hot keys whose share of conflicts came nearest to the wanted one.
fn calibrate(mut hot: u64, records: u64, share_at: &dyn Fn(u64) -> Result<f64>) -> Result<u64> {
    let mut best = hot;
    let mut best_miss = f64::INFINITY;
    for _ in 0..CALIBRATION_RUNS {
        let excess = share_at(hot)? / CONFLICT_SHARE;
        let miss = (excess - 1.0).abs();
        if miss < best_miss {
            best = hot;
            best_miss = miss;
        }
        // The share is about inversely proportional to the number of keys.
        hot = ((hot as f64 * excess.max(0.25)).round() as u64).clamp(1, records);
    }
    Ok(best)
}

fn different(first: u64, mut draw: impl FnMut() -> u64) -> [u64; READS] {
    let mut items = [first; READS];
    for place in 1..READS {
        while items[..place].contains(&items[place]) {
            items[place] = draw();
        }
    }
    items
}

fn load(rig: &Rig<'_>, peer: &dyn Transactional) -> Result<()> {
    let mut value = Vec::new();
    for items in batches(rig, PEER_BATCH_BYTES) {
        let mut attempt = Attempt::Conflicted;
        while attempt == Attempt::Conflicted {
            rig.stop.check()?;
            attempt = peer.attempt(&mut |access| {
                items.clone().try_for_each(|item| {
                    rig.dataset.write_value(
                        item,
                        Stamp::LOADED,
                        rig.args.value_size.into(),
                        &mut value,
                    );
                    access.write(&rig.dataset.key(item), &value)
                })
            })?;
        }
    }
    Ok(())
}

fn sum_counters(rig: &Rig<'_>, peer: &dyn Transactional) -> Result<u64> {
    let mut sum = 0;
    let mut value = Vec::<u8>::new();
    for items in batches(rig, PEER_BATCH_BYTES) {
        // No thread writes, so the reads hold however the attempt ends.
        peer.attempt(&mut |access| {
            for item in items.clone() {
                let key = rig.dataset.key(item);
                value.clear();
                access.read(&key, &mut value)?;
                let header =
                    rig.dataset.check_value(item, &value).map_err(|what| wrong(&key, what))?;
                sum += u64::from(header.count);
            }
            Ok(())
        })?;
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calibration_finds_a_tenth_from_both_sides() {
        for start in [1, 10_000] {
            let hot = calibrate(start, 100_000, &|hot| Ok(10.0 / (10.0 + hot as f64))).unwrap();
            assert!((88..=92).contains(&hot), "{hot} from {start}");
        }
    }
}
