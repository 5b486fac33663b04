//! The parameters of regions.

use std::collections::BTreeMap;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::store::DATABASES;
use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::list::{List, ListValue};
use ferrokit_server_core::configuration::settings::primary::parse_address;
use ferrokit_server_core::configuration::settings::table::INT;
use ferrokit_server_core::configuration::settings::value::{
    Choice, Memory, Number, Problem, Switch, Text,
};

ferrokit_server_core::parameters! {
    RegionSettings::region;

    /// The region of this server, among several that all take writes; empty: that of its store, if any; no: make the store a plain one.
    "region" Change::AtStart, name: Text = Text::checked("", "NAME", check_name);
    /// The databases whose keys the region shares; empty: all.
    "region-databases" Change::AtStart, databases: List<SharedDatabases> = List::new(Default::default());
    /// The prefixes of the keys that the region shares; empty: all keys.
    "region-prefixes" Change::AtStart, prefixes: List<SharedPrefixes> = List::new(Default::default());
    /// Shared prefixes, each with the region that runs its commands. The others forward them to the upstream of that name.
    "region-homes" Change::Applied(Subsystem::Rules), homes: List<HomeRegions> = List::new(Default::default());
    /// The user of new links to other regions, with the command REGION LINK; empty: the default user.
    "region-user" [Secret] Change::AtOnce, user: Text = Text::new("", "NAME");
    /// The password with which these links log in; empty: none.
    "region-password" [Secret] Change::AtOnce, password: Text = Text::new("", "PASSWORD");
    /// Compress what is sent to other regions.
    "region-compression" Change::Applied(Subsystem::Feature), compression: Switch = Switch::new(true);
    /// Where other regions reach this server; empty: at its own address and port.
    "region-announce" Change::Applied(Subsystem::Router), announce: Text =
        Text::checked("", "HOST:PORT", check_address);
    /// The commits that are kept for a region that is behind, up to a quarter of `maxmemory`. Beyond that, the regions merge their states.
    "region-log-size" Change::Applied(Subsystem::Feature), log_size: Memory = Memory::new(256 << 20, 0, 1 << 50);
    /// Whether `maxmemory-policy` may evict shared keys, which removes them in all regions; auto: if all keys are shared.
    "region-eviction" Change::Applied(Subsystem::Feature), eviction: Choice<SharedEviction> = Choice::new(0);
    /// Milliseconds for which a change keeps its metadata, unless that is short of room.
    "region-settle-time" Change::Applied(Subsystem::Feature), settle_time: Number = Number::new(30_000, 1, INT);
    /// Milliseconds by which the time of writes follows a region whose clock is ahead, at most.
    "region-max-clock-skew" Change::Applied(Subsystem::Feature), max_clock_skew: Number = Number::new(5000, 0, INT);
}

ferrokit_server_core::alternatives! {
    /// `region-eviction`.
    SharedEviction {
        Auto = "auto",
        Yes = "yes",
        No = "no",
    }
}

const NAME_BYTES_MAX: usize = 64;

/// `region`.
fn check_name(name: &[u8]) -> Result<(), Problem> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_".contains(byte);
    if name.len() <= NAME_BYTES_MAX && name.iter().all(is_allowed) {
        return Ok(());
    }
    Err("it takes up to 64 letters, digits and the signs . - _".into())
}

/// `region-announce`.
fn check_address(address: &[u8]) -> Result<(), Problem> {
    if address.is_empty() || parse_address(address).is_some() {
        return Ok(());
    }
    Err("it takes HOST:PORT".into())
}

/// `region-databases`.
#[derive(Default)]
pub struct SharedDatabases(pub Vec<KeyspaceId>);

impl ListValue for SharedDatabases {
    const HINT: &'static str = "N";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let database = |word: &[u8]| {
            let number: u32 = str::from_utf8(word).ok()?.parse().ok()?;
            (number < DATABASES).then_some(KeyspaceId(number))
        };
        let words = words.iter().copied().filter(|word| !word.is_empty());
        let databases: Option<_> = words.map(database).collect();
        databases.map(Self).ok_or_else(|| "it takes numbers from 0 to 15, between spaces".into())
    }

    fn show(&self) -> String {
        Vec::from_iter(self.0.iter().map(|database| database.0.to_string())).join(" ")
    }
}

/// `region-prefixes`.
#[derive(Default)]
pub struct SharedPrefixes(pub Vec<Vec<u8>>);

impl ListValue for SharedPrefixes {
    const HINT: &'static str = "PREFIX";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let mut prefixes = Vec::new();
        for word in words.iter().filter(|word| !word.is_empty()) {
            if str::from_utf8(word).is_err() || word.iter().any(u8::is_ascii_whitespace) {
                return Err("a prefix must be UTF-8 without spaces".into());
            }
            // Such a prefix would match no key, and nothing would be shared.
            if word.ends_with(b"*") || word.ends_with(b",") {
                return Err("it takes prefixes between spaces, without a final * or comma".into());
            }
            prefixes.push(word.to_vec());
        }
        Ok(Self(prefixes))
    }

    fn show(&self) -> String {
        String::from_utf8_lossy(&self.0.join(&b' ')).into_owned()
    }
}

/// `region-homes`: each prefix, with the name of its region.
#[derive(Default)]
pub struct HomeRegions(pub BTreeMap<String, String>);

impl ListValue for HomeRegions {
    const HINT: &'static str = "PREFIX=REGION";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let mut homes = BTreeMap::new();
        for word in words.iter().filter(|word| !word.is_empty()) {
            let pair = str::from_utf8(word).ok().and_then(|it| it.rsplit_once('='));
            let pair = pair.filter(|(prefix, region)| !prefix.is_empty() && !region.is_empty());
            let (prefix, region) = pair.ok_or("it takes words PREFIX=REGION")?;
            SharedPrefixes::parse(&[prefix.as_bytes()])?;
            check_name(region.as_bytes())?;
            if homes.insert(prefix.to_owned(), region.to_owned()).is_some() {
                return Err("a prefix is named twice".into());
            }
        }
        Ok(Self(homes))
    }

    fn show(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(prefix, region)| format!("{prefix}={region}"))).join(" ")
    }
}
