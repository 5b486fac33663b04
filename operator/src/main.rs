//! The Kubernetes operator of ferrokit. `docs/design.md` explains it.

mod api;
mod backup;
mod control;
mod node;
mod objects;
mod server;
mod workloads;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use clap::{Args, Parser};
use futures_util::FutureExt;
use futures_util::future::select_all;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::control::{Election, Metrics, Operator, watch};

#[derive(Parser)]
#[command(version, about)]
enum Command {
    /// Runs the controllers
    Run(RunOptions),
    /// Prints the definitions of the custom resources
    Crds,
    /// Copies and deletes backups and archives, as the jobs do
    #[command(subcommand)]
    Objects(objects::Command),
}

#[derive(Args)]
struct RunOptions {
    /// The name under which this process holds the lease. No other process may have it
    #[arg(long, env = "POD_NAME")]
    identity: String,
    /// The image of this program, for the jobs that copy backups
    #[arg(long)]
    image: String,
    /// The name of the lease, in the operator's own namespace
    #[arg(long, default_value = "ferrokit-operator")]
    lease: String,
    /// A namespace to manage. Repeatable; the default is all
    #[arg(long = "namespace")]
    namespaces: Vec<String>,
    /// The DNS domain of Kubernetes
    #[arg(long, default_value = "cluster.local")]
    domain: String,
    /// Where /metrics and /health are served
    #[arg(long, default_value = "0.0.0.0:8080")]
    metrics_addr: SocketAddr,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_target(false).init();
    _ = ferrokit_tls::provider().install_default();
    let outcome = match Command::parse() {
        Command::Run(options) => run(options).await,
        Command::Objects(command) => command.run().await,
        Command::Crds => api::definitions().map(|text| print!("{text}")),
    };
    if let Err(error) = outcome {
        eprintln!("ferrokit-operator: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run(options: RunOptions) -> Result<()> {
    let mut termination = signal(SignalKind::terminate())?;
    let client = kube::Client::try_default().await.context("Kubernetes cannot be reached")?;
    let listener = TcpListener::bind(options.metrics_addr).await.context("--metrics-addr")?;
    let metrics = Arc::new(Metrics::new());
    tokio::spawn(Arc::clone(&metrics).serve(listener));
    let election = Election::join(client.clone(), &options.lease, &options.identity).await?;
    let operator = Operator::new(client, election, metrics, options.image, options.domain);
    tokio::select! {
        outcome = lead(&operator, &options.namespaces) => outcome,
        // Every step can be repeated, so none has to end first.
        _ = termination.recv() => operator.election.resign().await,
    }
}

/// Ends only with an error. The process then ends too, so that no step outlives its lease.
async fn lead(operator: &Arc<Operator>, namespaces: &[String]) -> Result<()> {
    operator.election.won().await?;
    operator.metrics.set_leader();
    let mut scopes: Vec<_> = namespaces.iter().cloned().map(Some).collect();
    if scopes.is_empty() {
        scopes.push(None);
    }
    let mut controllers = Vec::new();
    for scope in &scopes {
        controllers.push(watch::<api::FerrokitCluster>(operator, scope.as_deref()).boxed());
        controllers.push(watch::<api::FerrokitBackup>(operator, scope.as_deref()).boxed());
        controllers.push(watch::<api::FerrokitNodeCluster>(operator, scope.as_deref()).boxed());
    }
    tokio::select! {
        error = operator.election.lost() => Err(error),
        _ = select_all(controllers) => Err(anyhow!("a controller has ended")),
    }
}
