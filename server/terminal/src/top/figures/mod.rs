//! The replies of a server, parsed into what `top` shows. All their strings are escaped.
//!
//! A reply may lack any field, or have nonsense in it. That gives an empty figure and no error.

mod activity;
mod clients;
mod histogram;
mod hot_keys;
mod info;
mod operations;
mod slow_log;
mod tiers;
mod topology;
mod warnings;

pub(super) use activity::{Activity, CommandRates, Rates, Sample};
pub(super) use clients::Clients;
pub(super) use histogram::Histogram;
pub(super) use hot_keys::{HotKey, HotKeys};
pub(super) use info::Info;
pub(super) use operations::Operation;
pub(super) use slow_log::SlowCommand;
pub(super) use tiers::Tiers;
pub(super) use topology::Node;
pub(super) use warnings::warnings;

use crate::escape;

/// A figure, or a sentence that says why it is missing.
pub(super) type Reading<T> = Result<T, String>;

/// No window is wider than this.
const SHOWN_BYTES_MAX: usize = 512;

fn shown_word(bytes: &[u8]) -> String {
    escape::word(bytes.get(..SHOWN_BYTES_MAX).unwrap_or(bytes))
}

fn lines(text: &[u8]) -> impl Iterator<Item = String> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.filter(|line| !line.is_empty()).map(escape::text)
}

/// The value of `name` in a list such as `calls=1,usec=7`, or the empty string.
fn property<'l>(list: &'l str, separator: char, name: &str) -> &'l str {
    let mut values =
        list.split(separator).filter_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    values.next().unwrap_or_default()
}
