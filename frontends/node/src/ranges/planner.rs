//! [`Planner`]: decides where each range should be, which node should lead it, and which ranges should
//! merge.
//!
//! A changed record is planned again with its neighbours. All ranges are, a page at a time, when the
//! nodes or the settings change.
//!
//! The ring gives some nodes more replicas than others, and the busiest node limits the cluster. So
//! of a range's nodes, the one with the least work leads.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use ferrokit_cluster::wire::MapChange;
use ferrokit_cluster::wire::member::State;
use ferrokit_cluster::{Catalog, Condition, Liveness, NodeId, Placement};

use super::controller::{LAST_ID_KEY, RANGE_PREFIX};
use super::wire::{Duties, RangeRecord};
use crate::config::Role;

/// One step plans so many ranges at most, as reports wait meanwhile.
const STEP_RANGES: usize = 512;
/// The work of leading a range, beyond the 1 of having a replica.
const LEADING_WORK: u64 = 3;

#[derive(Default)]
pub(super) struct Planner {
    /// The catalog of the last step, without that step's changes.
    seen: Catalog,
    /// The keys of those changes.
    decided: BTreeSet<Bytes>,
    liveness: Liveness,
    duties: Duties,
    /// The nodes that may lead ranges.
    eligible: BTreeSet<NodeId>,
    placement: Option<Placement>,
    /// The range map with all decisions, by the keys of the catalog.
    records: BTreeMap<Bytes, RangeRecord>,
    /// What the targets of `records` give each node.
    work: BTreeMap<NodeId, u64>,
    /// The keys of the records to plan.
    due: BTreeSet<Bytes>,
    pass: Option<Pass>,
}

/// A pass over all ranges.
#[derive(Default)]
struct Pass {
    last_key: Bytes,
    /// The ranges that it has passed may have a better plan by now.
    must_repeat: bool,
}

impl Planner {
    /// The caller must apply `changes` before the next step.
    pub(super) fn step(
        &mut self,
        catalog: &Catalog,
        liveness: &Liveness,
        changes: &mut Vec<MapChange>,
    ) {
        let has_new_settings = self.follow(catalog);
        if has_new_settings || *liveness != self.liveness {
            self.liveness.clone_from(liveness);
            self.duties = Duties::of(catalog);
            self.eligible = eligible_leaders(catalog, liveness);
            self.placement = Some(Placement::new(catalog, liveness, Role::Storage.name()));
            // A pass goes on, or a node that comes and goes would keep it from the last ranges.
            match &mut self.pass {
                Some(pass) => pass.must_repeat = true,
                None => self.pass = Some(Pass::default()),
            }
        }
        let mut changed = BTreeSet::new();
        for _ in 0..STEP_RANGES {
            let is_of_pass = self.due.is_empty();
            let Some(key) = self.due.pop_first().or_else(|| self.advance_pass()) else { break };
            let Some(record) = self.plan(&key) else { continue };
            if is_of_pass && let Some(pass) = &mut self.pass {
                pass.must_repeat = true;
            }
            self.replace(&key, Some(record));
            changed.insert(key);
        }
        changes.extend(changed.iter().map(|key| MapChange::put(key.clone(), &self.records[key])));
        self.decided = changed;
    }

    pub(super) fn is_done(&self) -> bool {
        self.due.is_empty() && self.pass.is_none()
    }

    /// Takes over the changed records. Returns whether anything else has changed that may matter.
    fn follow(&mut self, catalog: &Catalog) -> bool {
        let earlier = std::mem::replace(&mut self.seen, catalog.clone());
        // A report may have undone a decision, which the catalogs would not show.
        let decided = std::mem::take(&mut self.decided);
        let mut has_new_settings = false;
        for key in catalog.changed_keys(&earlier).into_iter().chain(&decided) {
            if !key.starts_with(RANGE_PREFIX) {
                has_new_settings |= key != LAST_ID_KEY;
                continue;
            }
            let record = catalog.get(key);
            if record.as_ref() != self.records.get(key) {
                self.replace(key, record);
                self.due.insert(key.clone());
            }
        }
        has_new_settings
    }

    fn advance_pass(&mut self) -> Option<Bytes> {
        let mut pass = self.pass.take()?;
        if pass.must_repeat && self.after(&pass.last_key).is_none() {
            pass = Pass::default();
        }
        let last_key = self.after(&pass.last_key)?.0.clone();
        self.pass = Some(Pass { last_key: last_key.clone(), ..pass });
        Some(last_key)
    }

