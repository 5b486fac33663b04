//! [`Config`]: what a node serves, to whom, and within which limits.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use ferrokit_cluster::{CONTROLLER_ROLE, ELECTION_TIME, Options, PeerTls};
use ferrokit_engine::{Error, Result};
use ferrokit_mvcc::ViewOptions;
use ferrokit_proto::DEFAULT_PORT;

use crate::permissions::{User, check_users};
use crate::transport::LARGEST_CALL_BYTES;

/// The settings of a node.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The URL of the engine. It may also have the options `durability` (`sync`, `os` or `none`;
    /// by default the engine's strongest), `mvcc_versions` and `mvcc_version_memory`.
    pub engine: String,
    /// The memory of the engine, unless its URL has the option `memory`. `None` is the engine's
    /// default.
    pub engine_memory_bytes: Option<u64>,
    /// The memory of the older versions that open transactions need, unless the URL has the option
    /// `mvcc_version_memory`.
    pub version_bytes: usize,
    /// The addresses to listen on. Without TLS or tokens they must be loopback addresses.
    pub listen: Vec<SocketAddr>,
    /// The threads that serve connections. A node of a cluster has as many again for its replicas,
    /// but with 1 the same thread does both.
    /// 0 stands for the number of cores, and in a cluster for half of it.
    pub threads: usize,
    /// Encrypts all connections.
    pub tls: Option<Tls>,
    /// Tokens with all rights. If there are any, or any users, every call except a health check
    /// needs one of them or the credentials of a user.
    pub tokens: Vec<String>,
    /// Named clients, each with its own rights.
    pub users: Vec<User>,
    /// Open connections. One more is closed at once.
    pub max_connections: usize,
    /// Open watches.
    pub max_watches: usize,
    /// Running backups.
    pub max_backups: usize,
    /// Open streams of commits.
    pub max_commit_streams: usize,
    /// How long commits are kept for streams. Zero keeps none, and refuses streams.
    pub commit_retention: Duration,
    /// The most bytes of kept commits, on one machine or in each range of a cluster.
    pub commit_retention_bytes: u64,
    /// The memory that all connections share for requests and answers. At least 64 MiB.
    pub buffer_bytes: usize,
    /// How long a read timestamp is valid.
    pub transaction_age: Duration,
    /// How long a client may take to make its first call, to send a request, or to read a page.
    pub stall_timeout: Duration,
    /// Makes the node a part of a cluster.
    pub cluster: Option<ClusterConfig>,
}

/// How a node takes part in a cluster. Settings of ranges should be the same on all nodes.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterConfig {
    /// Where other nodes connect. Without TLS or tokens it must be a loopback address.
    pub peer_listen: SocketAddr,
    /// `HOST:PORT` under which other nodes reach this one, if it is not `peer_listen`.
    pub peer_address: Option<String>,
    /// `HOST:PORT` under which clients reach it, if that is not the first address that it listens on.
    pub client_address: Option<String>,
    /// Peer addresses of some nodes. An empty store joins through them.
    pub join: Vec<String>,
    /// The failure domain. The replicas of a group lie in different ones, as far as possible.
    pub zone: String,
    /// What the node does. The default is all.
    pub roles: Vec<Role>,
    /// If there are any, other nodes need one of them. This node presents the first.
    pub tokens: Vec<String>,
    /// Mutual TLS between the nodes.
    pub tls: Option<PeerTls>,
    /// How long a node is silent at least before its replicas are made again elsewhere.
    pub failure_timeout: Duration,
    /// How long a leader is silent before another is elected, from half a second to ten. The time
    /// limits of links and calls follow it.
    pub election_time: Duration,
    /// A range splits at this size.
    pub range_bytes: u64,
    /// A range splits at so many requests a second.
    pub range_load: u64,
    /// How long a small range must be quiet before it merges.
    pub merge_delay: Duration,
    /// The size of the Raft log, on the device and in memory. A device with less than twice as much
    /// free counts as full.
    pub log_bytes: u64,
}

