//! [`Description`]: what the commands on a draft have done, for the record of changes.

use ferrokit_engine::UnixMillis;

use crate::layout::changes::Steps;

/// A longer buffer is not used again.
const KEPT_BYTES_MAX: usize = 16 << 10;

/// The steps that repeat the changes of a draft.
#[derive(Debug, Default)]
pub(crate) struct Description {
    /// Whether the key has a reader, and the steps say all that was done so far.
    pub(crate) is_on: bool,
    pub(crate) wants_old_values: bool,
    /// Whether the replicator gets the steps.
    pub(crate) is_shared: bool,
    pub(crate) steps: Steps,
    /// The key's expiry when it was opened.
    pub(crate) expire_at: Option<UnixMillis>,
    /// Whether the present command has described anything.
    pub(crate) is_told: bool,
    /// Whether a command has removed the last elements, and no step names them.
    pub(crate) is_cleared: bool,
    /// The draft's count of changes when that command began.
    pub(crate) changes_before: u64,
}

impl Description {
    /// Ends the description. A commit then records the whole value, if the key has a reader.
    #[inline]
    pub(crate) fn give_up(&mut self) {
        self.is_shared = false;
        self.break_off();
    }

    /// Like [`give_up`](Self::give_up), but the commit of a shared key is refused. A whole value
    /// would undo what other regions do to its elements.
    #[inline]
    pub(crate) fn break_off(&mut self) {
        if !self.is_on {
            return;
        }
        self.is_on = false;
        self.wants_old_values = false;
        if self.steps.bytes() > KEPT_BYTES_MAX {
            self.steps = Steps::default();
        }
        self.steps.clear();
    }
}
