//! [`Setup`]: a setting of production, which all servers of a comparison get alike.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use ferrokit_engine::{Error, Result};

use super::comparison::Comparison;
use crate::contest::{Scratch, failure, wait_until};
use crate::server::certificate::Certificate;
use crate::server::connection::Connection;
use crate::server::control::Control;
use crate::server::plan::ServerPlan;
use crate::server::product::Product;
use crate::server::running::{RunningServer, free_port};
use crate::server::socket::Socket;
use crate::server::subject::Subject;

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
    _files: Scratch,
}

impl Tls {
    fn create(directory: &Path) -> Result<Self> {
        let files = Scratch::create(&directory.display().to_string(), "certificate")?;
        let certificate = Certificate::create(&files.directory()?)?;
        Ok(Self { port: free_port()?, certificate, _files: files })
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
                tls.insert(Tls::create(&directory.with_extension("tls"))?).preset(&mut subject)?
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
        let Comparison { env, stop, options, .. } = *comparison;
        if options.setup == Some(Setup::Cluster) {
            let mut control = Control::open(self.process.address())?;
            control.ask("CLUSTER ADDSLOTSRANGE 0 16383")?;
            let serves = &mut || Ok(control.ask("CLUSTER INFO")?.contains("cluster_state:ok"));
            wait_until(env, stop, "the cluster serves", POLL_INTERVAL, serves)?;
        }
        if let Some(replica) = &self.replica {
            let mut control = Control::open(replica.address())?;
            control.ask(&format!("REPLICAOF 127.0.0.1 {}", self.process.address().port()))?;
            let is_linked = &mut || Ok(control.info("replication", "master_link_status")? == "up");
            wait_until(env, stop, "the replica is linked", POLL_INTERVAL, is_linked)?;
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
        let Comparison { env, stop, .. } = *comparison;
        let has_caught_up = &mut || Ok(control.ask("WAIT 1 1000")? != "0");
        wait_until(env, stop, "the replica has caught up", POLL_INTERVAL, has_caught_up)?;
        match control.figure("stats", "sync_full")? {
            ..=1 => Ok(()),
            _ => Err(failure("the replica fell behind, and needed a full sync")),
        }
    }
}
