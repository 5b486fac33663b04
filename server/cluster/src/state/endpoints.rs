//! The addresses that clients and other servers are told.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs, UdpSocket};
use std::sync::Mutex;

use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::clients::client::Client;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::system::lock;
use ferrokit_server_regions::parameters::RegionSettings;
use ferrokit_slots::View;
use ferrokit_slots::wire::{Profile, Server};

use crate::parameters::{ClusterSettings, EndpointType};

/// How one client reaches the servers.
#[derive(Clone, Copy)]
pub(crate) struct Endpoints<'e> {
    view: &'e View,
    client: &'e Client,
    pub(crate) preferred: EndpointType,
    pub(crate) has_tls: bool,
    is_announced: bool,
}

impl<'e> Endpoints<'e> {
    pub(crate) fn new(settings: &Settings, view: &'e View, client: &'e Client) -> Self {
        let has_tls = match client.local {
            Address::Tcp(local) => i64::from(local.port()) == settings.tls_port.get(),
            Address::Unix(_) => settings.tls_cluster.get(),
        };
        let preferred = settings.cluster().preferred_endpoint_type.get();
        let is_announced = !settings.cluster().announce_ip.is_empty();
        Self { view, client, preferred, has_tls, is_announced }
    }

    /// A server that is alone does not know its address, but the client does.
    pub(crate) fn ip(&self, server: &Server) -> String {
        match self.client.local {
            Address::Tcp(local) if self.view.map.servers.len() == 1 && !self.is_announced => {
                local.ip().to_canonical().to_string()
            }
            _ => server.profile().host.clone(),
        }
    }

    /// `None` tells the client to use the host that it is connected to.
    pub(crate) fn host(&self, server: &Server) -> Option<String> {
        match (self.preferred, server.profile().hostname.as_str()) {
            (EndpointType::Ip, _) => Some(self.ip(server)),
            (EndpointType::Hostname, "") => Some("?".to_owned()),
            (EndpointType::Hostname, hostname) => Some(hostname.to_owned()),
            (EndpointType::Unknown, _) => None,
        }
    }

    pub(crate) fn port(&self, server: &Server) -> u32 {
        let Profile { port, tls_port, .. } = *server.profile();
        if port == 0 || self.has_tls && tls_port != 0 { tls_port } else { port }
    }
}

/// Makes this server's [`Profile`].
pub(crate) struct Announcer {
    peer_port: u16,
    /// The own address on the way to each host that was asked for. Resolving a name may take long.
    routes: Mutex<HashMap<String, IpAddr>>,
}

impl Announcer {
    pub(crate) fn new(peer_port: u16) -> Self {
        Self { peer_port, routes: Mutex::default() }
    }

    /// `toward` is a host of the cluster, or empty.
    pub(crate) fn profile(&self, settings: &Settings, toward: &str) -> Profile {
        let cluster = settings.cluster();
        let port = |announced: u64, own: u64| if announced == 0 { own } else { announced } as u32;
        let host = match cluster.announce_ip.to_text() {
            announced if announced.is_empty() => self.own_address(settings, toward).to_string(),
            announced => announced,
        };
        let tls_port = settings.tls_port.get_unsigned();
        Profile {
            host,
            port: port(cluster.announce_port.get_unsigned(), settings.port.get_unsigned()),
            tls_port: port(cluster.announce_tls_port.get_unsigned(), tls_port),
            peer_port: port(cluster.announce_bus_port.get_unsigned(), self.peer_port.into()),
            hostname: cluster.announce_hostname.to_text(),
            nickname: cluster.announce_human_nodename.to_text(),
            zone: cluster.zone.to_text(),
            timeout_millis: cluster.node_timeout.get_unsigned(),
            never_succeeds: cluster.replica_no_failover.get(),
            region_address: settings.region().announce.to_text(),
        }
    }

    fn own_address(&self, settings: &Settings, toward: &str) -> IpAddr {
        let bound: Vec<IpAddr> = settings.bind.get().0.iter().map(|it| it.address).collect();
        let is_bound = |ip: &IpAddr| {
            bound.iter().any(|it| it == ip || it.is_unspecified() && it.is_ipv4() == ip.is_ipv4())
        };
        let mut specific = bound.iter().copied().filter(|ip| !ip.is_unspecified());
        let outward = specific.clone().find(|ip| !ip.is_loopback()).or(specific.next());
        self.route(toward).filter(is_bound).or(outward).unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    fn route(&self, toward: &str) -> Option<IpAddr> {
        if toward.is_empty() {
            return None;
        }
        if let Some(known) = lock(&self.routes).get(toward) {
            return Some(*known);
        }
        // Connecting a socket of UDP sends nothing.
        let target = (toward, 1).to_socket_addrs().ok()?.min_by_key(|it| it.is_ipv6())?;
        let socket = UdpSocket::bind(if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect(target).ok()?;
        let own = socket.local_addr().ok()?.ip();
        lock(&self.routes).insert(toward.to_owned(), own);
        Some(own)
    }
}
