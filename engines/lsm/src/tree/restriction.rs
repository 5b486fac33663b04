//! [`Restriction`]: which compactions may start after one has failed.

use ferrokit_engine::ErrorKind;

/// The compactions that may start.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Allowed {
    #[default]
    All,
    /// A compaction has run out of space. Tables may still be dropped or purged.
    Freeing,
    Nothing,
}

/// Counts the reasons to try again. A compaction keeps the count from before it was chosen.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt(u64);

/// Keeps a failing compaction from being repeated while nothing has changed.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Restriction {
    pub(crate) allowed: Allowed,
    pub(crate) attempt: Attempt,
}

impl Restriction {
    /// Something has changed, so a compaction that failed may succeed now.
    pub(crate) fn lift(&mut self) {
        self.allowed = Allowed::All;
        self.attempt.0 += 1;
    }

    /// Notes the end of a compaction of this attempt.
    pub(crate) fn note_end(&mut self, attempt: Attempt, failure: Option<ErrorKind>) {
        match (failure, self.allowed) {
            (None, _) => self.lift(),
            // What has changed since it began may be the last change, and must not go unused.
            (Some(_), _) if attempt != self.attempt => {}
            (Some(ErrorKind::OutOfSpace), Allowed::All) => self.allowed = Allowed::Freeing,
            (Some(_), _) => self.allowed = Allowed::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Option<ErrorKind> = Some(ErrorKind::OutOfSpace);

    #[test]
    fn repeated_failures_stop_all_compactions() {
        let mut restriction = Restriction::default();
        restriction.note_end(restriction.attempt, FULL);
        assert_eq!(restriction.allowed, Allowed::Freeing);
        restriction.note_end(restriction.attempt, FULL);
        assert_eq!(restriction.allowed, Allowed::Nothing);
        restriction.lift();
        assert_eq!(restriction.allowed, Allowed::All);
    }

    #[test]
    fn failures_of_compactions_from_before_a_flush_stop_nothing() {
        let mut restriction = Restriction::default();
        let before_flush = restriction.attempt;
        restriction.lift();
        restriction.note_end(before_flush, FULL);
        restriction.note_end(before_flush, FULL);
        assert_eq!(restriction.allowed, Allowed::All);
    }
}
