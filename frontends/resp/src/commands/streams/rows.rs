//! The rows of the commands on streams.

use ferrokit_redis::End;

use super::{entries, groups, info, pending, read};
use crate::commands::Handler;
use crate::commands::key_specs::{KeySpec, READ};
use crate::commands::table::{CommandInfo, Keys, category, flag};

const STREAM: CommandInfo =
    CommandInfo { group: "stream", categories: category::STREAM, ..CommandInfo::DEFAULT };

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "xack",
        arity: -4,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        since: "5.0.0",
        complexity: "O(log N) for each id",
        summary: "Marks pending entries of a group as processed.",
        handler: boxed!(pending::acknowledge),
        ..STREAM
    },
    CommandInfo {
        name: "xadd",
        arity: -5,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        tips: &["nondeterministic_output"],
        since: "5.0.0",
        complexity: "O(log N + M) for M removed entries",
        summary: "Adds an entry to the end of a stream, and can trim the stream.",
        handler: boxed!(entries::add),
        ..STREAM
    },
    CommandInfo {
        name: "xautoclaim",
        arity: -6,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "delete"]),
        tips: &["nondeterministic_output"],
        since: "6.2.0",
        complexity: "O(log N) for each pending entry that is looked at",
        summary: "Finds idle pending entries and gives them to a consumer.",
        handler: boxed!(pending::auto_claim),
        ..STREAM
    },
    CommandInfo {
        name: "xclaim",
        arity: -6,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        tips: &["nondeterministic_output"],
        since: "5.0.0",
        complexity: "O(log N) for each id",
        summary: "Gives the named pending entries to a consumer.",
        handler: boxed!(pending::claim),
        ..STREAM
    },
    CommandInfo {
        name: "xdel",
        arity: -3,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "delete"]),
        since: "5.0.0",
        complexity: "O(log N) for each id",
        summary: "Removes entries from a stream by their ids.",
        handler: boxed!(entries::remove),
        ..STREAM
    },
    CommandInfo {
        name: "xgroup",
        arity: -2,
        since: "5.0.0",
        complexity: "Depends on the subcommand.",
        summary: "Manages the consumer groups of a stream.",
        categories: 0,
        handler: Handler::Container,
        subcommands: &[
            CommandInfo {
                name: "xgroup|create",
                arity: -5,
                flags: flag::WRITE | flag::DENYOOM,
                keys: Keys::several(&[KeySpec::at(2, &["RW", "insert"])]),
                since: "5.0.0",
                complexity: "O(log N)",
                summary: "Adds a consumer group to a stream.",
                handler: boxed!(groups::create),
                ..STREAM
            },
            CommandInfo {
                name: "xgroup|createconsumer",
                arity: 5,
                flags: flag::WRITE | flag::DENYOOM,
                keys: Keys::several(&[KeySpec::at(2, &["RW", "insert"])]),
                since: "6.2.0",
                complexity: "O(log N)",
                summary: "Adds a consumer to a group.",
                handler: boxed!(groups::create_consumer),
                ..STREAM
            },
            CommandInfo {
                name: "xgroup|delconsumer",
                arity: 5,
                flags: flag::WRITE,
                keys: Keys::several(&[KeySpec::at(2, &["RW", "delete"])]),
                since: "5.0.0",
                complexity: "O(log N) for each of its pending entries",
                summary: "Removes a consumer with its pending entries.",
                handler: boxed!(groups::remove_consumer),
                ..STREAM
            },
            CommandInfo {
                name: "xgroup|destroy",
                arity: 4,
                flags: flag::WRITE,
                keys: Keys::several(&[KeySpec::at(2, &["RW", "delete"])]),
                since: "5.0.0",
                complexity: "O(N) for N consumers and pending entries",
                summary: "Removes a group with its consumers.",
                handler: boxed!(groups::destroy),
                ..STREAM
            },
            CommandInfo {
                name: "xgroup|help",
                arity: 2,
                flags: flag::LOADING | flag::STALE,
                since: "5.0.0",
                summary: "Lists the subcommands.",
                handler: boxed!(groups::show_help),
                ..STREAM
            },
            CommandInfo {
                name: "xgroup|setid",
                arity: -5,
                flags: flag::WRITE,
                keys: Keys::several(&[KeySpec::at(2, &["RW", "update"])]),
                since: "5.0.0",
                complexity: "O(log N)",
                summary: "Sets the id after which a group continues.",
                handler: boxed!(groups::set_id),
                ..STREAM
            },
        ],
        ..STREAM
    },
    CommandInfo {
        name: "xinfo",
        arity: -2,
        since: "5.0.0",
        complexity: "Depends on the subcommand.",
        summary: "Describes streams, groups and consumers.",
        categories: 0,
        handler: Handler::Container,
        subcommands: &[
            CommandInfo {
                name: "xinfo|consumers",
                arity: 4,
                flags: flag::READONLY,
                keys: Keys::several(&[KeySpec::at(2, READ)]),
                tips: &["nondeterministic_output"],
                since: "5.0.0",
                complexity: "O(log N) for each consumer",
                summary: "Describes the consumers of a group.",
                handler: boxed!(info::consumers),
                ..STREAM
            },
            CommandInfo {
                name: "xinfo|groups",
                arity: 3,
                flags: flag::READONLY,
                keys: Keys::several(&[KeySpec::at(2, READ)]),
                since: "5.0.0",
                complexity: "O(log N) for each group",
                summary: "Describes the groups of a stream.",
                handler: boxed!(info::groups),
                ..STREAM
            },
            CommandInfo {
                name: "xinfo|help",
                arity: 2,
                flags: flag::LOADING | flag::STALE,
                since: "5.0.0",
                summary: "Lists the subcommands.",
                handler: boxed!(info::show_help),
                ..STREAM
            },
            CommandInfo {
                name: "xinfo|stream",
                arity: -3,
                flags: flag::READONLY,
                keys: Keys::several(&[KeySpec::at(2, READ)]),
                since: "5.0.0",
                complexity: "O(log N) for each returned item",
                summary: "Describes a stream.",
                handler: boxed!(info::stream),
                ..STREAM
            },
        ],
        ..STREAM
    },
    CommandInfo {
        name: "xlen",
        arity: 2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        since: "5.0.0",
        summary: "Counts the entries of a stream.",
        handler: boxed!(entries::len),
        ..STREAM
    },
    CommandInfo {
        name: "xpending",
        arity: -3,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        tips: &["nondeterministic_output"],
        since: "5.0.0",
        complexity: "O(log N) for each consumer or pending entry that is looked at",
        summary: "Lists or summarizes the pending entries of a group.",
        handler: boxed!(pending::list),
        ..STREAM
    },
    CommandInfo {
        name: "xrange",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "5.0.0",
        complexity: "O(log N + M) for M returned entries",
        summary: "Returns the entries between two ids, oldest first.",
        handler: boxed!(entries::range, End::Front),
        ..STREAM
    },
    CommandInfo {
        name: "xread",
        arity: -4,
        flags: flag::BLOCKING | flag::READONLY | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::half_behind("STREAMS", 1, READ)]),
        since: "5.0.0",
        complexity: "O(log N + M) for M returned entries",
        summary: "Returns the entries of streams that follow given ids, or waits for some.",
        handler: boxed!(read::plain),
        ..STREAM
    },
    CommandInfo {
        name: "xreadgroup",
        arity: -7,
        flags: flag::BLOCKING | flag::WRITE | flag::MOVABLE_KEYS,
        keys: Keys::several(&[KeySpec::half_behind("STREAMS", 4, READ)]),
        since: "5.0.0",
        complexity: "O(log N) for each returned entry",
        summary: "Delivers new or pending entries to a consumer, or waits for some.",
        handler: boxed!(read::in_group),
        ..STREAM
    },
    CommandInfo {
        name: "xrevrange",
        arity: -4,
        flags: flag::READONLY,
        keys: Keys::one(READ),
        since: "5.0.0",
        complexity: "O(log N + M) for M returned entries",
        summary: "Returns the entries between two ids, newest first.",
        handler: boxed!(entries::range, End::Back),
        ..STREAM
    },
    CommandInfo {
        name: "xsetid",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM | flag::FAST,
        keys: Keys::one(&["RW", "update"]),
        since: "5.0.0",
        complexity: "O(log N)",
        summary: "Sets the last id and the counters of a stream.",
        handler: boxed!(entries::set_id),
        ..STREAM
    },
    CommandInfo {
        name: "xtrim",
        arity: -4,
        flags: flag::WRITE,
        keys: Keys::one(&["RW", "delete"]),
        tips: &["nondeterministic_output"],
        since: "5.0.0",
        complexity: "O(log N + M) for M removed entries",
        summary: "Removes the oldest entries of a stream.",
        handler: boxed!(entries::trim),
        ..STREAM
    },
];
