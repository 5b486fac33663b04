//! Nodes that are not what they were: older copies, clones, lost logs, removed nodes.

use std::time::Duration;

use ferrokit_cluster::planted::{Fault, PLANTED};
use ferrokit_engine::KeyspaceId;
use ferrokit_proto::v1::Reason;
use ferrokit_storage::Fs;
use ferrokit_storage::sim::CrashMode;
use futures_util::TryStreamExt;

use super::copies::{Files, Method, Snapshot, read_files, write_files};
use super::scenarios::{cluster, get, leader_and_other, set, split};
use super::world::{World, name};
use super::{await_layout, first_seed, schedule, small_ranges};
use crate::backend::Backend;
use crate::ranges::Boundary;

const USER: KeyspaceId = KeyspaceId(0);
const SECOND: Duration = Duration::from_secs(1);
const LOG: &str = "/data/raft/log";

fn problem(world: &mut World, node: usize) -> String {
    world.until(|nodes| nodes.running(node).is_some());
    let problem = world
        .run(async move |nodes| nodes.on(node, |it| async move { Ok(it.ranges.problem()) }).await);
    problem.unwrap().unwrap_or_default()
}

fn refusal(world: &mut World, node: usize) -> String {
    world.until(|nodes| nodes.0.borrow()[node].refusal.is_some());
    world.nodes.0.borrow()[node].refusal.as_ref().unwrap().to_string()
}

fn recover(world: &mut World, node: usize, lost: &'static [u64]) {
    let recovery = world.run(async move |nodes| {
        nodes.on(node, |it| async move { it.ranges.recover(lost).await.map(drop) }).await
    });
    recovery.unwrap();
}

/// The node must have been recognized as a copy.
fn await_end_of_quarantine(world: &mut World, node: usize) {
    world.demand_voters().unwrap();
    let has_ended = (0..40).any(|_| {
        world.pass(SECOND / 4);
        let record = world.witness_record(node);
        record.lineage.unwrap().generation > 0 && record.quarantine.is_none()
    });
    assert!(has_ended, "{:?}", world.witness_record(node));
}

#[test]
fn an_older_copy_and_a_lagging_node_elect_no_leader() {
    for method in [Method::Files, Method::RunningVolume, Method::StoppedVolume] {
        println!("{method:?}");
        let world = &mut cluster(3, |_| ());
        let (leader, copy) = leader_and_other(world);
        world.roll_back_behind_a_write(copy, &[(copy + 1) % 3], method).unwrap();
        await_end_of_quarantine(world, copy);
        world.kill(leader, CrashMode::ProcessKill);
        world.restart(copy);
        world.demand_writes(&[copy]).unwrap();
    }
}

#[test]
fn without_the_quarantine_they_lose_a_write() {
    PLANTED.set(Some(Fault::CopyVotes));
    let verdict = cluster(3, |_| ()).roll_back_behind_a_write(0, &[1], Method::Files);
    assert_eq!(verdict.unwrap_err(), "an acknowledged write is lost");
}

#[test]
fn a_leader_notices_the_loss_of_one_entry_and_counts_that_follower_for_no_read() {
    let world = &mut cluster(3, |_| ());
    let (leader, copy) = leader_and_other(world);
    let third = (copy + 1) % 3;
    let snapshot = world.snapshot(copy, Method::RunningVolume);
    world.kill(third, CrashMode::ProcessKill);
    world.demand_writes(&[leader]).unwrap();
    world.restore(copy, snapshot);
    assert!(get(world, leader, "a").is_err());
    assert!(problem(world, copy).contains("has seen a later state"));
    world.restart(third);
    await_end_of_quarantine(world, copy);
}

