//! [`Snapshot`]: the RDB file of a full sync, which is made from a checkpoint while clients write.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_redis::Store;
use ferrokit_redis::rdb::{self, RdbError};
use ferrokit_server_core::persistence::frozen::{COPIES, Frozen};
use ferrokit_server_core::system::pool::Stop;

use super::obstacles;
use crate::links::ReplicationServices;
use crate::links::fault::{Fault, Result};
use crate::parameters::ReplicationSettings;
use crate::state::command_streams::{CommandStream, Edition, Position};
use crate::state::records::Id;

const POLL_TIME: Duration = Duration::from_millis(1);

pub(super) struct Snapshot {
    /// It has no name any more.
    pub file: File,
    /// The file has exactly the commands before this offset.
    pub offset: u64,
}

/// Makes the file for a reader of the stream with this id. Dropping the future stops the work.
pub(super) async fn make(
    services: &Arc<ReplicationServices>,
    stream: &CommandStream,
    id: Id,
    client: u64,
) -> Result<Snapshot> {
    let began = services.monotonic();
    let job = Job { services: Arc::clone(services), edition: stream.edition, id, client };
    match services.pool.spawn_blocking(COPIES, move |stop| job.run(&stop))?.await? {
        Ok(snapshot) => Ok(snapshot),
        Err(Failure::StreamEnded(why)) => Err(Fault::passing(why)),
        Err(Failure::File(error)) => Err(obstacles::note_failure(services, stream, error, began)),
    }
}

struct Job {
    services: Arc<ReplicationServices>,
    edition: Edition,
    id: Id,
    client: u64,
}

enum Failure {
    StreamEnded(String),
    File(RdbError),
}

impl<E: Into<RdbError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::File(error.into())
    }
}

impl Job {
    fn run(&self, stop: &Stop) -> Result<Snapshot, Failure> {
        let services = &*self.services;
        let frozen = Frozen::begin(&services.persistence, self.client)?;
        let (store, position) = self.take_checkpoint(&frozen)?;
        let mut output = frozen.scratch_file(stop)?;
        let abilities =
            self.edition.abilities(*services.settings.replication().repl_redis_features.get());
        let aux_fields = vec![("repl-stream-db".to_owned(), position.database.to_string())];
        services.host.wait(rdb::save_for_replica(&store, &abilities, &mut output, aux_fields))?;
        Ok(Snapshot { file: output.file, offset: position.offset })
    }

    /// Returns the checkpoint, and its place in the stream.
    fn take_checkpoint(&self, frozen: &Frozen<'_>) -> Result<(Store, Position), Failure> {
        let host = &self.services.host;
        let replication = &self.services.state;
        let streams = &replication.command_streams;
        let live = self.services.store();
        let _only_cut = host.wait(streams.cutting.lock());
        let marks = streams.of(self.edition).mark_commits(self.id).map_err(Failure::StreamEnded)?;
        let cut = host.wait(live.begin_cut())?;
        let store = frozen.take_timeless_store()?.with_types_of(live);
        let commits = host.wait(cut.commits_in(&store))?;
        loop {
            match marks.after(commits).map_err(Failure::StreamEnded)? {
                Some(position) => return Ok((store, position)),
                // The last commit is in the engine, and about to reach the tap.
                None => host.wait(host.env.timer.sleep(POLL_TIME)),
            }
        }
    }
}
