//! [`Setup`]: a setting of production, which all servers of a comparison get alike.

use std::fs::DirBuilder;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;
use ferrokit_engine::{Error, Result};

use super::comparison::Comparison;
use crate::contest::failure;
use crate::server::certificate::Certificate;
use crate::server::connection::Connection;
use crate::server::control::Control;
use crate::server::plan::ServerPlan;
use crate::server::product::Product;
use crate::server::running::{RunningServer, free_port};
use crate::server::socket::Socket;
use crate::server::subject::Subject;

const PATIENCE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Setup {
    /// Cluster mode, with all slots on one server.
    Cluster,
    /// The clients use TLS.
    Tls,
    /// A replica follows. Only the primary's costs count.
    Replica,
    /// The server is at `maxmemory`, full of keys that expire. A load evicts those as it grows.
    Full,
}

impl Setup {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Tls => "tls",
            Self::Replica => "replica",
            Self::Full => "full",
        }
    }
}

/// A running server in its setup.
pub(super) struct SetUpServer {
    pub(super) process: RunningServer,
    replica: Option<RunningServer>,
    tls: Option<Tls>,
}

/// A port for TLS, and its certificate in a directory that goes with it.
struct Tls {
    port: u16,
    certificate: Certificate,
    directory: PathBuf,
}

impl Tls {
    fn create(directory: PathBuf) -> Result<Self> {
        let port = free_port()?;
        let made = DirBuilder::new().recursive(true).create(&directory);
        made.map_err(|error| Error::io("bench.tls", error))?;
        let certificate = Certificate::create(&directory).inspect_err(|_| remove(&directory))?;
        Ok(Self { port, certificate, directory })
    }

    fn preset(&self, subject: &mut Subject) -> Result<()> {
        if subject.product == Product::Ferrokit {
            // Beside a port for TLS, port 0 means none.
            subject.preset(&[("--port", &free_port()?.to_string())]);
        }
        subject.preset(&[
            ("--tls-port", &self.port.to_string()),
            ("--tls-cert-file", &self.certificate.file),
            ("--tls-key-file", &self.certificate.key_file),
            ("--tls-auth-clients", "no"),
        ]);
        Ok(())
    }
}

impl Drop for Tls {
    fn drop(&mut self) {
        remove(&self.directory);
    }
}

fn remove(directory: &Path) {
    if let Err(error) = std::fs::remove_dir_all(directory) {
        eprintln!("ferrokit-bench: {} stays: {error}", directory.display());
    }
}

impl SetUpServer {
    pub(super) fn start(
        comparison: &Comparison<'_>,
        subject: &Subject,
        plan: &ServerPlan,
        directory: &Path,
    ) -> Result<Self> {
        let Comparison { env, stop, options, .. } = *comparison;
        let mut subject = subject.clone();
        let mut tls = None;
        match options.setup {
            Some(Setup::Cluster) => {
                let port = free_port()?.to_string();
                subject.preset(&[("--cluster-enabled", "yes"), ("--cluster-port", &port)]);
            }
            Some(Setup::Tls) => {
                tls.insert(Tls::create(directory.with_extension("tls"))?).preset(&mut subject)?
            }
            // A replica that falls behind is not dropped, as ferrokit keeps a log for it.
            Some(Setup::Replica) if subject.product != Product::Ferrokit => subject.preset(&[
                ("--client-output-buffer-limit", "replica 0 0 0"),
                ("--repl-diskless-sync-delay", "0"),
            ]),
            _ => {}
        }
        let start = |directory: &Path| RunningServer::start(env, &subject, plan, directory, stop);
        let process = start(directory)?;
        let replica = (options.setup == Some(Setup::Replica))
            .then(|| start(&directory.with_extension("replica")))
            .transpose()?;
        let server = Self { process, replica, tls };
        server.complete(comparison).map_err(|error| server.process.explained(error))?;
        Ok(server)
    }

    /// Takes the steps that need a running server.
    fn complete(&self, comparison: &Comparison<'_>) -> Result<()> {
        if comparison.options.setup == Some(Setup::Cluster) {
            let mut control = Control::open(self.process.address())?;
            control.ask("CLUSTER ADDSLOTSRANGE 0 16383")?;
            let serves = || Ok(control.ask("CLUSTER INFO")?.contains("cluster_state:ok"));
            wait_until(comparison, "the cluster serves", serves)?;
        }
        if let Some(replica) = &self.replica {
            let mut control = Control::open(replica.address())?;
            control.ask(&format!("REPLICAOF 127.0.0.1 {}", self.process.address().port()))?;
            let is_linked = || Ok(control.info("replication", "master_link_status")? == "up");
            wait_until(comparison, "the replica is linked", is_linked)?;
        }
        Ok(())
    }

    pub(super) fn connect(&self) -> Result<Connection> {
        let address = self.process.address();
        let Some(tls) = &self.tls else { return Connection::open(address) };
        let stream = Control::open(SocketAddr::new(address.ip(), tls.port))?.stream;
        let socket = Socket::new(stream, Some(&tls.certificate.client));
        socket.map(Connection::over).map_err(|error| Error::io("bench.server.connect", error))
    }

    /// Waits until the replica, if there is one, has all earlier writes. `control` is to the primary.
    pub(super) fn await_replica(
        &self,
        comparison: &Comparison<'_>,
        control: &mut Control,
    ) -> Result<()> {
        if self.replica.is_none() {
            return Ok(());
        }
        // WAIT is about the writes of its own connection.
        control.ask("SET marker 1")?;
        wait_until(comparison, "the replica has caught up", || {
            Ok(control.ask("WAIT 1 1000")? != "0")
        })?;
        match control.figure("stats", "sync_full")? {
            ..=1 => Ok(()),
            _ => Err(failure("the replica fell behind, and needed a full sync")),
        }
    }
}

fn wait_until(
    comparison: &Comparison<'_>,
    what: &str,
    mut is_so: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let Comparison { env, stop, .. } = *comparison;
    let deadline = env.clock.monotonic() + PATIENCE;
    while !is_so()? {
        if env.clock.monotonic() > deadline {
            return Err(failure(format!("gave up waiting until {what}")));
        }
        stop.sleep(env, POLL_INTERVAL)?;
    }
    Ok(())
}
