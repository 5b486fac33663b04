//! The parameters of cluster mode.

pub mod slot_metrics;

use ferrokit_protocol::join_address;
use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::list::{List, ListValue};
use ferrokit_server_core::configuration::settings::primary::parse_host;
use ferrokit_server_core::configuration::settings::table::INT;
use ferrokit_server_core::configuration::settings::value::{
    Choice, Constant, Number, Problem, Switch, Text,
};

use self::slot_metrics::SlotMetricsValue;

ferrokit_server_core::parameters! {
    ClusterSettings::cluster;

    /// With .d behind it, the name of the directory in dir that has the state of the cluster.
    "cluster-config-file" Change::AtStart, config_file: Text = Text::utf8("nodes.conf", "NAME");
    /// The port for the other servers, on the addresses of bind; 0: port + 10000.
    "cluster-port" Change::AtStart, port: Number = Number::new(0, 0, 65535);
    /// Servers to join while this one is alone, each with @ and its cluster-port if it has one.
    "cluster-seeds" Change::AtStart, seeds: List<Seeds> = List::new(Seeds::default());
    /// What servers present to each other: the first, and any is accepted; empty: masterauth, or else requirepass.
    "cluster-secret" [Secret] Change::AtStart, secret: List<Secrets> = List::new(Secrets::default());
    /// The failure domain; empty: the host.
    "cluster-zone" / "availability-zone" Change::AtStart, zone: Text = Text::checked("", "NAME", check_name);
    /// Milliseconds of silence after which this server has failed; at least 500 count.
    "cluster-node-timeout" Change::Applied(Subsystem::Router), node_timeout: Number = Number::new(15_000, 0, INT);
    /// Pass requests for other shards on, so that clients need no cluster support.
    "cluster-forwarding" Change::AtOnce, forwarding: Switch = Switch::new(false);
    /// What CLUSTER SLOT-STATS shows beside the number of keys.
    "cluster-slot-stats-enabled" Change::AtOnce, slot_stats_enabled: SlotMetricsValue = SlotMetricsValue::default();
    /// A cluster has only database 0.
    "cluster-databases" Change::AtStart, databases: Constant = Constant("1");
    /// Serve no slot while any has no primary.
    "cluster-require-full-coverage" [SeenByTenants] Change::AtOnce, require_full_coverage: Switch = Switch::new(true);
    /// Answer reads while the cluster is down. They may be outdated.
    "cluster-allow-reads-when-down" Change::AtOnce, allow_reads_when_down: Switch = Switch::new(false);
    /// Serve shard channels while the cluster is down.
    "cluster-allow-pubsubshard-when-down" Change::AtOnce, allow_pubsubshard_when_down: Switch = Switch::new(true);
    /// This replica takes over only by CLUSTER FAILOVER.
    "cluster-replica-no-failover" / "cluster-slave-no-failover" Change::Applied(Subsystem::Router), replica_no_failover: Switch = Switch::new(false);
    /// The address or name under which all reach this server; empty: that on the route to the others.
    "cluster-announce-ip" Change::AtStart, announce_ip: Text = Text::checked("", "HOST", check_name);
    /// The port that clients and replicas are told; 0: port.
    "cluster-announce-port" Change::Applied(Subsystem::Router), announce_port: Number = Number::new(0, 0, 65535);
    /// The same for TLS; 0: tls-port.
    "cluster-announce-tls-port" Change::Applied(Subsystem::Router), announce_tls_port: Number = Number::new(0, 0, 65535);
    /// The port that the other servers are told; 0: cluster-port.
    "cluster-announce-bus-port" Change::AtStart, announce_bus_port: Number = Number::new(0, 0, 65535);
    /// The host name that clients are told.
    "cluster-announce-hostname" Change::Applied(Subsystem::Router), announce_hostname: Text = Text::checked("", "NAME", check_name);
    /// A name for people, which CLUSTER SHARDS shows.
    "cluster-announce-human-nodename" Change::Applied(Subsystem::Router), announce_human_nodename: Text = Text::checked("", "NAME", check_name);
    /// What redirections name: the address, the host name, or only the port.
    "cluster-preferred-endpoint-type" Change::AtOnce, preferred_endpoint_type: Choice<EndpointType> = Choice::new(0);
}

ferrokit_server_core::alternatives! {
    /// `cluster-preferred-endpoint-type`.
    EndpointType {
        Ip = "ip",
        Hostname = "hostname",
        Unknown = "unknown-endpoint",
    }
}

/// Unless it is given, the port for the other servers lies so far above that for clients.
pub const PEER_PORT_OFFSET: u16 = 10_000;

/// `cluster-seeds`.
#[derive(Default)]
pub struct Seeds {
    written: Vec<String>,
    pub peer_addresses: Vec<String>,
}

fn peer_address(seed: &str) -> Option<String> {
    let (address, peer_port) = seed.split_once('@').map_or((seed, None), |it| (it.0, Some(it.1)));
    let (host, port) = address.rsplit_once(':')?;
    let host = parse_host(host.trim_matches(['[', ']']).as_bytes())?;
    let port: u16 = port.parse().ok()?;
    let peer_port = peer_port.map_or(port.checked_add(PEER_PORT_OFFSET), |it| it.parse().ok())?;
    Some(join_address(&host, peer_port.into()))
}

impl ListValue for Seeds {
    const HINT: &'static str = "HOST:PORT";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().flat_map(|word| word.split(|byte| b", ".contains(byte)));
        let words = words.filter(|word| !word.is_empty());
        let written: Vec<String> = words.map(|it| String::from_utf8_lossy(it).into()).collect();
        let parse = |seed: &String| {
            let problem = || format!("'{seed}' is neither HOST:PORT nor HOST:PORT@CLUSTER-PORT");
            peer_address(seed).ok_or_else(problem)
        };
        let peer_addresses = written.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { written, peer_addresses })
    }

    fn show(&self) -> String {
        self.written.join(" ")
    }
}

/// `cluster-secret`.
#[derive(Default)]
pub struct Secrets(pub Vec<String>);

impl ListValue for Secrets {
    const HINT: &'static str = "SECRET";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().flat_map(|word| word.split(u8::is_ascii_whitespace));
        let secrets = words.filter(|it| !it.is_empty()).map(|it| String::from_utf8(it.to_vec()));
        secrets.collect::<Result<_, _>>().map(Self).map_err(|_| "a secret must be text".into())
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}

/// A name that others see. It has nothing that could break a line of CLUSTER NODES.
fn check_name(name: &[u8]) -> Result<(), Problem> {
    if name.is_empty() || parse_host(name).is_some() {
        return Ok(());
    }
    Err("it takes up to 255 letters, digits and the signs . - _ : %".into())
}
