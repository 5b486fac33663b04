//! [`Catalog`]: the listing of an archive, and the objects that lead to a moment.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::sort;
use ferrokit_storage::object::ObjectEntry;

use crate::names::{CheckpointName, Name, SegmentName, TimelineId, TimelineName};

/// Later than any record.
pub(crate) const END_OF_TIME: UnixMillis = UnixMillis(u64::MAX);

/// The objects of an archive.
#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) owners: Vec<u64>,
    pub(crate) timelines: BTreeMap<TimelineId, Timeline>,
    /// The length of each object.
    pub(crate) lengths: HashMap<Name, u64>,
}

/// The objects of a timeline, each kind in the order of the log.
#[derive(Default)]
pub(crate) struct Timeline {
    /// Without it, only the timeline's own checkpoints can be used.
    pub(crate) beginning: Option<TimelineName>,
    pub(crate) segments: Vec<SegmentName>,
    pub(crate) checkpoints: Vec<CheckpointName>,
}

impl Timeline {
    /// Returns the runs of segments without a hole. An undamaged timeline has one.
    pub(crate) fn stretches(&self) -> impl Iterator<Item = Stretch<'_>> {
        self.segments.chunk_by(|earlier, later| earlier.to == later.from).map(Stretch)
    }

    /// Returns whether it has ever been restorable, or is still to get its first checkpoint.
    pub(crate) fn has_base(&self) -> bool {
        !self.checkpoints.is_empty() || self.beginning.is_some_and(|it| it.parent.is_some())
    }
}

/// Adjacent segments of one timeline; at least one.
#[derive(Clone, Copy)]
pub(crate) struct Stretch<'a>(pub(crate) &'a [SegmentName]);

impl Stretch<'_> {
    pub(crate) fn first(self) -> SegmentName {
        self.0[0]
    }

    pub(crate) fn last(self) -> SegmentName {
        self.0[self.0.len() - 1]
    }
}

/// A checkpoint, and the log to replay on it.
pub(crate) struct Plan {
    pub(crate) checkpoint: CheckpointName,
    pub(crate) steps: Vec<Step>,
    /// The timelines on the way.
    pub(crate) timelines: Vec<TimelineId>,
}

/// A segment to replay. A later timeline may have left it in its middle, at `limit`.
#[derive(Clone, Copy)]
pub(crate) struct Step {
    pub(crate) segment: SegmentName,
    pub(crate) limit: u64,
}

/// Why there is no plan.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Lack {
    Checkpoint(TimelineId),
    Log { timeline: TimelineId, from: u64, to: u64 },
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Checkpoint(timeline) => write!(f, "an object checkpoint-{timeline}-* is missing"),
            Self::Log { timeline, from, to } => write!(
                f,
                "the object log-{timeline}-{from:016x}-* is missing, with the log up to {to:016x}"
            ),
        }
    }
}

impl Catalog {
    /// Objects with other names are not the archive's, and are left alone.
    pub(crate) fn of(entries: Vec<ObjectEntry>) -> Self {
        let mut catalog = Self::default();
        for entry in entries {
            let Some(name) = Name::parse(&entry.name) else { continue };
            catalog.lengths.insert(name, entry.bytes);
            match name {
                Name::Archive(id) => catalog.owners.push(id),
                Name::Timeline(it) => catalog.timeline(it.id).beginning = Some(it),
                Name::Segment(it) => catalog.timeline(it.timeline).segments.push(it),
                Name::Checkpoint(it) => catalog.timeline(it.timeline).checkpoints.push(it),
                Name::Chunk(_) => {}
            }
        }
        for timeline in catalog.timelines.values_mut() {
            sort::ascending(&mut timeline.segments);
            sort::ascending(&mut timeline.checkpoints);
        }
        catalog
    }

