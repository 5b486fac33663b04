//! [`ServerCommand`]: what the clients ask a server to do.

use serde::{Deserialize, Serialize};

/// Keys of one [`ServerCommand::Mset`].
pub const MSET_KEYS: usize = 10;

/// The command that the clients of a run send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum ServerCommand {
    /// Overwrites a present record.
    Set,
    /// Reads a present record.
    Get,
    /// Adds one to a present decimal number.
    Incr,
    /// Overwrites [`MSET_KEYS`] records in one request, which counts as one operation.
    Mset,
}

impl ServerCommand {
    /// Its name on the command line and in results.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::Get => "get",
            Self::Incr => "incr",
            Self::Mset => "mset",
        }
    }

    /// How many keys one request names.
    pub const fn keys(self) -> usize {
        match self {
            Self::Mset => MSET_KEYS,
            _ => 1,
        }
    }
}

impl std::fmt::Display for ServerCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// A command on the command line: a [`ServerCommand`], or one that only the node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Workload {
    /// Overwrites a present record.
    Set,
    /// Reads a present record.
    Get,
    /// Adds one to a present decimal number.
    Incr,
    /// Overwrites 10 records in one request, which counts as one operation.
    Mset,
    /// Overwrites 2 records in a transaction. For nodes and embedded.
    Commit,
}

impl Workload {
    /// The command in its plan. A commit is a write of several keys.
    pub(super) const fn command(self) -> ServerCommand {
        match self {
            Self::Set => ServerCommand::Set,
            Self::Get => ServerCommand::Get,
            Self::Incr => ServerCommand::Incr,
            Self::Mset | Self::Commit => ServerCommand::Mset,
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            _ => self.command().name(),
        }
    }
}
