//! The service that leads to the primaries. Its label follows the Raft group, and decides nothing:
//! a server that has the label but not the slots redirects its clients.

use anyhow::Result;
use k8s_openapi::api::core::v1::Service;
use serde_json::json;

use super::Cluster;
use super::observation::{Observation, Server};
use super::pods::CLIENT_PORT;
use crate::api::cluster::ClusterSpec;
use crate::control::{Owner, Setbacks};
use crate::workloads::services;

const PRIMARY_LABEL: &str = "ferrokit.github.io/primary";

pub async fn apply_service(owner: &Owner, spec: &ClusterSpec) -> Result<()> {
    let name = format!("{}-primary", owner.name);
    if !spec.primary_service {
        return owner.remove::<Service>(&name).await;
    }
    let mut service = services::for_clients(owner, CLIENT_PORT);
    service["spec"]["selector"][PRIMARY_LABEL] = json!("true");
    owner.apply::<Service>(&name, service).await
}

impl Cluster<'_> {
    pub(super) async fn label_primaries(&self, setbacks: &mut Setbacks) {
        for server in &self.observation.servers {
            let Some(pod) = &server.instance.pod else { continue };
            let Some(leads) = leads(self.observation, server) else { continue };
            if leads != pod.labels.contains_key(PRIMARY_LABEL) && !pod.is_terminating {
                let labels = json!({PRIMARY_LABEL: leads.then_some("true")});
                setbacks.note(server.instance.label_pod(self.owner, labels).await);
            }
        }
    }
}

/// `None` if no member tells. Clients may well reach a primary that the operator does not.
fn leads(observation: &Observation, server: &Server) -> Option<bool> {
    if observation.members.is_empty() {
        return None;
    }
    let Some(member) = observation.member_at(server) else { return Some(false) };
    let is_stranger = server.report.as_ref().is_ok_and(|it| it.id != member.id);
    Some(member.has_slots() && !member.is_failed && !is_stranger)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::plan::model::World;

    fn leaders(world: &World) -> Vec<String> {
        let observation = &world.observe();
        let leaders = observation.servers.iter().filter(|it| leads(observation, it) == Some(true));
        leaders.map(|it| it.host.clone()).collect()
    }

    #[test]
    fn the_label_follows_a_failover_and_spares_the_witness() {
        let mut world = World::new(1, 1);
        world.settle();
        let [first] = leaders(&world).try_into().unwrap();
        world.node(&first).is_cut_off = true;
        world.settle();
        let [second] = leaders(&world).try_into().unwrap();
        assert!(second != first && second.starts_with('0'), "{second}");

        world.nodes.iter_mut().for_each(|it| it.is_cut_off = true);
        let observation = &world.observe();
        assert_eq!(leads(observation, &observation.servers[0]), None);
    }
}
