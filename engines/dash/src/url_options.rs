//! [`URL_OPTIONS`]: the source of this engine's part of the reference of URLs.

use ferrokit_engine::UrlOption;

/// The options that [`PoolConfig::from_url`](crate::PoolConfig::from_url) takes.
pub const URL_OPTIONS: &[UrlOption] = &[
    UrlOption {
        name: "backend",
        values: "`auto`, `dax`, `file`, `emulated`",
        default: "`auto`",
        meaning: "How the pool becomes durable. `dax` is persistent memory, and `file` is any \
                  disk. `auto` is `dax` on a DAX mount, else `file`. `emulated` is for \
                  measurements, and does not survive the machine. Needs a directory.",
    },
    UrlOption {
        name: "device",
        values: "the path of a DAX device",
        default: "none",
        meaning: "Holds the pool in place of a file of the directory. Needs a directory, and the \
                  backend `auto` or `dax`.",
    },
    UrlOption {
        name: "capacity",
        values: "size, from 1MiB",
        default: "64GiB; 1GiB without a directory",
        meaning: "The length beyond which the pool does not grow. It takes only address space, \
                  and may differ at each opening.",
    },
    UrlOption {
        name: "log",
        values: "size, 16KiB to 1GiB",
        default: "`16MiB`",
        meaning: "The length of the log at which its pages are written back. An opening reads up \
                  to twice as much. Needs a directory.",
    },
    UrlOption {
        name: "zeroize",
        values: "`true`, `false`",
        default: "`false`",
        meaning: "Overwrites removed and replaced entries with zeros.",
    },
];
