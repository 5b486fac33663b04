//! Courses of events that a random schedule does not have, or cannot judge.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_storage::sim::CrashMode;

use super::checks::ensure;
use super::first_seed;
use super::ledger::Assurance;
use super::process::Settings;
use super::schedule::{EVERYTHING, Strike};
use super::store::Store;
use super::world::{Outcome, World, address};
use crate::wire::request::Order;
use crate::wire::{Plan, SlotMap, Slots};
use crate::{MapError, View, lock};

const WHILE: Duration = Duration::from_millis(400);

fn machines(count: usize) -> World {
    World::new(first_seed(), count, &Settings::default())
}

fn meet(world: &mut World, host: usize, other: usize) -> Outcome<Result<(), MapError>> {
    world.command(host, async move |agent| agent.meet(&address(other)).await)
}

fn await_successor(world: &mut World, old: usize) -> Outcome<usize> {
    world.until(|world| {
        Some(world.shards()[0][0]).filter(|it| *it != old).ok_or("no replica takes over".into())
    })
}

#[test]
fn servers_that_start_in_any_order_form_one_cluster() -> Outcome {
    let mut world = machines(4);
    let mut waiting = vec![0, 1, 2, 3];
    while !waiting.is_empty() {
        let host = waiting.swap_remove(world.dice.below(waiting.len()));
        world.hosts[host].settings.seeds = vec![address(0), address(1)];
        world.start(host);
        world.pass(world.dice.millis_below(700))?;
    }
    world.await_one_cluster()
}

#[test]
fn two_lone_servers_that_meet_each_other_at_once_keep_their_slots() -> Outcome {
    let mut world = machines(2);
    for (host, slot_bounds) in [vec![0, 8191], vec![8192, 16383]].into_iter().enumerate() {
        world.start(host);
        world.order(host, Order::AddSlots(Slots { slot_bounds }))?.unwrap();
    }
    lock(&world.ledger).are_clients_resting = false;
    world.pass(WHILE)?;
    let agent = Arc::clone(&world.process(0).agent);
    let first = world.process(0).spawn(async move { agent.meet(&address(1)).await });
    assert_eq!(meet(&mut world, 1, 0)?, Ok(()));
    assert_eq!(world.command(0, async |_| first.await.unwrap())?, Ok(()));
    world.await_one_cluster()?;
    world.settle()?;
    assert_eq!(world.shards().len(), 2);
    Ok(())
}

#[test]
fn a_map_without_servers_does_not_replace_the_first_view() -> Outcome {
    let mut world = machines(1);
    world.start(0);
    world.await_one_cluster()?;
    world.process(0).agent.offer_map(SlotMap { epoch: u64::MAX, ..SlotMap::default() });
    assert_eq!(world.view(0).map.servers.len(), 1);
    Ok(())
}

#[test]
fn a_wrong_token_is_refused() -> Outcome {
    let mut world = machines(2);
    world.hosts[1].settings.token = "another";
    world.hosts[1].settings.seeds = vec![address(0)];
    world.mend();
    for (host, other) in [(0, 1), (1, 0)] {
        let refusal = meet(&mut world, host, other)?.unwrap_err().to_string();
        assert!(refusal.contains("token"), "{refusal}");
    }
    world.pass(2 * WHILE)?;
    assert!((0..2).all(|host| world.view(host).map.servers.len() == 1));
    world.hosts[1].settings.token = world.hosts[0].settings.token;
    world.restart(1);
    world.await_one_cluster()
}

#[test]
fn the_protocol_rises_with_the_last_upgrade_and_then_older_servers_are_refused() -> Outcome {
    let mut world =
        World::new(first_seed(), 4, &Settings { protocols: 1..=2, ..Settings::default() });
    // A cluster begins with the newest protocol of its first server.
    world.hosts[0].settings.protocols = 1..=1;
    world.hosts[2].settings.protocols = 1..=1;
    world.form_cluster(1)?;
    for host in [0, 2] {
        world.pass(WHILE)?;
        assert_eq!(world.map().protocol, 1);
        world.command(host, async |agent| agent.step_down().await)?.unwrap();
        world.hosts[host].settings.protocols = 1..=2;
        world.restart(host);
        world.settle()?;
    }
    assert_eq!(world.map().protocol, 2);

    let old = world.shards()[0][1];
    world.hosts[old].settings.protocols = 1..=1;
    world.restart(old);
    let refusal = world.until(|it| it.process(old).agent.refusal().ok_or("it is taken".into()))?;
    assert!(refusal.contains("protocol 2"), "{refusal}");
    assert!(!world.process(old).model.gate.has_lease(world.process(old).model.now()));
    assert_eq!(world.map().protocol, 2);
    Ok(())
}

