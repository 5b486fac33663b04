//! Runs a node until a signal stops it.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferrokit_engine::Env;
use ferrokit_node::{Config, Monitor, Node};
use ferrokit_service::log::Log;
use ferrokit_service::metrics::{MetricsSocket, Observed, metric};
use ferrokit_service::signals::Signals;
use ferrokit_service::systemd::{SOCKET_VARIABLE, Systemd};
use ferrokit_storage::raise_open_files_limit;
use tokio::sync::Notify;

use crate::options::Options;
use crate::reload::{self, Reloader};
use crate::secrets::Secret;
use crate::{Outcome, allocator, block_on, sources};

pub(crate) fn run(options: &Options) -> Outcome {
    let secrets = options.secrets()?;
    let config = options.node_config(&secrets)?;
    let log = options.start_log()?;
    tracing::debug!(?config, "starting");
    options.budget().report(&config);
    // They are no error: Kubernetes sets such variables for a service named ferrokit-node.
    let unknown = sources::unknown_variables();
    if !unknown.is_empty() {
        tracing::warn!(names = %unknown.join(","), "unknown variables are ignored");
    }
    // Under the usual soft limit, connections could leave the engine no file to open.
    raise_open_files_limit(u64::MAX);
    allocator::configure();
    let systemd =
        Systemd::from_environment().map_err(|error| format!("{SOCKET_VARIABLE}: {error}"))?;
    let report = Arc::new(Report::default());
    if let Some(socket) = MetricsSocket::bind(options.metrics_addr.as_deref().unwrap_or_default())?
    {
        // Its thread answers until the process ends.
        let server = socket.serve(Arc::<Report>::clone(&report), Env::system().spawner.as_ref())?;
        tracing::info!(address = %server.address(), "metrics are served");
    }
    let reload_period = options.reload_period.0;
    let node = block_on(until_signal(config, secrets, reload_period, &log, &systemd, &report))?;
    systemd.stopping();
    if let Some(node) = node {
        node.drain(options.shutdown_timeout.0)?;
    }
    tracing::info!("stopped");
    Ok(())
}

/// Returns no node if the signal came while the engine was being opened. That leaves the engine's
/// files as a crash would.
async fn until_signal(
    config: Config,
    secrets: Vec<Secret>,
    reload_period: Duration,
    log: &Log,
    systemd: &Systemd,
    report: &Report,
) -> Outcome<Option<Node>> {
    // The handlers come first, so that from the node's first answer on a signal drains it.
    let mut signals = Signals::new()?;
    let reload = Notify::new();
    let on_hang_up = || {
        log.reopen();
        reload.notify_one();
    };
    systemd.loading();
    let first_config = config.clone();
    let node = tokio::select! {
        biased;
        node = tokio::task::spawn_blocking(move || Node::start(first_config)) => node??,
        signal = signals.received(on_hang_up) => {
            tracing::info!(?signal, "stopping before the engine is open");
            return Ok(None);
        }
    };
    report.monitor.get_or_init(|| node.monitor());
    if let Some((id, address)) = node.membership() {
        tracing::info!(node = id, "a node of a cluster");
        tracing::info!(%address, "peers are accepted");
    }
    let addresses: Vec<String> = node.addresses().iter().map(ToString::to_string).collect();
    // Scripts wait for this line and take the addresses from it: the manual promises it.
    tracing::info!(listen = %addresses.join(","), "ready to accept connections");
    systemd.ready();
    tokio::spawn(allocator::release_idle_pages());
    let reloader = Reloader { node: &node, config, secrets, figures: &report.reloads };
    let signal = tokio::select! {
        signal = signals.received(on_hang_up) => signal,
        never = reloader.run(reload_period, &reload) => match never {},
    };
    tracing::info!(?signal, "stopping");
    Ok(Some(node))
}

/// Answers for the node, also before its engine is open.
#[derive(Default)]
struct Report {
    monitor: OnceLock<Monitor>,
    reloads: reload::Figures,
}

impl Observed for Report {
    fn metrics(&self) -> Pin<Box<dyn Future<Output = String> + '_>> {
        let monitor = self.monitor.get();
        let mut text = monitor.map(Monitor::metrics).unwrap_or_default();
        let help = "Whether the engine is not open yet";
        metric(&mut text, "node_loading", "gauge", help, monitor.is_none().into());
        self.reloads.write(&mut text);
        Box::pin(std::future::ready(text))
    }

    fn trouble(&self) -> Option<String> {
        match self.monitor.get() {
            Some(monitor) => monitor.health().err(),
            None => Some("the engine is not open yet".to_owned()),
        }
    }
}
