//! Kills primaries and replicas, cuts links and fills disks, under writes.
//!
//! `FERROKIT_SEED` repeats a run's events, and `FERROKIT_ROUNDS` makes it longer.

use ferrokit_storage::sim::CrashMode;

use super::load::{Background, Dice};
use super::proxy::Proxy;
use super::{HYBRIDLOG, LSM, Node, seed_and_rounds};
use crate::support::{Value, sleep, until};

struct World {
    dice: Dice,
    /// The first is the primary.
    nodes: [Node; 3],
    /// The address of whichever server is the primary.
    link: Proxy,
    receipts: Vec<u64>,
}

#[test]
fn all_end_with_the_same_data_and_nothing_that_wait_acknowledged_is_lost() {
    let (seed, rounds) = seed_and_rounds(20);
    let primary = Node::on(HYBRIDLOG);
    let link = Proxy::to(primary.port());
    let nodes = [primary, Node::replica_of(link.port, LSM), Node::replica_of(link.port, HYBRIDLOG)];
    let mut world = World { dice: Dice::new(seed), nodes, link, receipts: Vec::new() };
    for _ in 0..rounds {
        world.round();
    }
    // On a busy machine, few writes are acknowledged within a round.
    until("there are receipts", || {
        world.round();
        world.receipts.len() > 5
    });
    world.check();
}

impl World {
    fn round(&mut self) {
        let writer = Background::writer(self.nodes[0].port(), self.dice.below(u64::MAX));
        let replica = 1 + self.dice.below(2) as usize;
        let reader = Background::reader(self.nodes[replica].port());
        sleep(20 + self.dice.below(100));
        let event = self.dice.below(8);
        println!("event {event}, replica {replica}");
        match event {
            0 => self.link.lead_to(self.nodes[0].port()),
            1 | 2 => self.crash(replica),
            3 => self.crash(0),
            4 => self.fill_disk(replica),
            5 => self.fill_disk(0),
            6 => self.fail_over(),
            _ => {}
        }
        sleep(self.dice.below(100));
        reader.stop();
        self.receipts.extend(writer.stop());
        if event == 7 {
            self.check();
        }
    }

    fn crash_mode(&self) -> CrashMode {
        let random = CrashMode::Random(self.dice.below(u64::MAX));
        [CrashMode::DropUnsynced, CrashMode::ProcessKill, random][self.dice.below(3) as usize]
    }

    fn crash(&mut self, index: usize) {
        let mode = self.crash_mode();
        self.nodes[index].crash(mode);
        self.nodes[index].start();
        if index == 0 {
            self.link.lead_to(self.nodes[0].port());
        }
    }

    fn fill_disk(&self, index: usize) {
        let machine = &self.nodes[index].machine;
        machine.set_capacity_bytes(machine.used_bytes());
        sleep(300);
        machine.set_capacity_bytes(u64::MAX);
    }

    /// Kills the primary and promotes the replica with the most data, as Sentinel would.
    fn fail_over(&mut self) {
        // Offsets can be compared once both have followed this primary.
        let stream = self.nodes[0].info("master_replid");
        for replica in &self.nodes[1..] {
            replica.wait_for("master_replid", &stream);
            replica.wait_for("master_link_status", "up");
        }
        sleep(self.dice.below(50));
        let mode = self.crash_mode();
        self.nodes[0].crash(mode);
        self.link.lead_to(0);
        let offset = |index: &usize| {
            self.nodes[*index].wait_for("master_link_status", "down");
            self.nodes[*index].info("slave_repl_offset").parse::<u64>().unwrap()
        };
        let best = [1, 2].into_iter().max_by_key(offset).unwrap();
        self.nodes.swap(0, best);
        self.nodes[0].follow(None);
        self.link.lead_to(self.nodes[0].port());
        self.nodes[best].start();
        self.nodes[best].follow(Some(self.link.port));
    }

    fn check(&self) {
        let [primary, replicas @ ..] = &self.nodes;
        replicas.iter().for_each(|replica| replica.expect_same_as(primary));
        let members = primary.ask("SMEMBERS receipts");
        for receipt in &self.receipts {
            assert!(
                members.array().contains(&Value::Text(receipt.to_string())),
                "{receipt} is lost"
            );
        }
    }
}
