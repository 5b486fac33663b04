//! [`Data`]: what an agent needs of its server.

use async_trait::async_trait;
use bytes::Bytes;
use ferrokit_engine::Result;

use crate::wire::{Holdings, Profile, Progress, Provenance, Publication, Source};
use crate::{NodeId, SlotSet};

/// A server's store and its replication.
#[async_trait]
pub trait Data: Send + Sync {
    /// What the parameters say now. `toward` is a host of the cluster, or empty.
    fn profile(&self, toward: &str) -> Profile;

    /// Whether the store has begun this run with all writes for which a client has waited.
    fn is_intact(&self) -> bool;

    /// Whether the store has begun this run with nothing of earlier ones.
    fn is_blank(&self) -> bool;

    /// The slots that the store brings into a new cluster.
    async fn claim(&self) -> Result<SlotSet>;

    /// Whether the store has keys.
    async fn has_keys(&self) -> Result<bool>;

    /// Takes on a duty. It completes when the store takes clients' writes, or when it has stopped
    /// taking them.
    async fn assume(&self, duty: Duty);

    /// Records durably, in the order of the writes, that the store leads a shard in a term. It is the
    /// base of the positions that [`progress`](Self::progress) gives here and on the replicas.
    async fn begin_term(&self, _shard: u64, _term: u64) -> Result<()> {
        Ok(())
    }

    /// How far the store has come, in any role. The agent adds `run_id` and `is_intact`.
    async fn progress(&self) -> Progress;

    /// The offset after all writes so far.
    fn offset(&self) -> u64;

    /// The replicas that are connected in the current term, and have the data.
    fn followers(&self) -> Vec<Follower>;

    /// From here on a write counts as replicated only if all these replicas have it.
    fn require(&self, replicas: Vec<NodeId>);

    /// Completes when these replicas have all writes so far. `None`: the required ones.
    async fn replicated(&self, to: Option<NodeId>);

    /// Records that the store owns these slots. Returns all slots of which it may have keys.
    async fn note_owned(&self, slots: &SlotSet) -> Result<SlotSet>;

    /// The store's record. Without provenances in it, a purge asks no owner.
    async fn holdings(&self) -> Result<Holdings> {
        Ok(Holdings::default())
    }

    /// Records that all keys of these slots have arrived; see [`Holdings::seal`].
    async fn note_arrived(&self, _slots: &SlotSet, _provenances: &[Provenance]) -> Result<()> {
        Ok(())
    }

    /// Whether the store may have keys of these slots.
    async fn has_keys_in(&self, _slots: &SlotSet) -> Result<bool> {
        self.has_keys().await
    }

    /// How much a move of these slots has to copy.
    async fn measure(&self, _slots: &SlotSet, _precision: Precision) -> Result<Volume> {
        Ok(Volume::default())
    }

    /// Why the store cannot take so many more bytes.
    fn lack_of_room(&self, _bytes: u64) -> Option<String> {
        None
    }

    /// What the move has to copy of named tenants, beyond [`measure`](Self::measure).
    async fn measure_tenants(&self, _slots: &SlotSet, _precision: Precision) -> Result<Volume> {
        Ok(Volume::default())
    }

    /// Why the device cannot take so many more bytes. No other limit holds for those of tenants.
    fn lack_on_device(&self, _bytes: u64) -> Option<String> {
        None
    }

    /// Deletes the keys of slots that no client uses here.
    async fn purge(&self, slots: &SlotSet) -> Result<()>;

    /// Begins to read the keys of these slots.
    async fn depart(&self, slots: &SlotSet) -> Result<Box<dyn Departure>>;

    /// Purges these slots, and begins to take their keys.
    async fn arrive(&self, slots: &SlotSet) -> Result<Box<dyn Arrival>>;

    /// Gives a message of another server to the subscribers here.
    fn deliver(&self, publication: &Publication);
}

/// The part of a server in its shard.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Duty {
    /// It takes no writes, and keeps its data as they are. Its replicas stay connected.
    #[default]
    StandBy,
    /// It is the primary.
    Lead {
        /// The term of the shard.
        term: u64,
        /// The server of Redis that it copies instead of taking writes.
        source: Option<Source>,
    },
    /// It is a replica.
    Follow {
        /// The term of the shard.
        term: u64,
        /// Where its primary is.
        primary: Box<Profile>,
    },
}

/// A connected replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// Which one.
    pub node: NodeId,
    /// What it has acknowledged.
    pub offset: u64,
    /// How long ago it was heard.
    pub silence: std::time::Duration,
}

/// The data of some slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Volume {
    /// How many keys they have.
    pub keys: u64,
    /// The size of these keys with their values.
    pub bytes: u64,
}

/// How the bytes of a [`Volume`] are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// From some of the keys.
    Sampled,
    /// From all of them.
    Exact,
}

/// Reads the keys of some slots, and then in rounds those that have changed meanwhile.
#[async_trait]
pub trait Departure: Send {
    /// The next chunk, which may be empty.
    async fn next(&mut self) -> Result<(Bytes, Backlog)>;

    /// Whether keys have changed faster than this round could read them, since the last call.
    fn take_outrun(&mut self) -> bool {
        false
    }

    /// Clients have stopped using the slots. The store's own work has to leave them alone too, until
    /// this is dropped. The attempt has failed or switched by then.
    fn freeze(&mut self);
}

/// What a [`Departure`] has left to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backlog {
    /// The rest of a round.
    Round,
    /// What has changed during the round that ends here.
    Changes,
    /// Nothing has changed during the last round. So the chunks give the keys of one moment.
    Nothing,
}

/// Stores the chunks of a [`Departure`].
#[async_trait]
pub trait Arrival: Send {
    /// Stores the next chunk.
    async fn store(&mut self, chunk: Bytes) -> Result<()>;

    /// Makes all chunks durable. It fails if anything has removed their keys.
    async fn sync(&mut self) -> Result<()>;
}
