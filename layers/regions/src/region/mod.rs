//! [`Region`], which the server uses.

use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, UnixMillis};
use ferrokit_redis::Store;
use futures_util::future::BoxFuture;

use crate::Result;
use crate::copying::check_shareable;
use crate::links::{Consent, Options, Primary, Site, Status, Stream, Tuning};
use crate::state::{Counters, Record, Round, Scope, failure, is_name};

/// One run of a primary in its region. Only [`run`](Self::run) needs a tokio runtime with timers.
/// Any thread may call the other methods, and may drop their futures.
pub struct Region {
    primary: Arc<Primary>,
}

impl Region {
    /// Reads or makes the record, and becomes the store's replicator.
    pub async fn open(store: Arc<Store>, options: Options, site: Arc<dyn Site>) -> Result<Self> {
        let record = find_record(&store, &options).await?;
        let primary = Box::pin(Primary::open(store, options, site, record)).await?;
        Ok(Self { primary: Arc::new(primary) })
    }

    /// Runs the links and the rounds until [`close`](Self::close).
    pub async fn run(&self) {
        Box::pin(self.primary.run()).await;
    }

    /// Ends the links, and waits for their writes. The store keeps its replicator.
    pub async fn close(&self) {
        self.primary.tasks.close().await;
    }

    /// Takes a connection that another region has dialed. `run` serves it.
    pub fn accept(&self, stream: Box<dyn Stream>) {
        self.primary.accept(stream);
    }

    /// Links this region with the one at `host:port`, even if an older value may replace a newer one.
    /// A copy may still run afterwards.
    pub async fn add(&self, address: &str) -> Result<()> {
        self.add_with(address, Consent::Any).await
    }

    /// Like [`add`](Self::add), but refuses where nothing tells which of two values is newer, unless
    /// `kept` names the region whose values are to stay.
    pub async fn add_carefully(&self, address: &str, kept: Option<&str>) -> Result<()> {
        self.add_with(address, kept.map_or(Consent::None, |it| Consent::Keep(it.to_owned()))).await
    }

    async fn add_with(&self, address: &str, consent: Consent) -> Result<()> {
        self.primary.tasks.call(Arc::clone(&self.primary).add(address.to_owned(), consent)).await
    }

    /// Fails if a store that has had no link since a moment has changed shared keys meanwhile. Once
    /// the others have settled their own changes, these would win even if they are older. The error
    /// names some keys, and ends with `choices`.
    pub async fn check_unchanged_since(&self, moment: UnixMillis, choices: String) -> Result<()> {
        let primary = Arc::clone(&self.primary);
        let check = async move {
            let Some(keys) = primary.changes_after(moment).await? else { return Ok(()) };
            Err(failure(format!(
                "this copy has changed {keys}, by a write or an eviction, and that would replace any \
                 newer value of the other regions: {choices}"
            )))
        };
        self.primary.tasks.call(Box::pin(check)).await
    }

