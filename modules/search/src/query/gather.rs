//! Finds the documents of the leaves of a plan.
//!
//! All leaves take their bitmaps under one lock, so they see the index at one moment, which lies between two commits. What takes
//! longer happens before or after that, in steps: patterns, unions, distances.

use std::collections::HashMap;
use std::sync::Arc;

use ferrokit_fulltext::Snapshot;
use ferrokit_module::geo::{Position, Shape};
use ferrokit_module::store::Tally;
use ferrokit_module::text::matches_glob;
use ferrokit_module::{Db, Result};
use ferrokit_vectors::{self as vectors, Neighbor};
use roaring::RoaringBitmap;

use super::plan::{Clause, Leaf, Plan, VectorLeaf};
use crate::catalog::{View, committed};
use crate::columns::{Ids, Members, Postings, Union, code_of, number_of};
use crate::geo::Circle;
use crate::index::{Contents, Index, Lease};
use crate::pace::{Pace, STEP};
use crate::refusals::TOO_LARGE;
use crate::value::Name;

/// If a required tag has no more documents than these, ranges look only at them.
const NARROW_MAX: u64 = 512;
const ITEMS_PER_STEP: usize = 1024;
const SETS_PER_STEP: usize = 32;
/// About how many bytes of vectors are compared in one step.
const VECTOR_BYTES_PER_STEP: usize = 1 << 20;

pub(super) type Distances = HashMap<u32, f32>;

/// What a plan needs of an index.
pub(super) struct Gathered {
    pub(super) lease: Lease,
    pub(super) members: Ids,
    /// The documents that the view hides.
    pub(super) hidden: RoaringBitmap,
    pub(super) text: Option<Snapshot>,
    pub(super) leaves: Vec<Ids>,
    pub(super) distances: Vec<(Name, Distances)>,
}

/// What a plan has taken of an index under its lock.
pub(crate) struct Taken {
    gathered: Gathered,
    /// For each leaf, some sets whose union is its documents, or its candidates.
    parts: Vec<Vec<Members>>,
}

/// All plans see the index at the same moment.
pub(crate) async fn take<const N: usize>(
    db: &mut Db<'_>,
    view: &View,
    plans: [&Plan; N],
    pace: &mut Pace,
) -> Result<[Taken; N]> {
    let index = &*view.index;
    let mut expansions = [const { Vec::new() }; N];
    for (plan, expansions) in plans.iter().zip(&mut expansions) {
        for leaf in &plan.leaves {
            expansions.push(match leaf {
                Leaf::Tags(field, _, patterns) if !patterns.is_empty() => {
                    let limit = plan.limits.expansions_max;
                    Box::pin(expand(index, *field, patterns, limit, pace)).await?
                }
                _ => Vec::new(),
            });
        }
    }
    let mut tally = Tally::default();
    let take = || std::array::from_fn(|at| take_bitmaps(view, plans[at], &expansions[at]));
    let taken = index.between_commits(&mut committed(db.store(), &mut tally), take).await?;
    db.tally().join(tally.ticket);
    Ok(taken)
}

pub(super) async fn gather(
    Taken { mut gathered, parts }: Taken,
    index: &Index,
    plan: &Plan,
    pace: &mut Pace,
) -> Result<Gathered> {
    let mut bytes = 0;
    for (leaf, parts) in plan.leaves.iter().zip(parts) {
        let mut ids = unite(parts, pace).await?;
        match leaf {
            Leaf::Within(field, circle) => ids = within(index, *field, circle, &ids, pace).await?,
            Leaf::Near(leaf) => {
                let found = Box::pin(neighbors(index, leaf, None, pace)).await?;
                ids = Arc::new(found.iter().map(|it| it.id).collect());
                bytes += size_of_val(&*found);
                gathered.distances.extend(distances(leaf, &found));
            }
            _ => {}
        }
        bytes += ids.serialized_size();
        if bytes > plan.limits.working_bytes_max() {
            return Err(TOO_LARGE);
        }
        pace.hold(bytes)?;
        gathered.leaves.push(ids);
    }
    Ok(gathered)
}

fn take_bitmaps(view: &View, plan: &Plan, expansions: &[Vec<Vec<u8>>]) -> Taken {
    let contents = view.index.read();
    let listed = plan.leaves.iter().zip(expansions);
    let mut parts: Vec<Vec<Members>> =
        listed.map(|(leaf, more)| look_up(&contents, leaf, more)).collect();
    let narrow = narrowest(&plan.root, &plan.leaves, &parts).map(<[Members]>::to_vec);
    for (leaf, parts) in plan.leaves.iter().zip(&mut parts) {
        let (field, ranges) = match leaf {
            Leaf::Range(field, range) => (field, vec![range.clone()]),
            Leaf::Within(field, Circle { center, radius_meters }) => {
                let cells = Shape::Circle { radius_meters: *radius_meters }.cover(*center);
                (field, cells.iter().map(|it| code_of(it.start)..=code_of(it.end)).collect())
            }
            _ => continue,
        };
        let Some(values) = contents.attributes[*field].ranges() else { continue };
        for range in ranges {
            match &narrow {
                Some(narrow) => {
                    parts.push(values.among(narrow.iter().flat_map(Members::iter), &range))
                }
                None => values.find(&range, parts),
            }
        }
    }
    let gathered = Gathered {
        lease: contents.lease(),
        members: Arc::clone(&contents.members),
        hidden: view.hidden_keys.iter().filter_map(|key| contents.id_of(key)).collect(),
        text: contents.text_snapshot(),
        leaves: Vec::new(),
        distances: Vec::new(),
    };
    Taken { gathered, parts }
}

