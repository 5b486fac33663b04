//! The rows of the commands on hashes.

use super::{
    Listed, exists, get, get_many, incr_by, incr_by_float, len, list, remove, sample, scan, set,
    set_if_absent, value_len,
};
use crate::commands::key_specs::READ;
use crate::commands::table::{CommandInfo, Keys, category, flag};

const HASH: CommandInfo =
    CommandInfo { group: "hash", categories: category::HASH, ..CommandInfo::DEFAULT };

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "hdel",
        arity: -3,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "delete"]),
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "Removes fields.",
        handler: boxed!(remove),
        ..HASH
    },
    CommandInfo {
        name: "hexists",
        arity: 3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        since: "2.0.0",
        summary: "Tells whether a hash has a field.",
        handler: boxed!(exists),
        ..HASH
    },
    CommandInfo {
        name: "hget",
        arity: 3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "2.0.0",
        summary: "Reads one field.",
        handler: boxed!(get),
        ..HASH
    },
    CommandInfo {
        name: "hgetall",
        arity: 2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output_order"],
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "Lists all fields with their values.",
        handler: boxed!(list, Listed::Both),
        ..HASH
    },
    CommandInfo {
        name: "hincrby",
        arity: 4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "access", "update"]),
        since: "2.0.0",
        summary: "Adds an integer to a field.",
        handler: boxed!(incr_by),
        ..HASH
    },
    CommandInfo {
        name: "hincrbyfloat",
        arity: 4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "access", "update"]),
        since: "2.6.0",
        summary: "Adds a decimal number to a field.",
        handler: boxed!(incr_by_float),
        ..HASH
    },
    CommandInfo {
        name: "hkeys",
        arity: 2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output_order"],
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "Lists the names of all fields.",
        handler: boxed!(list, Listed::Fields),
        ..HASH
    },
    CommandInfo {
        name: "hlen",
        arity: 2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        since: "2.0.0",
        summary: "Counts the fields of a hash.",
        handler: boxed!(len),
        ..HASH
    },
    CommandInfo {
        name: "hmget",
        arity: -3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "Reads several fields.",
        handler: boxed!(get_many),
        ..HASH
    },
    CommandInfo {
        name: "hmset",
        arity: -4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "The former name of HSET; it answers OK.",
        handler: boxed!(set),
        ..HASH
    },
    CommandInfo {
        name: "hrandfield",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        since: "6.2.0",
        complexity: "O(N) for N fields",
        summary: "Picks fields at random.",
        handler: boxed!(sample),
        ..HASH
    },
    CommandInfo {
        name: "hscan",
        arity: -3,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        since: "2.8.0",
        complexity: "O(N) for N fields",
        summary: "Lists fields in portions, from one call to the next.",
        handler: boxed!(scan),
        ..HASH
    },
    CommandInfo {
        name: "hset",
        arity: -4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "Writes fields.",
        handler: boxed!(set),
        ..HASH
    },
    CommandInfo {
        name: "hsetnx",
        arity: 4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "insert"]),
        since: "2.0.0",
        summary: "Writes a field that is absent.",
        handler: boxed!(set_if_absent),
        ..HASH
    },
    CommandInfo {
        name: "hstrlen",
        arity: 3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        since: "3.2.0",
        summary: "Tells the length of a field's value.",
        handler: boxed!(value_len),
        ..HASH
    },
    CommandInfo {
        name: "hvals",
        arity: 2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output_order"],
        since: "2.0.0",
        complexity: "O(N) for N fields",
        summary: "Lists the values of all fields.",
        handler: boxed!(list, Listed::Values),
        ..HASH
    },
];
