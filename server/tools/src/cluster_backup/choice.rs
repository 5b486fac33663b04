//! Chooses the source of each slot. Sources overlap if a slot has moved, or a shard has several.

use std::cmp::Reverse;

use ferrokit_engine::UnixMillis;
use ferrokit_redis::records::Records;
use ferrokit_slots::SlotSet;
use ferrokit_slots::wire::Holdings;

use super::super::progress::tell;

/// What a source says of itself.
#[derive(Clone)]
pub(super) struct Claim {
    pub(super) holdings: Holdings,
    pub(super) is_replica: bool,
    pub(super) time: UnixMillis,
}

/// The slots to take from each source. No slot is taken twice.
pub(super) fn choose(claims: &[Claim]) -> Vec<SlotSet> {
    let all: Vec<_> = claims.iter().flat_map(|it| it.holdings.provenances.clone()).collect();
    let latest = |it: &Holdings| &it.whole() - &it.outdated_by(&all);
    let mut ranked: Vec<_> = claims.iter().enumerate().collect();
    ranked.sort_by_key(|(_, it)| Reverse((it.holdings.written_in_term, !it.is_replica, it.time)));

    // During a switch no store owns a slot. Any other copy without an owner is a leftover, which
    // must not hide that the owner's source is missing.
    let arriving = |it: &Holdings| &(&it.held() - &it.whole()) | &it.unserved();
    let switching =
        claims.iter().fold(SlotSet::default(), |all, it| &all | &arriving(&it.holdings));
    let owned = ranked.iter().map(|(index, it)| (*index, it.holdings.owned()));
    let unowned = ranked.iter().map(|(index, _)| (*index, switching.clone()));

    let mut chosen = vec![SlotSet::default(); claims.len()];
    let mut open = SlotSet::all();
    for (index, eligible) in owned.chain(unowned) {
        let taken = &(&latest(&claims[index].holdings) & &eligible) & &open;
        open = &open - &taken;
        chosen[index] = &chosen[index] | &taken;
    }
    chosen
}

/// All shards need the same definitions of indexes. A shard may have lost them by a flush. Each
/// candidate comes with the name of its source.
pub(super) fn choose_records(candidates: &[(&str, &Records)]) -> Option<Records> {
    let &(name, fullest) = candidates.iter().max_by_key(|(_, records)| records.len())?;
    if candidates.iter().any(|(_, records)| !records.keys().eq(fullest.keys())) {
        tell(&format!("the shards differed in their indexes: all get those of {name}"));
    }
    Some(fullest.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(holdings: &Holdings) -> Claim {
        Claim { holdings: holdings.clone(), is_replica: false, time: UnixMillis(1) }
    }

    fn supplier(claims: &[Claim]) -> Option<usize> {
        choose(claims).iter().position(|it| it.contains(7))
    }

    #[test]
    fn a_moving_slot_comes_from_its_latest_whole_copy_whatever_the_two_moments_are() {
        let slot = SlotSet::from_iter([7]);
        let mut holdings = Holdings::default();
        holdings.own(&slot, 1);
        let serving = claim(&holdings);
        holdings.own(&SlotSet::default(), 2);
        let left = claim(&holdings);
        holdings.give_up(&slot);
        let purging = claim(&holdings);

        let mut holdings = Holdings::default();
        let mut targets = vec![claim(&holdings)];
        holdings.hold(&slot);
        targets.push(claim(&holdings));
        holdings.seal(&slot, &serving.holdings.provenances);
        targets.push(claim(&holdings));
        holdings.own(&slot, 3);
        targets.push(claim(&holdings));

        for (source, expected) in [
            (serving, [Some(0), Some(0), Some(0), Some(1)]),
            (left, [None, Some(0), Some(0), Some(1)]),
            (purging, [None, None, Some(1), Some(1)]),
        ] {
            let found = targets.iter().map(|target| supplier(&[source.clone(), target.clone()]));
            assert_eq!(found.collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn the_last_primary_of_a_shard_comes_before_its_replica_and_its_predecessor() {
        let mut holdings = Holdings::default();
        holdings.own(&SlotSet::all(), 1);
        let deposed = Claim { time: UnixMillis(9), ..claim(&holdings) };
        holdings.written_in_term = 2;
        let replica = Claim { is_replica: true, time: UnixMillis(9), ..claim(&holdings) };
        assert_eq!(supplier(&[deposed, replica, claim(&holdings)]), Some(2));
    }
}
