//! [`CommonOptions`]: the options of a URL that the registry handles for every engine.

use ferrokit_engine::{DataLimit, EngineUrl, Result, UrlOption};

use crate::read_only::ReadOnlyOptions;

/// The options that every engine takes.
pub const COMMON_OPTIONS: &[UrlOption] = &[
    UrlOption {
        name: "data_limit",
        values: "size, from 1B",
        default: "none",
        meaning: "The limit of the live keys and values, with the engine's overhead for each. \
                  Opening reads the store once, to count them. The server takes `maxmemory` \
                  instead.",
    },
    UrlOption {
        name: "eviction",
        values: "`noeviction`, `allkeys-lru`, `allkeys-lfu`, `allkeys-random`, `volatile-lru`, `volatile-lfu`, `volatile-random`, `volatile-ttl`",
        default: "`noeviction`",
        meaning: "Which keys make room for a write, as in Redis. If there are none, the write \
                  gets `OutOfSpace`. Needs `data_limit`.",
    },
    UrlOption {
        name: "read_only",
        values: "`true`, `false`",
        default: "`false`",
        meaning: "Opens a store or a checkpoint without changing a byte of it. Several readers \
                  may have it open, but none beside a writer. Needs a directory.",
    },
    UrlOption {
        name: "read_only_memory",
        values: "size",
        default: "`1GiB`",
        meaning: "The memory for what the recovery of a read-only store writes. Needs \
                  `read_only=true`.",
    },
    UrlOption {
        name: "read_only_scratch",
        values: "directory",
        default: "none",
        meaning: "Where the new files of that recovery lie instead, without names. Needs \
                  `read_only=true`.",
    },
];

/// The values of [`COMMON_OPTIONS`].
#[derive(Debug)]
pub(crate) struct CommonOptions {
    pub(crate) read_only: Option<ReadOnlyOptions>,
    pub(crate) limit: Option<DataLimit>,
}

impl CommonOptions {
    pub(crate) fn from_url(url: &EngineUrl) -> Result<Self> {
        Ok(Self { read_only: ReadOnlyOptions::from_url(url)?, limit: DataLimit::from_url(url)? })
    }
}
