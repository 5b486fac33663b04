//! Older copies and clones of a node's directory, and the trials with them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::{WitnessRecord, decode};
use ferrokit_conformance::Rng;
use ferrokit_engine::{Clock, KeyspaceId, KvEngineExt, block_on};
use ferrokit_storage::atomic_file::{join, read_file, split};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Fs, OpenMode};
use tokio::time::{sleep, timeout};

use super::progress::{OUTAGE_MAX, Verdict};
use super::world::{Nodes, World, name};
use crate::backend::Backend;
use crate::ranges::data::CLUSTER;

pub(super) const DIRECTORY: &str = "/data";
const SECOND: Duration = Duration::from_secs(1);
/// The workloads leave it alone.
const SYSTEM: KeyspaceId = KeyspaceId(1);

/// The contents by path.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// As by `cp`, which makes new files.
    Files,
    /// A snapshot of the volume while the node runs. It can be restored until the node restarts.
    RunningVolume,
    StoppedVolume,
}

pub(super) enum Snapshot {
    Files(Files),
    /// They are written over the existing ones, which keep their identities.
    InPlace(Files),
    Volume(SimMachine),
}

pub(super) fn read_files(fs: &dyn Fs, directory: &str) -> Files {
    let mut files = Files::new();
    for entry in fs.list(directory).unwrap_or_default() {
        let path = join(directory, &entry.name);
        match entry.is_dir {
            true => files.extend(read_files(fs, &path)),
            false => {
                _ = files.insert(path.clone(), block_on(read_file(fs, &path, usize::MAX)).unwrap())
            }
        }
    }
    files
}

pub(super) fn write_files(fs: &dyn Fs, directory: &str, files: Files) {
    for path in read_files(fs, directory).keys().filter(|path| !files.contains_key(*path)) {
        fs.remove_file(path).unwrap();
    }
    for (path, bytes) in files {
        fs.create_dir_all(split(&path).0).unwrap();
        let file = fs.open(&path, OpenMode::OpenOrCreate).unwrap();
        file.set_len(0).wait().unwrap();
        file.write_now(0, bytes).unwrap();
        file.sync_all().wait().unwrap();
        fs.sync_dir(split(&path).0).unwrap();
    }
}

impl World {
    pub(super) fn endure_older_directory(&mut self, rng: &mut Rng) -> Verdict {
        let mut nodes = self.members();
        let steps = rng.below(nodes.len());
        nodes.rotate_left(steps);
        // In a larger cluster, the nodes that stay need not have seen the later state.
        let methods = [Method::Files, Method::RunningVolume, Method::StoppedVolume];
        let method = if nodes.len() == 3 { methods[rng.below(3)] } else { Method::Files };
        self.roll_back_behind_a_write(nodes[0], &nodes[1..nodes.len().div_ceil(2)], method)
    }

    /// A clone starts while its twin is cut off. The twin returns, and one of the two must give up.
    pub(super) fn endure_clone(&mut self, rng: &mut Rng) -> Verdict {
        let nodes = self.members();
        let original = nodes[rng.below(nodes.len())];
        let snapshot =
            self.snapshot(original, [Method::Files, Method::StoppedVolume][rng.below(2)]);
        self.let_peers_witness()?;
        let clone = self.launch(|_| ());
        self.restore(clone, snapshot);
        self.isolate(original);
        self.pass(SECOND * (2 + rng.below(6) as u32));
        self.reconnect(original);
        self.pass(OUTAGE_MAX);
        let mut retired = vec![original, clone];
        retired.retain(|node| self.nodes.retirement(*node).is_some());
        let [loser] = retired[..] else {
            return Err(format!("{} of two twins have retired", retired.len()));
        };
        self.retire(loser);
        Ok(())
    }

    /// Crashes, power losses and full disks must not be taken for copies.
    pub(super) fn demand_no_quarantine(&mut self) -> Verdict {
        for node in self.members() {
            if self.witness_record(node).lineage.unwrap().generation > 0 {
                return Err(format!("{} was taken for a copy", name(node)));
            }
        }
        Ok(())
    }

