//! Faults that `scripts/regions --planted` puts in, to show that it finds them. Without the feature
//! `planted-faults` they compile to nothing.

/// A mechanism that is broken.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// An integer counter grows by 1 when its increments arrive again.
    RepeatsCount,
    /// Metadata is dropped when its epoch ends, before all regions have the changes.
    SettlesEarly,
    /// Metadata is never dropped.
    NeverSettles,
    /// An old backup merges like a store that is up to date.
    NeverOutdated,
    /// A restored store goes on as the same writer.
    SameWriter,
    /// The changes of a vanished writer stay with the regions that have them.
    NoRelay,
    /// A link skips what the log has dropped, without a merge.
    GapIgnored,
    /// The clock follows others without a limit.
    ClockFollows,
}

/// Whether the variable `FERROKIT_PLANTED` names the fault.
#[cfg(feature = "planted-faults")]
pub(crate) fn is(fault: Fault) -> bool {
    use std::sync::LazyLock;

    static NAME: LazyLock<Option<String>> =
        LazyLock::new(|| std::env::var("FERROKIT_PLANTED").ok());
    NAME.as_ref().is_some_and(|name| *name == format!("{fault:?}"))
}

/// Whether the fault is planted.
#[cfg(not(feature = "planted-faults"))]
#[inline]
pub(crate) fn is(_: Fault) -> bool {
    false
}
