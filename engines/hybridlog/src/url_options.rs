//! [`URL_OPTIONS`]: the source of this engine's part of the reference of URLs.

use ferrokit_engine::UrlOption;

/// The options that [`HybridLogConfig::from_url`](crate::HybridLogConfig::from_url) and
/// [`HybridLogOptions::from_url`](crate::HybridLogOptions::from_url) take.
pub const URL_OPTIONS: &[UrlOption] = &[
    UrlOption {
        name: "memory",
        values: "size, a multiple of `page`, from 8 pages to 64TiB",
        default: "`1GiB`",
        meaning: "With a directory, the memory for pages, index and read cache together. Without \
                  one, the limit of the data.",
    },
    UrlOption {
        name: "page",
        values: "size, a power of two from 4KiB to 64MiB",
        default: "1/128 of `memory`, 64KiB to 4MiB; 4MiB without a directory",
        meaning: "The size of a page. A key takes at most 1/16 of it. An existing directory \
                  keeps its own.",
    },
    UrlOption {
        name: "index",
        values: "size, a power of two from 64B to 256GiB",
        default: "`64KiB`",
        meaning: "The initial size of the hash buckets.",
    },
    UrlOption {
        name: "index_max",
        values: "size, a power of two from `index` to 256GiB",
        default: "about half of `memory`",
        meaning: "The size that the buckets may double to.",
    },
    UrlOption {
        name: "slack",
        values: "percent, 0 to 400",
        default: "`25`",
        meaning: "The room that a value gets beyond its length when it has outgrown its record.",
    },
    UrlOption {
        name: "garbage",
        values: "percent, 1 to 99",
        default: "`50`",
        meaning: "The share of dead bytes at which compaction starts. With a directory, while all data \
                  is in memory, it starts at a third to half of that.",
    },
    UrlOption {
        name: "keyspaces",
        values: "number, 1 to 65536",
        default: "`1024`",
        meaning: "The number of keyspaces.",
    },
    UrlOption {
        name: "read_cache",
        values: "percent, 0 to 50",
        default: "`25`",
        meaning: "The share of `memory` for copies of records read from disk. Needs a directory.",
    },
    UrlOption {
        name: "segment",
        values: "size, from `page` to 1TiB; to 4GiB with `object`",
        default: "`64MiB`",
        meaning: "The bytes of pages in a file. An existing directory keeps its own. Needs a \
                  directory.",
    },
    UrlOption {
        name: "compression",
        values: "`none`, `lz4`, `zstd`",
        default: "`lz4`",
        meaning: "The compression of pages on the local disk from now on, once the store has \
                  outgrown `memory`. Needs a directory. `zstd` needs the cargo feature `zstd`.",
    },
    UrlOption {
        name: "page_cache",
        values: "size",
        default: "no limit",
        meaning: "The most that the system can cache of the files. In a store of more than four \
                  times as much, random reads may bypass that cache, which saves CPU time. Needs \
                  a directory.",
    },
    UrlOption {
        name: "checkpoint",
        values: "size, 4KiB to 64TiB",
        default: "`256MiB`",
        meaning: "The bytes of journal between checkpoints, and about the most that a recovery \
                  replays. A small store takes them earlier, down to a tenth of this or 16MiB. \
                  One of short records beyond `memory` does too, down to a quarter. \
                  Needs a directory.",
    },
    UrlOption {
        name: "log_segment",
        values: "size, 4KiB to 1TiB",
        default: "`64MiB`",
        meaning: "The largest size of a file of the journal. Needs a directory.",
    },
    UrlOption {
        name: "mapped",
        values: "size",
        default: "1/4 of `memory`",
        meaning: "The bytes of the newest segments that are read through a memory mapping. A \
                  device that fails under a mapping ends the process. Needs a directory.",
    },
    UrlOption {
        name: "object",
        values: "a directory, or a URL such as `s3://bucket/prefix`",
        default: "none",
        meaning: "The object tier, where the oldest segments go. Needs a directory and `disk`. A \
                  URL needs the cargo feature `object-store`, and takes credentials from the \
                  environment.",
    },
    UrlOption {
        name: "disk",
        values: "size",
        default: "none",
        meaning: "The bytes of segments that stay on the local disk. It is exceeded while the \
                  object tier fails. Needs `object`.",
    },
    UrlOption {
        name: "object_codec",
        values: "`none`, `lz4`, `zstd`",
        default: "`zstd`",
        meaning: "The compression of segments that move to the object tier from now on. Needs \
                  `object`. `zstd` needs the cargo feature `zstd`.",
    },
    UrlOption {
        name: "object_key",
        values: "the path of a file of 32 bytes",
        default: "none",
        meaning: "The key that segments in the object tier are encrypted with from now on. The \
                  local disk has them in the clear. Needs `object`, and the cargo feature \
                  `encryption`.",
    },
];
