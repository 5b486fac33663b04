//! Results of several sets, and sets that are built at once, equal those of single commands.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use ferrokit_conformance::Rng;
use ferrokit_redis::sets::SetOperation;
use ferrokit_redis::sorted_sets::{Combination, Interval, Scored, Selection};
use ferrokit_redis::{Db, End};
use ferrokit_storage::sim::SimMachine;
use ferrokit_testing::seed;

use super::Case;

type Model = BTreeMap<Vec<u8>, f64>;

/// These lie around the limits of the head, and differ enough that some are read and some searched.
const LENS: [usize; 7] = [1, 40, 128, 129, 300, 2500, 6000];
const RESULT: &[u8] = b"result";

/// A few members need a page of their own.
fn random_members(rng: &mut Rng, len: usize) -> Model {
    let mut members = Model::new();
    while members.len() < len {
        let number = rng.below(2 * len.max(200));
        let width = if number % 250 == 249 { 2100 } else { number % 9 };
        members.insert(format!("{number:x>width$}").into_bytes(), rng.below(100) as f64 / 4.0);
    }
    members
}

fn combined(operation: SetOperation, first: &Model, second: &Model) -> Model {
    let mut result = Model::new();
    for member in first.keys().chain(second.keys()) {
        let score = match (operation, first.get(member), second.get(member)) {
            (SetOperation::Union | SetOperation::Intersection, Some(a), Some(b)) => a + b,
            (SetOperation::Union | SetOperation::Difference, Some(a), None) => *a,
            (SetOperation::Union, None, Some(b)) => *b,
            _ => continue,
        };
        result.insert(member.clone(), score);
    }
    result
}

fn in_order(model: &Model) -> Vec<Scored> {
    let mut members = Vec::from_iter(model.clone());
    members.sort_by(|a, b| a.1.total_cmp(&b.1));
    members
}

/// Reads the tree and the table, and then empties both, which needs their counts and sizes.
async fn check_sorted_set(db: &mut Db<'_>, expected: &[Scored]) {
    let mut listed = Vec::new();
    let all = Selection::all(Interval::Ranks(0, -1), End::Front);
    let mut keep = |member: &[u8], score| listed.push((member.to_vec(), score));
    db.sorted_set_range(RESULT, all, &mut keep).await.unwrap();
    assert!(listed == expected, "{} members instead of {}", listed.len(), expected.len());
    let members = Vec::from_iter(expected.iter().map(|it| &it.0[..]));
    let mut scores = Vec::new();
    db.sorted_set_scores(RESULT, &members, &mut |score| scores.push(score)).await.unwrap();
    assert!(scores.into_iter().eq(expected.iter().map(|it| Some(it.1))));
    assert_eq!(db.sorted_set_remove(RESULT, &members).await.unwrap(), members.len());
    assert_eq!(db.key_info(RESULT).await.unwrap(), None);
}

async fn check_set(db: &mut Db<'_>, expected: &Model) {
    assert_eq!(db.set_len(RESULT).await.unwrap(), expected.len());
    let members = Vec::from_iter(expected.keys().map(Vec::as_slice));
    assert_eq!(db.set_remove(RESULT, &members).await.unwrap(), members.len());
    assert_eq!(db.key_info(RESULT).await.unwrap(), None);
}

async fn store(db: &mut Db<'_>, set: &[u8], sorted_set: &[u8], model: &Model) {
    let members = Vec::from_iter(model.iter().map(|(member, score)| (&member[..], *score)));
    db.sorted_set_add(sorted_set, &members, Default::default()).await.unwrap();
    db.set_add(set, &Vec::from_iter(members.iter().map(|it| it.0))).await.unwrap();
}

