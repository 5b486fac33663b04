//! [`Progress`]: what a reconciliation has achieved, and how the status shows that.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use crate::api::common::Conditions;

/// Kubernetes refuses an event with a longer note.
const MESSAGE_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq)]
pub struct Progress {
    pub(super) outcome: Outcome,
    /// One word in camel case.
    pub reason: &'static str,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outcome {
    Done,
    Acted,
    Waiting,
    Stalled,
}

impl Progress {
    /// The resource is as its spec asks.
    pub fn done(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Outcome::Done, reason, message.into())
    }

    /// A step was taken, and the next may follow at once.
    pub fn acted(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Outcome::Acted, reason, message.into())
    }

    /// Something is under way that ends by itself.
    pub fn waiting(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Outcome::Waiting, reason, message.into())
    }

    /// Something has failed, or needs a person's decision.
    pub fn stalled(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Outcome::Stalled, reason, message.into())
    }

    pub fn failed(error: &anyhow::Error) -> Self {
        let mut causes = Vec::new();
        for cause in error.chain() {
            // The text of such an error has the whole response of the API server.
            if let Some(kube::Error::Api(status)) = cause.downcast_ref() {
                causes.push(status.message.clone());
                break;
            }
            causes.push(cause.to_string());
        }
        causes.dedup();
        Self::stalled("Error", causes.join(": "))
    }

    fn new(outcome: Outcome, reason: &'static str, mut message: String) -> Self {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self { outcome, reason, message }
    }

    pub fn is_done(&self) -> bool {
        self.outcome == Outcome::Done
    }
}

impl Outcome {
    /// No watch tells of changes within a cluster or of a Secret, so the operator looks again.
    pub(super) fn pause(self) -> Duration {
        match self {
            Self::Acted => Duration::ZERO,
            Self::Waiting => Duration::from_secs(2),
            Self::Stalled => Duration::from_secs(5),
            Self::Done => Duration::from_secs(15),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Acted => "acted",
            Self::Waiting => "waiting",
            Self::Stalled => "stalled",
        }
    }
}

impl Conditions {
    /// Says that the cluster serves, or why it does not.
    pub fn set_available(&mut self, availability: Result<(), String>) {
        match availability {
            Ok(()) => self.set("Available", true, "Serving", ""),
            Err(why) => self.set("Available", false, "NotServing", &why),
        };
    }

    /// The operator cannot look at the cluster, so its former finding must not stand.
    pub fn doubt_availability(&mut self) {
        if self.conditions.iter().any(|it| it.type_ == "Available") {
            self.set_status("Available", "Unknown", "NotObserved", "");
        }
    }

    /// Returns whether that is news.
    pub(super) fn show(&mut self, progress: &Progress) -> bool {
        let Progress { outcome, reason, message } = progress;
        let is_stalled = *outcome == Outcome::Stalled;
        self.set("Stalled", is_stalled, reason, if is_stalled { message } else { "" });
        self.set("Ready", progress.is_done(), reason, message)
    }

    /// Returns whether the message has changed.
    fn set(&mut self, name: &str, is_true: bool, reason: &str, message: &str) -> bool {
        self.set_status(name, if is_true { "True" } else { "False" }, reason, message)
    }

    fn set_status(&mut self, name: &str, status: &str, reason: &str, message: &str) -> bool {
        let mut new = Condition {
            type_: name.to_owned(),
            status: status.to_owned(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            observed_generation: self.observed_generation,
            last_transition_time: Time(Timestamp::now()),
        };
        let Some(old) = self.conditions.iter_mut().find(|it| it.type_ == name) else {
            self.conditions.push(new);
            return true;
        };
        if old.status == new.status {
            new.last_transition_time = old.last_transition_time.clone();
        }
        std::mem::replace(old, new).message != message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_progress_changes_no_status() {
        let mut conditions = Conditions::default();
        assert!(conditions.show(&Progress::waiting("Moving", "a")));
        let before = conditions.clone();
        assert!(!conditions.show(&Progress::waiting("Moving", "a")));
        assert_eq!(conditions, before);
        assert!(conditions.show(&Progress::waiting("Moving", "b")));
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        assert_eq!(Progress::stalled("Error", "€".repeat(1000)).message, "€".repeat(341));
    }
}
