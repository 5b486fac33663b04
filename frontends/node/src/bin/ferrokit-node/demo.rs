//! `ferrokit-node demo`: a cluster of three nodes in this process.

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use clap::Args;
use ferrokit_node::{ClusterConfig, Config, Node};
use ferrokit_proto::DEFAULT_PORT;
use ferrokit_service::log::{Format, LevelFilter, Log};
use ferrokit_service::signals::Signals;

use crate::{Outcome, block_on};

const NODES: u16 = 3;
const POLL_PERIOD: Duration = Duration::from_millis(50);

#[derive(Args)]
pub(crate) struct Demo {
    /// Where the nodes keep their stores. A later demo goes on with them
    #[arg(long, value_name = "DIRECTORY", default_value = "./ferrokit-demo-data")]
    directory: String,
    /// The first of six ports on 127.0.0.1; 0 takes free ones
    #[arg(long, value_name = "PORT", default_value_t = DEFAULT_PORT)]
    #[arg(value_parser = clap::value_parser!(u16).range(..=i64::from(u16::MAX - 2 * NODES)))]
    port: u16,
}

impl Demo {
    pub(crate) fn run(&self) -> Outcome {
        let log = Log::start("", LevelFilter::WARN, Format::Text)?;
        let first = self.config(0, &[]);
        if !Path::new(&self.directory).join("1/raft").exists() {
            Node::bootstrap(&first, NODES.into())?;
        }
        let mut nodes = vec![Node::start(first)?];
        for index in 1..NODES {
            nodes.push(Node::start(self.config(index, &nodes))?);
        }
        let addresses: Vec<_> = nodes.iter().map(|node| node.addresses()[0].to_string()).collect();
        block_on(async {
            let mut signals = Signals::new()?;
            tokio::select! {
                announced = announce(format!("cluster://{}", addresses.join(","))) => announced,
                _ = signals.received(|| log.reopen()) => Ok(()),
            }
        })?;
        nodes.into_iter().try_for_each(|node| Ok(node.drain(Duration::ZERO)?))
    }

    fn config(&self, index: u16, running: &[Node]) -> Config {
        let address = |offset| {
            SocketAddr::from((
                Ipv4Addr::LOCALHOST,
                if self.port == 0 { 0 } else { self.port + offset },
            ))
        };
        let mut cluster = ClusterConfig::default();
        cluster.peer_listen = address(2 * index + 1);
        cluster.join =
            running.iter().filter_map(Node::membership).map(|(_, it)| it.to_string()).collect();
        let mut config = Config::default();
        config.engine = format!("lsm:{}/{}", self.directory, index + 1);
        config.listen = vec![address(2 * index)];
        config.cluster = Some(cluster);
        config
    }
}

/// Prints the URL once every group is on all nodes, and then waits for ever.
async fn announce(url: String) -> Outcome {
    let client = ferrokit_client::connect(&url).await?;
    loop {
        let groups = client.describe_cluster().await?.groups;
        let voters =
            groups.iter().map(|group| group.replicas.iter().filter(|it| it.is_voter).count());
        if voters.min() == Some(NODES.into()) && groups.iter().all(|group| group.leader != 0) {
            break;
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
    drop(client);
    writeln!(io::stdout(), "{url}")?;
    std::future::pending().await
}
