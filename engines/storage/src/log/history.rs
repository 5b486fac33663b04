//! [`History`]: tells whether positions of two logs, or of one log at two times, mean the same
//! records.
//!
//! A position names a record only together with a history id. The log takes a new id whenever it
//! might give a position to a second record, and remembers where it left the earlier histories.
//! Redis' replication ids and PostgreSQL's timelines serve the same purpose.

use std::fmt;

use ferrokit_engine::{ErrorKind, LogHistory, Random, Result, block_on};

use super::LogPosition;
use super::header::{u32_at, u64_at};
use crate::atomic_file::{join, read_file, replace_file};
use crate::fs::Fs;

/// How many earlier histories a log remembers.
const FORKS_MAX: usize = 6;
const FORK_BYTES: usize = 16;
/// The forks as they are stored: `previous(8) position(8)` for each, then zeros.
pub(super) const FORKS_BYTES: usize = FORKS_MAX * FORK_BYTES;

/// The file that tells a log without segments where it comes from: the forks and their crc32c.
const ORIGIN_FILE_NAME: &str = "origin";

/// The random name of a history. It is never 0, and is shown as 16 hex digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HistoryId(pub u64);

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The place where a log left an earlier history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fork {
    /// The earlier history.
    pub previous: HistoryId,
    /// Both histories have the same records before this position.
    pub position: LogPosition,
}

/// The history of a log, and the last six that it descends from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct History {
    id: HistoryId,
    /// The newest first.
    forks: [Option<Fork>; FORKS_MAX],
}

impl History {
    /// Returns a new history that descends from `previous` up to a position, or from none.
    pub(super) fn begin(random: &dyn Random, previous: Option<(Self, LogPosition)>) -> Self {
        let forks = previous.map_or([None; FORKS_MAX], |(history, at)| history.forks_after(at));
        let mut id = HistoryId(random.next_u64());
        // A source of random numbers may begin with the same ones after a restart.
        while id.0 == 0 || forks.iter().flatten().any(|fork| fork.previous == id) {
            id.0 = id.0.wrapping_add(1);
        }
        Self { id, forks }
    }

    /// Returns the forks of a history that leaves this one at `position`.
    fn forks_after(&self, position: LogPosition) -> [Option<Fork>; FORKS_MAX] {
        let mut forks = [None; FORKS_MAX];
        forks[0] = Some(Fork { previous: self.id, position });
        for (kept, fork) in forks[1..].iter_mut().zip(self.forks()) {
            *kept = Some(Fork { position: fork.position.min(position), ..fork });
        }
        forks
    }

    /// Returns the id under which the log hands out positions.
    pub fn id(&self) -> HistoryId {
        self.id
    }

    /// Returns where the log left earlier histories, the latest fork first.
    pub fn forks(&self) -> impl Iterator<Item = Fork> + use<> {
        self.forks.into_iter().flatten()
    }

    /// Returns whether the records before `position` in the history `id` are those of this history.
    /// A replica that has them may continue from there, unless they were trimmed.
    pub fn contains(&self, id: HistoryId, position: LogPosition) -> bool {
        id == self.id || self.forks().any(|fork| fork.previous == id && position <= fork.position)
    }

    pub(super) fn encode_forks(&self) -> [u8; FORKS_BYTES] {
        let mut bytes = [0; FORKS_BYTES];
        for (field, fork) in bytes.chunks_mut(FORK_BYTES).zip(self.forks()) {
            field[..8].copy_from_slice(&fork.previous.0.to_le_bytes());
            field[8..].copy_from_slice(&fork.position.0.to_le_bytes());
        }
        bytes
    }

    pub(super) fn decode(id: HistoryId, forks: &[u8; FORKS_BYTES]) -> Self {
        let forks = std::array::from_fn(|index| {
            let previous = HistoryId(u64_at(forks, index * FORK_BYTES));
            let position = LogPosition(u64_at(forks, index * FORK_BYTES + 8));
            (previous.0 != 0).then_some(Fork { previous, position })
        });
        Self { id, forks }
    }

    /// Notes in `directory` that a log which begins there at `position` descends from this history.
    /// For a backup that has the state at that position, and no log. Blocks.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub fn write_origin(&self, fs: &dyn Fs, directory: &str, position: LogPosition) -> Result<()> {
        let forked = Self { forks: self.forks_after(position), ..*self };
        let mut bytes = forked.encode_forks().to_vec();
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        fs.create_dir_all(directory)?;
        block_on(replace_file(fs, directory, ORIGIN_FILE_NAME, bytes))
    }

    /// Returns the history of a log that begins in `directory` at `from`. A damaged origin is
    /// ignored: that only denies a descent.
    pub(super) fn begin_at_origin(
        random: &dyn Random,
        fs: &dyn Fs,
        directory: &str,
        from: LogPosition,
    ) -> Result<Self> {
        let path = join(directory, ORIGIN_FILE_NAME);
        let bytes = match block_on(read_file(fs, &path, FORKS_BYTES + 4)) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument) =>
            {
                Vec::new()
            }
            bytes => bytes?,
        };
        Ok(Self::begin(random, decode_origin(&bytes).filter(|(_, position)| *position == from)))
    }
}

/// Returns the history that wrote an origin, and the position in it.
fn decode_origin(bytes: &[u8]) -> Option<(History, LogPosition)> {
    let (forks, crc) = bytes.split_first_chunk::<FORKS_BYTES>()?;
    if crc.len() != 4 || u32_at(crc, 0) != crc32c::crc32c(forks) {
        return None;
    }
    let mut forks = History::decode(HistoryId(0), forks).forks;
    let newest = forks[0].take()?;
    forks.rotate_left(1);
    Some((History { id: newest.previous, forks }, newest.position))
}

impl From<History> for LogHistory {
    fn from(history: History) -> Self {
        let forks = history.forks().map(|fork| (fork.previous.0, fork.position.into()));
        Self { id: history.id.0, forks: forks.collect() }
    }
}

/// The id, and the latest fork.
impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id)?;
        match self.forks().next() {
            Some(Fork { previous, position }) => write!(f, " (left {previous} at {})", position.0),
            None => Ok(()),
        }
    }
}
