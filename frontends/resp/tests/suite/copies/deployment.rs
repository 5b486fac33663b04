//! [`Deployment`]: one server or a cluster, with the ways in which others take its place.

use crate::pipelines::order;
use crate::site::Site;
use crate::support::{Client, Value, command, until};

const CLUSTER: &str = "--cluster-enabled yes --cluster-forwarding yes --cluster-secret secret \
    --cluster-node-timeout 60000";

pub(super) struct Deployment {
    pub(super) primaries: Vec<Site>,
    /// The former primaries of a cluster still vote.
    others: Vec<Site>,
}

impl Deployment {
    pub(super) fn single(options: &str) -> Self {
        Self { primaries: vec![Site::new(options)], others: Vec::new() }
    }

    pub(super) fn cluster(options: &str) -> Self {
        Self::of_shards(&format!("{CLUSTER} {options}"))
    }

    fn of_shards(options: &str) -> Self {
        let [low, high] = [(); 2].map(|()| Site::new(options));
        order(&mut low.client(), "CLUSTER ADDSLOTSRANGE 0 8191");
        order(&mut high.client(), "CLUSTER ADDSLOTSRANGE 8192 16383");
        meet(&high, &low);
        let cluster = Self { primaries: vec![low, high], others: Vec::new() };
        cluster.await_whole();
        cluster
    }

    pub(super) fn entry(&self) -> &Site {
        &self.primaries[0]
    }

    pub(super) fn client(&self) -> Client {
        self.entry().client()
    }

    fn is_cluster(&self) -> bool {
        self.primaries.len() > 1
    }

    pub(super) fn await_whole(&self) {
        let all = Vec::from_iter(self.primaries.iter().chain(&self.others));
        let is_whole = |site: &&Site| {
            site.info("cluster_state") == "ok"
                && site.info("cluster_my_shard_ready") == "1"
                && site.info("cluster_known_nodes") == all.len().to_string()
                && site.info("cluster_current_epoch") == all[0].info("cluster_current_epoch")
        };
        until("the cluster is whole", || all.iter().all(is_whole));
    }

    /// A new replica of each primary takes over.
    pub(super) fn fail_over(&mut self) {
        for index in 0..self.primaries.len() {
            let replica = Site::new(&self.entry().options);
            let mut old = std::mem::replace(&mut self.primaries[index], replica);
            let replica = &self.primaries[index];
            if !self.is_cluster() {
                replica.follow(&old);
                let confirms = |client: &mut Client| client.ask("WAIT 1 100") == Value::Integer(1);
                let mut client = old.client();
                order(&mut client, "SET probe 1");
                order(&mut client, "DEL probe");
                until("the replica has all", || confirms(&mut client));
                old.process = None;
                return replica.promote();
            }
            meet(replica, &old);
            let id = old.client().ask("CLUSTER MYID");
            order(&mut replica.client(), &format!("CLUSTER REPLICATE {}", id.text()));
            self.others.push(old);
            self.await_whole();
            order(&mut replica.client(), "CLUSTER FAILOVER");
            until("it leads", || replica.info("role") == "master");
            self.await_whole();
        }
    }

    /// New servers on a backup, which are not attached yet. Also returns what the tool has said.
    pub(super) fn restored(&self, options: &str) -> (Self, String) {
        let entry = self.entry();
        if !self.is_cluster() {
            let primaries = vec![Site::restored(&entry.save(), options)];
            return (Self { primaries, others: Vec::new() }, String::new());
        }
        let backup = format!("{}/backup", entry.directory.path());
        let told = tool(&format!("cluster-backup 127.0.0.1:{} {backup}", entry.port()));
        let new = Self::of_shards(options);
        tool(&format!("cluster-restore 127.0.0.1:{} --from {backup}", new.entry().port()));
        new.await_whole();
        (new, told)
    }
}

fn meet(newcomer: &Site, member: &Site) {
    let nodes = member.client().ask("CLUSTER NODES");
    let own = nodes.text().lines().find(|line| line.contains("myself")).unwrap();
    let address = own.split([' ', ',']).nth(1).unwrap().replace([':', '@'], " ");
    order(&mut newcomer.client(), &format!("CLUSTER MEET {address}"));
}

/// Runs a tool that must succeed, and returns what it tells.
#[track_caller]
pub(super) fn tool(words: &str) -> String {
    let output = command(&Vec::from_iter(words.split_whitespace())).output().unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
}