    /// Forgets objects that were deleted.
    pub(crate) fn remove(&mut self, names: &[Name]) {
        for name in names {
            self.lengths.remove(name);
        }
        let exists = |name| self.lengths.contains_key(&name);
        for timeline in self.timelines.values_mut() {
            timeline.beginning.take_if(|it| !exists(Name::Timeline(*it)));
            timeline.segments.retain(|it| exists(Name::Segment(*it)));
            timeline.checkpoints.retain(|it| exists(Name::Checkpoint(*it)));
        }
    }

    fn timeline(&mut self, id: TimelineId) -> &mut Timeline {
        self.timelines.entry(id).or_default()
    }

    pub(crate) fn bytes_of(&self, name: Name) -> Option<u64> {
        self.lengths.get(&name).copied()
    }

    pub(crate) fn has(&self, name: Name) -> bool {
        self.lengths.contains_key(&name)
    }

    /// Returns the stretches of all timelines, the oldest first.
    pub(crate) fn stretches(&self) -> impl Iterator<Item = Stretch<'_>> {
        self.timelines.values().flat_map(Timeline::stretches)
    }

    /// Returns the first moment of a stretch that can be restored. Its last is that of its last
    /// segment.
    pub(crate) fn oldest_moment(&self, stretch: Stretch<'_>) -> Option<UnixMillis> {
        let first = stretch.first();
        let last = stretch.last();
        let timeline = self.timelines.get(&first.timeline)?;
        if let Some(TimelineName { parent: Some(parent), from, begins, .. }) = timeline.beginning
            && from == first.from
            && self.plan(parent, from, begins.min(last.until)).is_ok()
        {
            return Some(begins.min(last.until));
        }
        let is_within = |it: &&CheckpointName| {
            first.from <= it.low && it.high <= last.to && it.time <= last.until
        };
        timeline.checkpoints.iter().find(is_within).map(|checkpoint| checkpoint.time)
    }

    /// Plans the restore of a moment of a stretch.
    pub(crate) fn plan_moment(&self, stretch: Stretch<'_>, time: UnixMillis) -> Result<Plan, Lack> {
        let later = stretch.0.iter().find(|segment| segment.until > time);
        let last = later.copied().unwrap_or(stretch.last());
        self.plan(last.timeline, last.to, time)
    }

    /// Plans the way to a position, from the newest checkpoint that is not after `time`.
    pub(crate) fn plan(
        &self,
        mut id: TimelineId,
        mut limit: u64,
        time: UnixMillis,
    ) -> Result<Plan, Lack> {
        let mut steps = Vec::new();
        let mut timelines = Vec::new();
        // A parent has a lower id, so the loop ends.
        loop {
            let timeline = self.timelines.get(&id).ok_or(Lack::Checkpoint(id))?;
            timelines.push(id);
            let is_usable = |it: &&CheckpointName| it.high <= limit && it.time <= time;
            if let Some(&checkpoint) = timeline.checkpoints.iter().rfind(is_usable) {
                add_backwards(&mut steps, timeline, id, checkpoint.low, limit)?;
                steps.reverse();
                return Ok(Plan { checkpoint, steps, timelines });
            }
            let Some(TimelineName { parent: Some(parent), from, .. }) = timeline.beginning else {
                return Err(Lack::Checkpoint(id));
            };
            add_backwards(&mut steps, timeline, id, from, limit)?;
            id = parent;
            limit = limit.min(from);
        }
    }
}

/// Adds the segments between two positions, the last one first.
fn add_backwards(
    steps: &mut Vec<Step>,
    timeline: &Timeline,
    id: TimelineId,
    from: u64,
    limit: u64,
) -> Result<(), Lack> {
    let mut reached = limit;
    let is_wanted = |it: &&SegmentName| !it.is_empty() && from < it.to && it.from < limit;
    for &segment in timeline.segments.iter().rev().filter(is_wanted) {
        if segment.to < reached {
            return Err(Lack::Log { timeline: id, from: segment.to, to: reached });
        }
        steps.push(Step { segment, limit });
        reached = segment.from;
    }
    if from < reached {
        return Err(Lack::Log { timeline: id, from, to: reached });
    }
    Ok(())
}