/// Copies the nodes 1 and 2 while `n` is old, and in a range that is absorbed afterwards.
fn copy_and_merge(world: &mut World) -> [Snapshot; 2] {
    split(world, "m".into());
    set(world, 0, "n", "old").unwrap();
    world.demand_voters().unwrap();
    let snapshots = [1, 2].map(|node| world.snapshot(node, Method::Files));
    set(world, 0, "n", "new").unwrap();
    let merge = world.run(async |nodes| {
        nodes.on(0, |it| async move { it.ranges.pin(USER, b"m", Boundary::Free).await }).await
    });
    merge.unwrap();
    await_layout(world, 0, |it| it.groups.len() == 3);
    snapshots
}

#[test]
fn two_copies_do_not_revive_an_absorbed_range() {
    let world = &mut cluster(3, |config| config.log_bytes = 1 << 20);
    let [second, third] = copy_and_merge(world);
    world.pass(SECOND / 10);
    world.restore(1, second);
    world.restore(2, third);
    world.pass(6 * SECOND);
    assert!(!get(world, 2, "n").is_ok_and(|value| value.unwrap() == "old"));
    (1..3).for_each(|node| world.retire(node));
    recover(world, 0, &[2, 3]);
    assert_eq!(get(world, 0, "n").unwrap().unwrap(), "new");
}

#[test]
fn a_copy_from_before_a_split_and_a_merge_gets_all_keys() {
    let world = &mut cluster(3, |config| config.log_bytes = 1 << 20);
    let [_, snapshot] = copy_and_merge(world);
    split(world, "t".into());
    set(world, 0, "z", "new").unwrap();
    world.restore(2, snapshot);
    await_end_of_quarantine(world, 2);
    world.demand_voters().unwrap();

    (0..2).for_each(|node| world.retire(node));
    recover(world, 2, &[1, 2]);
    assert_eq!(["n", "z"].map(|key| get(world, 2, key).unwrap().unwrap()), ["new"; 2]);
}

#[test]
fn a_copy_from_when_the_first_node_was_alone_serves_no_old_value() {
    let world = &mut cluster(1, |_| ());
    set(world, 0, "a", "old").unwrap();
    let snapshot = world.snapshot(0, Method::StoppedVolume);
    (0..2).for_each(|_| _ = world.add(|_| ()));
    world.demand_voters().unwrap();
    set(world, 0, "a", "new").unwrap();
    world.nodes.0.borrow_mut()[0].config.join = vec![format!("{}:7421", name(1))];
    world.restore(0, snapshot);
    assert!(problem(world, 0).contains("is a copy"));
    assert!(!get(world, 0, "a").is_ok_and(|value| value.unwrap() == "old"));
    await_end_of_quarantine(world, 0);
}

#[test]
fn copies_of_all_nodes_from_different_times_run_at_new_addresses() {
    let world = &mut cluster(3, |_| ());
    let snapshots = [(0, "first"), (1, "second"), (2, "third")].map(|(node, value)| {
        set(world, 0, "a", value).unwrap();
        world.pass(SECOND / 10);
        world.snapshot(node, Method::Files)
    });
    for snapshot in snapshots {
        let seeds = (3..6).map(|node| format!("{}:7421", name(node))).collect();
        let node = world.launch(|config| config.join = seeds);
        world.restore(node, snapshot);
    }
    (0..3).for_each(|node| world.retire(node));
    (3..6).for_each(|node| await_end_of_quarantine(world, node));
    assert_eq!(get(world, 3, "a").unwrap().unwrap(), "third");
}

#[test]
fn a_recovery_ends_the_wait_of_a_copy_for_lost_nodes() {
    for lost in [&[1][..], &[1, 2]] {
        let world = &mut cluster(3, |_| ());
        set(world, 0, "a", "kept").unwrap();
        world.pass(SECOND / 10);
        let snapshot = world.snapshot(2, Method::Files);
        (0..lost.len()).for_each(|node| world.retire(node));
        world.restore(2, snapshot);
        world.pass(3 * SECOND);
        assert!(problem(world, 2).contains("its files were copied"));
        recover(world, 2, lost);
        assert_eq!(get(world, 2, "a").unwrap().unwrap(), "kept");
    }
}

