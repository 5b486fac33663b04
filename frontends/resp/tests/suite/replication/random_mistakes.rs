//! Operators' mistakes at random. A server whose directory was left alone never loses a key.
//!
//! `FERROKIT_SEED` repeats a run's events, and `FERROKIT_ROUNDS` makes it longer.

use ferrokit_storage::sim::SimMachine;

use super::load::{Dice, write};
use super::proxy::Proxy;
use super::syncing::fill;
use super::{DASH, HYBRIDLOG, LSM, Node, seed_and_rounds};
use crate::support::{Value, sleep};

const SERVERS: usize = 3;

struct World<'d> {
    dice: &'d Dice,
    nodes: [Node; SERVERS],
    addresses: [Proxy; SERVERS],
    /// Whom each server is told to follow.
    primaries: [Option<usize>; SERVERS],
    /// Of any servers, from earlier rounds.
    snapshots: Vec<SimMachine>,
    /// The server that has got another directory in this round.
    victim: Option<usize>,
    round: i64,
}

#[test]
fn no_server_gives_up_its_data_for_a_worse_copy() {
    let (seed, rounds) = seed_and_rounds(5);
    let dice = Dice::new(seed);
    let mut engines = [HYBRIDLOG, LSM, DASH];
    engines.rotate_left(dice.below(3) as usize);
    for engine in engines {
        make_mistakes(engine, &dice, rounds);
    }
}

fn make_mistakes(engine: &str, dice: &Dice, rounds: u64) {
    println!("{engine}");
    let nodes = [(); SERVERS].map(|()| Node::with(engine, &[("repl-startup-wait", "300")]));
    let addresses = nodes.each_ref().map(|node| Proxy::to(node.port()));
    let primaries = [None; SERVERS];
    let mut world =
        World { dice, nodes, addresses, primaries, snapshots: Vec::new(), victim: None, round: 0 };
    fill(&world.nodes[0], 1);
    let mut primary = world.mend(0);
    for round in 0..rounds {
        world.take_snapshot();
        world.write(primary);
        match round % 5 {
            0 => world.change_roles(),
            1 => world.restore_snapshot(primary),
            2 => world.empty_directory(),
            3 => world.cut_off_full_sync(primary),
            _ => world.restore_snapshot(world.any()),
        }
        if world.dice.below(3) == 0 {
            world.change_addresses();
        }
        world.watch();
        primary = world.mend(world.any_intact());
    }
}

