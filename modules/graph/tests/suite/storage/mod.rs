//! The stored graph: its contents, its indexes and constraints, and its life as a key.

mod building;
mod constraints;
mod crashes;
mod feeds;
mod format;
mod indexes;
mod model;
mod snapshots;

use std::pin::Pin;
use std::task::{Context, Poll};

use ferrokit_module::builtin::RestoreOptions;
use ferrokit_module::store::KeyspaceId;
use ferrokit_module::types::{AnyContents, ModuleContents};
use ferrokit_module::{Db, Protocol, Result};
use ferrokit_primitives::pace::pausing_waker;

use crate::case::{Case, KEY};

const GRAPH: &[u8] = KEY.as_bytes();
const VERIFY: &str = "GRAPH.VERIFY g => OK";
const SMALL_ENGINE: &str = "hybridlog:/data?memory=256KiB&page=16KiB";
const SMALL_BATCH_BYTES: usize = 180_000;
/// It also bounds the caches of a query, and the pages that it holds.
const QUERY_MEMORY: &str = "graph-query-mem-capacity";

fn poll<T>(future: Pin<&mut (impl Future<Output = T> + ?Sized)>) -> Poll<T> {
    future.poll(&mut Context::from_waker(pausing_waker()))
}

/// All stored bytes but the random stamp.
fn contents(case: &Case) -> Option<ModuleContents> {
    let found = case.run(async |db| db.peek_any_contents(GRAPH).await).unwrap()?;
    let AnyContents::Module(mut contents) = found else { panic!("no graph") };
    contents.state.drain(1..17);
    Some(contents)
}

async fn query(case: &Case, db: &mut Db<'_>, text: &str) -> Result<Vec<u8>> {
    case.call(db, Protocol::Resp2, &["GRAPH.QUERY", KEY, text]).await
}

fn dump(case: &Case) -> Vec<u8> {
    case.run(async |db| db.dump(GRAPH).await).unwrap().unwrap()
}

fn restore(case: &Case, payload: &[u8]) -> Result<bool> {
    case.run(async |db| {
        db.delete(&[GRAPH]).await?;
        db.restore(GRAPH, payload, &RestoreOptions::default()).await
    })
}

fn page_count(case: &Case) -> u64 {
    const PAGES: KeyspaceId = KeyspaceId(16);
    case.run(async |db| db.at(PAGES).len().await).unwrap().entries
}

fn reclaim(case: &Case) {
    (0..20).for_each(|_| case.host.wait(case.store.reclaim_for_a_while()).unwrap());
}