#[test]
fn an_older_server_cannot_join() -> Outcome {
    let mut world = machines(2);
    world.hosts[0].settings.protocols = 1..=2;
    world.hosts[1].settings.protocols = 1..=1;
    world.mend();
    let refusal = meet(&mut world, 1, 0)?.unwrap_err().to_string();
    assert!(refusal.contains("protocol 2"), "{refusal}");
    Ok(())
}

#[test]
fn the_furthest_candidate_takes_over() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(2)?;
    lock(&world.ledger).binding = Assurance::Replicated;
    // With the higher and with the lower number, so that no order of the nodes passes.
    for laggard_place in [1, 2] {
        let members = world.shards().remove(0);
        world.set_lagging(members[laggard_place], true);
        world.pass(2 * WHILE)?;
        assert_eq!(world.view(members[0]).shard().unwrap().candidates.len(), 2);
        world.kill(members[0], CrashMode::DropUnsynced);
        assert_eq!(await_successor(&mut world, members[0])?, members[3 - laggard_place]);
        world.mend();
        world.settle()?;
    }
    Ok(())
}

#[test]
fn a_primary_that_has_lost_its_keys_gives_way_and_an_intact_one_stays() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(2)?;
    world.pass(WHILE)?;
    lock(&world.ledger).binding = Assurance::Replicated;
    let primary = world.shards()[0][0];
    world.command(primary, async |agent| agent.step_down().await)?.unwrap();
    world.settle()?;

    let primary = world.shards()[0][0];
    world.restart(primary);
    world.settle()?;
    assert_eq!(world.shards()[0][0], primary);

    world.kill(primary, CrashMode::ProcessKill);
    world.hosts[primary].store = Store::default();
    world.start(primary);
    world.settle()?;
    assert_ne!(world.shards()[0][0], primary);
    Ok(())
}

#[test]
fn survivors_recover_from_the_loss_of_the_majority() -> Outcome {
    let mut world = machines(4);
    world.form_cluster(1)?;
    world.pass(WHILE)?;
    lock(&world.ledger).binding = Assurance::Replicated;
    let shards = world.shards();
    let survivor = shards[0][1];
    let refusal = world.command(survivor, async |agent| agent.recover().await)?.unwrap_err();
    assert!(refusal.to_string().contains("has a majority"), "{refusal}");

    let lost = [shards[0][0], shards[1][1]];
    let mut names = lost.map(|host| world.process(host).agent.name());
    lost.iter().for_each(|host| world.kill(*host, CrashMode::DropUnsynced));
    world.until(|world| {
        let is_down = world.processes().all(|(_, it)| it.model.gate.is_down(it.model.now()));
        ensure(is_down, "a minority serves")
    })?;
    let mut removed = world.command(survivor, async |agent| agent.recover().await)?.unwrap();
    removed.sort();
    names.sort();
    assert_eq!(removed, names);
    world.settle()?;
    assert_eq!(world.shards(), [[survivor], [shards[1][0]]]);
    Ok(())
}

#[test]
fn a_server_leaves_with_no_loss_and_joins_again() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(0)?;
    world.pass(WHILE)?;
    let leaving = world.dice.below(3);
    let staying = (leaving + 1) % 3;
    let plan = Plan { replicas: 0, leaving: vec![world.view(leaving).node], shards: 0 };
    world.order(staying, Order::Rebalance(plan))?.unwrap();
    world.settle()?;
    world.command(leaving, async |agent| agent.reset(false).await)?.unwrap();
    world.pass(2 * WHILE)?;
    assert_eq!(world.view(leaving).map.servers.len(), 1);
    assert_eq!(world.view(staying).map.servers.len(), 2);

    assert_eq!(meet(&mut world, staying, leaving)?, Ok(()));
    world.await_one_cluster()?;
    world.settle()?;
    ["one", "two"]
        .iter()
        .for_each(|it| world.process(leaving).agent.publish(false, b"c", it.as_bytes()));
    world.until(|it| {
        ensure(*lock(&it.process(staying).model.messages) == ["one", "two"], "no messages")
    })
}

#[test]
fn a_primary_that_has_stood_still_keeps_its_candidates() -> Outcome {
    let settings = Settings { timeout: Duration::from_secs(8), ..Settings::default() };
    let mut world = World::new(first_seed(), 3, &settings);
    world.form_cluster(2)?;
    let primary = world.shards()[0][0];
    let version = |world: &World| world.view(primary).shard().unwrap().candidates_version;
    let before = version(&world);
    world.hosts[primary].is_paused = true;
    world.pass(Duration::from_secs(3))?;
    world.hosts[primary].is_paused = false;
    world.pass(3 * WHILE)?;
    assert_eq!(version(&world), before);
    Ok(())
}

