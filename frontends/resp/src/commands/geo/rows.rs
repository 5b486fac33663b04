//! The rows of the commands on geospatial indexes.

use super::request::Form;
use super::{add, distance, locate, search, write_geohash, write_position};
use crate::commands::key_specs::{KeySpec, READ, WRITTEN};
use crate::commands::table::{CommandInfo, Keys, category, flag};

const GEO: CommandInfo =
    CommandInfo { group: "geo", categories: category::GEO, ..CommandInfo::DEFAULT };

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "geoadd",
        arity: -5,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::one(&["RW", "update"]),
        since: "3.2.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Stores members with their positions.",
        handler: boxed!(add),
        ..GEO
    },
    CommandInfo {
        name: "geodist",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "3.2.0",
        summary: "Measures how far two members are apart.",
        handler: boxed!(distance),
        ..GEO
    },
    CommandInfo {
        name: "geohash",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "3.2.0",
        complexity: "O(N) for N members",
        summary: "Reads the positions of members as geohashes.",
        handler: boxed!(locate, write_geohash),
        ..GEO
    },
    CommandInfo {
        name: "geopos",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "3.2.0",
        complexity: "O(N) for N members",
        summary: "Reads the positions of members in degrees.",
        handler: boxed!(locate, write_position),
        ..GEO
    },
    CommandInfo {
        name: "georadius",
        arity: -6,
        flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
        keys: Keys::several(&[
            KeySpec::at(1, READ),
            KeySpec::behind("STORE", 6, WRITTEN),
            KeySpec::behind("STOREDIST", 6, WRITTEN),
        ]),
        since: "3.2.0",
        complexity: "O(log(N)+M*log(M)) for N members, of which M are in or near the area",
        summary: "Finds the members around a position; can store them.",
        handler: boxed!(search, Form::Radius),
        ..GEO
    },
    CommandInfo {
        name: "georadius_ro",
        arity: -6,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "3.2.10",
        complexity: "O(log(N)+M*log(M)) for N members, of which M are in or near the area",
        summary: "Finds the members around a position.",
        handler: boxed!(search, Form::Radius),
        ..GEO
    },
    CommandInfo {
        name: "georadiusbymember",
        arity: -5,
        flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
        keys: Keys::several(&[
            KeySpec::at(1, READ),
            KeySpec::behind("STORE", 5, WRITTEN),
            KeySpec::behind("STOREDIST", 5, WRITTEN),
        ]),
        since: "3.2.0",
        complexity: "O(log(N)+M*log(M)) for N members, of which M are in or near the area",
        summary: "Finds the members around a member; can store them.",
        handler: boxed!(search, Form::RadiusByMember),
        ..GEO
    },
    CommandInfo {
        name: "georadiusbymember_ro",
        arity: -5,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "3.2.10",
        complexity: "O(log(N)+M*log(M)) for N members, of which M are in or near the area",
        summary: "Finds the members around a member.",
        handler: boxed!(search, Form::RadiusByMember),
        ..GEO
    },
    CommandInfo {
        name: "geosearch",
        arity: -7,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "6.2.0",
        complexity: "O(log(N)+M*log(M)) for N members, of which M are in or near the area",
        summary: "Finds the members in a circle or a rectangle.",
        handler: boxed!(search, Form::Search),
        ..GEO
    },
    CommandInfo {
        name: "geosearchstore",
        arity: -8,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::at(2, READ)]),
        since: "6.2.0",
        complexity: "O(log(N)+M*log(M)) for N members, of which M are in or near the area",
        summary: "Copies the members in a circle or a rectangle to a key.",
        handler: boxed!(search, Form::SearchStore),
        ..GEO
    },
];