impl World<'_> {
    fn any(&self) -> usize {
        self.dice.below(SERVERS as u64) as usize
    }

    fn any_but(&self, other: usize) -> usize {
        (other + 1 + self.dice.below(SERVERS as u64 - 1) as usize) % SERVERS
    }

    fn any_intact(&self) -> usize {
        self.victim.map_or_else(|| self.any(), |victim| self.any_but(victim))
    }

    fn follow(&mut self, index: usize, primary: Option<usize>) {
        println!("{index} follows {primary:?}");
        self.primaries[index] = primary;
        self.nodes[index].follow(primary.map(|it| self.addresses[it].port));
    }

    fn restart(&mut self, index: usize) -> SimMachine {
        println!("{index} restarts");
        self.addresses[index].lead_to(0);
        let snapshot = self.nodes[index].snapshot();
        self.addresses[index].lead_to(self.nodes[index].port());
        snapshot
    }

    fn take_snapshot(&mut self) {
        let snapshot = self.restart(self.any());
        self.snapshots.insert(0, snapshot);
        self.snapshots.truncate(4);
    }

    /// Afterwards all servers have the same data.
    fn write(&mut self, primary: usize) {
        let primary = &self.nodes[primary];
        self.round += 1;
        primary.wait_for("master_starting", "0");
        write(&mut primary.client(), self.dice, 10);
        assert_eq!(primary.ask("RPUSH rounds +").integer(), self.round);
        for replica in self.nodes.iter().filter(|it| it.port() != primary.port()) {
            replica.expect_same_as(primary);
        }
    }

    fn change_roles(&mut self) {
        for _ in 0..4 {
            let index = self.any();
            self.follow(index, Some(self.any()).filter(|primary| *primary != index));
            self.watch();
        }
    }

    /// The snapshot may be that of another server.
    fn restore_snapshot(&mut self, victim: usize) {
        let age = self.dice.below(self.snapshots.len() as u64) as usize;
        println!("{victim} starts on snapshot {age}");
        self.victim = Some(victim);
        self.addresses[victim].lead_to(0);
        self.nodes[victim].restart_on(&self.snapshots[age]);
        self.addresses[victim].lead_to(self.nodes[victim].port());
    }

    /// An empty replica is promoted all the same, and made the primary of the others.
    fn empty_directory(&mut self) {
        let victim = self.any();
        println!("{victim} starts empty");
        self.victim = Some(victim);
        self.addresses.iter().for_each(|address| address.lead_to(0));
        self.nodes[victim].restart_on(&SimMachine::new(2));
        if self.primaries[victim].is_some() {
            assert_eq!(self.nodes[victim].info("slave_priority"), "0");
            self.follow(victim, None);
            // It waits for the promotion.
            self.nodes[victim].ask("SET new 1");
            self.follow(self.any_but(victim), Some(victim));
        }
        self.addresses
            .iter()
            .zip(&self.nodes)
            .for_each(|(address, node)| address.lead_to(node.port()));
    }

    /// By a small disk, or by a link that falls silent.
    fn cut_off_full_sync(&mut self, primary: usize) {
        let index = self.any_but(primary);
        self.follow(index, None);
        self.nodes[index].ask("SET stray 1");
        self.nodes[index].ask("CONFIG SET repl-compression no");
        let machine = &self.nodes[index].machine;
        match self.dice.below(2) {
            0 => machine.set_capacity_bytes(machine.used_bytes()),
            _ => self.addresses[primary].stall_after(300_000),
        }
        let syncs = self.nodes[primary].syncs()[0];
        self.follow(index, Some(primary));
        self.nodes[index].wait_until("the full sync", || self.nodes[primary].syncs()[0] > syncs);
        self.watch();
        self.nodes[index].machine.set_capacity_bytes(u64::MAX);
        self.addresses[primary].stall_after(0);
        self.addresses[primary].lead_to(self.nodes[primary].port());
    }

    fn change_addresses(&mut self) {
        println!("new addresses");
        self.addresses = [(); SERVERS].map(|()| Proxy::to(0));
        for index in 0..SERVERS {
            if let Some(primary) = self.primaries[index] {
                let address = format!("127.0.0.1 {}", self.addresses[primary].port);
                self.nodes[index].configure("replicaof", &address);
            }
            self.restart(index);
        }
    }

    /// Checks the invariant for as long as it takes replicas to connect again.
    fn watch(&self) {
        for _ in 0..20 {
            sleep(25);
            for index in (0..SERVERS).filter(|index| Some(*index) != self.victim) {
                let rounds = self.nodes[index].ask("LLEN rounds");
                assert_eq!(rounds, Value::Integer(self.round), "server {index} has lost data");
            }
        }
    }

    /// Makes a server the primary of the others, side by side or in a chain.
    fn mend(&mut self, primary: usize) -> usize {
        self.follow(primary, None);
        let first = self.any_but(primary);
        let second = SERVERS - primary - first;
        let nowhere = Proxy::to(0);
        let above_second = [primary, first][self.dice.below(2) as usize];
        for (index, above) in [(first, primary), (second, above_second)] {
            // To the same address it would be no new command.
            self.nodes[index].follow(Some(nowhere.port));
            self.follow(index, Some(above));
            self.nodes[index].wait_for("master_link_status", "up");
        }
        self.nodes[primary].wait_for("master_starting", "0");
        for index in [first, second] {
            self.nodes[index].expect_same_as(&self.nodes[primary]);
        }
        self.victim = None;
        primary
    }
}
