//! Faults that a simulation puts back, to show that it finds them. Without the feature
//! `planted-faults` they compile to nothing.

/// A mechanism that is switched off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// No call goes round a cut link.
    NoRelay,
    /// Heartbeats share a connection with data.
    HeartbeatsBehindData,
    /// A node whose device hangs counts as fit to lead.
    HungLeaderStays,
    /// The replicas of a copied directory are not quarantined.
    CopyVotes,
    /// A node accepts every run of its peers, and tells them nothing of what it has seen.
    NoWitness,
    /// A follower takes entries and images until its device has no byte left.
    FullFollowerTakesAll,
    /// Every decommission counts as forced.
    UncheckedDecommission,
}

#[cfg(feature = "planted-faults")]
thread_local! {
    /// The fault of the nodes that run on this thread.
    pub static PLANTED: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

/// Whether the fault is planted.
#[cfg(feature = "planted-faults")]
pub fn is(fault: Fault) -> bool {
    PLANTED.get() == Some(fault)
}

/// Whether the fault is planted.
#[cfg(not(feature = "planted-faults"))]
pub fn is(_: Fault) -> bool {
    false
}
