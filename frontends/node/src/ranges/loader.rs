//! [`Loader`]: writes the pages of an image. The entries of a large one are ingested, which spares them
//! the engine's log, its flush and its first compactions.

use ferrokit_engine::{ErrorKind, Ingest, KeyspaceId, KvEngine, Result, WriteBatch};
use ferrokit_proto::v1::Namespace;

use super::data;
use super::span::engine_key;
use super::wire::Change;
use crate::store::keyspace_of;

/// An ingestion makes files of its own, and flushes the engine. A smaller image is not worth that.
/// The ranges of the simulation are tiny.
const INGEST_BYTES_MIN: u64 = if cfg!(test) { 512 } else { 8 << 20 };
const INGESTED: KeyspaceId = keyspace_of(Namespace::User);

pub(super) struct Loader<'a> {
    engine: &'a dyn KvEngine,
    ingestion: Option<Box<dyn Ingest>>,
}

impl<'a> Loader<'a> {
    /// For an image of about so many bytes.
    pub(super) async fn begin(engine: &'a dyn KvEngine, bytes: u64) -> Result<Self> {
        let mut loader = Self { engine, ingestion: None };
        if let Some(bulk) = engine.as_bulk().filter(|_| bytes >= INGEST_BYTES_MIN) {
            match bulk.ingest(INGESTED).await {
                Ok(ingestion) => loader.ingestion = Some(ingestion),
                Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::Unsupported) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(loader)
    }

    /// A page lies in one keyspace. Those of `/user` come in the order of their keys.
    pub(super) async fn add(&mut self, page: &[Change]) -> Result<()> {
        let is_ingested = page.first().is_some_and(|first| engine_key(&first.key).0 == INGESTED);
        let Some(ingestion) = self.ingestion.as_mut().filter(|_| is_ingested) else {
            // The node has found room for the image, and cannot go back to its old state.
            return data::write(self.engine, page, WriteBatch::new(), data::Effect::Shrinks).await;
        };
        for entry in page {
            ingestion.put(engine_key(&entry.key).1, entry.value(), None).await?;
        }
        Ok(())
    }

    /// Makes all that was added visible.
    pub(super) async fn finish(self) -> Result<()> {
        let Some(ingestion) = self.ingestion else { return Ok(()) };
        ingestion.finish().await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferrokit_storage::sim::SimMachine;
    use futures_util::TryStreamExt;

    use super::*;
    use crate::Config;
    use crate::ranges::span::{ALL, key_in};
    use crate::store::{Store, parse_url};

    #[tokio::test]
    async fn a_large_image_bypasses_the_log_of_the_engine() {
        let host = SimMachine::new(1).threaded_host();
        let url = parse_url("lsm:/data").unwrap();
        let store = Store::open(&host, &url, &Config::default()).unwrap();
        let page = |keyspace, keys: std::ops::Range<u8>| -> Vec<_> {
            let value = Some(vec![7; 10_000].into());
            let entry =
                |key| Change { key: key_in(KeyspaceId(keyspace), &[key]), value: value.clone() };
            keys.map(entry).collect()
        };
        let pages = [page(0, 0..30), page(0, 30..31), page(1, 0..2)];
        let logged = || store.engine.stats().get("log_bytes").unwrap();
        let before = logged();

        let mut loader = Loader::begin(&*store.engine, INGEST_BYTES_MIN).await.unwrap();
        for page in &pages {
            loader.add(page).await.unwrap();
        }
        loader.finish().await.unwrap();

        let stored = data::pages(Arc::clone(&store.engine) as _, &ALL).try_concat().await.unwrap();
        assert!(stored == pages.concat());
        assert!((20_000..30_000).contains(&(logged() - before)), "{}", logged() - before);
    }
}