    /// A write is acknowledged while the `lagging` nodes are down. Then only those run, with an older
    /// copy of `node`.
    pub(super) fn roll_back_behind_a_write(
        &mut self,
        node: usize,
        lagging: &[usize],
        method: Method,
    ) -> Verdict {
        let snapshot = self.snapshot(node, method);
        if method != Method::Files {
            self.let_peers_witness()?;
        }
        lagging.iter().for_each(|other| self.kill(*other, CrashMode::ProcessKill));
        // The lagging nodes can be the majority of a group.
        let is_acknowledged = self.set_marker(node);
        let mut absent = self.members();
        absent.iter().for_each(|other| self.kill(*other, CrashMode::ProcessKill));
        absent.retain(|other| *other != node && !lagging.contains(other));
        self.restore(node, snapshot);
        lagging.iter().for_each(|other| self.restart(*other));
        self.pass(3 * SECOND);
        // By now only the stored quarantine shows that it is a copy.
        self.kill(node, CrashMode::DropUnsynced);
        self.restart(node);
        if is_acknowledged && self.get_marker(node, 4 * SECOND) == Some(None) {
            return Err("an acknowledged write is lost".into());
        }
        absent.iter().for_each(|other| self.restart(*other));
        match self.get_marker(node, 2 * OUTAGE_MAX) {
            None => Err("no progress: the copy stays without a leader".into()),
            Some(None) if is_acknowledged => Err("an acknowledged write is lost".into()),
            Some(_) => Ok(()),
        }
    }

    pub(super) fn snapshot(&mut self, node: usize, method: Method) -> Snapshot {
        let machine = self.machine_of(node);
        match method {
            Method::Files => Snapshot::Files(read_files(&machine.fs(), DIRECTORY)),
            Method::RunningVolume => Snapshot::InPlace(read_files(&machine.fs(), DIRECTORY)),
            Method::StoppedVolume => {
                self.restart(node);
                self.until(|nodes| nodes.running(node).is_some());
                Snapshot::Volume(machine.crash(CrashMode::ProcessKill))
            }
        }
    }

    /// Starts the node on the snapshot.
    pub(super) fn restore(&mut self, node: usize, snapshot: Snapshot) {
        self.kill(node, CrashMode::ProcessKill);
        let fs = self.machine_of(node).fs();
        let now = self.members().iter().map(|it| self.machine_of(*it).clock().now()).max();
        match snapshot {
            Snapshot::Files(files) => {
                fs.remove_dir_all(DIRECTORY).unwrap();
                // All simulated disks count their files from 0.
                for _ in 0..1000 {
                    fs.open("/scratch", OpenMode::CreateNew).unwrap();
                    fs.remove_file("/scratch").unwrap();
                }
                write_files(&fs, DIRECTORY, files);
            }
            Snapshot::InPlace(files) => write_files(&fs, DIRECTORY, files),
            Snapshot::Volume(machine) => self.nodes.0.borrow_mut()[node].machine = machine,
        }
        self.machine_of(node).clock().set_wall(now.unwrap());
        self.restart(node);
    }

    pub(super) fn machine_of(&self, node: usize) -> SimMachine {
        self.nodes.0.borrow()[node].machine.clone()
    }

    pub(super) fn isolate(&mut self, node: usize) {
        let others = self.members().into_iter().filter(|other| *other != node);
        others.for_each(|other| self.sim.partition(name(node), name(other)));
    }

    pub(super) fn reconnect(&mut self, node: usize) {
        let others = self.members().into_iter().filter(|other| *other != node);
        others.for_each(|other| self.sim.repair(name(node), name(other)));
    }

    pub(super) fn witness_record(&mut self, node: usize) -> WitnessRecord {
        self.until(|nodes| nodes.running(node).is_some());
        let stored = self.run(async move |nodes| {
            let read = nodes.on(node, |it| async move {
                Ok(it.ranges.0.store.engine.get(CLUSTER, b"witness").await.unwrap())
            });
            read.await
        });
        decode(stored.unwrap().unwrap().into()).unwrap()
    }

    /// Lets all logs grow, and the nodes meet.
    pub(super) fn let_peers_witness(&mut self) -> Verdict {
        self.demand_writes(&self.members()[..1])?;
        self.pass(2 * SECOND);
        Ok(())
    }

    /// Returns whether the write is acknowledged.
    fn set_marker(&mut self, node: usize) -> bool {
        self.run(async move |nodes| {
            let set = || {
                nodes.on(node, |it| async move {
                    it.ranges.write(SYSTEM, b"marker", Some(Bytes::new())).await
                })
            };
            retry_for(OUTAGE_MAX, set).await.is_some()
        })
    }

    /// `None` if no read succeeds in time.
    fn get_marker(&mut self, node: usize, time: Duration) -> Option<Option<Bytes>> {
        self.run(async move |nodes| {
            let get =
                || nodes.on(node, |it| async move { it.ranges.get(SYSTEM, b"marker", None).await });
            retry_for(time, get).await
        })
    }
}

impl Nodes {
    pub(super) fn retirement(&self, node: usize) -> Option<String> {
        self.running(node)?.ranges.0.cluster.retirement().map(str::to_owned)
    }
}

async fn retry_for<T>(time: Duration, call: impl AsyncFn() -> tonic::Result<T>) -> Option<T> {
    let tries = async {
        loop {
            match call().await {
                Ok(value) => return value,
                Err(_) => sleep(SECOND / 10).await,
            }
        }
    };
    timeout(time, tries).await.ok()
}
