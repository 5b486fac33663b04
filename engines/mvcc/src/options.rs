//! [`MvccOptions`] and [`ViewOptions`]: the limits of the wrapper, and how a URL sets them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Clock, EngineUrl, Env, Error, Result};

const MAX_STRIPES: usize = 1 << 16;

/// Options of the wrapper.
#[derive(Clone)]
pub struct MvccOptions {
    /// The wall clock that decides what is expired.
    pub clock: Arc<dyn Clock>,
    /// Lock stripes that keys are hashed to, from 1 to 65536. With more stripes, fewer writers of
    /// different keys wait for each other.
    pub stripes: usize,
    /// Writers that may wait for one stripe, and as many readers. One more gets `Busy`.
    pub max_waiters: usize,
    /// Snapshots and transactions that may be open at a time. One more gets `Busy`.
    pub max_views: usize,
    /// Older versions kept for open views. A write that would keep more gets `Busy` until the
    /// oldest view is closed.
    pub max_versions: usize,
    /// Keys that a serializable transaction remembers to have read. After more reads it depends on
    /// the whole keyspaces that it has read most: any write to them is a conflict.
    pub max_reads: usize,
}

impl Default for MvccOptions {
    fn default() -> Self {
        Self {
            clock: Env::system().clock,
            stripes: 1024,
            max_waiters: 1 << 16,
            max_views: 1024,
            max_versions: 1 << 20,
            max_reads: 1 << 16,
        }
    }
}

impl fmt::Debug for MvccOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MvccOptions")
            .field("stripes", &self.stripes)
            .field("max_waiters", &self.max_waiters)
            .field("max_views", &self.max_views)
            .field("max_versions", &self.max_versions)
            .field("max_reads", &self.max_reads)
            .finish_non_exhaustive()
    }
}

impl MvccOptions {
    /// Takes the wrapper's options from the URL of a wrapped engine (`mvcc+lsm:./data?...`):
    /// `mvcc_stripes`, `mvcc_waiters`, `mvcc_views`, `mvcc_versions` and `mvcc_reads`, all numbers
    /// of at least 1. The other options are left to the inner engine, which refuses unknown ones.
    ///
    /// # Errors
    /// `InvalidArgument` for a number out of its range.
    pub fn from_url(url: &EngineUrl, clock: Arc<dyn Clock>) -> Result<Self> {
        Self { clock, ..Self::default() }.with_url(url)
    }

    /// Like [`from_url`](Self::from_url), with these options as the defaults.
    ///
    /// # Errors
    /// As [`from_url`](Self::from_url).
    pub fn with_url(mut self, url: &EngineUrl) -> Result<Self> {
        for (name, field) in [
            ("mvcc_stripes", &mut self.stripes),
            ("mvcc_waiters", &mut self.max_waiters),
            ("mvcc_views", &mut self.max_views),
            ("mvcc_versions", &mut self.max_versions),
            ("mvcc_reads", &mut self.max_reads),
        ] {
            if let Some(number) = url.take_number(name)? {
                *field = usize::try_from(number).unwrap_or(usize::MAX);
            }
        }
        self.check()?;
        Ok(self)
    }

    /// Refuses numbers out of their range.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the option.
    pub fn check(&self) -> Result<()> {
        let in_range = |name: &str, number: usize, max: usize| {
            if (1..=max).contains(&number) {
                return Ok(());
            }
            Err(Error::invalid("mvcc options", format!("{name} is {number}, not 1 to {max}")))
        };
        in_range("mvcc_stripes", self.stripes, MAX_STRIPES)?;
        in_range("mvcc_waiters", self.max_waiters, 1 << 24)?;
        in_range("mvcc_views", self.max_views, 1 << 20)?;
        in_range("mvcc_versions", self.max_versions, 1 << 32)?;
        in_range("mvcc_reads", self.max_reads, 1 << 24)
    }
}

/// Options of the snapshots and transactions of a wrapper.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ViewOptions {
    /// The memory for older versions. Beyond it, writes get `Busy` until the oldest view is closed.
    pub version_bytes: usize,
    /// After this time a transaction that may write fails with `Conflict`, and keeps no versions.
    pub max_age: Option<Duration>,
    /// Watches that may wait at a time. One more gets `Busy`.
    pub max_watches: usize,
    /// Whether read-only views are snapshots of the inner engine, if it has them.
    pub uses_inner_versions: bool,
    /// Whether the timestamps of a transparent wrapper begin at the clock's microseconds, so that
    /// a double holds them. Those of a store whose counter is beyond 2^53 stay long.
    pub has_short_timestamps: bool,
}

impl Default for ViewOptions {
    fn default() -> Self {
        Self {
            version_bytes: 1 << 30,
            max_age: None,
            max_watches: 1 << 16,
            uses_inner_versions: true,
            has_short_timestamps: false,
        }
    }
}

impl ViewOptions {
    /// Takes `mvcc_version_memory`, `mvcc_age`, `mvcc_watches` and `mvcc_inner_versions` from a URL.
    ///
    /// # Errors
    /// `InvalidArgument` for a value that is not a size, a duration, a number or a boolean.
    pub fn with_url(self, url: &EngineUrl) -> Result<Self> {
        let size = |number| usize::try_from(number).unwrap_or(usize::MAX);
        Ok(Self {
            version_bytes: url.take_bytes("mvcc_version_memory")?.map_or(self.version_bytes, size),
            max_age: url.take_duration("mvcc_age")?.or(self.max_age),
            max_watches: url.take_number("mvcc_watches")?.map_or(self.max_watches, size),
            uses_inner_versions: url
                .take_bool("mvcc_inner_versions")?
                .unwrap_or(self.uses_inner_versions),
            ..self
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(text: &str) -> Result<MvccOptions> {
        let url = EngineUrl::parse(text).unwrap();
        let options = MvccOptions::from_url(&url, Env::system().clock)?;
        url.finish()?;
        Ok(options)
    }

    #[test]
    fn a_url_sets_every_number_and_leaves_the_rest() {
        let options = from(
            "mvcc+memory:?mvcc_stripes=2&mvcc_waiters=3&mvcc_views=4&mvcc_versions=5&mvcc_reads=6",
        )
        .unwrap();
        assert_eq!((options.stripes, options.max_waiters, options.max_views), (2, 3, 4));
        assert_eq!((options.max_versions, options.max_reads), (5, 6));
        for (text, part) in [
            ("mvcc+memory:?mvcc_stripes=0", "mvcc_stripes"),
            ("mvcc+memory:?mvcc_stripes=99999999999", "mvcc_stripes"),
            ("mvcc+memory:?mvcc_views=0", "mvcc_views"),
            ("mvcc+memory:?max_views=3", "no option \"max_views\""),
        ] {
            let error = from(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
