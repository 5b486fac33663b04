//! The operations of each type of collection, alone and in transactions.

use std::time::Duration;

use ferrokit::End::{Back, Front};
use ferrokit::collections::{AddConditions, SetOperation};
use ferrokit::{Bytes, Elements, ErrorKind, GroupStart, StreamEntry, StreamId};

use crate::common::{Case, many_names, on_every_engine};

on_every_engine!(
    lists,
    hashes,
    sets,
    sorted_sets,
    streams,
    groups,
    ranges_cross_chunks_and_pages,
    a_range_of_scores_survives_writes,
    transactions_are_all_or_nothing
);

async fn members(range: Elements<'_, (Bytes, f64)>) -> Vec<Bytes> {
    range.chunk_entries(17).to_vec().await.unwrap().into_iter().map(|(member, _)| member).collect()
}

fn id(millis: u64) -> StreamId {
    StreamId::new(millis, 0)
}

fn ids(entries: Vec<StreamEntry>) -> Vec<u64> {
    entries.iter().map(|entry| entry.id.millis).collect()
}

fn lists(case: &Case) {
    let list = case.kv.list("k");
    case.run(async {
        assert_eq!(list.push_many(Back, [""; 0]).await?, 0);
        list.push_many(Back, ["b", "c", "b"]).await?;
        assert_eq!((list.push_front("a").await?, list.push_back("z").await?), (4, 5));
        assert!(list.insert(Back, "c", "d").await? && !list.insert(Back, "?", "d").await?);
        assert_eq!(list.remove("b", Back, 1).await?, 1);
        list.set(-1, "e").await?;
        assert_eq!(list.range(..).to_vec().await?, ["a", "b", "c", "d", "e"]);
        assert_eq!(list.rev_range(1..=2).to_vec().await?, ["d", "c"]);
        assert!(list.rev_range(usize::MAX - 1..).next().await.is_none());
        assert!(list.range(..0).next().await.is_none());
        assert_eq!((list.get(-2).await?, list.get(-6).await?), (Some("d".into()), None));
        assert_eq!(list.position("c").await?, Some(2));
        assert_eq!(list.move_to("k", Front, Back).await?.unwrap(), "a");
        list.trim(1, -1).await?;
        assert_eq!(list.pop_front().await?.unwrap(), "c");
        assert_eq!(list.pop_back().await?.unwrap(), "a");
        assert_eq!(case.kv.hash("k").len().await.unwrap_err().kind(), ErrorKind::WrongType);
        assert_eq!(list.pop_many(Back, usize::MAX).await?, ["e", "d"]);
        assert!(list.is_empty().await? && !case.kv.exists("k").await?);
        Ok(())
    });
}

fn hashes(case: &Case) {
    let hash = case.kv.hash("k");
    case.run(async {
        assert!(hash.set("a", "1").await? && !hash.set_nx("a", "2").await?);
        assert_eq!(hash.set_many([("a", "3"), ("b", "x")]).await?, 1);
        assert_eq!((hash.incr_by("a", 2).await?, hash.incr_by_float("a", 0.5).await?), (5, 5.5));
        assert_eq!(hash.incr_by("b", 1).await.unwrap_err().kind(), ErrorKind::NotAnInteger);
        assert_eq!(hash.get_many(["?", "b"]).await?, [None, Some("x".into())]);
        assert!(hash.remove("b").await? && !hash.contains("b").await?);
        assert_eq!(hash.get_all().await?, [("a".into(), "5.5".into())].into());
        assert_eq!(hash.sample(usize::MAX).await?.len(), 1);
        Ok(())
    });
}

