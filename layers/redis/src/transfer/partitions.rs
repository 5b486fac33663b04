//! [`PartitionExports`]: reads the selected keys of all tenants.
//!
//! An export takes no locks, so it reads a partition whether its tenant's store is open or not. One
//! feed serves all partitions. A flush begins the export of its own partition again, and no other.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use ferrokit_engine::{Delta, PartitionId};
use ferrokit_protocol::refusal::Result;

use super::CHUNK_BYTES;
use super::DATABASE;
use super::export::Rounds;
use super::history::changes_all_of;
use crate::concurrency::reservation::Selection;
use crate::dump::functions::LIBRARIES_KEY;
use crate::layout::keyspaces::{DEADLINES, METADATA, PAGES};
use crate::layout::records::{self, RECORDS_KEY};
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

/// A step ends after so many partitions, so that the feed is not left behind.
const PARTITIONS_AT_ONCE: usize = 64;

/// What an [`Export`](super::Export) has read of a tenant.
#[derive(Debug)]
pub enum Portion {
    /// A chunk for an [`Import`](super::Import).
    Keys(Vec<u8>),
    /// The keys so far are void.
    Flushed,
    /// What is no key. Until this comes, the tenant has none of it.
    Metadata {
        /// The [encoded](records::encode) records.
        records: Vec<u8>,
        /// The source of each library of functions.
        libraries: Vec<Vec<u8>>,
    },
}

#[derive(Default)]
pub(super) struct PartitionExports {
    all: BTreeMap<PartitionId, PartitionExport>,
    /// The partitions that this round has yet to read, and those for the next one.
    unread: BTreeSet<PartitionId>,
    changed: BTreeSet<PartitionId>,
    changed_entries: usize,
    portions: Vec<(PartitionId, Portion)>,
    /// They come last, because a flush that is read after them would void them.
    handovers: Vec<(PartitionId, Portion)>,
}

#[derive(Default)]
struct PartitionExport {
    rounds: Rounds,
    is_flushed: bool,
    /// The relay may not have passed a flush when they were read.
    may_have_stale_deadlines: bool,
    has_unread_metadata: bool,
    has_sent_keys: bool,
    has_sent_metadata: bool,
}

impl PartitionExports {
    /// The feed must be open. It names all that a partition gets later.
    pub(super) async fn begin(store: &Store) -> Result<Self> {
        let mut all = BTreeMap::<_, PartitionExport>::new();
        for keyspace in store.keyspaces_of_tenants().await? {
            match PartitionId::split(keyspace) {
                Some((partition, DATABASE)) => {
                    all.entry(partition).or_default().rounds = Rounds::sweeping()
                }
                Some((partition, METADATA)) => {
                    all.entry(partition).or_default().has_unread_metadata = true
                }
                Some((partition, DEADLINES)) => {
                    all.entry(partition).or_default().rounds.deadlines().begin_sweep()
                }
                _ => {}
            }
        }
        Ok(Self { unread: all.keys().copied().collect(), all, ..Self::default() })
    }

    pub(super) fn is_done(&self) -> bool {
        self.unread.is_empty()
    }

    pub(super) fn changed(&self) -> usize {
        self.changed_entries
    }

    pub(super) fn take_portions(&mut self) -> Vec<(PartitionId, Portion)> {
        take(&mut self.portions)
    }

    /// The relay of the partition has passed all its changes.
    pub(super) fn add_handover(&mut self, partition: PartitionId, chunk: Vec<u8>) {
        self.handovers.push((partition, Portion::Keys(chunk)));
        let export = self.all.entry(partition).or_default();
        if take(&mut export.may_have_stale_deadlines) {
            export.rounds.deadlines().read_again();
            self.changed.insert(partition);
        }
    }

    pub(super) fn release_handovers(&mut self) {
        self.portions.append(&mut self.handovers);
    }

    pub(super) fn note(
        &mut self,
        partition: PartitionId,
        delta: &Delta<'_>,
        selection: &Selection,
    ) {
        let Some(delta) = &partition.local_delta(*delta) else { return };
        let export = self.all.entry(partition).or_default();
        if changes_all_of(DATABASE, delta) || changes_all_of(PAGES, delta) {
            export.rounds = Rounds::sweeping();
            export.rounds.deadlines().begin_sweep();
            export.may_have_stale_deadlines = true;
            export.is_flushed = true;
        } else if matches!(delta.key(), Some((METADATA, RECORDS_KEY | LIBRARIES_KEY))) {
            export.has_unread_metadata = true;
        } else {
            let before = export.rounds.changed();
            export.rounds.note(delta, selection);
            if export.rounds.changed() == before {
                return;
            }
            self.changed_entries += 1;
        }
        self.changed.insert(partition);
    }

    pub(super) fn unread(&self) -> usize {
        self.unread.iter().filter_map(|it| self.all.get(it)).map(|it| it.rounds.unread()).sum()
    }

    pub(super) fn take_changes_in(&mut self) {
        self.changed_entries = 0;
        for partition in take(&mut self.changed) {
            self.all.entry(partition).or_default().rounds.take_changes_in();
            self.unread.insert(partition);
        }
    }

    /// Small tenants share a step, because each step costs a round trip.
    pub(super) async fn read_some(&mut self, store: &Store, selection: &Selection) -> Result<()> {
        let mut bytes = 0;
        for partition in Vec::from_iter(self.unread.iter().copied().take(PARTITIONS_AT_ONCE)) {
            let export = self.all.entry(partition).or_default();
            for portion in export.read_some(&store.on_partition(partition)?, selection).await? {
                bytes += portion.bytes();
                self.portions.push((partition, portion));
            }
            if !export.rounds.is_done() {
                break;
            }
            self.unread.remove(&partition);
            if bytes >= CHUNK_BYTES {
                break;
            }
        }
        Ok(())
    }
}

impl PartitionExport {
    async fn read_some(&mut self, store: &Store, selection: &Selection) -> Result<Vec<Portion>> {
        let mut portions = Vec::new();
        if take(&mut self.is_flushed) && take(&mut self.has_sent_keys) {
            portions.push(Portion::Flushed);
        }
        if take(&mut self.has_unread_metadata) {
            let mut tally = Tally::default();
            let records = store.db(DATABASE, ClientId::default(), &mut tally).records().await?;
            let libraries = store.libraries().await?;
            let metadata = Portion::Metadata { records: records::encode(&records), libraries };
            self.has_sent_metadata |= metadata.bytes() > 0;
            portions.extend(self.has_sent_metadata.then_some(metadata));
        }
        let chunk = self.rounds.read_chunk(store, selection).await?;
        if !chunk.is_empty() {
            self.has_sent_keys = true;
            portions.push(Portion::Keys(chunk));
        }
        Ok(portions)
    }
}

impl Portion {
    fn bytes(&self) -> usize {
        match self {
            Self::Keys(chunk) => chunk.len(),
            Self::Flushed => 0,
            Self::Metadata { records, libraries } => {
                libraries.iter().chain([records]).map(Vec::len).sum()
            }
        }
    }
}
