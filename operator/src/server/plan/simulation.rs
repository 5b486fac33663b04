//! Random changes and faults. `SEEDS=5000` runs more of them, and `FIRST_SEED` says where to begin.

use std::hash::{DefaultHasher, Hasher};

use super::model::{BAD_IMAGE, DONE, Node, World};

const DEFAULT_SEEDS: usize = 30;
const ROUNDS_MAX: usize = 250;

struct Random(DefaultHasher);

impl Random {
    fn new(seed: usize) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write_usize(seed);
        Self(hasher)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0.write_u8(0);
        self.0.finish() as usize % bound
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn size(&mut self) -> i32 {
        [1, 1, 2, 2, 3][self.below(5)]
    }
}

#[test]
fn every_step_is_safe_and_the_plan_ends_or_names_a_real_need_for_a_decision() {
    let variable = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    for seed in (variable("FIRST_SEED", 0)..).take(variable("SEEDS", DEFAULT_SEEDS)) {
        let outcome = std::panic::catch_unwind(|| simulate(&mut Random::new(seed)));
        assert!(outcome.is_ok(), "repeat this with FIRST_SEED={seed} SEEDS=1");
    }
}

fn simulate(random: &mut Random) {
    let mut world = World::new(random.size(), random.size());
    world.goal.restores = random.one_in(3);
    if random.one_in(2) {
        world.settle();
    }
    let calm = 4 + random.below(30);
    for _ in 0..random.below(ROUNDS_MAX) {
        if random.one_in(calm) {
            change_spec(&mut world, random);
        }
        if random.one_in(calm) && !world.nodes.is_empty() {
            inflict_fault(&mut world, random);
        }
        if random.one_in(10) {
            mend_machines(&mut world);
        }
        world.pass_time(|| random.one_in(2));
        world.reconcile(random.one_in(5));
    }
    mend_machines(&mut world);
    world.revision.image %= BAD_IMAGE;
    check_end(&mut world);
}

fn check_end(world: &mut World) {
    let end = world.settle();
    if end == DONE {
        return world.check_shape();
    }
    assert!(end.starts_with("NeedsDecision") || end.contains("CLUSTER RECOVER"), "stuck at {end}");
    assert!(world.has_lost_majority() || world.has_lost_primary(), "nothing is lost, but {end}");
}

fn change_spec(world: &mut World, random: &mut Random) {
    match random.below(13) {
        0..4 => {
            world.goal.shards = random.size();
            world.goal.replicas = world.goal.replicas.max(1);
        }
        4..7 => world.goal.replicas = random.size(),
        7..10 => world.revision.image = random.below(BAD_IMAGE + 1),
        10 => world.revision.parameters += 1,
        11 => {
            world.goal.shards = 1;
            world.goal.replicas = 0;
        }
        _ => world.recreate(),
    }
    world.log.push(format!("! {:?} {:?}", world.goal, world.revision));
}

fn inflict_fault(world: &mut World, random: &mut Random) {
    let (name, fault): (_, fn(&mut Node)) = match random.below(10) {
        0 => ("lost volume", Node::lose_volume),
        1 => ("emptied volume", Node::empty_volume),
        2 | 3 => ("deleted volume", Node::delete_volume),
        4 | 5 => ("cut off", |it| it.is_cut_off = true),
        6 => ("no room", |it| it.lacks_room = true),
        7 => ("no machine", Node::lose_machine),
        _ => ("deleted pod", Node::delete_pod),
    };
    let index = random.below(world.nodes.len());
    fault(&mut world.nodes[index]);
    world.log.push(format!("! {name}: {}", world.nodes[index].name));
}

fn mend_machines(world: &mut World) {
    for node in &mut world.nodes {
        node.problem = None;
        node.is_cut_off = false;
        node.lacks_room = false;
    }
}
