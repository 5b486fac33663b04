//! [`Change`]: how a new value takes effect in a running server.

/// What CONFIG SET does beyond storing the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The value is read when the server starts, and cannot be changed later.
    AtStart,
    /// Like [`AtStart`](Self::AtStart), but the modules read the value.
    AtStartOfModules,
    /// The value is read whenever it is needed.
    AtOnce,
    /// A subsystem applies the value. If it fails, the old value stays.
    Applied(Subsystem),
    /// A subsystem applies a changed value once all others are accepted, because it could not undo
    /// that. It does not fail.
    Finally(Subsystem),
}

impl Change {
    /// Whether CONFIG SET may change the value.
    pub fn is_live(self) -> bool {
        !matches!(self, Self::AtStart | Self::AtStartOfModules)
    }

    /// Whether modules may know the value.
    pub(super) fn concerns_modules(self) -> bool {
        matches!(self, Self::AtStartOfModules | Self::Applied(Subsystem::Modules))
    }
}

/// A part of the server that must be told of a new value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subsystem {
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
    Router,
    /// Only a feature acts on it.
    Feature,
    DataLimit,
    Archive,
    StringLimit,
    EncodingLimits,
    LogLevel,
    Modules,
    Rules,
}