#[test]
fn a_successor_holds_the_slots_that_it_is_about_to_get() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(2)?;
    let [primary, replicas @ ..]: [usize; 3] = world.shards()[0][..].try_into().unwrap();
    replicas.iter().for_each(|host| world.set_lagging(*host, true));
    world.pass(WHILE / 4)?;
    let agent = Arc::clone(&world.process(primary).agent);
    world.process(primary).spawn(async move { agent.step_down().await });
    world.until(|world| {
        let views = replicas.map(|host| world.view(host));
        let is_waiting = |view: &Arc<View>| view.map.shard_led_by(view.node).is_none();
        ensure(views.iter().any(|it| is_waiting(it) && !it.held.is_empty()), "no replica holds")
    })?;
    world.mend();
    world.settle()
}

#[test]
fn each_mistake_of_an_operator_leaves_all_awaited_writes() -> Outcome {
    let mut world = machines(4);
    world.form_cluster(1)?;
    lock(&world.ledger).binding = Assurance::Replicated;
    for strike in EVERYTHING.strikes {
        if let Strike::Make(mistake) = *strike {
            world.make(mistake).map_err(|why| format!("{mistake:?}: {why}"))?;
        }
    }
    Ok(())
}

#[test]
fn a_copy_from_the_time_when_the_first_server_was_alone_founds_no_second_cluster() -> Outcome {
    let mut world = machines(3);
    world.hosts.iter_mut().for_each(|it| it.settings.seeds = vec![address(0), address(1)]);
    world.start(0);
    world.order(0, Order::AddSlots(Slots { slot_bounds: vec![0, 16383] }))?.unwrap();
    let lone = world.snapshot(0)?;
    world.mend();
    world.await_one_cluster()?;
    world.order(0, Order::Rebalance(Plan { replicas: 2, ..Plan::default() }))?.unwrap();
    lock(&world.ledger).are_clients_resting = false;
    world.settle()?;
    world.pass(WHILE)?;
    world.settle()?;
    world.restore(0, lone);
    world.settle()?;
    assert_ne!(world.shards()[0][0], 0);
    Ok(())
}

#[test]
fn a_primary_that_starts_after_its_older_clone_keeps_its_data() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(0)?;
    let older = world.snapshot(1)?;
    world.pass(WHILE)?;
    lock(&world.ledger).are_clients_resting = true;
    world.kill(1, CrashMode::ProcessKill);
    let clone = world.add_host(world.hosts[1].settings.clone());
    world.restore(clone, older);
    world.until(World::check_whole)?;
    world.start(1);
    world.until(|it| ensure(it.diverged() == [1], "the original is not held back"))?;
    world.command(1, async |agent| agent.ask_to_succeed(true).await)?.unwrap();
    world.settle()
}

#[test]
fn a_clone_joins_at_the_address_of_a_lost_server() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(2)?;
    let [primary, lost, _]: [usize; 3] = world.shards()[0][..].try_into().unwrap();
    let name = world.process(lost).agent.name();
    let clone = world.snapshot(primary)?;
    world.restore(lost, clone);
    world.until(|it| ensure(it.map().servers.len() == 4, "the clone does not join"))?;
    world.order(primary, Order::Forget(name))?.unwrap();
    world.settle()
}

#[test]
fn what_a_replica_has_acknowledged_before_its_restart_makes_it_no_candidate() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(2)?;
    lock(&world.ledger).are_clients_resting = true;
    world.pass(WHILE)?;
    let replicas = world.shards()[0][1..].to_vec();
    let replica =
        *replicas.iter().find(|it| !world.process(**it).agent.leads_raft_group()).unwrap();
    let node = world.view(replica).node;
    world.restart(replica);
    world.hosts[replica].do_workers_stall = true;
    world.until(|it| ensure(it.map().servers[&node].run == 2, "the restart is not heard"))?;
    world.pass(WHILE)?;
    assert!(!world.map().shard_of(node).unwrap().candidates.contains(&node));
    Ok(())
}

#[test]
fn a_server_in_another_network_learns_its_address_from_its_seeds() -> Outcome {
    let mut world = machines(3);
    world.form_cluster(0)?;
    world.hosts[2].settings.unroutable = Some("n0");
    world.hosts[2].settings.seeds = vec![address(1)];
    world.restart(2);
    world.settle()?;
    assert_eq!(world.view(2).server().unwrap().profile().host, "n2");
    Ok(())
}
