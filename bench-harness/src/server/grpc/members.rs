//! [`Members`]: the processes of a cluster, of nodes or of etcd.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;

use ferrokit_engine::{Error, Result};
use ferrokit_storage::Host;

use super::failed;
use crate::server::running::{RunningServer, data_directory};
use crate::server::{ServerUsage, Stop};

/// What a server logs with its address.
pub(super) const NODE_MARKER: &str = "ready to accept";
pub(super) const ETCD_MARKER: &str = "serving ";
const PEER_MARKER: &str = "peers are accepted";
/// Lets etcd choose a free port.
pub(super) const ETCD_URL: &str = "http://127.0.0.1:0";

/// Dropping them kills them, and removes their directories.
pub(super) struct Members(Vec<RunningServer>);

/// What the members of a cluster have in common.
pub(super) struct Launch<'a> {
    pub(super) host: &'a Host,
    pub(super) program: &'a Path,
    pub(super) count: usize,
    /// Each member gets a directory in it.
    pub(super) parent: &'a Path,
    pub(super) stop: &'a Stop,
}

impl Launch<'_> {
    /// Both functions get a member's data directory. `arguments` names the engine too.
    pub(super) fn nodes(
        &self,
        engine: &dyn Fn(&str) -> String,
        arguments: &dyn Fn(&str) -> Vec<String>,
    ) -> Result<Members> {
        self.bootstrap(engine)?;
        let mut members = Vec::new();
        let mut first_peer: Option<SocketAddr> = None;
        for index in 0..self.count {
            let mut command = Command::new(self.program);
            command.args(arguments(&data_directory(&self.directory(index))));
            command.args(["--peer-listen", "127.0.0.1:0"]);
            if let Some(peer) = first_peer {
                command.args(["--join", &peer.to_string()]);
            }
            let mut member = self.spawn(index, command)?;
            member.await_announcement(NODE_MARKER, self.stop)?;
            let peer = member.announced(PEER_MARKER);
            let peer = peer.ok_or_else(|| member.explained(failed("it accepts no peers")))?;
            first_peer.get_or_insert(peer);
            members.push(member);
        }
        Ok(Members(members))
    }

    fn bootstrap(&self, engine: &dyn Fn(&str) -> String) -> Result<()> {
        let directory = self.directory(0);
        let data = data_directory(&directory);
        self.host.fs.create_dir_all(&data)?;
        let mut command = Command::new(self.program);
        command.args(["bootstrap", "--engine", &engine(&data)]);
        let complaint = match command.output() {
            Ok(output) if output.status.success() => return Ok(()),
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => error.to_string(),
        };
        self.host.fs.remove_dir_all(&directory.display().to_string())?;
        Err(failed(format!("ferrokit-node bootstrap failed: {complaint}")))
    }

    /// `arguments` gets a member's data directory.
    pub(super) fn etcd(&self, arguments: &dyn Fn(&str) -> Vec<String>) -> Result<Members> {
        let urls = free_urls(self.count).map_err(failed)?;
        let named = urls.iter().enumerate().map(|(index, url)| format!("member-{index}={url}"));
        let cluster = named.collect::<Vec<_>>().join(",");
        let mut members = Vec::new();
        for (index, url) in urls.iter().enumerate() {
            let mut command = Command::new(self.program);
            command.args(arguments(&data_directory(&self.directory(index))));
            command.arg(format!("--name=member-{index}"));
            command.arg(format!("--listen-peer-urls={url}"));
            command.arg(format!("--initial-advertise-peer-urls={url}"));
            command.arg(format!("--initial-cluster={cluster}"));
            members.push(self.spawn(index, command)?);
        }
        // None serves before a majority runs.
        for member in &mut members {
            member.await_announcement(ETCD_MARKER, self.stop)?;
        }
        Ok(Members(members))
    }

    fn spawn(&self, index: usize, command: Command) -> Result<RunningServer> {
        let name = format!("member {index}");
        RunningServer::spawn(&self.host.env, &name, command, &self.directory(index))
    }

    fn directory(&self, index: usize) -> PathBuf {
        self.parent.join(format!("member-{index}"))
    }
}

/// The members of etcd must know each other's ports before they start.
fn free_urls(count: usize) -> std::io::Result<Vec<String>> {
    let listeners = (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    let listeners = listeners.collect::<std::io::Result<Vec<_>>>()?;
    listeners.iter().map(|listener| Ok(format!("http://{}", listener.local_addr()?))).collect()
}

impl Members {
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.0.iter().map(RunningServer::address).collect()
    }

    /// The sum over all members.
    pub(super) fn usage(&self) -> Result<ServerUsage> {
        let mut total = ServerUsage::default();
        for member in &self.0 {
            if member.has_ended()? {
                return Err(failed("a member has ended"));
            }
            let usage = member.usage()?;
            total.cpu_ns += usage.cpu_ns;
            total.resident_bytes += usage.resident_bytes;
        }
        Ok(total)
    }

    /// Sends SIGKILL. The directory stays, because removing it would take time.
    pub(super) fn kill(&self, address: &str) -> Result<()> {
        let member = self.0.iter().find(|member| member.address().to_string() == address);
        member.ok_or_else(|| failed(format!("no member listens on {address}")))?.kill_group();
        Ok(())
    }

    /// Adds the end of each member's log to an error.
    pub(super) fn explained(&self, error: Error) -> Error {
        self.0.iter().fold(error, |error, member| member.explained(error))
    }
}
