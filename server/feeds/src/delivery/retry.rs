//! [`Retries`]: what follows a [`Failure`]: a pause, a smaller batch, or a dead letter.

use std::time::Duration;

use ferrokit_redis::Refusal;
use ferrokit_redis::streams::StreamId;

use super::step::Step;
use crate::pipelines::definition::Definition;

const FIRST_PAUSE_MS: u64 = 100;
/// A sink that throttles for so long may never take a batch of this size.
const THROTTLED_TIME_MAX: Duration = Duration::from_secs(300);
/// An error of a function may be as long as an entry.
const TEXT_CHARS_MAX: usize = 500;

/// Why an attempt has not moved the position.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) blame: Blame,
    pub(super) text: String,
    pub(super) retry_after: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The destination will never take the batch.
    Entries,
    /// The sink has failed, and has not said that the entries are the cause.
    Sink,
    /// The sink works, and asks for fewer requests.
    Pace,
    Other,
}

impl Failure {
    pub(super) fn new(blame: Blame, text: &str) -> Self {
        let printable = text.chars().map(|it| if it.is_control() { ' ' } else { it });
        Self { blame, text: printable.take(TEXT_CHARS_MAX).collect(), retry_after: None }
    }

    pub(super) fn other(text: &str) -> Self {
        Self::new(Blame::Other, text)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        // The writes exceed the largest batch of the engine.
        let is_too_large = matches!(&refusal, Refusal::Engine(error)
            if error.kind() == ferrokit_engine::ErrorKind::InvalidArgument);
        Self::new(if is_too_large { Blame::Entries } else { Blame::Other }, &refusal.into_text())
    }
}

impl From<ferrokit_sinks::Error> for Failure {
    fn from(error: ferrokit_sinks::Error) -> Self {
        let blame = match error.kind {
            _ if error.is_throttled => Blame::Pace,
            ferrokit_sinks::ErrorKind::Rejected => Blame::Entries,
            ferrokit_sinks::ErrorKind::Unavailable => Blame::Sink,
        };
        Self { retry_after: error.retry_after, ..Self::new(blame, &error.to_string()) }
    }
}

/// What a courier remembers of its failures.
pub(super) struct Retries<'r> {
    definition: &'r Definition,
    /// The most entries of the next batch. Halving it finds the entry that a destination refuses.
    pub(super) batch_entries: usize,
    /// The pauses since the last success.
    pauses: u32,
    /// How long the sink has throttled batches of this size.
    throttled_time: Duration,
    /// An entry that has failed in a batch of its own, and how often.
    suspect: Option<(StreamId, u64)>,
    /// An entry that has failed for good, and why.
    pub(super) condemned: Option<(StreamId, String)>,
}

impl<'r> Retries<'r> {
    pub(super) fn new(definition: &'r Definition) -> Self {
        let batch_entries = definition.batch_entries as usize;
        let throttled_time = Duration::ZERO;
        Self {
            definition,
            batch_entries,
            pauses: 0,
            throttled_time,
            suspect: None,
            condemned: None,
        }
    }

    /// Whether the same batch should simply wait for its turn.
    pub(super) fn tolerates(&self, failure: &Failure) -> bool {
        failure.blame == Blame::Pace && self.throttled_time < THROTTLED_TIME_MAX
    }

    pub(super) fn note_success(&mut self) {
        let batch_entries = (2 * self.batch_entries).min(self.definition.batch_entries as usize);
        *self = Self { batch_entries, ..Self::new(self.definition) };
    }

    /// Notes that a step has failed. Returns whether the next attempt should follow at once, because
    /// it will be another one.
    pub(super) fn narrow_down(&mut self, step: &Step, failure: &Failure) -> bool {
        self.throttled_time = Duration::ZERO;
        if step.originals.len() > 1 {
            self.batch_entries = step.originals.len() / 2;
            return failure.blame == Blame::Entries;
        }
        let may_be_cause = matches!(failure.blame, Blame::Entries | Blame::Sink);
        let Some(entry) = step.results.first().filter(|_| may_be_cause) else { return false };
        let earlier = self.suspect.filter(|(id, _)| *id == entry.id).map_or(0, |(_, count)| count);
        let count = earlier + 1;
        self.suspect = Some((entry.id, count));
        let is_final = failure.blame == Blame::Entries || count == self.definition.attempts;
        if !is_final || self.definition.dead_letters.is_none() {
            return false;
        }
        self.condemned = Some((entry.id, failure.text.clone()));
        true
    }

    /// The pause doubles up to its limit. Its second half is random, so that the pipelines of a sink
    /// do not return together.
    pub(super) fn next_pause(&mut self, failure: &Failure, random: u64) -> Duration {
        let longest_ms = (FIRST_PAUSE_MS << self.pauses.min(20)).min(self.definition.backoff_ms);
        self.pauses = self.pauses.saturating_add(1);
        let pause = Duration::from_millis(longest_ms - random % (longest_ms / 2 + 1));
        let pause = pause.max(failure.retry_after.unwrap_or_default());
        if failure.blame == Blame::Pace {
            self.throttled_time += pause;
        }
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipelines::definition::Destination;

    #[test]
    fn the_pause_doubles_up_to_its_limit_and_heeds_the_sink() {
        let plain = Definition::new("p".into(), Vec::new(), Destination::Sink("s".into()));
        let definition = Definition { backoff_ms: 500, ..plain };
        let mut retries = Retries::new(&definition);
        let failure = Failure::other("");
        let pauses =
            [0, 0, 0, 0, 250].map(|random| retries.next_pause(&failure, random).as_millis());
        assert_eq!(pauses, [100, 200, 400, 500, 250]);
        retries.note_success();
        assert_eq!(retries.next_pause(&failure, 0).as_millis(), 100);
        let busy = Failure { retry_after: Some(Duration::from_secs(7)), ..failure };
        assert_eq!(retries.next_pause(&busy, 0).as_secs(), 7);
    }

    #[test]
    fn throttling_is_a_failure_only_if_it_never_ends() {
        let definition = Definition::new("p".into(), Vec::new(), Destination::Sink("s".into()));
        let mut retries = Retries::new(&definition);
        let retry_after = Some(THROTTLED_TIME_MAX / 2);
        let throttled = Failure { retry_after, ..Failure::new(Blame::Pace, "") };
        for _ in 0..2 {
            assert!(retries.tolerates(&throttled));
            retries.next_pause(&throttled, 0);
        }
        assert!(!retries.tolerates(&throttled));
        retries.note_success();
        assert!(retries.tolerates(&throttled));
    }
}
