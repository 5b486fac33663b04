//! The servers that can be measured, with their names, programs and protocols.

use super::memcached::Memcached;
use super::protocol::Protocol;
use super::resp::Resp;

/// The servers that programs can name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerKind {
    /// `ferrokit-server`.
    Ferrokit,
    /// `redis-server`.
    Redis,
    /// `valkey-server`.
    Valkey,
    /// `memcached`.
    Memcached,
}

impl ServerKind {
    /// The kind of that name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Ferrokit, Self::Redis, Self::Valkey, Self::Memcached]
            .into_iter()
            .find(|kind| kind.name() == name)
    }

    /// Its name on the command line.
    pub const fn name(self) -> &'static str {
        Product::of(self).name()
    }

    /// The name of its program.
    pub const fn program(self) -> &'static str {
        Product::of(self).program()
    }

    /// What it speaks.
    pub fn protocol(self) -> &'static dyn Protocol {
        match self {
            Self::Memcached => &Memcached,
            _ => &Resp,
        }
    }
}

/// The servers that the command line can name. A new one is added here, because programs match
/// on all variants of [`ServerKind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Ferrokit,
    Redis,
    Valkey,
    Memcached,
    Kvrocks,
}

impl Product {
    pub(super) const fn of(kind: ServerKind) -> Self {
        match kind {
            ServerKind::Ferrokit => Self::Ferrokit,
            ServerKind::Redis => Self::Redis,
            ServerKind::Valkey => Self::Valkey,
            ServerKind::Memcached => Self::Memcached,
        }
    }

    pub(super) fn from_name(name: &str) -> Option<Self> {
        [Self::Ferrokit, Self::Redis, Self::Valkey, Self::Memcached, Self::Kvrocks]
            .into_iter()
            .find(|product| product.name() == name)
    }

    /// The kind whose protocol it speaks.
    pub(super) const fn kind(self) -> ServerKind {
        match self {
            Self::Ferrokit => ServerKind::Ferrokit,
            Self::Redis | Self::Kvrocks => ServerKind::Redis,
            Self::Valkey => ServerKind::Valkey,
            Self::Memcached => ServerKind::Memcached,
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Ferrokit => "ferrokit",
            Self::Redis => "redis",
            Self::Valkey => "valkey",
            Self::Memcached => "memcached",
            Self::Kvrocks => "kvrocks",
        }
    }

    pub(super) const fn program(self) -> &'static str {
        match self {
            Self::Ferrokit => "ferrokit-server",
            Self::Redis => "redis-server",
            Self::Valkey => "valkey-server",
            Self::Memcached => "memcached",
            Self::Kvrocks => "kvrocks",
        }
    }
}
