//! The promises of the plan, one by one. The model checks the safety of each step besides.

use super::model::{BAD_IMAGE, DONE, Node, Phase, World};
use super::{Step, next_step};
use crate::server::WITNESS;

impl World {
    fn running(shards: i32, replicas: i32) -> Self {
        let mut world = Self::new(shards, replicas);
        world.finish();
        world.log.clear();
        world
    }

    fn finish(&mut self) {
        assert_eq!(self.settle(), DONE);
        self.check_shape();
    }

    fn stops_at(&mut self, words: &str) {
        let end = self.settle();
        assert!(end.contains(words), "{end}");
    }

    fn run_through(&mut self, step: &str) {
        assert!((0..200).any(|_| self.round().starts_with(step)), "no {step}");
    }

    /// The steps of these kinds that were taken, in their order.
    fn taken(&self, kinds: &str) -> String {
        let taken = self.log.iter().filter_map(|it| it.split([' ', '(']).next());
        Vec::from_iter(taken.filter(|it| kinds.split(' ').any(|kind| kind == *it))).join(" ")
    }

    fn with_role(&mut self, group: &str, is_primary: bool) -> &mut Node {
        let mut members = self.map.members.iter().filter(|it| it.host.starts_with(group));
        let host = members.find(|it| it.primary.is_none() == is_primary).unwrap().host.clone();
        self.node(&host)
    }

    fn primary(&mut self, group: &str) -> &mut Node {
        self.with_role(group, true)
    }

    fn replica(&mut self, group: &str) -> &mut Node {
        self.with_role(group, false)
    }

    fn bad_image_count(&self) -> usize {
        self.nodes.iter().flat_map(|it| it.template).filter(|it| it.image == BAD_IMAGE).count()
    }

    /// Whether the plan waits if the servers add this field to their reports.
    fn waits_with(&self, field: &str, value: &str) -> bool {
        let mut observation = self.observe();
        for report in observation.servers.iter_mut().flat_map(|it| &mut it.report) {
            report.fields.insert(field.into(), value.into());
        }
        matches!(next_step(&self.goal, &observation), Some(Step::Wait(_)))
    }
}

#[test]
fn an_upgrade_takes_the_replicas_first_and_each_primary_after_a_planned_failover() {
    let mut world = World::running(3, 1);
    world.revision.image = 1;
    world.finish();
    let steps = "Restart Restart Restart FailOver Restart FailOver Restart FailOver Restart";
    assert_eq!(world.taken("Restart FailOver"), steps);
}

#[test]
fn a_live_parameter_restarts_nothing() {
    let mut world = World::running(1, 1);
    world.revision.parameters = 1;
    world.finish();
    assert_eq!(world.taken("Restart FailOver"), "");
}

#[test]
fn a_single_pod_is_created_or_restored_and_upgraded() {
    for restores in [false, true] {
        let mut world = World::new(1, 0);
        world.goal.restores = restores;
        world.finish();
        world.revision.image = 1;
        world.finish();
        world.recreate();
        world.finish();
        assert_eq!(world.taken("Create Join Restart"), "Create Restart");
    }
}

#[test]
fn a_single_pod_grows_into_a_cluster_and_shrinks_again() {
    let mut world = World::running(1, 0);
    for (shards, replicas) in [(1, 1), (1, 0), (3, 1), (1, 0)] {
        world.goal.shards = shards;
        world.goal.replicas = replicas;
        world.finish();
    }
}

#[test]
fn a_single_pod_hands_its_keys_to_a_new_volume_but_does_not_begin_again_without_them() {
    let mut world = World::running(1, 0);
    world.primary("0").delete_volume();
    world.finish();
    world.primary("0").lose_volume();
    world.stops_at("slots have no owner");
}

#[test]
fn an_upgrade_takes_no_second_pod_until_the_first_has_caught_up() {
    let mut world = World::running(3, 1);
    world.replica("0").lacks_room = true;
    world.revision.image = 1;
    world.stops_at("cannot fail over yet");
    assert_eq!(world.taken("Restart"), "Restart");
}

#[test]
fn changes_stop_while_a_server_is_silent() {
    let mut world = World::running(3, 1);
    world.replica("2").is_cut_off = true;
    world.revision.image = 1;
    world.goal.shards = 2;
    world.stops_at("does not answer");
    assert_eq!(world.taken("FailOver Move Retire Forget"), "");
    let mut working = world.nodes.iter().filter(|it| !it.is_cut_off && it.group != WITNESS);
    assert!(working.all(|it| it.revision.image == 0));
    world.replica("2").is_cut_off = false;
    world.finish();
}

