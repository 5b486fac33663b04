//! The rows of the commands on sets.

use ferrokit_redis::sets::SetOperation::{Difference, Intersection, Union};

use super::{
    add, combine, contains, contains_many, intersection_len, len, members, move_member, pop,
    remove, sample, scan, store,
};
use crate::commands::key_specs::{KeySpec, READ, TAKEN, WRITTEN};
use crate::commands::table::{CommandInfo, Keys, category, flag};

const SET: CommandInfo =
    CommandInfo { group: "set", categories: category::SET, ..CommandInfo::DEFAULT };

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "sadd",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "insert"]),
        complexity: "O(N) for N members",
        summary: "Adds members.",
        handler: boxed!(add),
        ..SET
    },
    CommandInfo {
        name: "scard",
        arity: 2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        summary: "Counts the members of a set.",
        handler: boxed!(len),
        ..SET
    },
    CommandInfo {
        name: "sdiff",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::all(1, READ),
        tips: &["nondeterministic_output_order"],
        complexity: "O(K*N) for K sets, of which the first has N members",
        summary: "Lists the members that only the first set has.",
        handler: boxed!(combine, Difference),
        ..SET
    },
    CommandInfo {
        name: "sdiffstore",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::rest(2, READ)]),
        complexity: "O(K*N) for K sets, of which the first has N members",
        summary: "Stores the result of SDIFF.",
        handler: boxed!(store, Difference),
        ..SET
    },
    CommandInfo {
        name: "sinter",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::all(1, READ),
        tips: &["nondeterministic_output_order"],
        complexity: "O(K*N) for K sets, of which the smallest has N members",
        summary: "Lists the members that all sets have.",
        handler: boxed!(combine, Intersection),
        ..SET
    },
    CommandInfo {
        name: "sintercard",
        arity: -3,
        flags: flag::READONLY | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, READ)]),
        since: "7.0.0",
        complexity: "O(K*N) for K sets, of which the smallest has N members",
        summary: "Counts the members that all sets have.",
        handler: boxed!(intersection_len),
        ..SET
    },
    CommandInfo {
        name: "sinterstore",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, &["RW", "update"]), KeySpec::rest(2, READ)]),
        complexity: "O(K*N) for K sets, of which the smallest has N members",
        summary: "Stores the result of SINTER.",
        handler: boxed!(store, Intersection),
        ..SET
    },
    CommandInfo {
        name: "sismember",
        arity: 3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        summary: "Tells whether a set has a member.",
        handler: boxed!(contains),
        ..SET
    },
    CommandInfo {
        name: "smembers",
        arity: 2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output_order"],
        complexity: "O(N) for N members",
        summary: "Lists all members.",
        handler: boxed!(members),
        ..SET
    },
    CommandInfo {
        name: "smismember",
        arity: -3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "6.2.0",
        complexity: "O(N) for N members",
        summary: "Tells which of some members a set has.",
        handler: boxed!(contains_many),
        ..SET
    },
    CommandInfo {
        name: "smove",
        arity: 4,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, &["RW", "insert"])]),
        summary: "Takes a member out of a set and adds it to another.",
        handler: boxed!(move_member),
        ..SET
    },
    CommandInfo {
        name: "spop",
        arity: -2,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(TAKEN),
        tips: &["nondeterministic_output"],
        complexity: "O(N) for N members",
        summary: "Takes members at random.",
        handler: boxed!(pop),
        ..SET
    },
    CommandInfo {
        name: "srandmember",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        complexity: "O(N) for N members",
        summary: "Picks members at random.",
        handler: boxed!(sample),
        ..SET
    },
    CommandInfo {
        name: "srem",
        arity: -3,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "delete"]),
        complexity: "O(N) for N members",
        summary: "Removes members.",
        handler: boxed!(remove),
        ..SET
    },
    CommandInfo {
        name: "sscan",
        arity: -3,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        since: "2.8.0",
        complexity: "O(N) for N members",
        summary: "Lists members in portions, from one call to the next.",
        handler: boxed!(scan),
        ..SET
    },
    CommandInfo {
        name: "sunion",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::all(1, READ),
        tips: &["nondeterministic_output_order"],
        complexity: "O(N) for N members",
        summary: "Lists the members that any of the sets has.",
        handler: boxed!(combine, Union),
        ..SET
    },
    CommandInfo {
        name: "sunionstore",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::rest(2, READ)]),
        complexity: "O(N) for N members",
        summary: "Stores the result of SUNION.",
        handler: boxed!(store, Union),
        ..SET
    },
];
