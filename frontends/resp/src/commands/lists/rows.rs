//! The rows of the commands on lists.

use ferrokit_redis::End::{Back, Front};

use super::{
    blocking_move, blocking_multi_pop, blocking_pop, index, insert, len, move_element, multi_pop,
    pop, position, push, push_if_present, range, remove, set, trim,
};
use crate::commands::key_specs::{KeySpec, READ, TAKEN};
use crate::commands::table::{CommandInfo, Keys, category, flag};

const LIST: CommandInfo =
    CommandInfo { group: "list", categories: category::LIST, ..CommandInfo::DEFAULT };

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "blmove",
        arity: 6,
        flags: flag::WRITE | flag::DENYOOM | flag::BLOCKING,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, &["RW", "insert"])]),
        since: "6.2.0",
        summary: "LMOVE that waits for an element.",
        handler: boxed!(blocking_move),
        ..LIST
    },
    CommandInfo {
        name: "blmpop",
        arity: -5,
        flags: flag::WRITE | flag::BLOCKING | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(2, TAKEN)]),
        since: "7.0.0",
        complexity: "O(K+N) for K keys and N elements",
        summary: "LMPOP that waits for an element.",
        handler: boxed!(blocking_multi_pop),
        ..LIST
    },
    CommandInfo {
        name: "blpop",
        arity: -3,
        flags: flag::WRITE | flag::BLOCKING,
        keys: Keys { last: -2, ..Keys::all(1, TAKEN) },
        since: "2.0.0",
        complexity: "O(K) for K keys",
        summary: "Takes the first element of one of some lists, or waits for one.",
        handler: boxed!(blocking_pop, Front),
        ..LIST
    },
    CommandInfo {
        name: "brpop",
        arity: -3,
        flags: flag::WRITE | flag::BLOCKING,
        keys: Keys { last: -2, ..Keys::all(1, TAKEN) },
        since: "2.0.0",
        complexity: "O(K) for K keys",
        summary: "Takes the last element of one of some lists, or waits for one.",
        handler: boxed!(blocking_pop, Back),
        ..LIST
    },
    CommandInfo {
        name: "brpoplpush",
        arity: 4,
        flags: flag::WRITE | flag::DENYOOM | flag::BLOCKING,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, &["RW", "insert"])]),
        since: "2.2.0",
        summary: "RPOPLPUSH that waits for an element.",
        handler: boxed!(blocking_move),
        ..LIST
    },
    CommandInfo {
        name: "lindex",
        arity: 3,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        complexity: "O(log L) in a list of L",
        summary: "Reads the element at an index.",
        handler: boxed!(index),
        ..LIST
    },
    CommandInfo {
        name: "linsert",
        arity: 5,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::one(&["RW", "insert"]),
        since: "2.2.0",
        complexity: "O(N) for N elements before the pivot",
        summary: "Puts an element next to another.",
        handler: boxed!(insert),
        ..LIST
    },
    CommandInfo {
        name: "llen",
        arity: 2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        summary: "Counts the elements of a list.",
        handler: boxed!(len),
        ..LIST
    },
    CommandInfo {
        name: "lmove",
        arity: 5,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, &["RW", "insert"])]),
        since: "6.2.0",
        summary: "Moves an element from an end of a list to an end of a list.",
        handler: boxed!(move_element),
        ..LIST
    },
    CommandInfo {
        name: "lmpop",
        arity: -4,
        flags: flag::WRITE | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, TAKEN)]),
        since: "7.0.0",
        complexity: "O(K+N) for K keys and N elements",
        summary: "Takes elements from an end of the first list that exists.",
        handler: boxed!(multi_pop),
        ..LIST
    },
    CommandInfo {
        name: "lpop",
        arity: -2,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(TAKEN),
        complexity: "O(N) for N elements",
        summary: "Takes elements from the front of a list.",
        handler: boxed!(pop, Front),
        ..LIST
    },
    CommandInfo {
        name: "lpos",
        arity: -3,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "6.0.6",
        complexity: "O(N) for N elements compared",
        summary: "Finds the indexes of an element.",
        handler: boxed!(position),
        ..LIST
    },
    CommandInfo {
        name: "lpush",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "insert"]),
        complexity: "O(N) for N elements",
        summary: "Adds elements at the front of a list.",
        handler: boxed!(push, Front),
        ..LIST
    },
    CommandInfo {
        name: "lpushx",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "insert"]),
        since: "2.2.0",
        complexity: "O(N) for N elements",
        summary: "Adds elements at the front of a list that exists.",
        handler: boxed!(push_if_present, Front),
        ..LIST
    },
    CommandInfo {
        name: "lrange",
        arity: 4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        complexity: "O(log L + N) for N elements of L",
        summary: "Reads the elements between two indexes.",
        handler: boxed!(range),
        ..LIST
    },
    CommandInfo {
        name: "lrem",
        arity: 4,
        flags: flag::WRITE,
        keys: Keys::one(&["RW", "delete"]),
        complexity: "O(N) for N elements compared",
        summary: "Removes occurrences of an element.",
        handler: boxed!(remove),
        ..LIST
    },
    CommandInfo {
        name: "lset",
        arity: 4,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::one(&["RW", "update"]),
        complexity: "O(log L) in a list of L",
        summary: "Replaces the element at an index.",
        handler: boxed!(set),
        ..LIST
    },
    CommandInfo {
        name: "ltrim",
        arity: 4,
        flags: flag::WRITE,
        keys: Keys::one(&["RW", "delete"]),
        complexity: "O(N) for N elements removed",
        summary: "Keeps only the elements between two indexes.",
        handler: boxed!(trim),
        ..LIST
    },
    CommandInfo {
        name: "rpop",
        arity: -2,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(TAKEN),
        complexity: "O(N) for N elements",
        summary: "Takes elements from the back of a list.",
        handler: boxed!(pop, Back),
        ..LIST
    },
    CommandInfo {
        name: "rpoplpush",
        arity: 3,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, &["RW", "insert"])]),
        since: "1.2.0",
        summary: "Moves an element from the back of a list to the front of a list.",
        handler: boxed!(move_element),
        ..LIST
    },
    CommandInfo {
        name: "rpush",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "insert"]),
        complexity: "O(N) for N elements",
        summary: "Adds elements at the back of a list.",
        handler: boxed!(push, Back),
        ..LIST
    },
    CommandInfo {
        name: "rpushx",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "insert"]),
        since: "2.2.0",
        complexity: "O(N) for N elements",
        summary: "Adds elements at the back of a list that exists.",
        handler: boxed!(push_if_present, Back),
        ..LIST
    },
];
