//! [`ShutdownFlags`]: how the server shuts down.

use bitflags::bitflags;

use ferrokit_protocol::Keyword;

use super::list::ListValue;
use super::value::Problem;

bitflags! {
    /// The options of SHUTDOWN, `shutdown-on-sigterm` and `shutdown-on-sigint`.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct ShutdownFlags: u8 {
        const SAVE = 1;
        const NOSAVE = 1 << 1;
        /// Do not wait for replicas, of which there are none.
        const NOW = 1 << 2;
        /// End even if the checkpoint fails.
        const FORCE = 1 << 3;
        /// Go on if this server is still the primary of some slots, unless `FORCE` is given.
        const SAFE = 1 << 4;
        /// Hand the shard to a replica, even with `NOW`.
        const FAILOVER = 1 << 5;
    }
}

impl ShutdownFlags {
    /// The option of that name, in any case.
    pub fn named(option: &[u8]) -> Option<Self> {
        Self::from_name(&str::from_utf8(Keyword::of(option).as_slice()).ok()?.to_ascii_uppercase())
    }

    pub(crate) fn is_contradictory(self) -> bool {
        self.contains(Self::SAVE | Self::NOSAVE)
    }
}

impl ListValue for ShutdownFlags {
    const HINT: &'static str = "default|save|nosave|now|force|safe|failover";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        const UNKNOWN: &str = "argument(s) must be one of the following: default, save, nosave, \
            now, force, safe, failover";
        if words.is_empty() {
            return Err(UNKNOWN.into());
        }
        let mut flags = Self::empty();
        for word in words.iter().filter(|word| !word.eq_ignore_ascii_case(b"default")) {
            flags |= Self::named(word).ok_or(UNKNOWN)?;
        }
        if flags.is_contradictory() {
            return Err("shutdown-on-sigint/sigterm can't have both nosave and save options".into());
        }
        Ok(flags)
    }

    fn show(&self) -> String {
        let words: Vec<_> = self.iter_names().map(|(name, _)| name.to_ascii_lowercase()).collect();
        if words.is_empty() { "default".to_owned() } else { words.join(" ") }
    }
}
