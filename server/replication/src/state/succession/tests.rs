use super::Objection::*;
use super::*;
use crate::state::records::{Position, RootPosition};

fn id(name: u8) -> Id {
    Id::parse(format!("{name:040}").as_bytes()).unwrap()
}

/// A primary with 100 keys. An epoch is a letter for its cause and a digit for its name and time. A
/// dot is a tick.
fn copy(history: &str) -> Credentials {
    let mut lineage = Lineage::default();
    for epoch in history.split(' ').map(str::as_bytes) {
        let cause = match epoch[0] {
            b'p' => Cause::Promotion,
            b'r' => Cause::Replacement,
            b'e' => Cause::EmptyPromotion,
            b'c' => Cause::StartOfReplica,
            _ => Cause::Start,
        };
        lineage.push(id(epoch[1]), cause, epoch[1].into());
        lineage.tick += epoch.len() as u64 - 2;
    }
    let dataset = Some(lineage.epochs[0].id);
    Credentials { dataset, lineage, keys: 100, is_primary: true, ..Credentials::default() }
}

fn incumbent(history: &str) -> Incumbent {
    Incumbent { credentials: copy(history), is_from_same_address: true, ..Incumbent::default() }
}

fn objection(own: &Incumbent, source: &Credentials, mandate: Mandate) -> Option<Objection> {
    judge(own, Source::Ferrokit(source), mandate).err()
}

#[test]
fn without_a_command_only_a_descendant_or_a_chosen_branch_succeeds() {
    for (own, source, expected) in [
        ("s1..", "s1..", None),
        ("s1..", "s1... s2 p3", None),
        ("s1..", "s1. s2.....", Some(Outdated)),
        ("s1 s2", "s1 s3...", Some(Outdated)),
        ("s1.. s2.", "s1. p3", None),
        ("s1..", "s1. c2", Some(Outdated)),
        ("s1..", "s1. s2 p3", Some(Outdated)),
        ("s1. p2.", "s1... s3", Some(Outdated)),
        ("s1. p2.", "s1. p3", Some(Outdated)),
        ("s1.. r2", "s1. r3 s4", None),
        ("s1. r3", "s1.. r2", Some(Outdated)),
        ("s1", "s2...", Some(Unrelated)),
    ] {
        let verdict = |mandate| objection(&incumbent(own), &copy(source), mandate);
        assert_eq!(verdict(Mandate::Standing), expected, "{own} for {source}");
        assert_eq!(verdict(Mandate::Command), None, "{own} for {source}");
    }
}

#[test]
fn the_log_of_a_former_primary_counts_only_in_the_epoch_in_which_it_was_left() {
    let at = |offset| Some(Position { stream: id(9), history: 1, offset });
    let in_epoch = |name| RootPosition { epoch: id(name), offset: 0 };
    let primary = Credentials { left_at: at(100), root: in_epoch(b'1'), ..copy("s1. c2.") };
    let replica = |history, epoch| {
        let mut replica = incumbent(history);
        replica.credentials.position = at(200);
        replica.credentials.root = in_epoch(epoch);
        replica
    };
    assert_eq!(objection(&replica("s1.", b'1'), &primary, Mandate::Standing), Some(Outdated));
    // It has followed through the former primary. At a start, its objection would cost writes.
    assert_eq!(objection(&replica("s1. c2.", b'2'), &primary, Mandate::Standing), None);
}

#[test]
fn no_command_makes_an_incomplete_server_a_source() {
    let own = &incumbent("s1..");
    let empty = Credentials { keys: 3, ..copy("e2. s3") };
    assert_eq!(objection(own, &empty, Mandate::Command), Some(PromotedEmpty));
    let lagging = Credentials { is_primary: false, ..copy("s1.") };
    assert_eq!(objection(own, &lagging, Mandate::Command), Some(LaggingReplica));
}

#[test]
fn a_replica_that_was_away_for_very_many_epochs_follows() {
    let mut source = copy("s1...");
    (100..200).for_each(|name| source.lineage.push(id(name), Cause::Start, 0));
    assert_eq!(objection(&incumbent("s1.."), &source, Mandate::Standing), None);
}

#[test]
fn redis_succeeds_unless_it_has_lost_writes() {
    let at = |offset| Some(RedisPosition { stream: id(1), offset });
    let follower =
        &Incumbent { progress: Some(Progress::Unknown), redis: at(50), ..incumbent("r1") };
    let promoted = &Incumbent { redis: at(50), ..incumbent("r1 p2.") };
    let moved = &Incumbent { redis: at(50), is_from_same_address: false, ..incumbent("r1 p2.") };
    for (own, stream, left_at, keys, expected) in [
        (follower, 1, None, 0, None),
        (follower, 2, at(50), 0, None),
        (follower, 2, at(49), 100, Some(Outdated)),
        (follower, 2, None, 50, None),
        (follower, 2, None, 49, Some(Unrelated)),
        (promoted, 1, None, 100, Some(Outdated)),
        (moved, 1, None, 100, Some(Outdated)),
        (moved, 2, at(50), 100, Some(Outdated)),
        (moved, 2, None, 100, None),
    ] {
        let source = RedisSource {
            run: id(9),
            stream: id(stream),
            left_at,
            replica_offset: None,
            keys: Some(keys),
        };
        assert_eq!(
            judge(own, Source::Redis(source), Mandate::Standing).err(),
            expected,
            "{source:?}"
        );
    }
}

#[test]
fn sentinel_chooses_between_promotions_but_not_an_older_or_emptied_primary() {
    for (own, source, expected) in [
        ("s1.. s3.", "s1. p2", None),
        ("s1. p2.", "s1. p3", None),
        ("s1. p2.", "s1...", None),
        ("s1. c2", "s1.", None),
        ("s1.. p2", "s1.", Some(Outdated)),
        ("s1.. p3", "s1. s2..", Some(Outdated)),
        ("s1.. p3", "s2", Some(Unrelated)),
        ("s1..", "s2 p3", Some(Unrelated)),
    ] {
        let verdict = objection(&incumbent(own), &copy(source), Mandate::Sentinel);
        assert_eq!(verdict, expected, "{own} for {source}");
    }
    let redis = Source::Redis(RedisSource { keys: Some(100), ..RedisSource::default() });
    assert_eq!(judge(&incumbent("r1 p2."), redis, Mandate::Sentinel), Err(Outdated));
}

#[test]
fn a_follower_waits_for_a_replica_of_redis_that_is_further_behind() {
    let redis = Some(RedisPosition { stream: id(1), offset: 50 });
    let own = &Incumbent { progress: Some(Progress::Unknown), redis, ..incumbent("r1") };
    for (replica_offset, expected) in [(Some(49), Some(LaggingReplica)), (Some(50), None)] {
        let source = RedisSource { stream: id(1), replica_offset, ..RedisSource::default() };
        assert_eq!(judge(own, Source::Redis(source), Mandate::Command).err(), expected);
    }
}
