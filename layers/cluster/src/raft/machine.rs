//! [`Machine`]: the state of one replica, and how openraft drives it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::Result;
use futures_util::stream::BoxStream;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, Snapshot};
use tokio::sync::OwnedMutexGuard;
use tonic::async_trait;

use super::Leadership;
use super::intake::Intake;
use super::log::ReplicaLog;
use super::staging::Staged;
use super::types::{self, Command, Entry, LogId, Types, io_error};
use crate::store::Store;
use crate::wire::Applied;

/// The state of a replica. It lives in the engine that the cluster was opened with, and is written
/// at `Durability::Os`. The cluster syncs the engine before it gives up entries of the log.
///
/// Calls of `apply`, `image`, `install` and `erase` do not overlap. After a failure or a crash, the
/// same call is made again.
#[async_trait]
pub trait Machine: Send + Sync {
    /// `None` while the replica is empty.
    fn applied(&self) -> Option<Applied>;

    /// A short description by which another node decides whether it has room for a replica.
    fn outline(&self) -> Bytes;

    /// Applies a command, which may be empty, and stores `applied` with or after its effects.
    async fn apply(&self, command: Bytes, applied: Applied) -> Result<()>;

    /// The state at this moment, of a replica that is not empty. Its pages may never be read.
    async fn image(&self) -> Result<Image>;

    /// Makes room for an image with this outline, until the result is dropped.
    ///
    /// # Errors
    /// If the image cannot be taken now.
    fn reserve(self: Arc<Self>, outline: &Bytes) -> Result<Reservation>;

    /// Whether a command can make the state larger. A node without room refuses such entries.
    fn is_growing(&self, _command: &Bytes) -> bool {
        false
    }

    /// About how large an image with this outline is. `None` if images are so small that a node
    /// without room takes them too.
    fn image_bytes(&self, _outline: &Bytes) -> Option<u64> {
        None
    }

    /// Whether the state has at least so many bytes, which an image would free. The call may
    /// overlap others.
    async fn holds(&self, _bytes: u64) -> bool {
        false
    }

    /// Replaces the state.
    async fn install(&self, image: Image) -> Result<()>;

    /// Removes the state, after the replica has stopped for good.
    async fn erase(&self) -> Result<()>;

    /// Whether the replica is no longer needed. It is asked while the replica has no leader, has
    /// failed, or is quarantined.
    async fn is_obsolete(&self) -> bool;

    /// Does the work of a leader. All earlier entries are applied. The future is dropped when the
    /// leadership ends. If it returns, it is called again.
    async fn lead(self: Arc<Self>, leadership: Leadership);
}

/// The whole state of a replica.
pub struct Image {
    /// How far the state has come.
    pub applied: Applied,
    /// The [outline](Machine::outline) of the state.
    pub outline: Bytes,
    /// The state, in pages of about a megabyte at most.
    pub pages: BoxStream<'static, Result<Bytes>>,
}

/// See [`Machine::reserve`].
pub type Reservation = Box<dyn Send + Sync>;

/// openraft's snapshot.
pub(super) enum Contents {
    /// The state is in the engine, so a snapshot that only lets the log be purged needs no copy.
    Mark,
    Outgoing(Image),
    Incoming(Staged),
}

pub(super) struct StateMachine {
    pub(super) machine: Arc<dyn Machine>,
    pub(super) log: ReplicaLog,
    pub(super) store: Store,
    pub(super) intake: Arc<Intake>,
    /// openraft's worker may outlive the shutdown. The next one waits for this.
    pub(super) _turn: OwnedMutexGuard<()>,
}

pub(super) struct Mark(Applied);

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Contents;
    type SnapshotBuilder = Mark;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = self.machine.applied().unwrap_or_default();
        Ok((applied.point.map(types::log_id), types::stored_membership(&applied)))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let applied = self.machine.applied().unwrap_or_default();
            let point = types::point(entry.log_id);
            // Entries that are queued ahead of the snapshot which they follow would leave a gap.
            if applied.point.is_none_or(|last| last.index + 1 != point.index) {
                return Err(io::Error::other(format!(
                    "{point:?} does not follow {:?}",
                    applied.point
                )));
            }
            let mut before = Some(applied);
            let apply = || {
                let before = before.take().or_else(|| self.machine.applied());
                let (command, applied) = effect_of(&entry, before.unwrap_or_default());
                self.machine.apply(command, applied)
            };
            let is_growing = || match &entry.payload {
                EntryPayload::Normal(Command(it)) => !it.is_empty() && self.machine.is_growing(it),
                _ => false,
            };
            self.intake
                .noting(self.store.with_room_for(is_growing, apply).await)
                .map_err(io_error)?;
            responder.into_iter().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Mark {
        Mark(self.machine.applied().unwrap_or_default())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<Types>,
        contents: Contents,
    ) -> io::Result<()> {
        let Contents::Incoming(staged) = contents else {
            return Err(io::Error::other("the snapshot was not received"));
        };
        // The vote, and the removal of entries that contradict the image, must not be lost after it.
        self.log.flushed().await.map_err(io_error)?;
        self.intake.noting(staged.install(&*self.machine).await).map_err(io_error)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Contents>>> {
        if self.machine.applied().is_none() {
            return Ok(None);
        }
        let image = self.machine.image().await.map_err(io_error)?;
        let meta = types::snapshot_meta(&image.applied);
        Ok(Some(Snapshot { meta, snapshot: Contents::Outgoing(image) }))
    }
}

impl RaftSnapshotBuilder<Types> for Mark {
    type SnapshotData = Contents;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Contents>> {
        Ok(Snapshot { meta: types::snapshot_meta(&self.0), snapshot: Contents::Mark })
    }
}

/// The command of an entry, and how far a machine has come after it.
fn effect_of(entry: &Entry, mut applied: Applied) -> (Bytes, Applied) {
    applied.point = Some(types::point(entry.log_id));
    match &entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Normal(Command(command)) => return (command.clone(), applied),
        EntryPayload::Membership(membership) => {
            applied.members = Some(types::members(membership));
            applied.members_point = applied.point;
        }
    }
    (Bytes::new(), applied)
}
