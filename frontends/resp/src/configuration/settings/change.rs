//! [`Change`]: how a new value takes effect in a running server.

/// What CONFIG SET does beyond storing the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// The value is read when the server starts, and cannot be changed later.
    AtStart,
    /// The value is read whenever it is needed.
    AtOnce,
    /// A subsystem applies the value. If it fails, the old value stays.
    Applied(Subsystem),
    /// A subsystem applies a changed value once all others are accepted, because it could not undo
    /// that. It does not fail.
    Finally(Subsystem),
}

/// A part of the server that must be told of a new value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subsystem {
    Port,
    Bind,
    TlsPort,
    Tls,
    Password,
    MaxClients,
    ClientLimit,
    TrackingLimit,
    KeyEvents,
    Durability,
    Directory,
    Cluster,
    DataLimit,
    Archive,
    StringLimit,
    EncodingLimits,
    LogLevel,
    Modules,
}
