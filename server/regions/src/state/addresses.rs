//! Where other regions dial the servers of this one.

use std::net::IpAddr;

use ferrokit_regions::Servers;
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::system::lock;
use ferrokit_server_replication::state::replicas::Replica;
use ferrokit_slots::wire::Server;
use ferrokit_slots::{View, join_address};

use super::Regions;
use crate::parameters::RegionSettings;

impl Regions {
    /// Notes this server's end of a link. The first address that other machines can reach stays.
    pub(crate) fn note_own_end(&self, end: &Address) {
        let mut own_ip = lock(&self.own_ip);
        if let Address::Tcp(end) = end
            && own_ip.is_none_or(|ip| ip.is_loopback())
        {
            *own_ip = Some(end.ip().to_canonical());
        }
    }

    /// This server's address outside a cluster. It is empty until a link has shown it.
    pub fn own_address(&self, settings: &Settings) -> String {
        if !settings.region().announce.is_empty() {
            return settings.region().announce.to_text();
        }
        let port = port_of(settings, settings.port.get() as u32, settings.tls_port.get() as u32);
        let ip = listening_ip(settings, *lock(&self.own_ip));
        ip.map(|ip| join_address(&ip.to_string(), port)).unwrap_or_default()
    }

    /// This server, its primary and its replicas.
    pub(crate) fn servers(&self, settings: &Settings) -> Servers {
        let replication = &self.replication;
        let own = self.own_address(settings);
        let followers = replication.replicas.all();
        let followers = followers.iter().filter(|it| it.is_ferrokit() && it.port != 0);
        let mut replicas: Vec<String> = followers.map(|it| of_replica(it)).collect();
        let known = Some(own.clone()).filter(|own| !own.is_empty());
        let Some(primary) = replication.role.order().primary else {
            return Servers { own, primaries: Vec::from_iter(known), replicas };
        };
        replicas.extend(known);
        let primary = replication.role.link().region_address.unwrap_or(primary);
        Servers { own, primaries: vec![text_of(&primary)], replicas }
    }
}

/// All servers of a cluster.
pub(crate) fn of_cluster(settings: &Settings, view: &View) -> Servers {
    let own = view.server().map(|server| of_member(settings, server));
    let mut servers = Servers { own: own.unwrap_or_default(), ..Servers::default() };
    for server in view.map.servers.values() {
        let led = view.map.shard_led_by(server.node);
        let has_slots = led.is_some_and(|shard| !shard.slot_bounds.is_empty());
        let list = if has_slots { &mut servers.primaries } else { &mut servers.replicas };
        list.push(of_member(settings, server));
    }
    servers
}

pub(crate) fn text_of(address: &Primary) -> String {
    join_address(&address.host, address.port.into())
}

fn of_replica(replica: &Replica) -> String {
    text_of(replica.region_address.as_ref().unwrap_or(&replica.address()))
}

fn of_member(settings: &Settings, server: &Server) -> String {
    let profile = server.profile();
    if !profile.region_address.is_empty() {
        return profile.region_address.clone();
    }
    join_address(&profile.host, port_of(settings, profile.port, profile.tls_port))
}

/// A server that dials by TLS expects the others to do so too.
fn port_of(settings: &Settings, plain: u32, tls: u32) -> u32 {
    if plain == 0 || settings.region_tls.get() && tls != 0 { tls } else { plain }
}

/// A connection may leave from an address on which the server does not listen.
fn listening_ip(settings: &Settings, seen: Option<IpAddr>) -> Option<IpAddr> {
    let bind = settings.bind.get();
    let bound = || bind.0.iter().map(|it| it.address);
    let is_bound = |ip: &IpAddr| bound().any(|it| it == *ip || it.is_unspecified());
    let outward = bound().filter(|ip| !ip.is_unspecified()).min_by_key(IpAddr::is_loopback);
    seen.filter(is_bound).or(outward)
}
