//! Gives a replica that starts without a store the files of its primary's checkpoint.
//!
//! That needs the same engine on both sides, and must come before the engine is opened. If it fails,
//! the replica opens an empty store, and gets a sweep.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::sync::Arc;

use ferrokit_engine::{Durability, EngineUrl, Env, StoppableClock};
use ferrokit_redis::{Store, rdb};
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::sparse::write_copy;
use ferrokit_storage::{File, Fs, Host, OpenMode};

use super::channel::Channel;
use super::fault::{Fault, Result};
use super::link::Link;
use super::{ReplicationServices, handshake};
use crate::state::message::{FromPrimary, FromReplica, Identity, Request};
use crate::state::records::{
    Contact, Dataset, OwnStream, PRIMARY_KEY, Position, Progress, Record, ReplicaCount,
    UNLOGGED_KEY,
};
use crate::state::role::Phase;
use crate::state::stream::{changes_of, checkpoint_kind};

/// The files gather within the engine's directory, which may be a mount point.
const PART_NAME: &str = "ferrokit-from-primary.part";
/// Their directory has this name from when they are complete until all have moved up.
const WHOLE_NAME: &str = "ferrokit-from-primary";
/// So much of a file is written before its way to the device begins.
const WRITEBACK_BYTES: u64 = 8 << 20;

/// The connection that has brought a checkpoint. While it lasts, the primary keeps the log after that.
pub(crate) struct LogHold {
    _socket: TcpStream,
}

/// Fetches a checkpoint if there is no store.
pub(crate) fn seed(services: &Arc<ReplicationServices>) -> Option<LogHold> {
    let order = services.state.role.order();
    let kind = checkpoint_kind(&services.settings)?;
    let directory = unused_directory(services)?;
    let primary = order.primary.as_ref()?;
    let seed = Seed { services, primary, staging: join(&directory, PART_NAME), directory };
    let connected = Link::connect(services, &order, primary).map_err(Fault::from);
    let hold = connected.and_then(|link| seed.fetch(link, &kind)).inspect_err(|why| {
        tracing::info!(%primary, %why, "the replica begins without a checkpoint");
        if let Err(error) = services.host.fs.remove_dir_all(&seed.staging) {
            tracing::warn!(%error, "a part of the primary's checkpoint is left");
        }
    });
    services.state.role.change_link(&order, |link| link.phase = Phase::Connect);
    hold.ok()
}

/// Ends a seeding that was cut off. Returns the engine's directory if that has no store.
fn unused_directory(services: &ReplicationServices) -> Option<String> {
    let fs = &*services.host.fs;
    let url = EngineUrl::parse(&services.settings.engine_url()).ok()?;
    let directory = fs.absolute(url.path()).ok()?.trim_end_matches('/').to_owned();
    if !fs.exists(&directory).ok()? {
        return Some(directory);
    }
    if fs.exists(&join(&directory, WHOLE_NAME)).ok()? {
        let log = |why: &Fault| tracing::error!(%why, "the primary's checkpoint stays incomplete");
        move_up(fs, &directory).inspect_err(log).ok()?;
    }
    if fs.exists(&join(&directory, PART_NAME)).ok()? {
        fs.remove_dir_all(&join(&directory, PART_NAME)).ok()?;
    }
    fs.list(&directory).ok()?.is_empty().then_some(directory)
}

fn move_up(fs: &dyn Fs, directory: &str) -> Result<()> {
    let whole = join(directory, WHOLE_NAME);
    for entry in fs.list(&whole)? {
        fs.rename(&join(&whole, &entry.name), &join(directory, &entry.name))?;
    }
    fs.sync_dir(directory)?;
    fs.remove_dir_all(&whole)?;
    Ok(fs.sync_dir(directory)?)
}

struct Seed<'s> {
    services: &'s ReplicationServices,
    primary: &'s Primary,
    directory: String,
    staging: String,
}