    /// Removes a region from the mesh. With its own name, this one leaves.
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.primary.tasks.call(Arc::clone(&self.primary).remove(name.to_owned())).await
    }

    /// Stops or resumes this server's links with a region, in both directions.
    pub fn pause(&self, name: &str, is_paused: bool) -> Result<()> {
        self.primary.pause(name, is_paused)
    }

    /// Returns a position behind all writes of this server so far.
    pub fn position(&self) -> u64 {
        self.primary.log.next()
    }

    /// Returns how many other regions have all writes before a position.
    pub fn confirmed(&self, position: u64) -> usize {
        self.primary.confirmed(position, None)
    }

    /// Waits until [`confirmed`](Self::confirmed) is at least `regions`, or the region is closed.
    pub async fn wait(&self, position: u64, regions: usize) -> usize {
        self.primary.wait(position, None, regions).await
    }

    /// As [`confirmed`](Self::confirmed), but counts only the regions that share a key.
    pub fn confirmed_for(&self, position: u64, database: KeyspaceId, key: &[u8]) -> usize {
        self.primary.confirmed(position, Some((database, key)))
    }

    /// As [`wait`](Self::wait), but counts only the regions that share a key.
    pub async fn wait_for(
        &self,
        position: u64,
        database: KeyspaceId,
        key: &[u8],
        regions: usize,
    ) -> usize {
        self.primary.wait(position, Some((database, key)), regions).await
    }

    /// Returns how many other regions share a key, and how many there are.
    pub fn count_sharing(&self, database: KeyspaceId, key: &[u8]) -> (usize, usize) {
        self.primary.count_sharing(database, key)
    }

    /// Changes the options.
    pub fn tune(&self, tuning: Tuning) {
        self.primary.tune(tuning);
    }

    /// Returns the state of the store and of its links.
    pub fn status(&self) -> Status {
        self.primary.status()
    }

    /// Whether it copies keys of which it may have missed changes. A copy for a wider scope does not
    /// count.
    pub fn is_catching_up(&self) -> bool {
        self.primary.record().is_catching_up()
    }

    /// Whether it has joined other regions, and none of them has removed it.
    pub fn is_member(&self) -> bool {
        let record = self.primary.record();
        record.mesh.id != 0 && !record.is_removed()
    }

    /// The estimated size of the metadata of changes that have not settled. It is a backlog of the store.
    pub fn shadow_bytes(&self) -> u64 {
        self.primary.keys.budget.bytes()
    }

    /// Beyond this size of that metadata, local writes of shared keys are refused unless they remove data.
    pub fn limit_shadow_bytes(&self, bytes_max: u64) {
        self.primary.keys.budget.set_bytes_max(bytes_max);
    }

    /// Whether they are refused now.
    pub fn are_shadows_full(&self) -> bool {
        self.primary.keys.budget.is_exceeded()
    }

    /// Whether a linked region has other [homes](Site::homes) for keys that both share.
    pub fn are_homes_disputed(&self) -> bool {
        self.primary.are_homes_disputed()
    }

    /// Returns once that another server with all slots has stayed linked as this region.
    pub fn take_proof_of_rival(&self) -> bool {
        self.primary.take_proof_of_rival()
    }

    /// Returns what this run has done.
    pub fn counters(&self) -> &Counters {
        &self.primary.local.counters
    }

    /// Returns the record, for the shard that takes slots from this one.
    pub fn record_for_move(&self) -> Vec<u8> {
        self.primary.record().encode()
    }

    /// Checks that keys and shadows can move here from the shard with this record. A shard without
    /// slots takes the record as its own. Call it before the first key arrives, and again while
    /// the source is frozen. After an error, the move can be tried again later.
    pub async fn admit_move(&self, record: &[u8]) -> Result<()> {
        let source = Record::decode(record)?;
        self.primary.tasks.call(Arc::clone(&self.primary).admit_move(source)).await
    }
}

/// Returns the name and the scope with which a store was last opened as a region.
pub async fn stored(store: &Store) -> Result<Option<(String, Scope)>> {
    Ok(Record::load(store).await?.map(|record| (record.name, record.scope)))
}

/// Returns whether a store would dial other regions, if it were opened as the region `name`.
pub async fn is_linked(store: &Store, name: &str) -> Result<bool> {
    Ok(load_record(store, name).await?.is_some_and(|record| !record.is_alone()))
}

async fn load_record(store: &Store, name: &str) -> Result<Option<Record>> {
    match Record::load_restored(store, name).await? {
        None => Record::load(store).await,
        restored => Ok(restored),
    }
}

/// Returns the store's record, or a new one. Keys that become shared must have a merge rule.
fn find_record<'a>(store: &'a Store, options: &'a Options) -> BoxFuture<'a, Result<Record>> {
    Box::pin(async move {
        let Options { name, scope, .. } = options;
        if !is_name(name) {
            return Err(failure(
                "the name of a region has 1 to 64 letters, digits, '-', '_' or '.'",
            ));
        }
        let found = load_record(store, name).await?;
        let new = || Record { name: name.clone(), round: Round::FIRST, ..Record::default() };
        let record = found.unwrap_or_else(new);
        if record.name != *name {
            return Err(failure(format!(
                "the store belongs to region {}, not {name}",
                record.name
            )));
        }
        if !record.scope.covers(scope) || store.restored_region().await?.is_some() {
            check_shareable(store, scope).await?;
        }
        Ok(record)
    })
}
