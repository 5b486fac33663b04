//! [`Shards`]: primaries with a replica each, and the slots of their keys.

use std::ops::Range;

use ferrokit_engine::Result;

use crate::contest::Contest;
use crate::server::testbed::{Instance, Program, Strings, Testbed};

/// The shards of all parts but `idle`.
pub(super) const SHARDS: usize = 3;
const SLOTS: usize = 16_384;

pub(super) struct Shards<'a> {
    contest: &'a Contest,
    /// The subject in the results.
    pub(super) name: &'static str,
    /// The primaries, and then their replicas in the same order.
    pub(super) servers: Vec<Instance<'a>>,
}

impl<'a> Shards<'a> {
    /// A cluster of each program of the testbed.
    pub(super) fn form_all(
        testbed: &'a Testbed,
        shards: usize,
        options: &[&str],
    ) -> Result<Vec<Self>> {
        let options = [&["--cluster-enabled", "yes"], options].concat();
        let mut all = Vec::new();
        for program in &testbed.programs {
            let cluster = Self::start(testbed, program, shards, &options)?;
            cluster.form()?;
            all.push(cluster);
        }
        Ok(all)
    }

    /// The same servers of ferrokit, without cluster mode.
    pub(super) fn standalone(testbed: &'a Testbed) -> Result<Self> {
        let shards = Self::start(testbed, testbed.own(), SHARDS, &[])?;
        shards.pairs().try_for_each(|(primary, replica)| replica.follow(primary))?;
        Ok(Self { name: "ferrokit without cluster mode", ..shards })
    }

    fn start(
        testbed: &'a Testbed,
        program: &Program,
        shards: usize,
        options: &[&str],
    ) -> Result<Self> {
        let servers = (0..2 * shards).map(|_| testbed.start(program, options));
        Ok(Self {
            contest: &testbed.contest,
            name: program.name,
            servers: servers.collect::<Result<_>>()?,
        })
    }

    /// Each primary with its replica.
    fn pairs(&self) -> impl Iterator<Item = (&Instance<'a>, &Instance<'a>)> {
        self.servers.iter().zip(&self.servers[self.servers.len() / 2..])
    }

    fn form(&self) -> Result<()> {
        for (shard, (primary, _)) in self.pairs().enumerate() {
            let slots = slots_of(shard, self.servers.len() / 2);
            primary.ask(&format!("CLUSTER ADDSLOTSRANGE {} {}", slots.start, slots.end - 1))?;
        }
        for server in &self.servers[1..] {
            self.servers[0].ask(&format!("CLUSTER MEET 127.0.0.1 {}", server.address.port()))?;
        }
        for server in &self.servers {
            let knows_all = &mut || Ok(view_of(server)?.len() == self.servers.len());
            self.contest.wait_until("all servers have met", 50, knows_all)?;
        }
        for (primary, replica) in self.pairs() {
            replica.ask(&format!("CLUSTER REPLICATE {}", primary.ask("CLUSTER MYID")?))?;
        }
        self.await_ready()
    }

    pub(super) fn await_ready(&self) -> Result<()> {
        self.contest.wait_until("the cluster is ready", 100, &mut || self.is_ready())
    }

    /// Whether all servers serve and agree on roles and slots, and all replicas have their links.
    pub(super) fn is_ready(&self) -> Result<bool> {
        let view = view_of(&self.servers[0])?;
        let mut is_ready = view.len() == self.servers.len();
        for server in &self.servers {
            let info = server.ask("CLUSTER INFO")?;
            is_ready &= info.contains("cluster_state:ok");
            // Only ferrokit says whether its replicas could take over.
            is_ready &= !info.contains("cluster_my_shard_ready:0");
            is_ready &= view_of(server)? == view;
        }
        for (_, replica) in self.pairs() {
            is_ready &= replica.is_linked()?;
        }
        Ok(is_ready)
    }
}

/// The healthy nodes that a server knows, each with its primary and its slots.
fn view_of(server: &Instance<'_>) -> Result<Vec<String>> {
    let mut view = Vec::new();
    for line in server.ask("CLUSTER NODES")?.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        if let [id, _address, flags, primary, _ping, _pong, _epoch, _link, slots @ ..] = &words[..]
            && !flags.contains("fail")
            && !flags.contains("handshake")
        {
            view.push(format!("{id} {primary} {}", slots.join(" ")));
        }
    }
    view.sort_unstable();
    Ok(view)
}

/// The slots with which a shard begins.
pub(super) fn slots_of(shard: usize, shards: usize) -> Range<usize> {
    SLOTS * shard / shards..SLOTS * (shard + 1) / shards
}

/// Keys that lie in `slots`.
pub(super) fn strings_in(
    contest: &Contest,
    slots: Range<usize>,
    count: usize,
    value_bytes: usize,
) -> Strings {
    Strings::new(contest, count, value_bytes, &|key| slots.contains(&slot_of(key)))
}

/// The slot of a key without a hash tag, by CRC-16/XMODEM. Taking it from ferrokit-slots would add
/// Raft to this program's build.
fn slot_of(key: &[u8]) -> usize {
    let mut sum = 0_u16;
    for byte in key {
        sum ^= u16::from(*byte) << 8;
        for _ in 0..8 {
            sum = (sum << 1) ^ ((sum >> 15) * 0x1021);
        }
    }
    usize::from(sum) % SLOTS
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_slot_is_that_of_the_cluster_specification() {
        assert_eq!(super::slot_of(b"123456789"), 0x31c3);
    }
}
