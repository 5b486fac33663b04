//! The rows `single` and `plain`: what the wrappers cost, against the bare engine.

use ferrokit_engine::Result;

use super::client::Client;
use super::rig::Rig;
use super::rounds::{Contender, compare};
use super::store::Stores;

/// After a transaction, the wrapper tracks about 2,000 plain writes.
const WARMUP_PUTS: u64 = 5000;

pub(super) fn single(rig: &Rig<'_>, stores: &Stores) -> Result<()> {
    let records = rig.args.records;
    let bare = stores.bare.own();
    let mut all = vec![Contender::new("bare update", &stores.bare.increments, move |client| {
        let item = client.own_item(records);
        client.update(bare, item)
    })];
    for (name, store, increments) in stores.wrappers() {
        all.push(Contender::new(name, increments, move |client| {
            let item = client.own_item(records);
            client.transact(&store, &[item], 1)
        }));
    }
    compare(rig, &format!("single-key transactions, {}", stores.title), rig.args.threads, &mut all)
}

pub(super) fn plain(rig: &Rig<'_>, stores: &Stores) -> Result<()> {
    let records = rig.args.records;
    let mut gets = Vec::new();
    let mut puts = Vec::new();
    for (_, store, _) in stores.wrappers() {
        let mut client = Client::new(rig, 0, 0, 1);
        (0..WARMUP_PUTS).try_for_each(|number| client.put(store, number % records))?;
    }
    for (name, store, increments) in stores.variants() {
        gets.push(Contender::new(name, increments, move |client| {
            let item = client.any_item(records);
            client.get(store.engine, item).map(drop)
        }));
        puts.push(Contender::new(name, increments, move |client| {
            let item = client.any_item(records);
            client.put(store, item)
        }));
    }
    compare(rig, &format!("plain gets, {}", stores.title), rig.args.threads, &mut gets)?;
    compare(rig, &format!("plain puts, {}", stores.title), rig.args.threads, &mut puts)
}
