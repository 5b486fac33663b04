//! The rows of the commands for scripts and functions.

use crate::commands::key_specs::{KeySpec, READ};
use crate::commands::table::{CommandInfo, Keys, category, flag};
use crate::commands::{Handler, functions};
use crate::scripts::Kind;

const CONTAINER: CommandInfo = CommandInfo {
    arity: -2,
    group: "scripting",
    complexity: "Depends on subcommand.",
    handler: Handler::Container,
    ..CommandInfo::DEFAULT
};

const SUBCOMMAND: CommandInfo = CommandInfo {
    arity: 2,
    flags: flag::NOSCRIPT,
    categories: category::SCRIPTING,
    group: "scripting",
    since: "7.0.0",
    ..CommandInfo::DEFAULT
};

const CALL_FLAGS: u32 = flag::NOSCRIPT
    | flag::STALE
    | flag::SKIP_MONITOR
    | flag::NO_MANDATORY_KEYS
    | flag::MOVABLE_KEYS;

const CALL: CommandInfo = CommandInfo {
    arity: -3,
    flags: CALL_FLAGS | flag::MAY_REPLICATE,
    keys: Keys::several(&[KeySpec::counted(2, &["RW", "access", "update"])]),
    complexity: "That of the Lua code and its commands.",
    ..SUBCOMMAND
};

const READING_CALL: CommandInfo = CommandInfo {
    flags: CALL_FLAGS | flag::READONLY,
    keys: Keys::several(&[KeySpec::counted(2, READ)]),
    ..CALL
};

pub(in crate::commands) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "eval",
        since: "2.6.0",
        summary: "Runs a Lua script.",
        handler: boxed!(super::eval),
        ..CALL
    },
    CommandInfo {
        name: "eval_ro",
        summary: "Runs a Lua script, and refuses its writes.",
        handler: boxed!(super::eval),
        ..READING_CALL
    },
    CommandInfo {
        name: "evalsha",
        since: "2.6.0",
        summary: "Runs the Lua script with this digest.",
        handler: boxed!(super::eval_sha),
        ..CALL
    },
    CommandInfo {
        name: "evalsha_ro",
        summary: "Runs the Lua script with this digest, and refuses its writes.",
        handler: boxed!(super::eval_sha),
        ..READING_CALL
    },
    CommandInfo {
        name: "fcall",
        summary: "Runs a function of a library.",
        handler: boxed!(super::fcall),
        ..CALL
    },
    CommandInfo {
        name: "fcall_ro",
        summary: "Runs a function of a library, and refuses its writes.",
        handler: boxed!(super::fcall),
        ..READING_CALL
    },
    CommandInfo {
        name: "function",
        since: "7.0.0",
        summary: "Manages libraries of functions that run in the server.",
        subcommands: FUNCTION,
        ..CONTAINER
    },
    CommandInfo {
        name: "script",
        since: "2.6.0",
        summary: "Manages Lua scripts.",
        subcommands: SCRIPT,
        ..CONTAINER
    },
];

const FUNCTION: &[CommandInfo] = &[
    CommandInfo {
        name: "function|delete",
        arity: 3,
        flags: flag::NOSCRIPT | flag::WRITE,
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        complexity: "O(N) for N bytes of all libraries",
        summary: "Removes a library.",
        handler: boxed!(functions::delete),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|dump",
        complexity: "O(N) for N bytes of all libraries",
        summary: "Exports all libraries as one payload.",
        handler: boxed!(functions::dump),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|flush",
        arity: -2,
        flags: flag::NOSCRIPT | flag::WRITE,
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        complexity: "O(N) for N functions",
        summary: "Removes every library.",
        handler: boxed!(functions::flush),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|help",
        flags: flag::LOADING | flag::STALE,
        summary: "Lists the subcommands and what each is for.",
        handler: boxed!(functions::show_help),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|kill",
        flags: flag::NOSCRIPT | flag::ALLOW_BUSY,
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
        summary: "Stops a running function that has not written yet.",
        handler: boxed!(super::kill, Kind::Function),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|list",
        arity: -2,
        tips: &["nondeterministic_output_order"],
        complexity: "O(N) for N functions",
        summary: "Describes the libraries that are loaded.",
        handler: boxed!(functions::list),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|load",
        arity: -3,
        flags: flag::NOSCRIPT | flag::WRITE | flag::DENYOOM,
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        complexity: "O(N) for N bytes of all libraries",
        summary: "Adds or replaces a library.",
        handler: boxed!(functions::load),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|restore",
        arity: -3,
        flags: flag::NOSCRIPT | flag::WRITE | flag::DENYOOM,
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        complexity: "O(N) for N bytes of all libraries",
        summary: "Imports the libraries of a payload.",
        handler: boxed!(functions::restore),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "function|stats",
        flags: flag::NOSCRIPT | flag::ALLOW_BUSY,
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        summary: "Describes the function that is running and the engines there are.",
        handler: boxed!(functions::stats),
        ..SUBCOMMAND
    },
];

const SCRIPT: &[CommandInfo] = &[
    CommandInfo {
        name: "script|debug",
        arity: 3,
        since: "3.2.0",
        summary: "Accepts only NO, since there is no debugger.",
        handler: boxed!(super::debug),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "script|exists",
        arity: -3,
        tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
        since: "2.6.0",
        complexity: "O(N) for N digests",
        summary: "Tells for each digest whether EVALSHA knows it.",
        handler: boxed!(super::exists),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "script|flush",
        arity: -2,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        since: "2.6.0",
        complexity: "O(N) for N scripts",
        summary: "Forgets every script.",
        handler: boxed!(super::flush),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "script|help",
        flags: flag::LOADING | flag::STALE,
        since: "5.0.0",
        summary: "Lists the subcommands and what each is for.",
        handler: boxed!(super::show_help),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "script|kill",
        flags: flag::NOSCRIPT | flag::ALLOW_BUSY,
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
        since: "2.6.0",
        summary: "Stops a running script that has not written yet.",
        handler: boxed!(super::kill, Kind::Eval),
        ..SUBCOMMAND
    },
    CommandInfo {
        name: "script|load",
        arity: 3,
        flags: flag::NOSCRIPT | flag::STALE,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        since: "2.6.0",
        complexity: "O(N) for N bytes of the script",
        summary: "Compiles a script and keeps it for EVALSHA.",
        handler: boxed!(super::load),
        ..SUBCOMMAND
    },
];
