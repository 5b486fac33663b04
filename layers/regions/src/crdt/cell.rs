//! [`Cell`]: the state of one element.

use ferrokit_primitives::sort;
use smallvec::{SmallVec, smallvec};

use super::array_sums::ArraySums;
use super::{Amount, Bytes, Epoch, Head, Removal, Run, Stamp, Time, Writer};

/// A run with so many bytes of items takes no more.
const PART_BYTES: usize = 512;

/// Decides between concurrent assignments before their stamps do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Adopted, or rescued from an expiry.
    Low,
    /// Written by a command.
    Normal,
    /// Other elements depend on it, as members do on their object.
    High,
}

/// A value that was given to an element.
#[derive(Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Identifies it.
    pub stamp: Stamp,
    /// The higher rank wins, and then the later stamp.
    pub rank: Rank,
    /// `None` only in a shadow, for the value that the key shows.
    pub value: Option<Bytes>,
}

// A derived `clone` would copy item by item.
impl Clone for Assignment {
    fn clone(&self) -> Self {
        Self { value: self.value.as_deref().map(Bytes::from_slice), ..*self }
    }
}

impl Assignment {
    pub(super) fn id(&self) -> (Time, Writer) {
        (self.stamp.time, self.stamp.writer)
    }
}

/// The state of one element.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cell {
    /// The concurrent assignments, in the order of their stamps.
    pub assignments: SmallVec<[Assignment; 1]>,
    /// In the order of their births, writers and parts.
    pub runs: Vec<Run>,
    /// What was removed or replaced.
    pub removal: Removal,
}

/// What the join of a cell has done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Joined {
    /// The cell must be stored, and may have another value.
    pub is_changed: bool,
    /// A new assignment or removal has met an assignment that it had not seen.
    pub is_conflict: bool,
}

impl Cell {
    /// The cell of a settled element. `epoch` is from [`Head::base_epoch`]. Without `value`, it
    /// stands for the one that the key shows.
    pub fn base(epoch: Epoch, value: Option<Bytes>) -> Self {
        let base = Assignment { stamp: Stamp::base(epoch), rank: Rank::Normal, value };
        Self { assignments: smallvec![base], ..Self::default() }
    }

    /// Replaces all that the cell has by a value, and returns the delta. It needs no base.
    pub fn assign(&mut self, stamp: Stamp, rank: Rank, value: Bytes) -> Self {
        let mut delta = self.remove(stamp);
        // `clone` would copy byte by byte.
        self.assignments.push(Assignment { stamp, rank, value: Some(Bytes::from_slice(&value)) });
        delta.assignments.push(Assignment { stamp, rank, value: Some(value) });
        delta
    }

    /// Removes all that the cell has, and returns the delta. It needs no base.
    pub fn remove(&mut self, stamp: Stamp) -> Self {
        self.removal.record(stamp, self.assignments.drain(..).map(|it| it.stamp));
        self.drop_removed();
        self.runs.iter_mut().for_each(Run::remove);
        Self { runs: self.runs.clone(), removal: self.removal.clone(), ..Self::default() }
    }

    /// Removes the runs of one writer, or of all, beside a removal in the head. Returns the delta,
    /// if there are such runs.
    pub fn remove_runs(&mut self, now: Epoch, writer: Option<Writer>) -> Option<Self> {
        let mut delta = Self::default();
        for run in &mut self.runs {
            if !run.last.is_known(now) && writer.is_none_or(|it| it == run.last.writer) {
                run.remove();
                delta.runs.push(run.clone());
            }
        }
        if delta.runs.is_empty() {
            return None;
        }
        // The epoch tells how long the removed runs are news.
        delta.removal.raise(now);
        self.removal.raise(now);
        self.drop_removed();
        Some(delta)
    }

    /// Adds an increment, and returns the delta. The cell must have its base, and be
    /// [revealed](Self::reveal) with the value before the increment.
    ///
    /// If floats of several writers meet, the [value](Self::value) can differ in its last bits from
    /// the one that the command has stored. The key must get it before the cell is dropped.
    pub fn add(&mut self, stamp: Stamp, amount: Amount) -> Self {
        if let Some(sums) = amount.array_sums() {
            return self.add_within_array(stamp, sums);
        }
        let parts = amount.register_parts();
        let runs = if parts.is_empty() {
            let has_room = |total: &Amount| {
                total.array_sums().is_none() && total.item_bytes() < Some(PART_BYTES)
            };
            let part =
                if amount.item_bytes().is_some() { self.part_for(stamp, has_room) } else { 0 };
            vec![self.add_to_run(stamp, part, amount)]
        } else {
            parts.into_iter().map(|(part, some)| self.add_to_run(stamp, part, some)).collect()
        };
        Self { runs, ..Self::default() }
    }

