//! [`Header`]: the fields at the start of a series' state.

use crate::chunk::{self, Coder};
use crate::fields::{Fields, Put};
use crate::options::{DuplicatePolicy, Encoding, Ignore, Settings};
use crate::sample::Sample;

const FORMAT: u8 = 1;
const NO_POLICY: u8 = 255;

/// The fields that each sample changes come last, so that one short edit covers them.
#[derive(Clone, Copy)]
pub(crate) struct Header {
    pub(crate) settings: Settings,
    /// The samples in the tree.
    pub(crate) sealed_samples: u64,
    /// The last timestamp of the tree's first chunk, or `u64::MAX`. It tells when a chunk expires.
    pub(crate) oldest_end: u64,
    /// That of the open chunk.
    pub(crate) coder: Coder,
    /// It is in no chunk and in no rule's summary yet, so it is cheap to replace.
    pub(crate) newest: Option<Sample>,
}

/// The parts of a state.
pub(crate) struct StateParts<'a> {
    pub(crate) header: Header,
    pub(crate) links: &'a [u8],
    /// The buffer of the open chunk.
    pub(crate) buffer: &'a [u8],
}

impl Header {
    pub(crate) const BYTES: usize = Self::PROGRESS + Self::PROGRESS_BYTES;
    /// The offset and the length of the coder and the newest sample.
    pub(crate) const PROGRESS: usize = 47;
    pub(crate) const PROGRESS_BYTES: usize = Coder::BYTES + 16;

    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            sealed_samples: 0,
            oldest_end: u64::MAX,
            coder: Coder::default(),
            newest: None,
        }
    }

    /// Samples before this time have expired, although their chunk may still be there.
    #[inline]
    pub(crate) fn cutoff(&self) -> u64 {
        match (self.newest, self.settings.retention) {
            (Some(newest), retention @ 1..) => newest.timestamp.saturating_sub(retention),
            _ => 0,
        }
    }

    #[inline]
    pub(crate) fn has_expired_chunk(&self) -> bool {
        self.oldest_end < self.cutoff()
    }

    #[inline]
    fn take(fields: &mut Fields<'_>) -> Option<Self> {
        fields.u8().filter(|format| *format == FORMAT)?;
        let settings = Settings {
            encoding: fields.choice(&Encoding::ALL)?,
            duplicate_policy: match fields.u8()? {
                NO_POLICY => None,
                number => Some(*DuplicatePolicy::ALL.get(usize::from(number))?),
            },
            chunk_size: fields.u32()?,
            retention: fields.u64()?,
            ignore: Ignore { max_time_diff: fields.u64()?, max_value_diff: fields.f64()? },
        };
        settings.check().ok()?;
        Some(Self {
            settings,
            sealed_samples: fields.u64()?,
            oldest_end: fields.u64()?,
            coder: Coder::take(fields)?,
            newest: Sample::take_optional(fields)?,
        })
    }

    pub(crate) fn put(&self, out: &mut impl Put) {
        let Settings { retention, encoding, chunk_size, duplicate_policy, ignore } = self.settings;
        out.put(&[FORMAT, encoding as u8, duplicate_policy.map_or(NO_POLICY, |it| it as u8)]);
        out.put(&chunk_size.to_le_bytes());
        out.put_u64(retention);
        out.put_u64(ignore.max_time_diff);
        out.put_f64(ignore.max_value_diff);
        out.put_u64(self.sealed_samples);
        out.put_u64(self.oldest_end);
        self.put_progress(out);
    }

    #[inline]
    pub(crate) fn put_progress(&self, out: &mut impl Put) {
        self.coder.put(out);
        Sample::put_optional(self.newest, out);
    }
}

impl<'a> StateParts<'a> {
    /// The offset of the links, behind their length.
    pub(crate) const LINKS: usize = Header::BYTES + 4;

    #[inline]
    pub(crate) fn split(state: &'a [u8]) -> Option<Self> {
        let mut fields = Fields(state);
        let header = Header::take(&mut fields)?;
        let links = fields.string()?;
        let buffer = fields.0;
        let has_codes = (header.coder.len()..=chunk::BYTES_MAX).contains(&buffer.len());
        has_codes.then_some(Self { header, links, buffer })
    }
}