#[test]
fn a_clone_replaces_its_silent_twin_which_retires_when_it_returns() {
    let world = &mut cluster(3, |_| ());
    let (original, other) = leader_and_other(world);
    let snapshot = world.snapshot(original, Method::StoppedVolume);
    world.let_peers_witness().unwrap();
    let clone = world.launch(|_| ());
    world.restore(clone, snapshot);
    assert!(refusal(world, clone).contains("is a clone"));

    world.isolate(original);
    world.restart(clone);
    world.until(|nodes| nodes.running(clone).is_some());
    let groups = world.nodes.running(clone).unwrap().ranges.0.cluster.groups().clone();
    assert!(groups.reports().iter().all(|report| report.is_quarantined));
    world.until(|_| groups.reports().iter().all(|report| !report.is_quarantined));
    world.reconnect(original);
    world.until(|nodes| nodes.retirement(original).is_some());
    assert!(get(world, original, "a").unwrap_err().message().contains("is a clone"));
    world.kill(other, CrashMode::ProcessKill);
    world.demand_writes(&[clone]).unwrap();
}

#[test]
fn a_log_that_is_older_than_the_engine_or_emptied_or_deleted_is_refused() {
    let world = &mut cluster(1, |_| ());
    let older = read_files(&world.machine_of(0).fs(), LOG);
    world.let_peers_witness().unwrap();
    for (files, why) in [(Some(older), "older"), (Some(Files::new()), "empty"), (None, "missing")] {
        world.kill(0, CrashMode::ProcessKill);
        let fs = world.machine_of(0).fs();
        match files {
            Some(files) => write_files(&fs, LOG, files),
            None => fs.remove_dir_all(LOG).unwrap(),
        }
        // The first refusal must not make the log look whole.
        for _ in 0..2 {
            world.restart(0);
            let refusal = refusal(world, 0);
            assert!(
                refusal.contains("lost its Raft log") && refusal.contains(&format!("it is {why}"))
            );
        }
    }
}

#[test]
fn removed_nodes_tell_each_other_refuse_clients_and_remember_it() {
    let world = &mut World::new(first_seed(), 3, small_ranges());
    (0..3).for_each(|_| _ = world.add(|_| ()));
    world.demand_voters().unwrap();
    world.isolate(2);
    world.demand_writes(&[1]).unwrap();
    recover(world, 2, &[1, 2]);
    let nodes = world.nodes.clone();
    let watch = world.spawn(async move {
        nodes.on(1, |it| it.ranges.watch(USER, "a".into()).try_collect::<Vec<_>>()).await
    });
    world.pass(SECOND / 2);
    assert!(watch.borrow().is_none());

    world.sim.repair(name(0), name(2));
    world.until(|nodes| (0..2).all(|node| nodes.retirement(node).is_some()));
    world.pass(SECOND / 2);
    let mut refusals = vec![watch.take().unwrap().unwrap_err()];
    for node in 0..2 {
        refusals.push(get(world, node, "a").unwrap_err());
        refusals.push(set(world, node, "a", "lost").unwrap_err());
        assert!(world.nodes.running(node).unwrap().ranges.0.gauges().is_empty());
        let reports = world.nodes.running(node).unwrap().ranges.0.cluster.groups().reports();
        assert!(reports.iter().all(|report| !report.is_leader));
    }
    for status in refusals {
        assert_eq!(Reason::of(&status), Reason::Draining);
        assert!(status.message().contains("was removed"), "{status}");
    }
    (0..3).for_each(|node| world.kill(node, CrashMode::DropUnsynced));
    world.restart(1);
    assert!(refusal(world, 1).contains("was removed"));
}

#[test]
#[ignore = "takes several schedules"]
fn an_older_copy_that_votes_is_found() {
    schedule::find(Fault::CopyVotes, "older directory");
}

#[test]
#[ignore = "takes several schedules"]
fn a_clone_that_runs_beside_its_twin_is_found() {
    schedule::find(Fault::NoWitness, "clone");
}
