//! [`Setbacks`]: the parts of a spec that a step could not honour, while it went on with the others.

use anyhow::Result;

use super::Progress;
use super::progress::Outcome;

#[derive(Default)]
pub struct Setbacks(Vec<Progress>);

impl Setbacks {
    pub fn add(&mut self, reason: &'static str, message: impl Into<String>) {
        self.push(Progress::stalled(reason, message));
    }

    /// Keeps the error of some work on which the rest of the step does not depend.
    pub fn note<T>(&mut self, outcome: Result<T>) -> Option<T> {
        outcome.inspect_err(|error| self.push(Progress::failed(error))).ok()
    }

    fn push(&mut self, setback: Progress) {
        if !self.0.contains(&setback) {
            self.0.push(setback);
        }
    }

    /// What the status says. A resource with a setback is never ready.
    pub fn beside(self, progress: Progress) -> Progress {
        let mut parts = self.0;
        if parts.is_empty() {
            return progress;
        }
        match progress.outcome {
            // The next step follows at once, and meets the setbacks again.
            Outcome::Acted => return progress,
            Outcome::Stalled => parts.insert(0, progress),
            Outcome::Waiting => parts.push(progress),
            Outcome::Done => {}
        }
        let messages = Vec::from_iter(parts.iter().map(|it| it.message.as_str()));
        Progress::stalled(parts[0].reason, messages.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn beside(progress: Progress) -> Progress {
        let mut setbacks = Setbacks::default();
        setbacks.add("WrongUser", "a");
        setbacks.note::<()>(Err(anyhow!("b")));
        setbacks.note::<()>(Err(anyhow!("b")));
        setbacks.beside(progress)
    }

    #[test]
    fn a_setback_shows_whatever_else_the_operator_waits_for() {
        let stalled = Progress::stalled;
        assert_eq!(beside(Progress::done("Ready", "c")), stalled("WrongUser", "a; b"));
        assert_eq!(beside(Progress::waiting("Moving", "c")), stalled("WrongUser", "a; b; c"));
        assert_eq!(beside(stalled("PodFailing", "c")), stalled("PodFailing", "c; a; b"));
        assert!(Setbacks::default().beside(Progress::done("Ready", "c")).is_done());
    }
}