fn sets(case: &Case) {
    let set = case.kv.unordered_set("k");
    case.run(async {
        assert_eq!(set.add_many(["a", "b", "c", "a"]).await?, 3);
        assert!(set.move_to("other", "a").await? && set.remove("c").await?);
        assert_eq!(set.contains_many(["a", "b"]).await?, [false, true]);
        assert!(set.add("a").await? && set.contains("a").await?);
        assert_eq!(set.combine(SetOperation::Difference, ["other"]).await?, ["b"]);
        assert_eq!(set.combine_into(SetOperation::Intersection, ["other"], "k").await?, 1);
        assert_eq!(set.members().await?, set.sample(5).await?);
        assert_eq!((set.pop().await?, set.len().await?), (Some("a".into()), 0));
        Ok(())
    });
}

fn sorted_sets(case: &Case) {
    let set = case.kv.sorted_set("k");
    case.run(async {
        set.add_many([("a", 1.0), ("b", 2.0), ("c", 3.0), ("d", 4.0)]).await?;
        assert_eq!(set.add("e", f64::NAN).await.unwrap_err().kind(), ErrorKind::Refused);
        assert_eq!(set.incr_by("e", 5.0).await?, 5.0);
        set.add_with([("e", 0.0)], AddConditions { if_greater: true, ..Default::default() })
            .await?;
        assert_eq!(set.score("e").await?, Some(5.0));
        assert_eq!((set.rank("b").await?, set.rev_rank("b").await?), (Some(1), Some(3)));
        assert_eq!(set.count(2.0..4.0).await?, 2);
        assert_eq!(members(set.rev_range(..2)).await, ["e", "d"]);
        assert!(members(set.range(..0)).await.is_empty());
        assert_eq!(set.pop_min().await?, Some(("a".into(), 1.0)));
        assert_eq!(set.pop_max().await?, Some(("e".into(), 5.0)));
        assert_eq!((set.remove_by_score(4.0..).await?, set.remove_by_rank(0, -2).await?), (1, 1));
        assert_eq!(set.combine_into(SetOperation::Union, ["k"], "twice").await?, 1);
        assert_eq!(set.combine(SetOperation::Union, ["twice"]).await?, [("c".into(), 9.0)]);
        Ok(())
    });
}

fn streams(case: &Case) {
    let stream = case.kv.stream("k");
    case.run(async {
        assert_eq!(stream.last_id().await?, StreamId::MIN);
        for millis in 1..=6 {
            stream.add_with_id(id(millis), [("n", millis.to_string())]).await?;
        }
        assert_eq!(stream.get(id(2)).await?.unwrap().get("n").unwrap(), "2");
        assert_eq!(ids(stream.range(id(2)..=id(5)).chunk_entries(2).to_vec().await?), [2, 3, 4, 5]);
        assert_eq!(ids(stream.rev_range(..id(4)).chunk_entries(2).to_vec().await?), [3, 2, 1]);
        assert!(stream.range(..StreamId::MIN).next().await.is_none());
        assert_eq!(ids(stream.read(id(3), 2).await?), [4, 5]);
        assert!(stream.wait_read(id(3), 0, None).await?.is_empty());
        assert_eq!((stream.remove([id(6)]).await?, stream.last_id().await?), (1, id(6)));
        assert_eq!((stream.trim_before(id(2)).await?, stream.trim(3).await?), (1, 1));
        stream.add_capped([("n", "7")], 2).await?;
        assert_eq!(stream.len().await?, 2);
        Ok(())
    });
}

