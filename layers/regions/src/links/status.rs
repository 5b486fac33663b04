//! What `INFO regions` and `REGION LIST` show.

/// The state of this server's part of a region.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// Whether the store is being brought up to date.
    pub is_copying: bool,
    /// Whether another region has removed this one, so that its writes go nowhere.
    pub is_removed: bool,
    /// The present round.
    pub round: u64,
    /// The size of the log.
    pub log_bytes: u64,
    /// The commits in the log.
    pub log_commits: u64,
    /// The stored entries of shadows.
    pub shadow_entries: u64,
    /// The last failure of any link or job, or nothing.
    pub last_error: String,
    /// The other regions, by name.
    pub peers: Vec<PeerStatus>,
}

/// Another region, as this server sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStatus {
    /// Its name.
    pub name: String,
    /// One of its servers.
    pub address: String,
    /// The state of the worst link to it.
    pub state: PeerState,
    /// The age of the oldest commit of this server that it has not acknowledged.
    pub lag_ms: u64,
    /// The commits that it has not acknowledged.
    pub pending_commits: u64,
    /// How far its clock is ahead.
    pub clock_skew_ms: i64,
    /// Why it is not online, or how its homes differ, or nothing.
    pub error: String,
}

/// The state of the links to another region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerState {
    /// All its slots exchange commits with this server.
    Online,
    /// One side sends its unsettled state.
    Merging,
    /// One side is being brought up to date.
    Copying,
    /// An operator has paused the links, on either side.
    Paused,
    /// Some of its slots have no link.
    Down,
}

impl PeerState {
    /// Returns the word that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Merging => "merging",
            Self::Copying => "copying",
            Self::Paused => "paused",
            Self::Down => "down",
        }
    }
}
