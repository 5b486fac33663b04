//! `ferrokit-server demo-cluster`: a cluster on this machine, for as long as the tool runs.

use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use ferrokit_engine::{Env, Error, Result};
use ferrokit_module::Module;
use ferrokit_redis_client::blocking::{Connection, connect};
use ferrokit_server_cluster::parameters::PEER_PORT_OFFSET;
use ferrokit_server_core::server::program::show;
use ferrokit_server_core::system::pool;
use ferrokit_service::signals::Signals;
use ferrokit_storage::{Host, IoBackend};

use super::Tool;
use super::arguments::Arguments;

pub(crate) const TOOL: Tool = Tool {
    name: NAME,
    usage: "[--port FIRST] [--shards N] [--replicas N]",
    summary: "Runs a cluster on this machine until Ctrl-C, and removes its data then",
    details: "  --port FIRST  The port of the first server; the others follow [default: 7001]
  --shards N    Primaries [default: 3]
  --replicas N  Replicas of each [default: 1]

Each server is a process. Kill one to see a failover, which takes 2 seconds here.
",
    run,
};

const NAME: &str = "demo-cluster";
const SERVERS_MAX: u32 = 60;
const POLL_TIME: Duration = Duration::from_millis(100);
const POLLS_MAX: usize = 600;
const PATIENCE: Duration = Duration::from_secs(10);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// The processes and their directory, which end with it.
struct Demo {
    host: Host,
    directory: PathBuf,
    servers: Vec<(u32, Child)>,
}

fn failed(error: std::io::Error) -> Error {
    Error::io(NAME, error)
}

fn run(mut arguments: Arguments, _: Vec<Module>) -> Result<ExitCode> {
    let first = arguments.number("--port")?.unwrap_or(7001);
    let shards = arguments.number("--shards")?.unwrap_or(3);
    let replicas = arguments.number("--replicas")?.unwrap_or(1);
    let count = shards.saturating_mul(replicas.saturating_add(1));
    let first_max = u32::from(u16::MAX - PEER_PORT_OFFSET) - SERVERS_MAX;
    if !(1..=SERVERS_MAX).contains(&count) || !(1..=first_max).contains(&first) {
        let why = format!("it takes 1 to {SERVERS_MAX} servers, and a port from 1 to {first_max}");
        return Err(arguments.refused(&why));
    }
    arguments.finish()?;

    let runtime = pool::runtime().map_err(failed)?;
    runtime.block_on(async {
        let mut signals = Signals::new().map_err(failed)?;
        let mut demo = Demo::start(first..first + count)?;
        let serve = async {
            demo.await_info(&format!("cluster_known_nodes:{count}\r")).await?;
            ask(first, &format!("CLUSTER REBALANCE REPLICAS {replicas}")).map_err(failed)?;
            demo.await_info("cluster_state:ok").await?;
            demo.await_info("cluster_rebalancing:0").await?;
            demo.describe()?;
            std::future::pending().await
        };
        tokio::select! {
            _ = signals.received(|| {}) => Ok(ExitCode::SUCCESS),
            failure = serve => failure,
        }
    })
}

/// The text of the reply to a command whose words have spaces between them.
fn ask(port: u32, command: &str) -> std::io::Result<String> {
    let stream = connect((Ipv4Addr::LOCALHOST, port as u16), PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut connection = Connection::new(stream, REPLY_BYTES_MAX, REPLY_BYTES_MAX);
    let reply = connection.ask(&Vec::from_iter(command.split(' ')))?;
    match reply.error().map(String::from_utf8_lossy) {
        Some(error) => Err(std::io::Error::other(format!("-{error}"))),
        None => Ok(String::from_utf8_lossy(reply.bytes()).into_owned()),
    }
}

impl Demo {
    fn start(ports: std::ops::Range<u32>) -> Result<Self> {
        let random = Env::system().random;
        let directory =
            std::env::temp_dir().join(format!("ferrokit-demo-{:016x}", random.next_u64()));
        let secret = format!("{:016x}{:016x}", random.next_u64(), random.next_u64());
        let mut demo =
            Self { host: Host::system(IoBackend::Threads)?, directory, servers: Vec::new() };
        let seed = format!("127.0.0.1:{}", ports.start);
        for port in ports {
            let directory = demo.directory.join(port.to_string());
            demo.host.fs.create_dir_all(&directory.to_string_lossy())?;
            demo.servers.push((port, spawn(&directory, port, &seed, &secret).map_err(failed)?));
        }
        Ok(demo)
    }

    /// Waits until CLUSTER INFO has a text on all servers.
    async fn await_info(&mut self, text: &str) -> Result<()> {
        for _ in 0..POLLS_MAX {
            for (port, server) in &mut self.servers {
                if server.try_wait().map_err(failed)?.is_some() {
                    let why = server.stderr.take().and_then(|it| std::io::read_to_string(it).ok());
                    let why = why.unwrap_or_default();
                    return Err(Error::invalid(
                        NAME,
                        format!("the server on {port} has ended. {}", why.trim()),
                    ));
                }
            }
            if self
                .servers
                .iter()
                .all(|(port, _)| ask(*port, "CLUSTER INFO").is_ok_and(|it| it.contains(text)))
            {
                return Ok(());
            }
            tokio::time::sleep(POLL_TIME).await;
        }
        Err(failed(std::io::Error::other(format!("the servers do not reach {}", text.trim()))))
    }

    fn describe(&self) -> Result<()> {
        for (port, server) in &self.servers {
            let is_primary =
                ask(*port, "INFO replication").map_err(failed)?.contains("role:master");
            let role = if is_primary { "primary" } else { "replica" };
            show(&format!("127.0.0.1:{port}  {role}  process {}\n", server.id()))?;
        }
        let port = self.servers.first().map_or(0, |(port, _)| *port);
        let directory = self.directory.display();
        show(&format!(
            "Data and logs are in {directory}\nThe cluster is ready: redis-cli -c -p {port}\n"
        ))
    }
}

fn spawn(directory: &Path, port: u32, seed: &str, secret: &str) -> std::io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--dir").arg(directory).args(["--port", &port.to_string(), "--logfile", "log"]);
    command.args(["--workers", "1", "--cluster-enabled", "yes", "--cluster-node-timeout", "2000"]);
    command.args(["--cluster-seeds", seed]).env("FERROKIT_CLUSTER_SECRET", secret);
    // In a group of its own, so that Ctrl-C starts no failovers.
    command
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
}

impl Drop for Demo {
    fn drop(&mut self) {
        for (_, server) in &mut self.servers {
            // It may have ended already.
            _ = server.kill();
            _ = server.wait();
        }
        if let Err(error) = self.host.fs.remove_dir_all(&self.directory.to_string_lossy()) {
            tracing::warn!(%error, "the data of the demo are left");
        }
    }
}