fn groups(case: &Case) {
    let stream = case.kv.stream("k");
    let minute = Duration::from_secs(60);
    let group = stream.group("g");
    let ada = group.consumer("ada");
    let bob = group.consumer("bob");
    case.run(async {
        assert_eq!(ada.read(1).await.unwrap_err().kind(), ErrorKind::NoSuchGroup);
        assert_eq!(stream.groups().await.unwrap_err().kind(), ErrorKind::NoSuchKey);
        assert!(!group.destroy().await?);
        assert!(group.create(GroupStart::New).await? && !group.create(GroupStart::New).await?);
        for millis in 1..=14 {
            stream.add_with_id(id(millis), [("n", "v")]).await?;
        }
        assert_eq!(ada.read(13).await?.len(), 13);
        assert_eq!(ids(bob.read(9).await?), [14]);
        assert_eq!(group.ack([id(1), id(99)]).await?, 1);
        assert_eq!(group.pending().chunk_entries(4).to_vec().await?.len(), 13);
        assert!(ada.claim([id(14)], minute).await?.is_empty());
        case.machine.clock().advance(minute);
        assert_eq!(ada.read_pending(StreamId::MIN, 99).await?.len(), 12);
        // The only idle entry lies behind more than one step of the search.
        assert_eq!(ids(ada.claim_idle(1, minute).await?), [14]);
        stream.remove([id(14)]).await?;
        assert!(ada.read_pending(id(13), 1).await?[0].fields.is_empty());
        assert_eq!((ada.destroy().await?, group.consumers().await?.len()), (13, 1));
        group.seek(GroupStart::After(id(4))).await?;
        assert_eq!(ids(bob.read(1).await?), [5]);
        Ok(())
    });
}

fn ranges_cross_chunks_and_pages(case: &Case) {
    let kv = &case.kv;
    let names = many_names();
    let reversed: Vec<_> = names.iter().rev().cloned().collect();
    let fields = names.iter().zip(&names);
    let scored = names.iter().zip([0.0; 300]);
    case.run(async {
        kv.list("l").push_many(Back, &names).await?;
        assert_eq!(kv.list("l").range(5..290).to_vec().await?, names[5..290]);
        assert_eq!(kv.list("l").rev_range(..).to_vec().await?, reversed);
        kv.unordered_set("s").add_many(&names).await?;
        let mut found = kv.unordered_set("s").scan().chunk_entries(9).to_vec().await?;
        found.sort();
        assert_eq!(found, names);
        kv.hash("h").set_many(fields).await?;
        assert_eq!(kv.hash("h").scan().chunk_entries(9).to_vec().await?.len(), names.len());
        let set = kv.sorted_set("z");
        set.add_many(scored).await?;
        assert_eq!(members(set.range(3..)).await, names[3..]);
        assert_eq!(members(set.rev_range_by_score(..)).await, reversed);
        assert_eq!(members(set.range_by_member(&names[7]..&names[99])).await, names[7..99]);
        Ok(())
    });
}

fn a_range_of_scores_survives_writes(case: &Case) {
    let set = case.kv.sorted_set("k");
    let names = &many_names()[..30];
    let scored: Vec<_> = names.iter().zip((0..).map(|rank| f64::from(rank / 13))).collect();
    case.run(async {
        set.add_many(scored).await?;
        let mut range = set.range_by_score(..).chunk_entries(2);
        for (rank, name) in names.iter().enumerate() {
            let (member, score) = range.next().await.unwrap()?;
            assert_eq!(member, *name);
            match rank % 10 {
                ..5 => set.remove(member).await?,
                _ => set.add(format!("!{rank}"), score).await?,
            };
        }
        assert!(range.next().await.is_none());
        Ok(())
    });
}

fn transactions_are_all_or_nothing(case: &Case) {
    let kv = &case.kv;
    let names = many_names();
    case.run(async {
        for commits in [false, true] {
            let mut all = kv.transaction(["l", "m", "x"]).await;
            let list = all.list("l");
            list.push_many(Back, &names).await?;
            list.move_to("m", Front, Back).await?;
            assert_eq!(list.range(..).to_vec().await?, names[1..]);
            let errors = [
                list.move_to("free", Front, Back).await.unwrap_err(),
                list.wait_pop_any(["free"], Front, None).await.unwrap_err(),
                all.hash("free").len().await.unwrap_err(),
            ];
            assert_eq!(errors.map(|error| error.kind()), [ErrorKind::NotInTransaction; 3]);
            all.stream("x").add([("n", "v")]).await?;
            assert!(kv.list("l").is_empty().await?);
            if commits {
                all.commit().await?;
            }
        }
        assert_eq!((kv.list("l").len().await?, kv.stream("x").len().await?), (299, 1));
        Ok(())
    });
}
