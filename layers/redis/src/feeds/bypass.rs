//! Feeds of a store that has taken writes without capturing them: from Redis, or from a file.

use std::mem::take;
use std::sync::atomic::Ordering;

use ferrokit_engine::{BatchOp, WriteBatch, shrinking};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::definitions::{FEEDS_MAX, check_options};
use super::reading::read_lease;
use crate::layout::feeds::{Definitions, FEEDS_BYPASSED_KEY, FEEDS_KEY, Feed};
use crate::layout::journal::{LEASE_KEY, OPERATION, PROGRESS_KEY, Progress, damaged};
use crate::layout::keyspaces::{JOURNAL, METADATA, is_database};
use crate::layout::type_name::KeyType;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::transaction::{KeySet, Transaction};
use crate::write_path::{Tally, Write};

/// A file may bring any number, and the next ones must not overflow.
const LEASE_MAX: u64 = 1 << 62;

impl Store {
    /// Records that the feeds lack some writes, such as the commands that a replica is about to run.
    /// When they are opened next, here or in a copy, each begins a new snapshot.
    ///
    /// # Errors
    /// `NOMERGE` if the data belong to a region, which must lack no write; the engine's errors.
    pub async fn bypass_feeds(&self) -> Result<()> {
        if self.has_region_record().await? {
            return Err(self.no_merge("the data of a region cannot follow Redis"));
        }
        if self.feeds().await?.is_empty() {
            return Ok(());
        }
        self.write_bypassed(WriteBatch::new()).await
    }

    /// Has each feed of a primary begin a new snapshot, as soon as it is open.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn restart_feeds(&self) -> Result<()> {
        // A shard without slots lists all that it gets.
        if !self.feeds().await?.iter().any(|feed| feed.has_part) {
            return Ok(());
        }
        let _all_keys = Transaction::begin(self, KeySet::all()).await;
        self.write_bypassed(WriteBatch::new()).await?;
        self.recording().is_bypassed.store(true, Ordering::SeqCst);
        // That wakes the task of the feeds.
        self.change_readers(|_| {});
        Ok(())
    }

    /// The definitions of the feeds, for a store that gets the same keys by way of a file or of
    /// Redis. It is empty if there are none, and for a shard, whose parts belong to its slots.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn export_feeds(&self) -> Result<Vec<u8>> {
        self.export_definitions(false).await
    }

    /// The same for a shard, and empty for any other store. Only a cluster can
    /// [take](crate::transfer::RestoredFeeds) them.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn export_feeds_of_shard(&self) -> Result<Vec<u8>> {
        self.export_definitions(true).await
    }

    async fn export_definitions(&self, of_shard: bool) -> Result<Vec<u8>> {
        let definitions = self.read_definitions().await?;
        if definitions.feeds.is_empty() || definitions.shard.is_some() != of_shard {
            return Ok(Vec::new());
        }
        let lease = read_lease(self).await?.unwrap_or(0);
        Ok([lease.to_be_bytes().as_slice(), &definitions.encode()].concat())
    }

    /// Replaces the feeds by [exported](Self::export_feeds) ones, if there are any. They are
    /// [bypassed](Self::bypass_feeds). No feed of the store may be open.
    ///
    /// # Errors
    /// `Corruption` for other bytes; `Unsupported` if the engine cannot hold feeds; its errors.
    pub async fn adopt_feeds(&self, exported: &[u8]) -> Result<()> {
        if exported.is_empty() {
            return Ok(());
        }
        let (lease, mut definitions) = parse_exported(exported)?;
        self.check_recordable(OPERATION)?;
        let mut batch = WriteBatch::new();
        let own_lease = read_lease(self).await?;
        if own_lease.is_none() {
            // So the `tx` of the entries goes on rising.
            let progress = Progress { number: lease, ..Progress::default() };
            batch.put(JOURNAL, PROGRESS_KEY, &progress.encode(), None);
            batch.put(JOURNAL, LEASE_KEY, &lease.to_be_bytes(), None);
        }
        for feed in &mut definitions.feeds {
            feed.since = own_lease.unwrap_or(lease);
        }
        batch.put(METADATA, FEEDS_KEY, &definitions.encode(), None);
        self.write_bypassed(batch).await
    }

    async fn write_bypassed(&self, mut batch: WriteBatch) -> Result<()> {
        batch.put(METADATA, FEEDS_BYPASSED_KEY, &[], None);
        let options = self.logged(&self.write_options(None));
        shrinking(true, async { self.commit(Write::Batch(&batch), &options).await }).await?;
        Ok(())
    }

    /// A feed whose key has got another type is dropped, and the error tells of that.
    pub(super) async fn renew_bypassed_feeds(&self) -> Result<()> {
        if !self.recording().is_bypassed.load(Ordering::SeqCst) {
            return Ok(());
        }
        let mut tally = Tally::default();
        let mut db = self.db(JOURNAL, ClientId::default(), &mut tally);
        let mut change = db.lock_feeds().await?;
        let mut dropped = Vec::new();
        for feed in take(&mut change.feeds) {
            let state = db.at(feed.database).key_state(&feed.stream).await?;
            let is_taken = state.is_some_and(|it| it.key_type != KeyType::Builtin(Type::Stream));
            if is_taken && feed.has_part {
                dropped.push(format!("'{}'", feed.name.escape_ascii()));
            } else {
                change.begin_again(&feed);
                change.feeds.push(feed);
            }
        }
        let delete = BatchOp::Delete { keyspace: METADATA, key: FEEDS_BYPASSED_KEY };
        change.transaction.overlay().add_untold(delete);
        change.commit(&mut db).await?;
        self.recording().is_bypassed.store(false, Ordering::SeqCst);
        if dropped.is_empty() {
            return Ok(());
        }
        let names = dropped.join(", ");
        let text =
            format!("ERR these feeds are dropped, because their keys are no streams: {names}");
        Err(Refusal::Text(text.into()))
    }
}

impl Feed {
    /// The feeds in an [export](Store::export_feeds), also in that of a shard.
    ///
    /// # Errors
    /// `Corruption` for other bytes.
    pub fn all_in(exported: &[u8]) -> Result<Vec<Self>> {
        if exported.is_empty() {
            return Ok(Vec::new());
        }
        let (_lease, definitions) = exported.split_first_chunk::<8>().ok_or_else(damaged)?;
        Ok(Definitions::decode(definitions)?.feeds)
    }
}

/// Takes only what a command could have defined.
fn parse_exported(exported: &[u8]) -> Result<(u64, Definitions)> {
    let (lease, definitions) = exported.split_first_chunk().ok_or_else(damaged)?;
    let lease = u64::from_be_bytes(*lease);
    let definitions = Definitions::decode(definitions)?;
    let Definitions { feeds, shard } = &definitions;
    let is_sound = |feed: &Feed| {
        let has_one_stream = feed.streams().eq([feed.name.as_slice()]);
        has_one_stream && is_database(feed.database) && check_options(&feed.options).is_ok()
    };
    if lease > LEASE_MAX
        || feeds.len() > FEEDS_MAX
        || shard.is_some()
        || !feeds.iter().all(is_sound)
    {
        return Err(damaged());
    }
    Ok((lease, definitions))
}
