//! Sizes and times in options, in the notation of engine URLs.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Units with their factors, the largest first.
type Units = [(&'static str, u128)];

const SIZES: &Units =
    &[("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1), ("", 1)];
const TIMES: &Units = &[("s", 1000), ("ms", 1)];

/// A number of bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size(pub(crate) usize);

impl FromStr for Size {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text, SIZES).map(Self).ok_or("write a size such as 256MiB")
    }
}

impl fmt::Display for Size {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        show(out, self.0 as u128, SIZES)
    }
}

/// A time that is short enough to be added to any clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Time(pub(crate) Duration);

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let millis: u32 =
            parse(text, TIMES).ok_or("write a time such as 500ms or 5s, up to 49 days")?;
        Ok(Self(Duration::from_millis(millis.into())))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        show(out, self.0.as_millis(), TIMES)
    }
}

fn parse<T: TryFrom<u128>>(text: &str, units: &Units) -> Option<T> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let (_, factor) = units.iter().find(|(name, _)| *name == unit)?;
    T::try_from(number.parse::<u128>().ok()?.checked_mul(*factor)?).ok()
}

fn show(out: &mut fmt::Formatter<'_>, number: u128, units: &Units) -> fmt::Result {
    let unit = units.iter().find(|(_, factor)| number.is_multiple_of(*factor));
    let (name, factor) = unit.copied().unwrap_or(("", 1));
    write!(out, "{}{name}", number / factor)
}
