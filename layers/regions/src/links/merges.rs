//! How far a merge has come, so that the next link of its session can go on with it.

use std::collections::VecDeque;

use crate::keys::ExportCursor;
use crate::state::Slots;

/// Further steps that are under way get no checkpoint.
const CHECKPOINTS_MAX: usize = 256;

#[derive(Clone)]
pub(super) struct Merge {
    pub(super) cursor: ExportCursor,
    /// If it is only for the slots that have moved, these.
    pub(super) moved: Option<Slots>,
    /// `None` if commits were skipped since it began. Another one must follow then.
    pub(super) number: Option<u64>,
}

/// The states of a merge by their rising numbers, from the last one that the peer has acknowledged.
#[derive(Default)]
pub(super) struct Checkpoints(VecDeque<(u64, Merge)>);

impl Checkpoints {
    /// Adds the checkpoint after `last` if there is room. Returns the latest number.
    pub(super) fn add(&mut self, last: u64, merge: &Merge) -> u64 {
        if self.0.len() == CHECKPOINTS_MAX {
            return last;
        }
        let number = last.wrapping_add(1);
        self.0.push_back((number, merge.clone()));
        number
    }

    pub(super) fn acknowledge(&mut self, acknowledged: u64) {
        self.0.retain(|(number, _)| *number >= acknowledged);
    }

    /// Returns a checkpoint, and forgets the others.
    pub(super) fn return_to(&mut self, acknowledged: Option<u64>) -> Option<Merge> {
        self.0.retain(|(number, _)| Some(*number) == acknowledged);
        self.0.front().map(|(_, merge)| merge.clone())
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
