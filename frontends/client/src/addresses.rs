//! [`Addresses`]: the order in which a search tries nodes.

use std::collections::HashMap;
use std::time::Duration;

/// How long an address stays behind the others.
const SET_ASIDE: Duration = Duration::from_secs(30);
/// Learned addresses may all be out of reach, and must not keep a search from ending.
const LEARNED_PER_SEARCH: usize = 3;

pub(crate) struct Addresses {
    /// Those of the URL, beginning with the one after the last that was tried.
    given: Vec<String>,
    /// Since when.
    set_aside: HashMap<String, Duration>,
}

pub(crate) struct Candidate {
    pub(crate) address: String,
    /// The cluster has named it, and the URL does not.
    pub(crate) is_learned: bool,
}

impl Addresses {
    pub(crate) fn new(given: Vec<String>) -> Self {
        Self { given, set_aside: HashMap::new() }
    }

    /// Those of the URL, then learned ones, then those set aside, the latest last.
    pub(crate) fn candidates(&mut self, mut learned: Vec<String>, now: Duration) -> Vec<Candidate> {
        self.set_aside.retain(|_, since| now < *since + SET_ASIDE);
        learned.retain(|address| !self.given.contains(address));
        learned.sort_by_key(|address| self.set_aside.get(address));
        learned.truncate(LEARNED_PER_SEARCH);
        let given = self.given.iter().cloned();
        let given = given.map(|address| Candidate { address, is_learned: false });
        let learned = learned.into_iter().map(|address| Candidate { address, is_learned: true });
        let mut candidates: Vec<_> = given.chain(learned).collect();
        candidates.sort_by_key(|candidate| self.set_aside.get(&candidate.address));
        candidates
    }

    /// Lets the next search begin with another address of the same kind.
    pub(crate) fn note_attempt(&mut self, address: &str, now: Duration) {
        if let Some(index) = self.given.iter().position(|given| given == address) {
            self.given.rotate_left(index + 1);
        } else {
            self.set_aside(address, now);
        }
    }

    /// A node without a majority still lets a link open, so a search alone would not pass it over.
    pub(crate) fn set_aside(&mut self, address: &str, now: Duration) {
        self.set_aside.insert(address.to_owned(), now);
    }
}