    /// The indexes of a writer's live runs whose items the [revealed](Self::reveal) array lacks.
    pub(crate) fn stray_sums(&self, writer: Writer) -> Vec<usize> {
        let own = self.runs.iter().enumerate();
        let own = own.filter(|(_, run)| run.is_live() && run.last.writer == writer);
        let (indexes, sums): (Vec<_>, Vec<_>) =
            own.filter_map(|(index, run)| Some((index, run.total.array_sums()?))).unzip();
        if sums.is_empty() {
            return indexes;
        }
        let fit = ArraySums::fit(&sums, self.value().as_deref());
        indexes.into_iter().zip(fit).filter(|(_, fits)| !fits).map(|(index, _)| index).collect()
    }

    /// Removes some runs of the writer of `stamp`, and nothing else. Returns the delta.
    pub(crate) fn withdraw_runs(&mut self, stamp: Stamp, indexes: &[usize]) -> Self {
        let mut delta = Self::default();
        for index in indexes {
            let run = &mut self.runs[*index];
            // Other stores would ignore a run that they know.
            run.last.raise(stamp);
            run.remove();
            delta.runs.push(run.clone());
        }
        delta
    }

    /// Joins another state of the element. `head` has been joined already. A hidden value that
    /// survives must be [revealed](Self::reveal) before the key shows another one.
    pub fn join(&mut self, other: &Self, head: &Head) -> Joined {
        let mut is_news = self.removal.join(&other.removal);
        let mut is_changed = self.drop_removed() | self.drop_covered(head);
        // Every store has seen a base, and the caller may only have guessed that there is one.
        let is_rival = |own: &Assignment| !own.stamp.is_base() && other.position(own).is_err();
        let has_rival = self.assignments.iter().any(is_rival);
        for assignment in &other.assignments {
            if !self.removal.covers(assignment.stamp) && !head.covers(assignment.stamp) {
                is_news |= self.join_assignment(assignment);
            }
        }
        let floor = self.removal.floor().max(head.floor());
        for run in other.runs.iter().filter(|run| run.last.epoch > floor) {
            is_changed |= self.join_run(run);
        }
        Joined { is_changed: is_changed || is_news, is_conflict: is_news && has_rival }
    }

    /// Drops what the head's removals cover. Returns whether there was any.
    pub fn drop_covered(&mut self, head: &Head) -> bool {
        self.drop_covered_by(&head.deleted) | self.drop_covered_by(&head.expired)
    }

    /// Drops what one removal covers. Returns whether there was any.
    pub fn drop_covered_by(&mut self, removal: &Removal) -> bool {
        drop_covered(&mut self.assignments, &mut self.runs, removal)
    }

    /// Drops what every store has in the epoch `now`, from a cell that is sent or has arrived.
    pub fn strip_known(&mut self, now: Epoch) {
        self.removal.forget_up_to(now.known());
        self.assignments.retain(|it| !it.stamp.is_known(now));
        // The removal of a run can be an epoch younger than the run.
        let has_removal = !self.removal.is_empty();
        self.runs.retain(|run| !run.last.is_known(now) || (has_removal && run.removed.is_some()));
    }

    /// Whether it has nothing, not even a removal.
    pub fn is_empty(&self) -> bool {
        self.assignments.is_empty() && self.runs.is_empty() && self.removal.is_empty()
    }

    /// Whether the element exists. The sums within an array make none.
    pub fn is_live(&self) -> bool {
        let makes_value = |run: &Run| run.is_live() && run.total.array_sums().is_none();
        !self.assignments.is_empty() || self.runs.iter().any(makes_value)
    }

    /// Whether increments are part of the value.
    pub fn has_live_runs(&self) -> bool {
        self.runs.iter().any(Run::is_live)
    }

    /// The assignment that counts.
    pub fn winner(&self) -> Option<&Assignment> {
        self.assignments.iter().max_by_key(|it| (it.rank, it.stamp))
    }

    /// The value of a [revealed](Self::reveal) cell, or `None` if the element does not exist.
    pub fn value(&self) -> Option<Bytes> {
        self.value_up_to(Epoch(u64::MAX))
    }

    /// Leaves out the winner's value if it is the element's. The key must show this element.
    pub fn hide(&mut self) {
        if !self.has_live_runs()
            && let Some(winner) = self.assignments.iter_mut().max_by_key(|it| (it.rank, it.stamp))
        {
            winner.value = None;
        }
    }

    /// Whether a value is left out.
    pub fn is_hidden(&self) -> bool {
        self.assignments.iter().any(|it| it.value.is_none())
    }

    /// Puts back the value that was left out.
    pub fn reveal(&mut self, shown: &[u8]) {
        for assignment in &mut self.assignments {
            assignment.value.get_or_insert_with(|| Bytes::from_slice(shown));
        }
    }

    /// Folds what is settled in the epoch `now` into the base. Returns whether the cell changed.
    /// Its value stays the same, and may be hidden.
    pub fn settle(&mut self, now: Epoch, head: &Head) -> bool {
        if !self.can_fold(now) {
            return false;
        }
        let is_changed = self.removal.forget_up_to(now.settled());
        let has_stamps = self.assignments.iter().any(|it| !it.stamp.is_base());
        if !has_stamps && !self.runs.iter().any(|run| run.last.is_settled(now)) {
            return is_changed;
        }
        let value = self.value_up_to(now.settled());
        if value.is_some() || !self.assignments.is_empty() {
            self.assignments = Self::base(head.base_epoch(now), value).assignments;
        }
        self.runs.retain(|run| !run.last.is_settled(now));
        true
    }