#[test]
fn a_change_reaches_a_silent_or_lagging_replica_which_it_may_heal_but_no_other_server() {
    for fault in [|it: &mut Node| it.is_cut_off = true, |it: &mut Node| it.lacks_room = true] {
        let mut world = World::running(1, 1);
        fault(world.replica("0"));
        world.replica("0").delete_pod();
        assert_ne!(world.settle(), DONE);
        world.revision.image = 1;
        assert_ne!(world.settle(), DONE);
        assert_eq!(world.taken("Restart"), "Restart");
        assert_eq!(world.replica("0").revision.image, 1);
    }
}

#[test]
fn changes_stop_while_the_servers_report_trouble() {
    let mut world = World::running(1, 2);
    world.revision.image = 1;
    assert!(!world.waits_with("cluster_rebalancing", "0"));
    assert!(world.waits_with("cluster_rebalancing", "1"));
    assert!(world.waits_with("cluster_waiting", "This replica keeps writes"));
    assert!(world.waits_with("cluster_my_shard_ready", "0"));
    assert!(world.waits_with("cluster_state", "fail"));
}

#[test]
fn a_bad_image_reaches_one_pod_even_if_all_are_deleted_and_can_be_taken_back() {
    for delay in 0..4 {
        let mut world = World::running(3, 1);
        world.revision.image = BAD_IMAGE;
        world.run_through("Restart");
        (0..delay).for_each(|_| world.pass_time(|| true));
        world.nodes.iter_mut().for_each(Node::delete_pod);
        world.stops_at("PodFailing");
        assert_eq!(world.bad_image_count(), 1);
        world.revision.image = 0;
        world.finish();
    }
}

#[test]
fn a_bad_image_does_not_reach_a_second_pod_while_the_first_is_ending() {
    let mut world = World::running(3, 1);
    world.revision.image = BAD_IMAGE;
    world.run_through("Restart");
    world.primary("0").phase = Phase::Absent;
    world.reconcile(false);
    assert_eq!(world.bad_image_count(), 1);
}

#[test]
fn a_bad_image_is_taken_back_while_another_pod_fails() {
    let mut world = World::running(1, 1);
    world.revision.image = BAD_IMAGE;
    world.stops_at("PodFailing");
    world.primary(WITNESS).lose_machine();
    world.settle();
    world.revision.image = 0;
    world.stops_at("no machine fits");
    assert_eq!(world.bad_image_count(), 0);
}

#[test]
fn the_witness_comes_and_goes_as_the_cluster_is_scaled() {
    let mut world = World::new(1, 1);
    for (shards, replicas, has_witness) in
        [(1, 1, true), (3, 1, false), (5, 1, false), (2, 1, true), (1, 2, false)]
    {
        world.goal.shards = shards;
        world.goal.replicas = replicas;
        world.finish();
        assert_eq!(world.nodes.iter().any(|it| it.group == WITNESS), has_witness);
    }
}

#[test]
fn scaling_in_keeps_a_shard_until_it_has_no_keys() {
    let mut world = World::running(2, 1);
    world.primary("1").has_stranded_keys = true;
    world.goal.shards = 1;
    world.stops_at("StrandedKeys");
    world.primary("1").has_stranded_keys = false;
    for field in ["cluster_slots_unconfirmed", "cluster_slots_to_purge", "db0"] {
        assert!(world.waits_with(field, "1"), "{field}");
    }
    world.nodes.iter_mut().for_each(|it| it.is_cut_off = it.group == "1");
    world.stops_at("does not say whether it keeps keys");
    assert_eq!(world.taken("Retire"), "");
    world.nodes.iter_mut().for_each(|it| it.is_cut_off = false);
    world.finish();
}

#[test]
fn a_server_that_somebody_has_forgotten_keeps_its_keys() {
    let mut world = World::running(1, 3);
    let id = world.replica("0").id.clone();
    world.map.forget(&id).unwrap();
    world.node(&id).delete_pod();
    world.stops_at("the cluster has forgotten");
    world.goal.replicas = 2;
    world.stops_at("the cluster has forgotten");
}

