//! Finds the objects that no moment within the retention needs.

use std::collections::HashSet;

use ferrokit_engine::UnixMillis;

use crate::catalog::{Catalog, Stretch};
use crate::names::{Name, TimelineId};

/// The objects that may go, apart from chunks.
pub(crate) struct Obsolete {
    /// In the order of their deletion. An interruption then leaves no hole in what is restorable.
    pub(crate) names: Vec<Name>,
    /// The checkpoints that stay.
    pub(crate) kept_checkpoints: Vec<Name>,
}

/// Keeps the moments from `horizon` on, the last restorable one however old it is, and the end of
/// the timeline that is being written.
pub(crate) fn obsolete(
    catalog: &Catalog,
    horizon: UnixMillis,
    current: Option<TimelineId>,
) -> Obsolete {
    let restorable = catalog.stretches().filter(|it| catalog.oldest_moment(*it).is_some());
    let last_restorable = restorable.last().map(Stretch::last);
    let current_end = current.and_then(|id| catalog.timelines.get(&id)?.segments.last().copied());
    let mut needed = HashSet::new();
    for stretch in catalog.stretches() {
        let last = stretch.last();
        if last.until >= horizon || [last_restorable, current_end].contains(&Some(last)) {
            add_needs(catalog, stretch, horizon.min(last.until), &mut needed);
        }
    }
    let mut obsolete = Obsolete { names: Vec::new(), kept_checkpoints: Vec::new() };
    // Children first, so that none is left without its parent.
    for (id, timeline) in catalog.timelines.iter().rev() {
        for checkpoint in &timeline.checkpoints {
            let name = Name::Checkpoint(*checkpoint);
            match checkpoint.time >= horizon || needed.contains(&name) {
                true => obsolete.kept_checkpoints.push(name),
                false => obsolete.names.push(name),
            }
        }
        let segments = timeline.segments.iter().copied().map(Name::Segment);
        obsolete.names.extend(segments.filter(|name| !needed.contains(name)));
        let beginning = timeline.beginning.filter(|it| it.begins < horizon && Some(*id) != current);
        obsolete.names.extend(beginning.map(Name::Timeline).filter(|it| !needed.contains(it)));
    }
    obsolete
}

/// Adds what the moments of a stretch need, from `horizon` on.
fn add_needs(
    catalog: &Catalog,
    stretch: Stretch<'_>,
    horizon: UnixMillis,
    needed: &mut HashSet<Name>,
) {
    let beginning_of = |id| catalog.timelines.get(&id)?.beginning.map(Name::Timeline);
    needed.extend(beginning_of(stretch.first().timeline));
    let recent = stretch.0.iter().filter(|segment| segment.until >= horizon);
    needed.extend(recent.copied().map(Name::Segment));
    let Some(oldest) = catalog.oldest_moment(stretch) else { return };
    let Ok(plan) = catalog.plan_moment(stretch, oldest.max(horizon)) else { return };
    needed.insert(Name::Checkpoint(plan.checkpoint));
    needed.extend(plan.steps.iter().map(|step| Name::Segment(step.segment)));
    needed.extend(plan.timelines.into_iter().filter_map(beginning_of));
}
