//! [`List`]: parameters whose value consists of several words.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use arc_swap::ArcSwap;
use ferrokit_redis::integer::parse_integer;

use super::value::{Hint, Problem, TypedValue};

/// A value of several words.
pub trait ListValue: Sized + Send + Sync {
    const HINT: &'static str;
    fn parse(words: &[&[u8]]) -> Result<Self, Problem>;
    /// As CONFIG GET shows it: words with spaces between.
    fn show(&self) -> String;
}

/// A parameter that holds a [`ListValue`].
pub struct List<T>(ArcSwap<T>);

impl<T: ListValue> List<T> {
    pub fn new(value: T) -> Self {
        Self(ArcSwap::from_pointee(value))
    }

    pub fn get(&self) -> Arc<T> {
        self.0.load_full()
    }

    /// Sets a value that does not come from words.
    pub fn put(&self, value: Arc<T>) {
        self.0.store(value);
    }
}

impl<T: ListValue> TypedValue for List<T> {
    type Value = T;
    const IS_LIST: bool = true;

    fn parse(&self, words: &[&[u8]]) -> Result<T, Problem> {
        T::parse(words)
    }

    fn store(&self, value: T) {
        self.0.store(Arc::new(value));
    }

    fn text(&self) -> Vec<u8> {
        self.0.load().show().into_bytes()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name(T::HINT)
    }
}

/// An address to listen on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindAddress {
    pub address: IpAddr,
    /// The address has a minus in front: the machine need not have it.
    pub(crate) is_optional: bool,
    written: String,
}

/// `bind`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bind(pub Vec<BindAddress>);

impl Bind {
    /// The loopback addresses.
    pub(super) fn local() -> Self {
        let words: [&[u8]; 2] = [b"127.0.0.1", b"-::1"];
        Self::parse(&words).unwrap_or(Self(Vec::new()))
    }
}

/// The greatest number of addresses in `bind`.
const ADDRESSES_MAX: usize = 16;

impl ListValue for Bind {
    const HINT: &'static str = "ADDR";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        if words.len() > ADDRESSES_MAX {
            return Err("Too many bind addresses specified.".into());
        }
        if let [b""] = words {
            return Ok(Self(Vec::new()));
        }
        let parsed = words.iter().map(|word| {
            let written = String::from_utf8_lossy(word).into_owned();
            let is_optional = written.starts_with('-');
            let address = match written.strip_prefix('-').unwrap_or(&written) {
                "*" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
                "::*" => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
                "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
                name => name.parse().map_err(|_| {
                    Problem::from(format!("'{name}' is no IP address, nor '*' or '::*'"))
                })?,
            };
            Ok(BindAddress { address, is_optional, written })
        });
        parsed.collect::<Result<_, _>>().map(Self)
    }

    fn show(&self) -> String {
        let words: Vec<&str> = self.0.iter().map(|it| it.written.as_str()).collect();
        words.join(" ")
    }
}

/// A save is due after `secs` seconds if at least `changes` keys have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SavePoint {
    pub(crate) secs: u64,
    pub changes: u64,
}

/// `save`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SavePoints {
    pub(crate) points: Vec<SavePoint>,
    /// `save` was given. Otherwise the points follow `appendonly`.
    pub(crate) is_given: bool,
}

/// Redis' own points, as (seconds, changes).
const REDIS_SAVE_POINTS: [(u64, u64); 3] = [(3600, 1), (300, 100), (60, 10_000)];

impl SavePoints {
    /// Redis' own points. They apply to `appendonly no` until `save` is given.
    pub(crate) fn of_redis() -> Self {
        let points = REDIS_SAVE_POINTS.map(|(secs, changes)| SavePoint { secs, changes });
        Self { points: points.to_vec(), is_given: false }
    }

    const fn given(points: Vec<SavePoint>) -> Self {
        Self { points, is_given: true }
    }
}

/// The most points.
const SAVE_POINTS_MAX: usize = 64;

impl ListValue for SavePoints {
    const HINT: &'static str = "SECONDS CHANGES";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        const INVALID: Problem = Problem::Borrowed("Invalid save parameters");
        if let [] | [b""] = words {
            return Ok(Self::given(Vec::new()));
        }
        let (pairs, []) = words.as_chunks::<2>() else { return Err(INVALID) };
        if pairs.len() > SAVE_POINTS_MAX {
            return Err(INVALID);
        }
        let point = |[secs, changes]: &[&[u8]; 2]| {
            let secs = u64::try_from(parse_integer(secs)?).ok().filter(|secs| *secs > 0)?;
            let changes = u64::try_from(parse_integer(changes)?).ok()?;
            Some(SavePoint { secs, changes })
        };
        pairs.iter().map(point).collect::<Option<_>>().map(Self::given).ok_or(INVALID)
    }

    fn show(&self) -> String {
        let words: Vec<String> =
            self.points.iter().map(|point| format!("{} {}", point.secs, point.changes)).collect();
        words.join(" ")
    }
}

/// `latency-tracking-info-percentiles`.
#[derive(Debug, Clone, PartialEq)]
pub struct Percentiles(pub Vec<f64>);

const PERCENTILES_MAX: usize = 64;

impl ListValue for Percentiles {
    const HINT: &'static str = "PERCENTILE";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        if let [] | [b""] = words {
            return Ok(Self(Vec::new()));
        }
        if words.len() > PERCENTILES_MAX {
            return Err("too many percentiles".into());
        }
        let percentile = |word: &&[u8]| -> Result<f64, Problem> {
            let value: Option<f64> = std::str::from_utf8(word).ok().and_then(|it| it.parse().ok());
            let value = value.ok_or("Invalid latency-tracking-info-percentiles parameters")?;
            if !(0.0..=100.0).contains(&value) {
                return Err("latency-tracking-info-percentiles parameters should sit between \
                            [0.0,100.0]"
                    .into());
            }
            Ok(value)
        };
        words.iter().map(percentile).collect::<Result<_, _>>().map(Self)
    }

    fn show(&self) -> String {
        let words: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        words.join(" ")
    }
}

/// `notify-keyspace-events`: which events are published, as bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyEvents(pub u32);

impl KeyEvents {
    /// The letter of each bit, in the order they are shown: eleven classes, then the rest.
    const LETTERS: &str = "g$lshzxetdanocKEmSTIV";
    /// `A`: all of the classes.
    const ALL: u32 = (1 << 11) - 1;
}

impl ListValue for KeyEvents {
    const HINT: &'static str = "CLASSES";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let mut bits = 0;
        let invalid = "Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.";
        for &letter in super::value::only(words)? {
            bits |= match letter {
                b'A' => Self::ALL,
                _ => 1 << Self::LETTERS.find(char::from(letter)).ok_or(invalid)?,
            };
        }
        Ok(Self(bits))
    }

    fn show(&self) -> String {
        let is_all = self.0 & Self::ALL == Self::ALL;
        let rest = if is_all { self.0 & !Self::ALL } else { self.0 };
        let set = Self::LETTERS.char_indices().filter(|(bit, _)| rest & (1 << bit) != 0);
        is_all.then_some('A').into_iter().chain(set.map(|(_, letter)| letter)).collect()
    }
}
