//! The rows of the commands on sorted sets.

use ferrokit_redis::End;
use ferrokit_redis::sets::SetOperation;

use super::combine::Output;
use super::ranges::{By, Form};
use super::{add, combine, len, pops, ranges, rank, remove, sample, scan, score, scores};
use crate::commands::key_specs::{KeySpec, READ, TAKEN, WRITTEN};
use crate::commands::table::{CommandInfo, Keys, category, flag};

const SORTED_SET: CommandInfo =
    CommandInfo { group: "sorted-set", categories: category::SORTEDSET, ..CommandInfo::DEFAULT };

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "bzmpop",
        arity: -5,
        flags: flag::WRITE | flag::BLOCKING | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(2, TAKEN)]),
        since: "7.0.0",
        complexity: "O(K+M*log(N)) for K keys, and M of N members",
        summary: "Takes members from an end of one of several sorted sets, or waits for some.",
        handler: boxed!(pops::blocking_multi_pop),
        ..SORTED_SET
    },
    CommandInfo {
        name: "bzpopmax",
        arity: -3,
        flags: flag::WRITE | flag::FAST | flag::BLOCKING,
        keys: Keys { last: -2, ..Keys::all(1, TAKEN) },
        since: "5.0.0",
        complexity: "O(log(N)) for a set of N members",
        summary: "Takes the member with the highest score, or waits for one.",
        handler: boxed!(pops::blocking_pop, End::Back),
        ..SORTED_SET
    },
    CommandInfo {
        name: "bzpopmin",
        arity: -3,
        flags: flag::WRITE | flag::FAST | flag::BLOCKING,
        keys: Keys { last: -2, ..Keys::all(1, TAKEN) },
        since: "5.0.0",
        complexity: "O(log(N)) for a set of N members",
        summary: "Takes the member with the lowest score, or waits for one.",
        handler: boxed!(pops::blocking_pop, End::Front),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zadd",
        arity: -4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        since: "1.2.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Adds members to a sorted set, or changes their scores.",
        handler: boxed!(add, false),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zcard",
        arity: 2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        since: "1.2.0",
        summary: "Counts the members of a sorted set.",
        handler: boxed!(len),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zcount",
        arity: 4,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "2.0.0",
        complexity: "O(log(N)) for a set of N members",
        summary: "Counts the members between two scores.",
        handler: boxed!(ranges::count, By::Score),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zdiff",
        arity: -3,
        flags: flag::READONLY | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, READ)]),
        since: "6.2.0",
        complexity: "O(K*N+N*log(N)) for K sets, of which the first has N members",
        summary: "Lists the members that only the first sorted set has.",
        handler: boxed!(combine::run, SetOperation::Difference, Output::List),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zdiffstore",
        arity: -4,
        flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::counted(2, READ)]),
        since: "6.2.0",
        complexity: "O(K*N+N*log(N)) for K sets, of which the first has N members",
        summary: "Stores the members that only the first sorted set has.",
        handler: boxed!(combine::run, SetOperation::Difference, Output::Store),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zincrby",
        arity: 4,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "access", "update"]),
        since: "1.2.0",
        complexity: "O(log(N)) for a set of N members",
        summary: "Adds a number to the score of a member.",
        handler: boxed!(add, true),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zinter",
        arity: -3,
        flags: flag::READONLY | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, READ)]),
        since: "6.2.0",
        complexity: "O(K*N+N*log(N)) for K sets, of which the smallest has N members",
        summary: "Lists the members that all of the sorted sets have.",
        handler: boxed!(combine::run, SetOperation::Intersection, Output::List),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zintercard",
        arity: -3,
        flags: flag::READONLY | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, READ)]),
        since: "7.0.0",
        complexity: "O(K*N) for K sets, of which the smallest has N members",
        summary: "Counts the members that all of the sorted sets have.",
        handler: boxed!(combine::run, SetOperation::Intersection, Output::Count),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zinterstore",
        arity: -4,
        flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::counted(2, READ)]),
        since: "2.0.0",
        complexity: "O(K*N+N*log(N)) for K sets, of which the smallest has N members",
        summary: "Stores the members that all of the sorted sets have.",
        handler: boxed!(combine::run, SetOperation::Intersection, Output::Store),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zlexcount",
        arity: 4,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "2.8.9",
        complexity: "O(log(N)) for a set of N members",
        summary: "Counts the members between two names.",
        handler: boxed!(ranges::count, By::Member),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zmpop",
        arity: -4,
        flags: flag::WRITE | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, TAKEN)]),
        since: "7.0.0",
        complexity: "O(K+M*log(N)) for K keys, and M of N members",
        summary: "Takes members from an end of the first sorted set that exists.",
        handler: boxed!(pops::multi_pop),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zmscore",
        arity: -3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "6.2.0",
        complexity: "O(N) for N members",
        summary: "Reads the scores of several members.",
        handler: boxed!(scores),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zpopmax",
        arity: -2,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(TAKEN),
        since: "5.0.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Takes the members with the highest scores.",
        handler: boxed!(pops::pop, End::Back),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zpopmin",
        arity: -2,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(TAKEN),
        since: "5.0.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Takes the members with the lowest scores.",
        handler: boxed!(pops::pop, End::Front),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrandmember",
        arity: -2,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        since: "6.2.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Picks members of a sorted set at random.",
        handler: boxed!(sample),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrange",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "1.2.0",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Lists the members between two ranks, scores or names.",
        handler: boxed!(ranges::list, Form::General),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrangebylex",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "2.8.9",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Lists the members between two names, lowest first.",
        handler: boxed!(ranges::list, Form::Fixed(By::Member, End::Front)),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrangebyscore",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "1.0.5",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Lists the members between two scores, lowest first.",
        handler: boxed!(ranges::list, Form::Fixed(By::Score, End::Front)),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrangestore",
        arity: -5,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::at(2, READ)]),
        since: "6.2.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Copies a range of a sorted set to a key.",
        handler: boxed!(ranges::store),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrank",
        arity: -3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "2.0.0",
        complexity: "O(log(N)) for a set of N members",
        summary: "Tells how many members come before a member.",
        handler: boxed!(rank, End::Front),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrem",
        arity: -3,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "delete"]),
        since: "1.2.0",
        complexity: "O(M*log(N)) for M of N members",
        summary: "Takes members out of a sorted set.",
        handler: boxed!(remove),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zremrangebylex",
        arity: 4,
        flags: flag::WRITE,
        keys: Keys::one(&["RW", "delete"]),
        since: "2.8.9",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Deletes the members between two names.",
        handler: boxed!(ranges::remove, By::Member),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zremrangebyrank",
        arity: 4,
        flags: flag::WRITE,
        keys: Keys::one(&["RW", "delete"]),
        since: "2.0.0",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Deletes the members between two ranks.",
        handler: boxed!(ranges::remove, By::Rank),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zremrangebyscore",
        arity: 4,
        flags: flag::WRITE,
        keys: Keys::one(&["RW", "delete"]),
        since: "1.2.0",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Deletes the members between two scores.",
        handler: boxed!(ranges::remove, By::Score),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrevrange",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "1.2.0",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Lists the members between two ranks, highest first.",
        handler: boxed!(ranges::list, Form::Fixed(By::Rank, End::Back)),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrevrangebylex",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "2.8.9",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Lists the members between two names, highest first.",
        handler: boxed!(ranges::list, Form::Fixed(By::Member, End::Back)),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrevrangebyscore",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "2.2.0",
        complexity: "O(log(N)+M) for M of N members",
        summary: "Lists the members between two scores, highest first.",
        handler: boxed!(ranges::list, Form::Fixed(By::Score, End::Back)),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zrevrank",
        arity: -3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "2.0.0",
        complexity: "O(log(N)) for a set of N members",
        summary: "Tells how many members come after a member.",
        handler: boxed!(rank, End::Back),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zscan",
        arity: -3,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        since: "2.8.0",
        complexity: "O(1) for a step, O(N) for all N members",
        summary: "Lists members and their scores in portions.",
        handler: boxed!(scan),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zscore",
        arity: 3,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(READ),
        since: "1.2.0",
        summary: "Reads the score of a member.",
        handler: boxed!(score),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zunion",
        arity: -3,
        flags: flag::READONLY | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::counted(1, READ)]),
        since: "6.2.0",
        complexity: "O(N*log(N)) for N members in all sets",
        summary: "Lists the members that any of the sorted sets has.",
        handler: boxed!(combine::run, SetOperation::Union, Output::List),
        ..SORTED_SET
    },
    CommandInfo {
        name: "zunionstore",
        arity: -4,
        flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::at(1, WRITTEN), KeySpec::counted(2, READ)]),
        since: "2.0.0",
        complexity: "O(N*log(N)) for N members in all sets",
        summary: "Stores the members that any of the sorted sets has.",
        handler: boxed!(combine::run, SetOperation::Union, Output::Store),
        ..SORTED_SET
    },
];
