//! [`URL_OPTIONS`]: the source of this engine's part of the reference of URLs.

use ferrokit_engine::UrlOption;

/// The options that [`MemoryConfig::from_url`](crate::MemoryConfig::from_url) takes.
pub const URL_OPTIONS: &[UrlOption] = &[
    UrlOption {
        name: "change_log",
        values: "size, from 1B",
        default: "`64MiB`",
        meaning: "The most bytes of changes that are kept for open feeds. A write beyond it gets \
                  `Busy` until the slowest feed has read on.",
    },
    UrlOption {
        name: "max_views",
        values: "number, from 1",
        default: "`1024`",
        meaning: "The snapshots and transactions that may be open at a time. One more gets \
                  `Busy`.",
    },
    UrlOption {
        name: "max_tracked_keys",
        values: "number, from 1",
        default: "`1048576`",
        meaning: "The most keys whose last write is remembered for open transactions. Beyond it, \
                  all of those conflict.",
    },
];
