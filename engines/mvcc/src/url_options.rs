//! [`URL_OPTIONS`]: the source of this engine's part of the reference of URLs.

use ferrokit_engine::UrlOption;

/// The options that [`MvccOptions`](crate::MvccOptions) and [`ViewOptions`](crate::ViewOptions) take
/// from a URL.
pub const URL_OPTIONS: &[UrlOption] = &[
    UrlOption {
        name: "mvcc_views",
        values: "number, 1 to 1048576",
        default: "`1024`",
        meaning: "The snapshots and transactions that may be open at a time. One more gets \
                  `Busy`.",
    },
    UrlOption {
        name: "mvcc_versions",
        values: "number, 1 to 4294967296",
        default: "`1048576`",
        meaning: "The older versions that are kept for open views. Beyond it writers get `Busy`, \
                  with the name of the oldest view.",
    },
    UrlOption {
        name: "mvcc_version_memory",
        values: "size",
        default: "`1GiB`",
        meaning: "The same limit in bytes.",
    },
    UrlOption {
        name: "mvcc_age",
        values: "duration",
        default: "none",
        meaning: "After this time a transaction that may write gets `Conflict`, and its versions \
                  are freed.",
    },
    UrlOption {
        name: "mvcc_reads",
        values: "number, 1 to 16777216",
        default: "`65536`",
        meaning: "The keys and ranges that a transaction remembers to have read. Beyond it, it \
                  depends on the whole keyspaces that it has read most.",
    },
    UrlOption {
        name: "mvcc_watches",
        values: "number",
        default: "`65536`",
        meaning: "The watches that may wait at a time. One more gets `Busy`.",
    },
    UrlOption {
        name: "mvcc_stripes",
        values: "number, 1 to 65536",
        default: "`1024`",
        meaning: "The locks that keys are hashed to.",
    },
    UrlOption {
        name: "mvcc_waiters",
        values: "number, 1 to 16777216",
        default: "`65536`",
        meaning: "The writers that may wait for one stripe, and as many readers. One more gets \
                  `Busy`.",
    },
    UrlOption {
        name: "mvcc_inner_versions",
        values: "`true`, `false`",
        default: "`true`",
        meaning: "Read-only views are snapshots of the inner engine, if it has them. With \
                  `false` their versions are kept in memory, too.",
    },
];