impl Seed<'_> {
    fn fetch(&self, mut link: Link<'_>, kind: &str) -> Result<LogHold> {
        let fs = &self.services.host.fs;
        let round_trip = handshake::ask_for_checkpoint(&mut link, kind)?;
        let mut channel = Channel::new(link)?;
        let message = channel.wait_for_message()?;
        let FromPrimary::Identity(identity) = FromPrimary::decode(&message)? else {
            return Err(Fault::out_of_turn());
        };
        let wants_compression = channel.wants_compression(round_trip);
        channel.send(FromReplica::Request(Request { wants_compression, ..Request::default() }))?;
        let FromPrimary::Checkpoint { history } =
            FromPrimary::decode(&channel.wait_for_message()?)?
        else {
            return Err(Fault::out_of_turn());
        };
        tracing::info!(primary = %self.primary, "a full sync begins, by a checkpoint");
        self.services.state.role.change_link(channel.link.order, |link| link.phase = Phase::Sync);
        self.receive_files(&mut channel)?;
        self.adopt(&identity, history)?;
        fs.rename(&self.staging, &join(&self.directory, WHOLE_NAME))?;
        fs.sync_dir(&self.directory)?;
        move_up(&**fs, &self.directory)?;
        fs.sync_dir(parent_of(&self.directory))?;
        tracing::info!(primary = %self.primary, "the primary's checkpoint is stored");
        Ok(LogHold { _socket: channel.link.duplicate_socket()? })
    }

    fn receive_files(&self, channel: &mut Channel<'_>) -> Result<()> {
        let fs = &self.services.host.fs;
        let mut paths: Vec<String> = Vec::new();
        let mut current: Option<(Arc<dyn File>, u64)> = None;
        loop {
            let message = channel.wait_for_message()?;
            let (name, bytes) = match FromPrimary::decode(&message)? {
                FromPrimary::File { path, bytes } => (path, bytes),
                FromPrimary::Heartbeat { .. } => continue,
                FromPrimary::Swept(_) => break,
                _ => return Err(Fault::out_of_turn()),
            };
            let path = join(&self.staging, within_checkpoint(name)?);
            let (file, offset) = match current.take().filter(|_| paths.last() == Some(&path)) {
                Some(open) => open,
                None => {
                    fs.create_dir_all(parent_of(&path))?;
                    let file = fs.open(&path, OpenMode::CreateNew)?;
                    paths.push(path);
                    (file, 0)
                }
            };
            write_copy(&*file, offset, bytes)?;
            let end = offset + bytes.len() as u64;
            if end / WRITEBACK_BYTES > offset / WRITEBACK_BYTES {
                file.begin_writeback(0, end);
            }
            current = Some((file, end));
        }
        for path in &paths {
            self.services.host.wait(fs.open(path, OpenMode::ReadWrite)?.sync_all())?;
            channel.keep_alive()?;
        }
        let directories: BTreeSet<_> = paths.iter().map(|path| parent_of(path)).collect();
        Ok(directories.into_iter().try_for_each(|directory| fs.sync_dir(directory))?)
    }

    /// Makes the copy a replica's store. That also shows that it opens with the options here.
    fn adopt(&self, of: &Identity<'_>, history: u64) -> Result<()> {
        let host = &self.services.host;
        let settings = &self.services.settings;
        let clock = Arc::new(StoppableClock::stopped(Arc::clone(&host.env.clock)));
        let stopped = Host { env: Env { clock, ..host.env.clone() }, ..host.clone() };
        // No other store is open yet. With less memory, the copy might give up its index for good.
        let url = settings.engine_to_adopt(host)?.with_path(&self.staging)?;
        let engine = ferrokit_engines::open_parsed(&stopped, &url)?;
        let store = Store::without_accesses(engine, &host.env);
        let recorded = host.wait(self.write_records(&store, of, history));
        let closed = host.wait(store.engine().close());
        recorded.and(Ok(closed?))
    }

    async fn write_records(&self, store: &Store, of: &Identity<'_>, history: u64) -> Result<()> {
        if store.has_unfinished_commit().await?
            || !store.partitions_within_commit().await?.is_empty()
        {
            return Err(Fault::passing("the checkpoint has half a commit"));
        }
        let forks = changes_of(store)?.history().map(|it| it.forks).unwrap_or_default();
        let fork = forks.first().filter(|(left, _)| *left == history);
        let offset = fork.ok_or_else(|| Fault::passing("the checkpoint has no position"))?.1.0;
        let position = Position { stream: of.stream.id, history, offset };
        let progress =
            Progress::Ferrokit { position, root_offset: offset, upstream: None }.encode();
        let dataset = Dataset { is_copy: true, ..of.dataset }.encode();
        let address = self.primary.to_string();
        let records = [
            (OwnStream::KEY, None),
            (UNLOGGED_KEY, None),
            (Contact::KEY, None),
            (ReplicaCount::KEY, None),
            (Progress::KEY, Some(progress.as_slice())),
            (Dataset::KEY, Some(dataset.as_slice())),
            (PRIMARY_KEY, Some(address.as_bytes())),
        ];
        rdb::mark_used(store).await?;
        let ticket = store.set_replication_records(&records, Durability::Synced).await?;
        Ok(store.committed(ticket).await?)
    }
}

/// The path, unless it could lead out of the checkpoint.
fn within_checkpoint(path: &[u8]) -> Result<&str> {
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains('\0');
    let path = str::from_utf8(path).ok().filter(|path| path.split('/').all(is_name));
    path.ok_or_else(|| Fault::passing("the primary names a file outside its checkpoint"))
}

fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty()).unwrap_or("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_cannot_name_a_file_outside_the_checkpoint() {
        assert!(within_checkpoint(b"log/origin").is_ok());
        for path in ["", "/etc/passwd", "../x", "log/../../x", "log/"] {
            assert!(within_checkpoint(path.as_bytes()).is_err(), "{path}");
        }
    }
}
