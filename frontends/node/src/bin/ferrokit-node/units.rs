//! Sizes and times in options, in the notation of engine URLs.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use ferrokit_primitives::units::{BYTES, Units};

const MILLIS: Units = Units(&[("s", 1000), ("ms", 1)]);

/// A number of bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size(pub(crate) usize);

impl FromStr for Size {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        BYTES.parse(text).map(Self).ok_or("write a size such as 256MiB")
    }
}

impl fmt::Display for Size {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&BYTES.format(self.0 as u64))
    }
}

/// A time that is short enough to be added to any clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Time(pub(crate) Duration);

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let millis: u32 =
            MILLIS.parse(text).ok_or("write a time such as 500ms or 5s, up to 49 days")?;
        Ok(Self(Duration::from_millis(millis.into())))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&MILLIS.format(self.0.as_millis() as u64))
    }
}