/// The sets of a leaf that lists its values.
fn look_up(contents: &Contents, leaf: &Leaf, more_tags: &[Vec<u8>]) -> Vec<Members> {
    let mut parts = Vec::new();
    let mut singles = Vec::new();
    match leaf {
        Leaf::Tags(field, tags, _) => {
            let known = contents.attributes[*field].tags();
            for postings in tags.iter().chain(more_tags).filter_map(|tag| known?.find(tag)) {
                match postings {
                    Postings::One(id) => singles.push(id),
                    Postings::Many(ids) => parts.push(Members::Mapped(Arc::clone(ids))),
                }
            }
        }
        Leaf::Keys(keys) => {
            let ids = keys.iter().filter_map(|key| contents.id_of(key));
            singles.extend(ids.filter(|id| contents.members.contains(*id)));
        }
        Leaf::Missing(field) => {
            parts.extend(contents.attributes[*field].missing().cloned().map(Members::Mapped))
        }
        Leaf::Range(..) | Leaf::Within(..) | Leaf::Near(_) => {}
    }
    parts.extend((!singles.is_empty()).then(|| Members::Listed(singles.into())));
    parts
}

/// The sets of a leaf that every match satisfies, if they are small.
fn narrowest<'p>(
    clause: &Clause,
    leaves: &[Leaf],
    parts: &'p [Vec<Members>],
) -> Option<&'p [Members]> {
    let len = |sets: &&[Members]| sets.iter().map(Members::len).sum::<u64>();
    match clause {
        Clause::Leaf(leaf) if matches!(leaves[*leaf], Leaf::Tags(..) | Leaf::Keys(_)) => {
            Some(&*parts[*leaf]).filter(|sets| len(sets) <= NARROW_MAX)
        }
        Clause::And(clauses, _) => {
            clauses.iter().filter_map(|it| narrowest(it, leaves, parts)).min_by_key(len)
        }
        _ => None,
    }
}

/// The tags that match any pattern, up to `limit` for each.
async fn expand(
    index: &Index,
    field: usize,
    patterns: &[Vec<u8>],
    limit: usize,
    pace: &mut Pace,
) -> Result<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    for pattern in patterns {
        let mut found = Vec::new();
        let keep = |tag: &[u8]| {
            found.extend(matches_glob(pattern, tag).then(|| tag.to_vec()));
            found.len() < limit
        };
        visit_tags(index, field, keep, pace).await?;
        all.append(&mut found);
    }
    Ok(all)
}

/// Visits the tags of a field, while the visitor returns `true`.
pub(crate) async fn visit_tags(
    index: &Index,
    field: usize,
    mut visit: impl FnMut(&[u8]) -> bool,
    pace: &mut Pace,
) -> Result<()> {
    for first in (0..u32::MAX).step_by(ITEMS_PER_STEP) {
        let goes_on = index.read().attributes[field].tags().is_some_and(|tags| {
            let names = tags.names();
            let mut step = (first..names.end()).take(ITEMS_PER_STEP).filter_map(|id| names.get(id));
            step.all(&mut visit) && first < names.end()
        });
        pace.after(STEP).await?;
        if !goes_on {
            break;
        }
    }
    Ok(())
}

async fn unite(parts: Vec<Members>, pace: &mut Pace) -> Result<Ids> {
    if let [Members::Mapped(only)] = &*parts {
        return Ok(Arc::clone(only));
    }
    let mut all = Union::default();
    for step in parts.chunks(SETS_PER_STEP) {
        all.add(step);
        pace.after(step.len()).await?;
    }
    Ok(all.finish().into())
}

/// Those of some documents that `is_kept` accepts.
pub(super) async fn retain(
    index: &Index,
    ids: &RoaringBitmap,
    is_kept: impl Fn(&Contents, u32) -> bool,
    pace: &mut Pace,
) -> Result<Ids> {
    let mut kept = RoaringBitmap::new();
    let mut ids = ids.iter();
    while ids.len() > 0 {
        {
            let contents = index.read();
            kept.extend(ids.by_ref().take(ITEMS_PER_STEP).filter(|id| is_kept(&contents, *id)));
        }
        pace.after(STEP).await?;
    }
    Ok(kept.into())
}

async fn within(
    index: &Index,
    field: usize,
    circle: &Circle,
    candidates: &RoaringBitmap,
    pace: &mut Pace,
) -> Result<Ids> {
    let is_inside = |code| {
        circle.center.meters_to(Position::from_score(number_of(code))) <= circle.radius_meters
    };
    let has_place = |contents: &Contents, id| {
        contents.attributes[field].ranges().is_some_and(|it| it.column().get(id).any(is_inside))
    };
    retain(index, candidates, has_place, pace).await
}

pub(super) async fn neighbors(
    index: &Index,
    leaf: &VectorLeaf,
    filter: Option<&RoaringBitmap>,
    pace: &mut Pace,
) -> Result<Vec<Neighbor>> {
    let query = vectors::Query { filter: filter.cloned(), ..leaf.query.clone() };
    let work = (VECTOR_BYTES_PER_STEP / size_of_val(&*query.vector).max(1)).clamp(1, 2048);
    let search =
        index.read().attributes[leaf.field].vectors().map(|it| vectors::Search::new(it, query));
    let Some(mut search) = search else { return Ok(Vec::new()) };
    loop {
        let is_done =
            index.read().attributes[leaf.field].vectors().is_none_or(|it| search.advance(it, work));
        if is_done {
            return Ok(search.finish());
        }
        pace.after(STEP).await?;
    }
}

pub(super) fn distances(leaf: &VectorLeaf, found: &[Neighbor]) -> Option<(Name, Distances)> {
    Some((leaf.distance_as.clone()?, found.iter().map(|it| (it.id, it.distance)).collect()))
}