/// A part of a cluster's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Serves the reads and writes of clients.
    Proxy,
    /// May have a replica of the group that hands out timestamps.
    Coordinator,
    /// May have a replica of the group that keeps the members and the range map.
    Controller,
    /// May have replicas of ranges.
    Storage,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 4] = [Self::Proxy, Self::Coordinator, Self::Controller, Self::Storage];

    /// The name, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Proxy => "proxy",
            Self::Coordinator => "coordinator",
            Self::Controller => CONTROLLER_ROLE,
            Self::Storage => "storage",
        }
    }
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            peer_listen: (Ipv4Addr::LOCALHOST, DEFAULT_PORT + 1).into(),
            peer_address: None,
            client_address: None,
            join: Vec::new(),
            zone: String::new(),
            roles: Role::ALL.into(),
            tokens: Vec::new(),
            tls: None,
            failure_timeout: Duration::from_secs(5),
            election_time: ELECTION_TIME,
            range_bytes: 64 << 20,
            range_load: 50_000,
            merge_delay: Duration::from_secs(60),
            log_bytes: 128 << 20,
        }
    }
}

impl ClusterConfig {
    fn check(&self) -> Result<()> {
        within(
            "failure_timeout",
            self.failure_timeout,
            Duration::from_secs(1)..=Duration::from_secs(86_400),
        )?;
        within("election_time", self.election_time, Options::ELECTION_TIMES)?;
        if self.election_time > self.failure_timeout {
            return Err(Error::invalid("node", "election_time is longer than failure_timeout"));
        }
        within("range_bytes", self.range_bytes, 1 << 10..=1 << 40)?;
        within("range_load", self.range_load, 1..=1 << 40)?;
        within(
            "merge_delay",
            self.merge_delay,
            Duration::from_secs(1)..=Duration::from_secs(1 << 30),
        )?;
        within("log_bytes", self.log_bytes, 32 << 10..=1 << 40)?;
        within("the number of roles", self.roles.len(), 1..=64)?;
        within("the length of the zone", self.zone.len(), 0..=256)?;
        check_tokens(&self.tokens)?;
        let listen = self.peer_listen.to_string();
        if self.peer_listen.ip().is_unspecified() && self.peer_address.is_none() {
            return Err(Error::invalid(
                "node",
                format!("other nodes cannot connect to {listen}: set peer_address too"),
            ));
        }
        let public =
            self.join.iter().chain(&self.peer_address).chain([&listen]).find(|it| !is_loopback(it));
        if let Some(address) = public.filter(|_| self.tls.is_none() && self.tokens.is_empty()) {
            let message =
                format!("{address} is not on loopback: set a cluster token or TLS for peers first");
            return Err(Error::invalid("node", message));
        }
        Ok(())
    }
}

pub(crate) fn check_replicas(replicas: u32) -> std::result::Result<(), String> {
    match replicas {
        1 | 3 | 5 | 7 => Ok(()),
        _ => Err(format!("replicas is {replicas}, not 1, 3, 5 or 7")),
    }
}

fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|it| it.ip().to_canonical().is_loopback())
}

fn check_tokens(tokens: &[String]) -> Result<()> {
    for token in tokens {
        within("the length of a token", token.len(), 1..=4096)?;
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::invalid("node", "a token must be printable ASCII without spaces"));
        }
    }
    Ok(())
}

/// The certificates of a node.
#[derive(Clone)]
pub struct Tls {
    /// The node's certificate, followed by those of intermediate authorities.
    pub certificate_pem: Vec<u8>,
    /// Its private key.
    pub key_pem: Vec<u8>,
    /// For mutual TLS: clients need a certificate from one of these authorities.
    pub client_ca_pem: Option<Vec<u8>>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            engine: "lsm:./ferrokit-node-data".into(),
            engine_memory_bytes: None,
            version_bytes: ViewOptions::default().version_bytes,
            listen: vec![(Ipv4Addr::LOCALHOST, DEFAULT_PORT).into()],
            threads: 0,
            tls: None,
            tokens: Vec::new(),
            users: Vec::new(),
            max_connections: 1024,
            max_watches: 10_000,
            max_backups: 2,
            max_commit_streams: 64,
            commit_retention: Duration::ZERO,
            commit_retention_bytes: 256 << 20,
            buffer_bytes: 256 << 20,
            transaction_age: Duration::from_secs(5),
            stall_timeout: Duration::from_secs(30),
            cluster: None,
        }
    }
}

