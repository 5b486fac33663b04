//! [`RestoredFeeds`]: what a shard needs to go on with the feeds of a backup.
//!
//! The old parts arrive as keys, and are closed. The shard's new part follows all of them, and begins
//! with a snapshot, because the consumers may have seen writes that the backup lacks.

use ferrokit_protocol::refusal::Result;

use super::export::metadata_chunk;
use super::{DATABASE, Selection};
use crate::feeds::end_of;
use crate::layout::feeds::{FEEDS_KEY, Feed};
use crate::layout::handover::{FeedCut, Handover};
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

/// The feeds of all sources of a restore, for one shard.
pub struct RestoredFeeds {
    arrives: Selection,
    cuts: Vec<FeedCut>,
}

impl RestoredFeeds {
    /// For the shard that gets these keys.
    pub fn new(arrives: Selection) -> Self {
        Self { arrives, cuts: Vec::new() }
    }

    /// Adds the feeds of a store, of whose keys the cluster gets the `supplied` ones.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn add(&mut self, store: &Store, feeds: &[Feed], supplied: &Selection) -> Result<()> {
        let mut tally = Tally::default();
        let mut db = store.db(DATABASE, ClientId::default(), &mut tally).unnoticed();
        for feed in feeds.iter().filter(|feed| feed.database == DATABASE) {
            let (last_id, groups) = end_of(&mut db, &feed.stream).await?;
            let parts = feed.streams().filter(|part| supplied(part) && (self.arrives)(part));
            let closed = parts.map(Vec::from).collect();
            let has_part = feed.has_part && supplied(&feed.stream);
            let feed = Feed { closed, has_part, ..feed.clone() };
            self.cuts.push(FeedCut { feed, last_id, listing: None, groups });
        }
        Ok(())
    }

    /// The chunk that follows the keys. `None` if there is no feed.
    pub fn into_chunk(self) -> Option<Vec<u8>> {
        if self.cuts.is_empty() {
            return None;
        }
        let mut handover = Vec::new();
        Handover { slots: String::new(), cuts: self.cuts }.encode(&mut handover);
        Some(metadata_chunk(FEEDS_KEY, &handover))
    }
}