#[test]
fn stored_results_have_all_their_members() {
    let mut rng = Rng::new(seed());
    for (first_len, second_len) in
        LENS.into_iter().zip(LENS.into_iter().rev()).chain([(3000, 3000)])
    {
        let first = random_members(&mut rng, first_len);
        let second = random_members(&mut rng, second_len);
        Case::open("memory:", SimMachine::new(1))
            .run(async |db| {
                store(db, b"s1", b"z1", &first).await;
                store(db, b"s2", b"z2", &second).await;
                for operation in
                    [SetOperation::Union, SetOperation::Intersection, SetOperation::Difference]
                {
                    let expected = combined(operation, &first, &second);
                    let combination = Combination::from(operation);
                    db.sorted_set_combine_into(&combination, &[b"z1", b"z2"], RESULT)
                        .await
                        .unwrap();
                    check_sorted_set(db, &in_order(&expected)).await;
                    db.set_combine_into(operation, &[b"s1", b"s2"], RESULT).await.unwrap();
                    check_set(db, &expected).await;
                }
                let selection = Selection::all(Interval::Ranks(1, -1), End::Front);
                db.sorted_set_range_into(b"z1", selection, RESULT).await.unwrap();
                check_sorted_set(db, &in_order(&first)[1..]).await;
                Ok(())
            })
            .unwrap();
    }
}

#[test]
fn an_intersection_needs_a_member_in_each_input() {
    let model = |numbers: &mut dyn Iterator<Item = u32>| -> Model {
        numbers.map(|number| (number.to_string().into_bytes(), 1.0)).collect()
    };
    Case::open("memory:", SimMachine::new(1))
        .run(async |db| {
            // The second and the third input are read, and the fourth is searched.
            store(db, b"s1", b"z1", &model(&mut (0..300))).await;
            store(db, b"s2", b"z2", &model(&mut (0..800).step_by(2))).await;
            store(db, b"s3", b"z3", &model(&mut (0..1500).step_by(3))).await;
            store(db, b"s4", b"z4", &model(&mut (0..9000).step_by(5))).await;
            let combination = Combination::from(SetOperation::Intersection);
            let common = db.sorted_set_combine(&combination, &[b"z4", b"s3", b"z2", b"z1"]).await;
            let expected = model(&mut (0..300).step_by(30)).into_keys().map(|member| (member, 4.0));
            assert_eq!(common.unwrap(), Vec::from_iter(expected));
            Ok(())
        })
        .unwrap();
}

#[test]
fn an_intersection_is_counted_up_to_its_limit() {
    let multiples = |step: usize| -> Model {
        (0..12_000).step_by(step).map(|number| (number.to_string().into_bytes(), 1.0)).collect()
    };
    Case::open("memory:", SimMachine::new(1))
        .run(async |db| {
            store(db, b"s2", b"z2", &multiples(2)).await;
            store(db, b"s3", b"z3", &multiples(3)).await;
            // The middle limit takes several batches.
            for limit in [0, 1, 1500, usize::MAX] {
                for (sets, sorted_sets, len) in [
                    (&[&b"s2"[..]][..], &[&b"z2"[..]][..], 6000),
                    (&[b"absent"], &[b"absent"], 0),
                    (&[b"s2", b"s3"], &[b"z2", b"s3"], 2000),
                    (&[b"s2", b"absent"], &[b"absent", b"z3"], 0),
                ] {
                    let len = limit.min(len);
                    assert_eq!(db.set_intersection_len(sets, limit).await?, len);
                    assert_eq!(db.sorted_set_intersection_len(sorted_sets, limit).await?, len);
                }
            }
            assert!(db.set_intersection_len(&[b"z2"], 1).await.is_err());
            Ok(())
        })
        .unwrap();
}

#[test]
fn a_sample_has_as_many_different_members_as_were_asked_for() {
    let model = random_members(&mut Rng::new(seed()), 2500);
    Case::open("memory:", SimMachine::new(1))
        .run(async |db| {
            store(db, b"s", b"z", &model).await;
            // Small samples are drawn one by one, and large ones in a pass.
            for count in [20, 1000, 2499] {
                let mut samples = [(); 2].map(|()| Vec::new());
                for sample in &mut samples {
                    let mut keep = |member: &[u8], score| {
                        assert_eq!(model.get(member), Some(&score));
                        sample.push(member.to_vec());
                        ControlFlow::Continue(())
                    };
                    db.sorted_set_sample(b"z", count as i64, &mut keep).await?;
                    assert_eq!((sample.len(), BTreeSet::from_iter(&*sample).len()), (count, count));
                }
                assert!(count == 2499 || samples[0] != samples[1]);
            }
            Ok(())
        })
        .unwrap();
}