#[test]
fn a_server_whose_volume_is_lost_emptied_or_damaged_is_replaced() {
    let damage = |node: &mut Node| {
        node.delete_pod();
        node.problem = Some("this server has lost its Raft log");
    };
    for fault in [Node::lose_volume, Node::empty_volume, damage] {
        for (group, is_primary) in [("0", true), ("0", false), (WITNESS, true)] {
            let mut world = World::running(1, 1);
            fault(world.with_role(group, is_primary));
            world.finish();
            assert_eq!(world.taken("Create"), "Create");
        }
    }
}

#[test]
fn deleted_volumes_are_copied_before_their_pods_stop() {
    let mut world = World::running(1, 1);
    world.nodes.iter_mut().for_each(Node::delete_volume);
    world.finish();
    assert_eq!(world.taken("Follow FailOver"), "Follow Follow FailOver");
}

#[test]
fn a_shard_that_has_lost_all_volumes_is_not_given_up() {
    let mut world = World::running(3, 1);
    world.primary("1").lose_volume();
    world.replica("1").lose_volume();
    world.stops_at("no replica has taken over");
    assert_eq!(world.taken("Forget Assign"), "");
}

#[test]
fn the_loss_of_the_majority_is_named() {
    let mut world = World::running(1, 1);
    world.replica("0").lose_volume();
    (0..2).for_each(|_| world.pass_time(|| true));
    world.primary(WITNESS).lose_volume();
    world.stops_at("CLUSTER RECOVER");
}

#[test]
fn no_second_cluster_is_founded_when_all_volumes_are_emptied() {
    let mut world = World::running(1, 1);
    world.nodes.iter_mut().for_each(Node::empty_volume);
    world.stops_at("NeedsDecision");
}

#[test]
fn no_second_cluster_is_founded_while_the_founders_are_silent() {
    let mut world = World::new(2, 1);
    world.run_through("Join");
    world.nodes.iter_mut().for_each(|it| it.is_cut_off = it.view.is_some());
    world.stops_at("does not answer");
    world.nodes.iter_mut().filter(|it| it.is_cut_off).for_each(Node::delete_volume);
    assert!((0..10).any(|_| world.reconcile(false) == "Start"));
    let founders = Vec::from_iter(world.nodes.iter().filter(|it| it.is_cut_off).cloned());
    (0..4).for_each(|_| world.pass_time(|| true));
    // Their machines do not confirm the end of their pods.
    world.nodes.extend(founders);
    assert!(world.reconcile(false).contains("are ending"));
    world.finish();
}

#[test]
fn a_restore_is_not_repeated_when_the_status_is_lost() {
    let mut world = World::new(2, 1);
    world.goal.restores = true;
    world.run_through("Initialize");
    world.goal.is_initialized = false;
    world.finish();
    assert_eq!(world.taken("Restore Assign Move"), "Restore");
}

#[test]
fn retained_volumes_are_adopted_and_nothing_is_restored_over_them() {
    let mut world = World::running(3, 1);
    world.recreate();
    world.goal.restores = true;
    world.goal.shards = 1;
    world.run_through("Move");
    assert_eq!(world.taken("Restore Assign Retire"), "");
    world.finish();
}

#[test]
fn a_scale_out_that_finds_no_machines_or_no_room_can_be_taken_back() {
    for fault in [Node::lose_machine, |it: &mut Node| it.lacks_room = true] {
        for (shards, replicas) in [(3, 1), (1, 2), (1, 3)] {
            let mut world = World::running(1, 1);
            fault(&mut world.newcomer);
            world.goal.shards = shards;
            world.goal.replicas = replicas;
            assert_ne!(world.settle(), DONE);
            world.goal.shards = 1;
            world.goal.replicas = 1;
            world.finish();
        }
    }
}

#[test]
fn a_move_that_finds_no_room_can_be_taken_back() {
    let mut world = World::running(2, 1);
    world.primary("0").lacks_room = true;
    world.goal.shards = 1;
    world.stops_at("AwaitMoves");
    world.goal.shards = 2;
    world.finish();
}

#[test]
fn a_move_whose_target_is_lost_begins_again() {
    let mut world = World::running(1, 1);
    world.goal.shards = 2;
    world.run_through("Move");
    world.primary("1").lose_volume();
    world.replica("1").delete_pod();
    world.finish();
}

