//! A commit's way to the [`Tap`], and the [`Cut`] that finds a checkpoint's place among the commits.

use std::sync::Arc;

use async_lock::MutexGuardArc;
use ferrokit_engine::{Error, KvEngineExt, WriteBatch};
use ferrokit_protocol::refusal::Result;

use crate::concurrency::claims::Claimed;
use crate::layout::changes::Changes;
use crate::layout::keyspaces::REPLICATION;
use crate::listeners::readers::Tap;
use crate::store::Store;
use crate::store::recording::CutState;
use crate::write_path::write::Write;

const TAPPED_BYTES_MAX: usize = 256 << 20;
/// Has the id of a cut and its count of commits, as two big-endian numbers of 8 bytes.
const CUT_KEY: &[u8] = b"cut";

/// The changes of one commit for the tap.
pub(super) struct Tapping {
    tap: Option<Arc<dyn Tap>>,
    changes: Vec<u8>,
    is_too_long: bool,
    /// The id of the cut, and its count of the commits before this one.
    turn: Option<(u64, MutexGuardArc<u64>)>,
    /// Whether the write has begun, and its outcome is not known.
    is_under_way: bool,
}

impl Tapping {
    pub(super) fn new(tap: Option<Arc<dyn Tap>>) -> Self {
        Self { tap, changes: Vec::new(), is_too_long: false, turn: None, is_under_way: false }
    }

    pub(super) fn add(&mut self, changes: Vec<u8>) {
        self.is_too_long |= self.changes.len() + changes.len() > TAPPED_BYTES_MAX;
        if self.tap.is_none() || self.is_too_long {
            self.changes = Vec::new();
        } else if self.changes.is_empty() {
            self.changes = changes;
        } else {
            self.changes.extend(changes);
        }
    }

    pub(super) async fn seal(&mut self, store: &Store) {
        // A write that comes too late for a change of the role fails, and its outcome is known.
        if self.changes.is_empty() && !self.is_too_long || store.refuses_writes() {
            self.tap = None;
        }
        if self.tap.is_some()
            && let Some(cut) = store.recording().cut()
        {
            self.turn = Some((cut.id, cut.commits.lock_arc().await));
        }
    }

    pub(super) fn is_in_cut(&self) -> bool {
        self.turn.is_some()
    }

    pub(super) fn add_to(&mut self, batch: &mut WriteBatch) {
        self.is_under_way = true;
        if let Some((id, commits)) = &self.turn {
            let mark = [id.to_be_bytes(), (**commits + 1).to_be_bytes()];
            batch.put(REPLICATION, CUT_KEY, mark.as_flattened(), None);
        }
    }

    pub(super) fn end<T>(&mut self, written: &Result<T>) {
        self.is_under_way = false;
        let Some(tap) = &self.tap else { return };
        match written {
            Ok(_) if !self.is_too_long => {
                let cut_count = self.turn.as_mut().map(|(_, commits)| {
                    **commits += 1;
                    **commits
                });
                tap.committed(Changes::new(&self.changes), cut_count);
            }
            Err(refusal) if !refusal.may_have_written() => {}
            _ => tap.lost(),
        }
        self.turn = None;
    }
}

impl Drop for Tapping {
    fn drop(&mut self) {
        self.tap.iter().filter(|_| self.is_under_way).for_each(|tap| tap.lost());
    }
}

/// While it exists, the commits that the tap gets run one at a time, and each stores its count. So a
/// checkpoint that is taken meanwhile tells which of them it has.
pub struct Cut<'s> {
    store: &'s Store,
    id: u64,
}

impl Store {
    /// Waits for the commits that are under way, and begins a cut.
    ///
    /// # Errors
    /// `InvalidArgument` if there is one already.
    pub async fn begin_cut(&self) -> Result<Cut<'_>> {
        let _all_keys = self.stripes().claim(Claimed::All).await;
        if self.recording().cut().is_some() {
            return Err(Error::invalid("cut", "another one is under way").into());
        }
        let id = self.env().random.next_u64();
        self.recording().set_cut(Some(Arc::new(CutState { id, commits: Arc::default() })));
        Ok(Cut { store: self, id })
    }
}

impl Cut<'_> {
    /// How many commits since the beginning of the cut a checkpoint has.
    ///
    /// # Errors
    /// The errors of the checkpoint's engine.
    pub async fn commits_in(&self, checkpoint: &Store) -> Result<u64> {
        let mark = checkpoint.own_engine().get(REPLICATION, CUT_KEY).await?.unwrap_or_default();
        let count = mark.strip_prefix(&self.id.to_be_bytes()).and_then(|it| it.try_into().ok());
        Ok(count.map_or(0, u64::from_be_bytes))
    }
}

impl Drop for Cut<'_> {
    fn drop(&mut self) {
        self.store.recording().set_cut(None);
    }
}

impl Store {
    /// Gives the tap changes that need no write. The caller holds their keys.
    pub(crate) async fn tell_tap(&self, changes: Vec<u8>) -> Result<()> {
        let mut tapping = Tapping::new(self.readers().tap.clone());
        tapping.add(changes);
        tapping.seal(self).await;
        let mut batch = WriteBatch::new();
        tapping.add_to(&mut batch);
        let mut written = Ok(());
        if !batch.is_empty() {
            let options = self.logged(&self.write_options(None));
            written =
                self.commit(Write::Batch(&batch), &options).await.map(drop).map_err(Into::into);
        }
        tapping.end(&written);
        written
    }
}