    /// The record with a new plan, if it needs one.
    fn plan(&self, key: &Bytes) -> Option<RangeRecord> {
        let known = self.records.get(key)?;
        let mut record = RangeRecord { absorbs: 0, ..known.clone() };
        match self.before(key).filter(|(_, left)| is_pair(left, known)) {
            Some((_, left)) => record.target.clone_from(&left.target),
            None => {
                record.absorbs = self.partner(key, known).map_or(0, |right| right.id);
                record.target = self.placement.as_ref()?.choose(known.id, &known.nodes);
                if let Some(position) = self.choose_leader(known, &record.target) {
                    record.target[..=position].rotate_right(1);
                }
            }
        }
        (record != *known).then_some(record)
    }

    /// The range that `left` should absorb. Pairs stay, as their replicas are on their way already.
    fn partner(&self, key: &Bytes, left: &RangeRecord) -> Option<&RangeRecord> {
        let (right_key, right) = self.after(key).filter(|(_, right)| may_merge(left, right))?;
        let is_taken = self.after(right_key).is_some_and(|(_, next)| is_pair(right, next));
        (is_pair(left, right) || !is_taken).then_some(right)
    }

    /// A position in `nodes`. The leader changes only if another node would be less busy with the
    /// range than the leader is, so the changes come to an end.
    fn choose_leader(&self, known: &RangeRecord, nodes: &[NodeId]) -> Option<usize> {
        // On other nodes than before, the order of the ring decides between equals.
        let leader =
            known.target.first().filter(|_| nodes.iter().all(|it| known.target.contains(it)));
        let cost = |node: &NodeId| {
            // The partner would move too, and the two might move back and forth.
            if Some(node) == leader && known.absorbs != 0 {
                return 0;
            }
            let own = work_of(known).find(|(other, _)| other == node).map_or(0, |(_, work)| work);
            let others = self.work.get(node).map_or(0, |work| work - own);
            (others + 1 + LEADING_WORK) * 1000 / self.duties.capacity_percent(*node)
        };
        let candidates = nodes.iter().enumerate().filter(|(_, node)| self.eligible.contains(*node));
        let best = candidates.min_by_key(|(_, node)| (cost(node), Some(*node) != leader));
        best.map(|(position, _)| position)
    }

    fn replace(&mut self, key: &Bytes, record: Option<RangeRecord>) {
        for (node, work) in record.iter().flat_map(work_of) {
            *self.work.entry(node).or_default() += work;
        }
        let old = match record {
            Some(record) => self.records.insert(key.clone(), record),
            None => self.records.remove(key),
        };
        for (node, work) in old.iter().flat_map(work_of) {
            *self.work.entry(node).or_default() -= work;
        }
        let neighbours = [self.before(key), self.after(key)].map(|it| Some(it?.0.clone()));
        self.due.extend(neighbours.into_iter().flatten());
    }

    fn before(&self, key: &Bytes) -> Option<(&Bytes, &RangeRecord)> {
        self.records.range::<Bytes, _>(..key).next_back()
    }

    fn after(&self, key: &Bytes) -> Option<(&Bytes, &RangeRecord)> {
        self.records.range::<Bytes, _>((Excluded(key), Unbounded)).next()
    }
}

fn eligible_leaders(catalog: &Catalog, liveness: &Liveness) -> BTreeSet<NodeId> {
    let mut members = catalog.members();
    members.retain(|member| {
        member.state() == State::Active
            && member.roles.iter().any(|role| role == Role::Storage.name())
            && liveness.get(&member.id).is_none_or(|it| *it == Condition::Alive)
    });
    members.iter().map(|member| member.id).collect()
}

fn work_of(record: &RangeRecord) -> impl Iterator<Item = (NodeId, u64)> {
    let work = |position| if position == 0 { 1 + LEADING_WORK } else { 1 };
    record.target.iter().enumerate().map(move |(position, node)| (*node, work(position)))
}

fn may_merge(left: &RangeRecord, right: &RangeRecord) -> bool {
    left.is_small && right.is_small && !right.is_pinned && left.span().end == right.span().start
}

fn is_pair(left: &RangeRecord, right: &RangeRecord) -> bool {
    left.absorbs == right.id && may_merge(left, right)
}