#[test]
fn slots_that_a_user_has_moved_stay_where_they_are() {
    let mut world = World::running(2, 1);
    let id = world.primary("1").id.clone();
    world.give(&id, &[0..=99]);
    world.stops_at(DONE);
    assert_eq!(world.taken("Move"), "");
}

#[test]
fn slots_that_a_user_has_deleted_are_not_filled_even_by_a_new_resource() {
    let mut world = World::running(1, 2);
    world.map.members.iter_mut().for_each(|it| it.slots.clear());
    world.stops_at("slots have no owner");
    world.recreate();
    world.goal.restores = true;
    world.stops_at("slots have no owner");
}

#[test]
fn a_replica_that_a_user_has_put_into_another_shard_keeps_its_copy() {
    let mut world = World::running(2, 1);
    let replica = world.replica("0").id.clone();
    let primary = world.primary("1").id.clone();
    world.map.replicate(&replica, &primary).unwrap();
    world.stops_at("follows another shard");
}

#[test]
fn a_witness_that_runs_does_not_prove_a_spec() {
    let mut world = World::running(1, 1);
    world.revision.image = BAD_IMAGE;
    world.stops_at("PodFailing");
    world.primary(WITNESS).revision = world.revision;
    world.settle();
    world.primary("0").delete_pod();
    world.settle();
    assert_eq!(world.taken("Restart"), "Restart");
}

#[test]
fn a_leaving_member_is_started_again_for_its_vote_and_its_keys() {
    let mut world = World::running(1, 1);
    world.primary("0").volume.as_mut().unwrap().is_leaving = true;
    world.replica("0").volume.as_mut().unwrap().is_leaving = true;
    world.recreate();
    world.finish();
}

#[test]
fn a_dead_replica_stays_while_a_primary_waits_to_be_compared() {
    let mut world = World::running(1, 1);
    world.replica("0").lose_volume();
    world.run_through("Start");
    assert!(world.waits_with("cluster_stale_primaries", "1"));
    assert!(!world.waits_with("cluster_stale_primaries", "0"));
}

#[test]
fn a_new_cluster_outlives_its_first_primary() {
    let mut world = World::new(1, 2);
    world.run_through("Follow");
    world.run_through("Follow");
    world.nodes.iter_mut().for_each(Node::delete_pod);
    world.primary("0").lose_volume();
    world.finish();
}

#[test]
fn the_number_of_shards_can_change_while_the_slots_are_assigned() {
    let mut world = World::new(2, 1);
    while world.reconcile(true) != "Assign" {
        world.pass_time(|| true);
    }
    world.goal.shards = 3;
    world.finish();
}

#[test]
fn fewer_replicas_need_no_failover() {
    let mut world = World::running(1, 3);
    world.map.promote(&world.nodes[0].id);
    world.settle();
    world.map.promote(&world.nodes[3].id);
    world.settle();
    world.goal.replicas = 1;
    world.finish();
    assert_eq!(world.taken("FailOver"), "");
}

#[test]
fn a_lagging_replica_stays_until_its_replacement_has_the_data() {
    let mut world = World::running(1, 1);
    world.newcomer.lacks_room = true;
    world.replica("0").lacks_room = true;
    world.replica("0").delete_volume();
    world.map.candidates.clear();
    world.stops_at("cannot fail over yet");
    assert_eq!(world.taken("Forget"), "");
}

#[test]
fn a_shard_that_is_being_emptied_keeps_its_leaving_servers() {
    let mut world = World::running(2, 1);
    world.replica("1").delete_volume();
    world.goal.shards = 1;
    world.finish();
    assert_eq!(world.taken("Move Forget"), "Move Forget Forget");
}

#[test]
fn nothing_restarts_until_a_primary_has_heard_of_its_failover() {
    let mut world = World::running(1, 2);
    world.revision.image = 1;
    world.run_through("FailOver");
    let former = world.nodes.iter().position(|it| it.revision.image == 0).unwrap();
    let view = world.nodes[former].view.clone();
    (0..2).for_each(|_| world.pass_time(|| true));
    world.nodes[former].view = view;
    assert!(world.reconcile(false).contains("has an older slot map"));
}

#[test]
fn nothing_restarts_while_a_leaving_voter_is_silent() {
    let mut world = World::running(1, 1);
    world.goal.replicas = 2;
    world.run_through("Retire");
    world.nodes.retain(|it| it.group != WITNESS);
    world.revision.image = 1;
    assert!(world.reconcile(false).contains("is silent"));
}
