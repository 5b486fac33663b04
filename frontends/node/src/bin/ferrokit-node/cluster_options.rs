//! [`ClusterOptions`]: the options of a node of a cluster. The comments are its help.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgAction, Args};
use ferrokit_node::{ClusterConfig, Role};

use crate::Outcome;
use crate::secrets::{Kind, Secret};
use crate::units::{Size, Time};

#[derive(Args)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct ClusterOptions {
    /// Where other nodes connect. With it the node is a part of a cluster
    #[arg(long, value_name = "IP:PORT")]
    peer_listen: Option<SocketAddr>,
    /// The address under which other nodes reach this one, if it is not that of --peer-listen
    #[arg(long, value_name = "HOST:PORT")]
    peer_address: Option<String>,
    /// The address under which clients reach this node, if it is not that of --listen
    #[arg(long, value_name = "HOST:PORT")]
    client_address: Option<String>,
    /// Peer addresses of some nodes, separated by commas. An empty store joins through them
    #[arg(long, value_name = "HOST:PORT", action = ArgAction::Set, value_delimiter = ',')]
    join: Vec<String>,
    /// The failure domain, such as a rack. Replicas lie in different ones
    #[arg(long, value_name = "NAME")]
    zone: Option<String>,
    /// Some of proxy, coordinator, controller and storage, separated by commas [default: all]
    #[arg(long, value_name = "ROLE", action = ArgAction::Set, value_delimiter = ',', value_parser = role)]
    roles: Vec<Role>,
    /// Tokens, one on each line. Other nodes must present one, and this one presents the first
    #[arg(long, value_name = "FILE")]
    cluster_token_file: Option<PathBuf>,
    /// The node's certificate chain in PEM, for mutual TLS between nodes
    #[arg(long, value_name = "FILE")]
    peer_tls_cert_file: Option<PathBuf>,
    /// The private key of that certificate in PEM
    #[arg(long, value_name = "FILE")]
    peer_tls_key_file: Option<PathBuf>,
    /// Authorities in PEM. Every holder of a certificate from them counts as a node
    #[arg(long, value_name = "FILE")]
    peer_tls_ca_file: Option<PathBuf>,
    /// How long a node is silent before its replicas are made again elsewhere [default: 5s]
    #[arg(long, value_name = "TIME")]
    failure_timeout: Option<Time>,
    /// How long a leader is silent before another is elected, from 500ms to 10s [default: 1s]
    #[arg(long, value_name = "TIME")]
    election_time: Option<Time>,
    /// The size at which a range splits [default: 64MiB]
    #[arg(long, value_name = "SIZE")]
    range_bytes: Option<Size>,
    /// The requests a second at which a range splits [default: 50000]
    #[arg(long, value_name = "NUMBER")]
    range_load: Option<u64>,
    /// How long a small range is quiet before it merges [default: 60s]
    #[arg(long, value_name = "TIME")]
    merge_delay: Option<Time>,
    /// The size of the Raft log, on the device and in memory [default: 1/8 of the budget, 16MiB to 128MiB]
    #[arg(long, value_name = "SIZE")]
    log_bytes: Option<Size>,
}

fn role(name: &str) -> Result<Role, &'static str> {
    let role = Role::ALL.into_iter().find(|role| role.name() == name);
    role.ok_or("the roles are proxy, coordinator, controller and storage")
}

impl ClusterOptions {
    /// The library's configuration, without the secrets.
    pub(crate) fn config(&self, default_log_bytes: u64) -> Outcome<Option<ClusterConfig>> {
        let mut config = ClusterConfig::default();
        config.peer_address.clone_from(&self.peer_address);
        config.client_address.clone_from(&self.client_address);
        config.join.clone_from(&self.join);
        config.zone = self.zone.clone().unwrap_or_default();
        if !self.roles.is_empty() {
            config.roles.clone_from(&self.roles);
        }
        config.failure_timeout = self.failure_timeout.map_or(config.failure_timeout, |it| it.0);
        config.election_time = self.election_time.map_or(config.election_time, |it| it.0);
        config.range_bytes = self.range_bytes.map_or(config.range_bytes, |it| it.0 as u64);
        config.range_load = self.range_load.unwrap_or(config.range_load);
        config.merge_delay = self.merge_delay.map_or(config.merge_delay, |it| it.0);
        config.log_bytes = self.log_bytes.map_or(config.log_bytes, |it| it.0 as u64);
        match self.peer_listen {
            Some(address) => config.peer_listen = address,
            None if config == ClusterConfig::default() => return Ok(None),
            None => return Err("the options of a cluster need --peer-listen".into()),
        }
        if self.log_bytes.is_none() {
            config.log_bytes = default_log_bytes;
        }
        Ok(Some(config))
    }

    /// Reads the files of the secrets between nodes.
    pub(crate) fn secrets(&self) -> Outcome<Vec<Secret>> {
        let tokens = [("cluster-token-file", &self.cluster_token_file)];
        let tls = [
            ("peer-tls-cert-file", &self.peer_tls_cert_file),
            ("peer-tls-key-file", &self.peer_tls_key_file),
            ("peer-tls-ca-file", &self.peer_tls_ca_file),
        ];
        if !matches!(tls.map(|(_, path)| path), [None, None, None] | [Some(_), Some(_), Some(_)]) {
            return Err("TLS between nodes needs --peer-tls-cert-file, --peer-tls-key-file and --peer-tls-ca-file".into());
        }
        let mut secrets = Vec::new();
        secrets.extend(Secret::open(Kind::ClusterTokens, &tokens)?);
        secrets.extend(Secret::open(Kind::PeerTls, &tls)?);
        Ok(secrets)
    }
}