impl Config {
    /// Checks all settings except the engine's URL and the certificates.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the setting.
    pub fn check(&self) -> Result<()> {
        let times = Duration::from_millis(10)..=Duration::from_secs(3600);
        within("the number of addresses", self.listen.len(), 1..=64)?;
        within("threads", self.threads, 0..=1024)?;
        within("max_connections", self.max_connections, 1..=1 << 20)?;
        within("max_watches", self.max_watches, 0..=1 << 24)?;
        within("max_backups", self.max_backups, 0..=1024)?;
        within("max_commit_streams", self.max_commit_streams, 0..=1 << 16)?;
        let retentions = Duration::ZERO..=Duration::from_secs(1 << 30);
        within("commit_retention", self.commit_retention, retentions)?;
        within("commit_retention_bytes", self.commit_retention_bytes, 1 << 10..=1 << 50)?;
        within("buffer_bytes", self.buffer_bytes, LARGEST_CALL_BYTES..=usize::MAX / 2)?;
        within("transaction_age", self.transaction_age, times.clone())?;
        within("stall_timeout", self.stall_timeout, times)?;
        check_tokens(&self.tokens)?;
        self.check_users()?;
        self.cluster.iter().try_for_each(ClusterConfig::check)?;
        let public = self.listen.iter().find(|it| !it.ip().to_canonical().is_loopback());
        let is_open = self.tls.is_none() && self.tokens.is_empty() && self.users.is_empty();
        if let Some(address) = public.filter(|_| is_open) {
            let message = format!("other machines can reach {address}: set TLS or a token first");
            return Err(Error::invalid("node", message));
        }
        Ok(())
    }

    fn check_users(&self) -> Result<()> {
        let is_mutual = self.tls.as_ref().is_some_and(|tls| tls.client_ca_pem.is_some());
        for User { name, tokens, common_names, .. } in &self.users {
            check_tokens(tokens)?;
            if !is_mutual && !common_names.is_empty() {
                let message = format!("the user {name:?} has common names, which need mutual TLS");
                return Err(Error::invalid("node", message));
            }
        }
        check_users(&self.users, &self.tokens)
    }
}

fn within<T: PartialOrd + fmt::Debug>(
    name: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<()> {
    if range.contains(&value) {
        return Ok(());
    }
    let (least, most) = range.into_inner();
    Err(Error::invalid("node", format!("{name} is {value:?}, not {least:?} to {most:?}")))
}

/// Leaves out what may be secret: the URL, keys and tokens.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("listen", &self.listen)
            .field("tls", &self.tls.is_some())
            .field("tokens", &self.tokens.len())
            .field("users", &self.users.len())
            .field("threads", &self.threads)
            .field("max_connections", &self.max_connections)
            .field("max_watches", &self.max_watches)
            .field("max_backups", &self.max_backups)
            .field("max_commit_streams", &self.max_commit_streams)
            .field("commit_retention", &self.commit_retention)
            .field("commit_retention_bytes", &self.commit_retention_bytes)
            .field("engine_memory_bytes", &self.engine_memory_bytes)
            .field("version_bytes", &self.version_bytes)
            .field("buffer_bytes", &self.buffer_bytes)
            .field("transaction_age", &self.transaction_age)
            .field("stall_timeout", &self.stall_timeout)
            .field("peer_listen", &self.cluster.as_ref().map(|cluster| cluster.peer_listen))
            .finish_non_exhaustive()
    }
}
