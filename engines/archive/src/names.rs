//! The names of objects. They carry all that is needed to plan a restore, so one listing is the
//! catalog of an archive, and no object is ever rewritten.

use std::fmt;
use std::str::FromStr;

use ferrokit_engine::{Error, UnixMillis};

/// Names a *timeline*: the log that one run of an archiver has shipped without a gap. Later
/// timelines have higher ids. It is shown as 16 hex digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimelineId(pub(crate) u64);

impl TimelineId {
    /// Returns an id after `last`. Its random half keeps two writers apart.
    pub(crate) fn after(last: Option<Self>, random: u64) -> Self {
        let number = last.map_or(0, |last| last.0 >> 32) + 1;
        Self(number << 32 | random >> 32)
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for TimelineId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let wrong = || Error::invalid("timeline", "an id has 16 hex digits, as in the listing");
        parse_field(text).map(Self).ok_or_else(wrong)
    }
}

/// The beginning of a timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct TimelineName {
    pub(crate) id: TimelineId,
    /// The timeline that has the log before `from`.
    pub(crate) parent: Option<TimelineId>,
    pub(crate) from: u64,
    /// The first moment at which the store had the data of this timeline.
    pub(crate) begins: UnixMillis,
    /// The id of the history that its positions belong to.
    pub(crate) history: u64,
}

/// The log between two positions. If they are equal, the segment only says that time has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SegmentName {
    pub(crate) timeline: TimelineId,
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// No later segment has a record of this time or an earlier one.
    pub(crate) until: UnixMillis,
    /// Whether a record clears or swaps keyspaces.
    pub(crate) has_flush: bool,
}

impl SegmentName {
    pub(crate) fn is_empty(&self) -> bool {
        self.from == self.to
    }
}

/// The list of the files of a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CheckpointName {
    pub(crate) timeline: TimelineId,
    /// The end of the log before the checkpoint was taken. It has all earlier records.
    pub(crate) low: u64,
    /// The end of the log afterwards. It has no later record.
    pub(crate) high: u64,
    /// None of its records is later.
    pub(crate) time: UnixMillis,
}

/// The name of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Name {
    /// Says which store the archive belongs to.
    Archive(u64),
    Timeline(TimelineName),
    Segment(SegmentName),
    Checkpoint(CheckpointName),
    /// A part of a checkpoint's file, by its hash.
    Chunk(u128),
}

impl Name {
    /// Returns `None` for a name that an archiver does not write.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (kind, fields) = text.split_once('-')?;
        let fields: Vec<u64> = fields.split('-').map(parse_field).collect::<Option<_>>()?;
        Some(match (kind, fields.as_slice()) {
            ("archive", &[id]) => Self::Archive(id),
            ("timeline", &[id, parent, from, begins, history]) if parent < id => {
                Self::Timeline(TimelineName {
                    id: TimelineId(id),
                    parent: (parent != 0).then_some(TimelineId(parent)),
                    from,
                    begins: UnixMillis(begins),
                    history,
                })
            }
            ("log" | "flush", &[timeline, from, to, until]) if from <= to => {
                Self::Segment(SegmentName {
                    timeline: TimelineId(timeline),
                    from,
                    to,
                    until: UnixMillis(until),
                    has_flush: kind == "flush",
                })
            }
            ("checkpoint", &[timeline, low, high, time]) if low <= high => {
                let timeline = TimelineId(timeline);
                Self::Checkpoint(CheckpointName { timeline, low, high, time: UnixMillis(time) })
            }
            ("chunk", &[high, low]) => Self::Chunk(u128::from(high) << 64 | u128::from(low)),
            _ => return None,
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut write = |kind: &str, fields: &[u64]| {
            f.write_str(kind)?;
            fields.iter().try_for_each(|field| write!(f, "-{field:016x}"))
        };
        match *self {
            Self::Archive(id) => write("archive", &[id]),
            Self::Timeline(TimelineName { id, parent, from, begins, history }) => {
                write("timeline", &[id.0, parent.map_or(0, |it| it.0), from, begins.0, history])
            }
            Self::Segment(SegmentName { timeline, from, to, until, has_flush }) => {
                write(if has_flush { "flush" } else { "log" }, &[timeline.0, from, to, until.0])
            }
            Self::Checkpoint(CheckpointName { timeline, low, high, time }) => {
                write("checkpoint", &[timeline.0, low, high, time.0])
            }
            Self::Chunk(hash) => write("chunk", &[(hash >> 64) as u64, hash as u64]),
        }
    }
}

/// Parses 16 hex digits in lower case.
pub(crate) fn parse_field(text: &str) -> Option<u64> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_field = text.len() == 16 && text.bytes().all(is_digit);
    u64::from_str_radix(text, 16).ok().filter(|_| is_field)
}
