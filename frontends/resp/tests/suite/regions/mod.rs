//! Regions as servers. `scripts/regions` has the clusters, the failovers and the faults of links.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod additions;
mod caches;
mod homes;
mod metadata;
mod pipelines;
mod waiting;

use crate::support::{Client, TestServer, Value, info_field, until};

fn region(name: &str, parameters: &[(&str, &str)]) -> TestServer {
    TestServer::with("hybridlog:", |config| {
        let usual = [("region", name), ("region-settle-time", "100")];
        for (name, value) in usual.iter().chain(parameters) {
            config.set(name, value).unwrap();
        }
    })
}

/// The reply of REGION ADD, once both regions are open.
pub(crate) fn add(client: &mut Client, port: u16, options: &str) -> Value {
    for client in [&mut *client, &mut Client::connect(port)] {
        until("the region is open", || info_field(client, "region_state") != "opening");
    }
    client.ask(format!("REGION ADD 127.0.0.1 {port} {options}").trim_end())
}

/// Waits until each of two regions has all writes of the other.
#[track_caller]
pub(crate) fn await_exchange(one: &mut Client, other: &mut Client) {
    let has_sent = |client: &mut Client| {
        // The client's own last write may be a local one.
        let mut fresh = Client::connect(client.0.peer_addr().unwrap().port());
        info_field(client, "region_state") == "live"
            && fresh.ask("REGION WAIT 1 100") == Value::Integer(1)
    };
    until("they are in step", || has_sent(one) && has_sent(other) && has_sent(one));
}

/// Two linked regions, `eu` and `us`.
fn pair(parameters: &[(&str, &str)]) -> ([TestServer; 2], [Client; 2]) {
    let servers = ["eu", "us"].map(|name| region(name, parameters));
    let [mut eu, mut us] = servers.each_ref().map(TestServer::client);
    assert_eq!(add(&mut us, servers[0].server.port(), "").text(), "OK");
    await_exchange(&mut eu, &mut us);
    (servers, [eu, us])
}

#[track_caller]
fn await_settled(client: &mut Client) {
    until("the metadata has settled", || info_field(client, "region_shadow_entries") == "0");
}