    /// Whether the element's value says all in the epoch `now`, so that the cell can be dropped.
    pub fn is_settled(&self, now: Epoch) -> bool {
        self.can_fold(now) && self.runs.iter().all(|run| run.last.is_settled(now))
    }

    /// An unsettled assignment can still be removed alone, and then the runs apply to another.
    fn can_fold(&self, now: Epoch) -> bool {
        self.removal.epoch <= now.settled()
            && self.assignments.iter().all(|it| it.stamp.is_settled(now))
    }

    fn value_up_to(&self, epoch: Epoch) -> Option<Bytes> {
        if self.runs.is_empty() {
            return self.winner()?.value.as_deref().map(Bytes::from_slice);
        }
        let counts = |run: &&Run| run.is_live() && run.last.epoch <= epoch;
        let mut runs: SmallVec<[&Run; 16]> = self.runs.iter().filter(counts).collect();
        sort::by_key(&mut runs, |run| run.last.epoch);
        let assigned = self.winner().and_then(|winner| winner.value.as_deref());
        let assigned = assigned.map(Bytes::from_slice);
        runs.chunk_by(|a, b| a.last.epoch == b.last.epoch).fold(assigned, Run::apply_all)
    }

    /// Drops what its own removal covers. Returns whether there was any.
    pub(crate) fn drop_removed(&mut self) -> bool {
        drop_covered(&mut self.assignments, &mut self.runs, &self.removal)
    }

    fn add_to_run(&mut self, stamp: Stamp, part: u32, amount: Amount) -> Run {
        let position = self.runs.binary_search_by_key(&(stamp.epoch, stamp.writer, part), Run::id);
        match position {
            Ok(at) => self.runs[at].add(stamp, amount),
            Err(at) => self.runs.insert(at, Run::begin(stamp, part, amount)),
        }
        let (Ok(at) | Err(at)) = position;
        self.runs[at].clone()
    }

    fn add_within_array(&mut self, mut stamp: Stamp, sums: &ArraySums) -> Self {
        // Runs apply in the order of their epochs, and a store that is ahead may have sent the item.
        let items =
            self.runs.iter().filter(|run| run.is_live() && run.total.item_bytes().is_some());
        stamp.epoch = items.map(|run| run.last.epoch).fold(stamp.epoch, Epoch::max);
        let mut runs = Vec::new();
        for sum in sums.split() {
            let has_place =
                |total: &Amount| total.array_sums().is_some_and(|it| it.has_places_of(&sum));
            let part = self.part_for(stamp, has_place);
            runs.push(self.add_to_run(stamp, part, Amount::of_array_sums(sum)));
        }
        sort::by_key(&mut runs, Run::id);
        Self { runs, ..Self::default() }
    }

    /// A live run that takes more, or else the longest removed one, which so shrinks, or else a new one.
    fn part_for(&self, stamp: Stamp, takes_more: impl Fn(&Amount) -> bool) -> u32 {
        let is_own = |run: &&Run| run.born == stamp.epoch && run.last.writer == stamp.writer;
        let is_open = |run: &&Run| !run.is_live() || takes_more(&run.total);
        let open = self.runs.iter().filter(is_own).filter(is_open);
        match open.max_by_key(|run| (run.is_live(), run.total.item_bytes())) {
            Some(run) => run.part,
            None => self.runs.iter().rfind(is_own).map_or(0, |last| last.part.saturating_add(1)),
        }
    }

    fn position(&self, assignment: &Assignment) -> Result<usize, usize> {
        self.assignments.binary_search_by_key(&assignment.id(), Assignment::id)
    }

    fn join_assignment(&mut self, assignment: &Assignment) -> bool {
        match self.position(assignment) {
            Ok(at) => self.assignments[at].stamp.raise(assignment.stamp),
            Err(at) => {
                self.assignments.insert(at, assignment.clone());
                true
            }
        }
    }

    fn join_run(&mut self, run: &Run) -> bool {
        match self.runs.binary_search_by_key(&run.id(), Run::id) {
            Ok(at) => self.runs[at].join(run),
            Err(at) => {
                self.runs.insert(at, run.clone());
                true
            }
        }
    }
}

fn drop_covered(
    assignments: &mut SmallVec<[Assignment; 1]>,
    runs: &mut Vec<Run>,
    removal: &Removal,
) -> bool {
    if removal.is_empty() {
        return false;
    }
    let before = assignments.len() + runs.len();
    assignments.retain(|it| !removal.covers(it.stamp));
    runs.retain(|run| run.last.epoch > removal.floor());
    assignments.len() + runs.len() < before
}
